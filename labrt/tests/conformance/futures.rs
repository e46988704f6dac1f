//! Async code on a task: `block_on`, `sleep` and `timeout`.
//!
//! [`on_both`] runs a test on threads and in the simulator, and [`in_sim`] only in the latter.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use labrt::future::{block_on, sleep, timeout};
use labrt::sim::{self, Config};
use labrt::{Node, oneshot};

use crate::{in_sim, ms, on_both};

/// The first poll comes from another executor, whose waker must then be replaced.
#[test]
fn a_sleep_wakes_whoever_polled_it_last() {
    on_both(|| {
        let start = labrt::now();
        let mut nap = pin!(sleep(ms(5)));
        if nap.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            block_on(nap);
        }
        assert!(start.elapsed() >= ms(5));
    });
}

#[test]
fn a_sleep_follows_the_clock_of_its_node() {
    in_sim(|| {
        let start = labrt::now();

        // A sleep of this length is a chain of several timers, but still exact.
        block_on(sleep(ms(7_500)));
        assert_eq!(start.elapsed(), ms(7_500));

        // At half speed, a sleep of 1 s takes another 2 s.
        let node = Node::new("slow");
        #[allow(clippy::disallowed_methods)] // the test is simulated
        node.set_clock_rate(50);
        node.spawn("sleeper", || block_on(sleep(ms(1_000)))).join().unwrap();
        assert!((ms(9_499)..ms(9_501)).contains(&start.elapsed()), "{:?}", start.elapsed());
    });
}

#[test]
fn a_timeout_returns_the_output_of_a_future_that_ends_in_time() {
    on_both(|| {
        assert_eq!(block_on(timeout(ms(0), async { 1 })), Some(1));
        assert_eq!(block_on(timeout(ms(60_000), sleep(ms(2)))), Some(()));
    });
}

#[test]
fn a_timeout_drops_a_future_that_takes_too_long() {
    on_both(|| {
        let start = labrt::now();
        // The future owns the sender, so the receiver shows when it has been dropped.
        let (probe, probe_receiver) = oneshot::channel::<()>();
        let stuck = async move {
            let _probe = probe;
            pending::<()>().await;
        };

        assert_eq!(block_on(timeout(ms(3), stuck)), None);
        assert!(start.elapsed() >= ms(3));
        assert_eq!(probe_receiver.try_recv(), Err(oneshot::TryRecvError::Disconnected));
    });
}

#[test]
fn a_future_that_wakes_itself_lets_other_tasks_run() {
    on_both(|| {
        let is_set = Arc::new(AtomicBool::new(false));
        let shared = Arc::clone(&is_set);
        labrt::spawn(move || shared.store(true, Ordering::SeqCst));

        block_on(poll_fn(|context| {
            context.waker().wake_by_ref();
            if is_set.load(Ordering::SeqCst) { Poll::Ready(()) } else { Poll::Pending }
        }));
    });
}

#[test]
fn a_crash_ends_a_task_that_awaits() {
    in_sim(|| {
        let node = Node::new("client");
        let task = node.spawn("sleeper", || block_on(sleep(ms(100))));

        labrt::sleep(ms(50));
        node.crash().unwrap();

        labrt::sleep(ms(100));
        assert_eq!(task.join(), Err(labrt::JoinError::Killed));
    });
}

#[test]
fn a_future_that_is_never_woken_is_reported_at_its_caller() {
    let run = sim::run(Config::new(1), || block_on(pending::<()>()));
    let report = run.result.unwrap_err().to_string();
    assert!(report.contains("deadlock") && report.contains("futures.rs"), "{report}");
}

/// Runs tasks whose futures race a random sleep against a timeout, and returns the order in which
/// the tasks end.
fn order_of_ending(seed: u64) -> Vec<usize> {
    const TASKS: usize = 8;
    let run = sim::run(Config::new(seed), || {
        let (ended, order) = labrt::channel::unbounded();
        for number in 0..TASKS {
            let ended = ended.clone();
            labrt::spawn(move || {
                block_on(timeout(ms(2), sleep(ms(labrt::random_range(1..4)))));
                ended.send(number).unwrap();
            });
        }
        order.iter().take(TASKS).collect()
    });
    run.result.unwrap()
}

#[test]
fn the_seed_decides_the_order_of_futures() {
    assert_eq!(order_of_ending(1), order_of_ending(1));
    assert_ne!(order_of_ending(1), order_of_ending(2));
}
