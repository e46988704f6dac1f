//! The guarantees of labrt's API. Each test runs the same body on both back ends.
//!
//! [`on_both`] runs a body once on OS threads and under a dozen seeds in the simulator. Only the
//! simulated runs check that something happens in time, because a real machine may stall at any
//! moment. Waits take a few milliseconds, so that all tests together take a second.

mod channels;
mod condvar;
mod destructors;
mod disk;
mod events;
mod futures;
mod hangs;
mod locks;
mod marks;
mod net;
mod nodes;
mod oneshot;
mod payloads;
mod random;
mod tasks;
mod time;

use std::time::Duration;

use labrt::JoinHandle;
use labrt::sim::{self, Config};

/// Runs `body` on threads, and under a dozen seeds in the simulator. The body contains the
/// assertions.
#[track_caller]
fn on_both(body: impl Fn() + Clone + Send + 'static) {
    assert!(!labrt::is_simulated());
    body();
    in_sim(body);
}

/// The simulated half of [`on_both`], for features that threads do not have.
#[track_caller]
fn in_sim(body: impl Fn() + Clone + Send + 'static) {
    for seed in 1..=12 {
        let body = body.clone();
        let run = sim::run(Config::new(seed), move || {
            assert!(labrt::is_simulated());
            body();
        });
        if let Err(failure) = run.result {
            panic!("{failure}");
        }
        assert_eq!(run.report.leaked, Vec::<String>::new(), "seed {seed}");
    }
}

/// Waits for all tasks, none of which may fail, and returns their results in order.
fn join_all<T>(tasks: Vec<JoinHandle<T>>) -> Vec<T> {
    tasks.into_iter().map(|task| task.join().unwrap()).collect()
}

/// A duration in milliseconds.
const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
