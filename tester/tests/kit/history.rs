//! The limits of a linearizability check, and tests whose history is no evidence.

use std::time::Duration;

use porcupine::Step;
use runner::Stopwatch;
use tester::{Backend, Cluster, ClusterOptions, History, TestOptions, Verdict};

const SHORT: Duration = Duration::from_millis(300);
const LONG: Duration = Duration::from_secs(60);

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

/// Checks a history of consecutive operations under these limits for CPU time.
fn verdict(operations: usize, runaway: Duration, standstill: Duration) -> Verdict {
    let options = TestOptions::default().without_pauses().cpu_limits(runaway, standstill);
    let outcome = tester::run(Backend::Sim, 1, &options, move || {
        let cluster = Cluster::new(ClusterOptions::new(1), |_| Vec::new());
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

#[test]
fn a_long_check_is_not_a_runaway() {
    assert_eq!(verdict(100, SHORT, LONG), Verdict::Pass);
}

#[test]
fn a_check_that_reaches_the_standstill_limit_is_inconclusive() {
    let verdict = verdict(3000, LONG, SHORT);
    assert!(matches!(verdict, Verdict::Inconclusive(_)), "{verdict:?}");
}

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

/// Runs a test on both back ends, and expects this verdict, with this text in the output.
#[track_caller]
fn assert_ends(word: &str, text: &str, body: fn(&Cluster, History<Echo>)) {
    for backend in [Backend::Sim, Backend::Threads] {
        let run = tester::run(backend, 1, &TestOptions::default(), move || {
            let cluster = Cluster::new(ClusterOptions::new(1), |_| Vec::new());
            body(&cluster, History::new(&cluster, Echo));
        });
        assert!(run.verdict.word() == word && run.output.contains(text), "{run:?}");
        assert_eq!(run.output.contains("Passed"), text == "Passed", "{run:?}");
    }
}

/// Records a call with the input 1.
fn record(history: &History<Echo>, answer: Option<u64>) {
    let _ = history.record(history.new_client(), 1, |_| answer.ok_or(()));
}

#[test]
fn answers_that_the_test_has_not_checked_are_checked_at_its_end() {
    assert_ends("pass", "Passed", |cluster, history| {
        record(&history, Some(1));
        cluster.end();
    });
    assert_ends("fail", "not linearizable", |cluster, history| {
        record(&history, Some(2));
        cluster.end();
    });
    assert_ends("fail", "not linearizable", |_, history| {
        record(&history, Some(1));
        history.check();
        record(&history, Some(2));
    });
}

#[test]
fn a_test_without_any_answer_does_not_pass() {
    assert_ends("inconclusive", "no call in the history was answered", |cluster, history| {
        record(&history, None);
        history.check();
        cluster.end();
    });
    assert_ends("pass", "Skipped -- the history is empty", |_, history| history.check());
    assert_ends("fail", "", |_, history| {
        record(&history, None);
        panic!("the missing answer must not hide this failure");
    });
}

#[test]
fn one_answer_in_any_history_is_enough() {
    assert_ends("pass", "Passed", |cluster, history| {
        record(&history, None);
        history.check();
        record(&History::new(cluster, Echo), Some(1));
        cluster.end();
    });
}

#[test]
fn a_failure_of_liveness_names_the_call_that_has_waited_longest() {
    let first_line = |limit: Duration| {
        let run = tester::run(Backend::Sim, 1, &TestOptions::default(), move || {
            let cluster = Cluster::new(ClusterOptions::new(1), |_| Vec::new());
            let history = History::new(&cluster, Echo);
            record(&history, None);
            record(&history, Some(1));
            for input in [7, 8] {
                let (history, client) = (history.clone(), history.new_client());
                labrt::sleep(SHORT);
                tester::spawn(move || {
                    history.record(client, input, |_| {
                        labrt::sleep(LONG);
                        Err(())
                    })
                });
            }
            tester::nemesis::within(limit, "it hangs", || false);
        });
        run.verdict.report().lines().next().unwrap_or_default().to_owned()
    };
    let line = first_line(Duration::from_secs(2));
    assert!(
        line.contains("it hangs; clerk 2 has waited since 0.3") && line.contains(" s for 7"),
        "{line}"
    );
    assert!(first_line(SHORT).contains("it hangs at "), "{}", first_line(SHORT));
}
