//! Groups failures by their cause.

use runner::{Backend, Cause, TestOptions, run};

fn cause(backend: Backend, seed: u64, body: impl Fn() + Send + Sync + 'static) -> Option<Cause> {
    run(backend, seed, &TestOptions::default(), body).cause
}

/// Two checks whose messages depend on the seed.
fn fails(first: bool) {
    let drawn = labrt::random_u64();
    if first {
        runner::fatal!("the count is {drawn}");
    }
    panic!("{drawn} is not a number that anybody expects");
}

#[test]
fn the_cause_does_not_depend_on_the_message() {
    for backend in [Backend::Sim, Backend::Threads] {
        let one = cause(backend, 1, || fails(true)).expect("it fails");
        let other = cause(backend, 2, || fails(true)).expect("it fails");
        assert_eq!(one, other);
        assert!(one.to_string().contains("tester/runner/tests/runner/causes.rs:"), "{one}");
        let panics = |seed| cause(backend, seed, || fails(false)).expect("it fails");
        assert_eq!(panics(1), panics(2));
        assert_ne!(panics(1), one);
        assert_ne!(Some(panics(1)), cause(backend, 1, || panic!("another line")));
        let in_task = |body: fn()| cause(backend, 1, move || _ = runner::spawn(body).join());
        assert_ne!(in_task(|| fails(false)), in_task(|| panic!("another line")));
    }
}

#[test]
fn each_kind_of_failure_has_its_cause() {
    let of = |body: fn()| cause(Backend::Sim, 1, body).map(|cause| (cause.kind, cause.at));
    assert_eq!(of(|| ()), None);
    let broken = |name: &str| Some(("invariant broken".to_owned(), Some(name.to_owned())));
    assert_eq!(of(|| labrt::sim::breach("commit rule", "T3")), broken("commit rule"));
    assert_eq!(of(|| labrt::sim::breach("election safety", "T3")), broken("election safety"));
    let deadlock = of(|| {
        let (_sender, receiver) = labrt::channel::unbounded::<()>();
        let _ = receiver.recv();
    });
    assert_eq!(deadlock, Some(("deadlock".to_owned(), None)));
    let (kind, at) = of(|| runner::current().fail("a check".to_owned())).expect("it fails");
    assert_eq!(kind, "check");
    assert!(at.is_some_and(|at| at.contains("causes.rs:")));
    let (kind, at) = of(|| runner::inconclusive("no budget left")).expect("no verdict");
    assert_eq!(kind, "inconclusive");
    assert!(at.is_some_and(|at| at.contains("causes.rs:")));
}
