//! The cause of a failure is its kind, plus a source line or the name of an invariant. A sweep
//! groups its failures by cause, so one bug must have one cause, and two bugs must have two.

use runner::{Backend, Cause, TestOptions, run};

const BACKENDS: [Backend; 2] = [Backend::Sim, Backend::Threads];

/// The cause for which this body fails.
fn cause(backend: Backend, seed: u64, body: impl Fn() + Send + Sync + 'static) -> Cause {
    run(backend, seed, &TestOptions::default(), body).cause.expect("the run does not pass")
}

fn fail_with_random_message() {
    runner::fatal!("the count is {}", labrt::random_u64());
}

fn panic_with_random_message() {
    panic!("{} is not a number that anybody expects", labrt::random_u64());
}

#[track_caller]
fn assert_is_in_this_file(cause: &Cause) {
    assert!(cause.to_string().contains("tester/runner/tests/runner/causes.rs:"), "{cause}");
}

#[test]
fn the_cause_does_not_depend_on_the_message() {
    for backend in BACKENDS {
        for body in [fail_with_random_message, panic_with_random_message] {
            assert_eq!(cause(backend, 1, body), cause(backend, 2, body));
        }
    }
}

#[test]
fn failures_in_different_lines_have_different_causes() {
    for backend in BACKENDS {
        let of_check = cause(backend, 1, fail_with_random_message);
        let of_panic = cause(backend, 1, panic_with_random_message);
        let of_other_panic = cause(backend, 1, || panic!("another line"));

        assert_is_in_this_file(&of_check);
        assert_ne!(of_panic, of_check);
        assert_ne!(of_panic, of_other_panic);
    }
}

#[test]
fn a_panic_in_a_task_keeps_its_own_line() {
    for backend in BACKENDS {
        let in_task = |body: fn()| cause(backend, 1, move || _ = runner::spawn(body).join());
        assert_ne!(in_task(panic_with_random_message), in_task(|| panic!("another line")));
    }
}

#[test]
fn a_passing_run_has_no_cause() {
    assert_eq!(run(Backend::Sim, 1, &TestOptions::default(), || ()).cause, None);
}

#[test]
fn a_broken_invariant_is_identified_by_its_name() {
    for rule in ["commit rule", "election safety"] {
        let cause = cause(Backend::Sim, 1, move || labrt::sim::breach(rule, "T3"));
        assert_eq!(cause.kind, "invariant broken");
        assert_eq!(cause.at.as_deref(), Some(rule));
    }
}

#[test]
fn a_deadlock_is_identified_by_its_kind_alone() {
    let cause = cause(Backend::Sim, 1, || {
        let (_sender, receiver) = labrt::channel::unbounded::<()>();
        let _ = receiver.recv();
    });
    assert_eq!(cause, Cause { kind: "deadlock".to_owned(), at: None });
}

#[test]
fn a_check_that_lets_the_run_continue_is_identified_by_its_line() {
    let cause = cause(Backend::Sim, 1, || runner::current().fail("a check".to_owned()));
    assert_eq!(cause.kind, "check");
    assert_is_in_this_file(&cause);
}

#[test]
fn an_inconclusive_run_is_identified_by_its_line() {
    let cause = cause(Backend::Sim, 1, || runner::inconclusive("no budget left"));
    assert_eq!(cause.kind, "inconclusive");
    assert_is_in_this_file(&cause);
}
