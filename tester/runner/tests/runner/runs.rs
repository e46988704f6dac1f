//! The verdicts of single runs on both back ends, and of *sweeps*, which run one body under many
//! seeds. The helper `settings` parses `LAB_*` variables without touching the environment.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use runner::{Backend, Judgement, Settings, TestId, TestOptions, Verdict};

use super::settings::settings;

/// A limit that a test is meant to reach, and one that it never reaches.
const TIGHT_LIMIT: Duration = Duration::from_millis(300);
const AMPLE_LIMIT: Duration = Duration::from_secs(600);

fn simulate(seed: u64, body: impl Fn() + Clone + Send + Sync + 'static) -> runner::Outcome {
    runner::run(Backend::Sim, seed, &TestOptions::default(), body)
}

fn sweep(
    name: &str,
    seeds: RangeInclusive<u64>,
    body: impl Fn() + Clone + Send + Sync + 'static,
) -> Judgement {
    let first = seeds.start().to_string();
    let count = seeds.count().to_string();
    let settings = settings(&[("LAB_SEED", &first), ("LAB_SEEDS", &count)]).unwrap();
    runner::judge(&TestId::new(name, "runner"), &TestOptions::default(), &settings, body)
}

/// On threads, a client's panic does not stop the process. The test must still fail, whether the
/// client is joined or not.
#[test]
fn a_panic_in_a_client_fails_the_test_on_threads() {
    let outcome = runner::run(Backend::Threads, 0, &TestOptions::default(), || {
        let client = runner::spawn(|| panic!("a client that fails"));
        while !client.is_finished() {
            labrt::sleep(Duration::from_millis(1));
        }
    });
    assert_eq!(outcome.verdict, Verdict::Fail("a task of the test panicked".to_owned()));
}

#[test]
fn a_failed_check_in_a_client_keeps_its_message_on_threads() {
    let outcome = runner::run(Backend::Threads, 0, &TestOptions::default(), || {
        let client = runner::spawn(|| runner::fatal!("found {}", "it"));
        let _ = client.join();
    });
    assert_eq!(outcome.verdict, Verdict::Fail("found it".to_owned()));
    assert!(outcome.output.starts_with("Fatal: found it\n        "), "{}", outcome.output);
}

/// As in a simulation, the report lists all tasks. Their threads are left running.
#[test]
fn a_hang_on_threads_is_a_failure_that_names_the_tasks() {
    let options = TestOptions::default().hang_after(TIGHT_LIMIT);
    let outcome = runner::run(Backend::Threads, 0, &options, || {
        let lock = Arc::new(labrt::Mutex::new(()));
        let held = lock.lock();
        let same_lock = Arc::clone(&lock);
        // This task waits for a lock whose holder waits for this task.
        runner::spawn(move || drop(same_lock.lock())).join().unwrap();
        drop(held);
    });
    assert_eq!(outcome.kind, Some(labrt::sim::FailureKind::Deadlock));
    let report = outcome.verdict.report();
    assert!(report.starts_with("deadlock at "), "{report}");
    assert!(report.contains("main/client: waits for the lock of "), "{report}");
    assert!(report.contains("main/test: waits for a task to end at "), "{report}");
}

/// A check without a result has its own verdict, which is not a pass, on both back ends.
#[test]
fn inconclusive_is_not_a_pass() {
    for backend in [Backend::Sim, Backend::Threads] {
        let body = || runner::inconclusive("the search gave up");
        let outcome = runner::run(backend, 1, &TestOptions::default(), body);
        assert_eq!(outcome.verdict, Verdict::Inconclusive("the search gave up".to_owned()));
        assert!(!outcome.verdict.is_pass());
        assert_eq!(outcome.output, "Inconclusive: the search gave up\n");
    }
}

#[test]
fn an_inconclusive_run_fails_its_test() {
    let test = TestId::new("undecided", "tester");
    let settings = Settings::default();
    let judged = runner::judge(&test, &TestOptions::default(), &settings, || {
        runner::inconclusive("the search gave up")
    });
    assert!(!judged.passed);
    assert!(judged.text.contains("INCONCLUSIVE undecided (seed 1): the search gave up"));
}

#[test]
fn a_sweep_runs_every_seed_once() {
    let seeds: Arc<parking_lot::Mutex<Vec<Option<u64>>>> = Arc::default();
    let judgement = sweep("some_test", 10..=15, {
        let seeds = Arc::clone(&seeds);
        move || {
            let run = runner::current();
            seeds.lock().push(run.seed());
            run.add_traffic(100, 1);
            labrt::sleep(Duration::from_secs(3));
        }
    });

    // Each of the six runs adds 100 RPCs and 3 s.
    assert!(judgement.passed);
    assert_eq!((judgement.runs, judgement.rpcs), (6, 600));
    assert_eq!(judgement.time, Duration::from_secs(18));

    let mut seeds = std::mem::take(&mut *seeds.lock());
    seeds.sort_unstable();
    assert_eq!(seeds, (10..=15).map(Some).collect::<Vec<_>>());

    let text = judgement.text;
    assert!(text.starts_with("some_test: 6 seeds, 6 passed; 600 RPCs, 18.0s virtual, "), "{text}");
    assert_eq!(text.lines().count(), 1);
}

#[test]
fn a_sweep_can_make_one_run_at_a_time() {
    let alone = Arc::new(parking_lot::Mutex::new(()));
    let settings = settings(&[("LAB_SEEDS", "8")]).unwrap();
    let options = TestOptions::default().one_run_at_a_time();
    let judgement =
        runner::judge(&TestId::new("alone", "runner"), &options, &settings, move || {
            let _alone = alone.try_lock().expect("another run is in progress");
            // Take enough real time that parallel runs would overlap.
            for _ in 0..50_000 {
                labrt::sleep(Duration::from_millis(1));
            }
        });
    assert!(judgement.passed, "{}", judgement.text);
}

#[test]
fn a_sweep_names_the_seeds_that_fail() {
    let body = || {
        // The seed decides: some seeds fail, and always the same ones.
        if labrt::random_range(0..4_u32) == 0 {
            panic!("bad luck");
        }
    };
    let failing: Vec<u64> =
        (1..=12).filter(|&seed| !simulate(seed, body).verdict.is_pass()).collect();
    assert!(failing.len() > 2 && failing.len() < 12, "{failing:?}");

    let judgement = sweep("unlucky_test", 1..=12, body);
    assert!(!judgement.passed);

    // They all have one cause, so only the first is described.
    let lines: Vec<&str> = judgement.text.lines().collect();
    let first = failing[0];
    let others = runner::some_of(&failing[1..]);
    assert!(lines[0].starts_with(&format!("unlucky_test seed {first}: fail: bad luck at ")));
    assert_eq!(lines[1], format!("unlucky_test: {others} fail like seed {first}"));
    assert!(lines[2].contains(&format!("{} FAILED", failing.len())), "{lines:?}");
    let last = format!("repeat with: LAB_SEED={} cargo test -p runner unlucky_test", failing[0]);
    assert_eq!(*lines.last().unwrap(), last);
}

/// Runs that are in progress on other cores still finish, so there may be a few more.
#[test]
fn a_sweep_ends_after_twenty_failures() {
    let judgement = sweep("hopeless_test", 1..=1000, || panic!("always"));
    assert!((20..30).contains(&judgement.runs), "{}", judgement.runs);
    assert!(judgement.text.contains("hopeless_test: stopped after 2"), "{}", judgement.text);
}

/// The cleanups of a test run once, in reverse order, on both back ends, and also after a panic on
/// threads.
#[test]
fn clean_ups_run_when_the_body_has_ended() {
    for (backend, panics) in
        [(Backend::Sim, false), (Backend::Threads, false), (Backend::Threads, true)]
    {
        let order: Arc<parking_lot::Mutex<Vec<&str>>> = Arc::default();
        let outcome = runner::run(backend, 1, &TestOptions::default(), {
            let order = Arc::clone(&order);
            move || {
                let [_, second, _] = ["first", "second", "third"].map(|name| {
                    let order = Arc::clone(&order);
                    runner::on_clean_up(move || order.lock().push(name))
                });
                runner::cancel_clean_up(second);
                order.lock().push("body");
                assert!(!panics, "before the clean-up");
            }
        });

        assert_eq!(outcome.verdict.is_pass(), !panics);
        assert_eq!(*order.lock(), ["body", "third", "first"], "{backend}, panics: {panics}");
    }
}

/// This holds for a single run, where `LAB_SEEDS` is empty, and for a sweep.
#[test]
fn a_summary_that_cannot_be_written_fails_the_test() {
    for seeds in ["", "2"] {
        let variables = [("LAB_SUMMARY", "/nonexistent/summary.jsonl"), ("LAB_SEEDS", seeds)];
        let settings = settings(&variables).unwrap();
        let test = TestId::new("silent", "runner");
        let judgement = runner::judge(&test, &TestOptions::default(), &settings, || {});
        assert!(!judgement.passed);
        let start = "FAIL LAB_SUMMARY=/nonexistent/summary.jsonl: ";
        assert!(judgement.text.starts_with(start), "{}", judgement.text);
    }
}

#[test]
fn a_task_that_never_yields_is_reported() {
    let limits = TestOptions::default().cpu_limits(TIGHT_LIMIT, AMPLE_LIMIT);
    let outcome = runner::run(Backend::Sim, 1, &limits, || {
        loop {
            std::hint::spin_loop();
        }
    });
    assert_eq!(outcome.kind, Some(labrt::sim::FailureKind::Runaway));
    let report = outcome.verdict.report();
    assert!(report.contains("a task has run without a switch for "), "{report}");
}

/// The task yields at each lock, but sleeps in real time, so virtual time stands still.
#[test]
fn a_loop_without_virtual_time_is_reported() {
    let limits = TestOptions::default().cpu_limits(AMPLE_LIMIT, TIGHT_LIMIT);
    #[expect(clippy::disallowed_methods, reason = "the mistake that is to be reported")]
    let outcome = runner::run(Backend::Sim, 1, &limits, || {
        let lock = labrt::Mutex::new(());
        loop {
            drop(lock.lock());
            std::thread::sleep(Duration::from_millis(1));
        }
    });
    assert_eq!(outcome.kind, Some(labrt::sim::FailureKind::Livelock));
    let report = outcome.verdict.report();
    assert!(report.contains("virtual time has not moved for "), "{report}");
    assert!(report.contains("tester/runner/tests/runner/runs.rs:"), "{report}");
}
