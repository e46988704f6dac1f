//! Tests of [`History`], which records calls and checks them against a model of the service.
//!
//! A slow check must not be mistaken for an endless loop. And a test must not pass if its answers
//! were never checked, or if it has got none.

use std::assert_matches;
use std::time::Duration;

use porcupine::Step;
use runner::Stopwatch;
use tester::verdicts::{Backend, Verdict};
use tester::{Cluster, History, TestOptions};

use crate::support::{assert_contains, idle_cluster, report_of};

// ---- slow checks ----

/// A limit that a slow check exceeds, and one that it never reaches.
const TIGHT: Duration = Duration::from_millis(300);
const GENEROUS: Duration = Duration::from_secs(60);

/// The simulator's limits on CPU time.
struct CpuLimits {
    /// For a task that never yields.
    runaway: Duration,
    /// For a run whose virtual clock does not move.
    standstill: Duration,
}

/// A counter whose every step computes for 10 ms.
pub struct Slow;

impl porcupine::Model for Slow {
    type State = u64;
    type Input = ();
    type Output = ();

    fn init(&self) -> u64 {
        0
    }

    fn step(&self, count: &u64, (): &(), _: Option<&()>) -> Step<u64> {
        let watch = Stopwatch::start();
        while watch.elapsed() < Duration::from_millis(10) {
            std::hint::spin_loop();
        }
        Step::To(count + 1)
    }
}

/// Checks a history of this many consecutive operations against [`Slow`].
fn check_slow_history(operations: usize, limits: CpuLimits) -> Verdict {
    let CpuLimits { runaway, standstill } = limits;
    let options = TestOptions::default().without_pauses().cpu_limits(runaway, standstill);
    let outcome = tester::verdicts::run(Backend::Sim, 1, &options, move || {
        let cluster = idle_cluster(1);
        let history = History::new(&cluster, Slow);
        let client = history.new_client();
        for _ in 0..operations {
            labrt::sleep(Duration::from_millis(1));
            let _ = history.record(client, (), Ok::<(), ()>);
        }
        history.check();
    });
    outcome.verdict
}

/// The hundred steps take a second, which is well beyond the limit.
#[test]
fn a_long_check_is_not_a_runaway() {
    let verdict = check_slow_history(100, CpuLimits { runaway: TIGHT, standstill: GENEROUS });
    assert_eq!(verdict, Verdict::Pass);
}

#[test]
fn a_check_that_reaches_the_standstill_limit_is_inconclusive() {
    let verdict = check_slow_history(3000, CpuLimits { runaway: GENEROUS, standstill: TIGHT });
    assert_matches!(verdict, Verdict::Inconclusive(_));
}

// ---- unchecked and missing answers ----

/// A service that returns its input.
struct Echo;

impl porcupine::Model for Echo {
    type State = ();
    type Input = u64;
    type Output = u64;

    fn init(&self) {}

    fn step(&self, (): &(), input: &u64, output: Option<&u64>) -> Step<()> {
        if output.is_none_or(|output| output == input) { Step::Unchanged } else { Step::Illegal }
    }
}

#[test]
fn a_later_failure_does_not_hide_a_wrong_answer() {
    let ends: [fn(); 2] =
        [|| tester::fatal!("a call has no answer"), || labrt::sleep(Duration::from_hours(1))];
    for end in ends {
        let run_with_answer = |answer: u64| {
            tester::verdicts::run(Backend::Sim, 1, &TestOptions::default(), move || {
                let history = History::new(&idle_cluster(1), Echo);
                let _ = history.record(history.new_client(), 1, |_| Ok::<u64, ()>(answer));
                end();
            })
        };

        let right = run_with_answer(1);
        assert!(!right.verdict.is_pass() && !right.broke_safety());

        // The report still begins with the failure that has ended the run.
        let wrong = run_with_answer(7);
        assert!(wrong.broke_safety());
        let lines: Vec<&str> = wrong.verdict.report().lines().collect();
        assert_eq!(right.verdict.report().lines().next(), Some(lines[0]));
        assert_eq!(
            lines[1],
            "also: history of 1 operations is not linearizable; this violates safety"
        );
    }
}

/// How a test ends, and the reason that it prints.
#[derive(Clone, Copy, PartialEq)]
enum Ending {
    Passed,
    Skipped(&'static str),
    Inconclusive(&'static str),
    Failed(&'static str),
    Panicked,
}

/// Runs `body` with a new history, in the simulator and on threads.
#[track_caller]
fn assert_ends(expected: Ending, body: fn(&Cluster, History<Echo>)) {
    let (verdict, printed) = match expected {
        Ending::Passed => ("pass", "Passed"),
        Ending::Skipped(text) => ("pass", text),
        Ending::Inconclusive(text) => ("inconclusive", text),
        Ending::Failed(text) => ("fail", text),
        Ending::Panicked => ("fail", ""),
    };

    for backend in [Backend::Sim, Backend::Threads] {
        let run = tester::verdicts::run(backend, 1, &TestOptions::default(), move || {
            let cluster = idle_cluster(1);
            body(&cluster, History::new(&cluster, Echo));
        });
        assert_eq!(run.verdict.word(), verdict, "{run:?}");
        assert_contains(&run.output, printed);
        assert_eq!(run.output.contains("Passed"), expected == Ending::Passed, "{run:?}");
    }
}

/// How the [`Echo`] service answers a call.
enum Answer {
    Right,
    Wrong,
    Missing,
}

/// Records a call by a new client.
fn record(history: &History<Echo>, answer: Answer) {
    let _ = history.record(history.new_client(), 1, |input| match answer {
        Answer::Right => Ok(input),
        Answer::Wrong => Ok(input + 1),
        Answer::Missing => Err(()),
    });
}

#[test]
fn answers_that_the_test_has_not_checked_are_checked_at_its_end() {
    assert_ends(Ending::Passed, |cluster, history| {
        record(&history, Answer::Right);
        cluster.end();
    });
    assert_ends(Ending::Failed("not linearizable"), |cluster, history| {
        record(&history, Answer::Wrong);
        cluster.end();
    });
    assert_ends(Ending::Failed("not linearizable"), |_, history| {
        record(&history, Answer::Right);
        history.check();
        record(&history, Answer::Wrong);
    });
}

#[test]
fn a_test_without_any_answer_does_not_pass() {
    assert_ends(Ending::Inconclusive("no call in the history was answered"), |cluster, history| {
        record(&history, Answer::Missing);
        history.check();
        cluster.end();
    });
    assert_ends(Ending::Skipped("Skipped -- the history is empty"), |_, history| history.check());
    assert_ends(Ending::Panicked, |_, history| {
        record(&history, Answer::Missing);
        panic!("the missing answer must not hide this failure");
    });
}

#[test]
fn one_answer_in_any_history_is_enough() {
    assert_ends(Ending::Passed, |cluster, history| {
        record(&history, Answer::Missing);
        history.check();
        record(&History::new(cluster, Echo), Answer::Right);
        cluster.end();
    });
}

// ---- calls that hang ----

/// A wait that is too short for a report to mention.
const BRIEF_WAIT: Duration = Duration::from_millis(300);

/// Starts a call by a new client after [`BRIEF_WAIT`], which hangs for the rest of the test.
fn start_hanging_call(history: &History<Echo>, input: u64) {
    let history = history.clone();
    let client = history.new_client();
    labrt::sleep(BRIEF_WAIT);
    tester::spawn(move || {
        history.record(client, input, |_| {
            labrt::sleep(Duration::from_secs(60));
            Err(())
        })
    });
}

/// The first line of the report of a test that gives up after `limit`. The calls of clerks 0 and 1
/// have ended by then, while those of clerks 2 and 3, with the inputs 7 and 8, hang.
fn liveness_failure(limit: Duration) -> String {
    let report = report_of(move || {
        let cluster = idle_cluster(1);
        let history = History::new(&cluster, Echo);
        record(&history, Answer::Missing);
        record(&history, Answer::Right);
        start_hanging_call(&history, 7);
        start_hanging_call(&history, 8);

        tester::nemesis::within(limit, "it hangs", || false);
    });
    report.lines().next().unwrap_or_default().to_owned()
}

#[test]
fn a_failure_of_liveness_names_the_call_that_has_waited_longest() {
    let line = liveness_failure(Duration::from_secs(2));
    assert_contains(&line, "it hangs; clerk 2 has waited since 0.3");
    assert_contains(&line, " s for 7");
}

#[test]
fn a_failure_of_liveness_names_no_call_that_has_waited_only_briefly() {
    assert_contains(&liveness_failure(BRIEF_WAIT), "it hangs at ");
}
