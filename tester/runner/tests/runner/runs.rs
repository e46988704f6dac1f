//! Tests the verdict of a single run whose body panics, hangs or gives up, in the simulation and on
//! OS threads. On threads the seed has no effect, so any number will do.

use std::sync::Arc;
use std::time::Duration;

use runner::{Backend, Settings, TestId, TestOptions, Verdict};

/// A limit that a test is meant to reach, and one that it never reaches.
const TIGHT_LIMIT: Duration = Duration::from_millis(300);
const AMPLE_LIMIT: Duration = Duration::from_secs(600);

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
