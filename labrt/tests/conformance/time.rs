//! The clock, sleeps and timer callbacks.
//!
//! [`on_both`] runs a test on threads and in the simulator. Threads may always be late, so exact
//! times are checked only [`in_sim`].

use std::time::Duration;

use labrt::{Instant, channel, oneshot};

use crate::{in_sim, ms, on_both};

#[test]
fn sleep_takes_at_least_its_time() {
    on_both(|| {
        let start = labrt::now();
        labrt::sleep(ms(3));
        assert!(start.elapsed() >= ms(3));
        assert!(start.elapsed() < Duration::from_secs(10));
    });
}

#[test]
fn simulated_sleep_takes_exactly_its_time() {
    in_sim(|| {
        let start = labrt::now();
        labrt::sleep(ms(3));
        assert_eq!(start.elapsed(), ms(3));
    });
}

#[test]
fn sleep_until_a_moment_that_has_passed_returns() {
    on_both(|| {
        labrt::sleep(ms(1));
        let start = labrt::now();
        labrt::sleep_until(Instant::from_nanos(0));
        labrt::sleep_until(start + ms(2));
        assert!(labrt::now() >= start + ms(2));
    });
}

/// A busy operating system may run threads in any order, however far their deadlines are apart.
/// So threads promise only that one sleeper does not wait for another.
#[test]
fn a_short_sleep_ends_during_a_long_one() {
    on_both(|| {
        let long = labrt::spawn(|| labrt::sleep(Duration::from_hours(1)));
        labrt::spawn(|| labrt::sleep(ms(3))).join().unwrap();
        assert!(!long.is_finished());
    });
}

#[test]
fn simulated_sleepers_wake_in_order_of_their_deadlines() {
    in_sim(|| {
        let (sender, receiver) = channel::unbounded();
        for delay in [60_u64, 0, 30] {
            let sender = sender.clone();
            labrt::spawn(move || {
                labrt::sleep(ms(delay));
                sender.send(delay).unwrap();
            });
        }

        drop(sender);
        assert_eq!(receiver.iter().collect::<Vec<_>>(), [0, 30, 60]);
    });
}

#[test]
fn instants_saturate() {
    let early = Instant::from_nanos(5);
    let late = Instant::from_nanos(9);
    assert_eq!(late - early, Duration::from_nanos(4));
    assert_eq!(early - late, Duration::ZERO);
    assert_eq!(early + Duration::MAX, Instant::from_nanos(u64::MAX));

    // These methods match those of `std::time::Instant`, which learners know.
    assert_eq!(early.saturating_duration_since(late), Duration::ZERO);
    assert_eq!(early.checked_duration_since(late), None);
    assert_eq!(late.checked_duration_since(early), Some(Duration::from_nanos(4)));

    assert_eq!(late - Duration::from_nanos(4), early);
    assert_eq!(early - Duration::from_secs(1), Instant::from_nanos(0));

    let mut timer = early;
    timer += Duration::from_nanos(6);
    timer -= Duration::from_nanos(2);
    assert_eq!(timer, late);
}

#[test]
fn an_instant_is_shown_in_seconds() {
    assert_eq!(format!("{:?}", Instant::from_nanos(1_500_000_000)), "1.500000s");
}

#[test]
fn a_callback_comes_after_its_delay_and_may_send() {
    on_both(|| {
        let start = labrt::now();
        let (sender, receiver) = oneshot::channel();
        labrt::after(ms(3), move || sender.send(labrt::now()).unwrap());
        let called = receiver.recv().unwrap();
        assert!(called >= start + ms(3));
    });
}

#[test]
fn callbacks_come_in_order_and_may_spawn_and_call_again() {
    on_both(|| {
        let (sender, receiver) = channel::unbounded();
        let third = sender.clone();
        let second = sender.clone();
        let first = sender;

        // The values are due after 2, 17 and 40 ms.
        labrt::after(ms(40), move || {
            third.send(3).unwrap();
        });
        labrt::after(ms(2), move || {
            labrt::after(ms(15), move || second.send(2).unwrap());
            labrt::spawn(move || first.send(1).unwrap());
        });

        let mut order: Vec<_> = receiver.iter().collect();
        // A busy machine may delay any thread, so only the simulator promises the order.
        if !labrt::is_simulated() {
            order.sort_unstable();
        }
        assert_eq!(order, [1, 2, 3]);
    });
}

#[test]
fn a_callback_without_delay_is_called() {
    on_both(|| {
        let (sender, receiver) = oneshot::channel();
        labrt::after(Duration::ZERO, move || sender.send(1).unwrap());
        assert_eq!(receiver.recv(), Ok(1));
    });
}

/// A deadline too far away to represent never expires, on either back end.
#[test]
fn an_infinite_delay_does_not_panic() {
    on_both(|| {
        labrt::after(Duration::MAX, || unreachable!("it is never called"));
        labrt::after(ms(2), || ());

        // Other timers still fire, and a wait without an effective deadline gets its value.
        let (sender, receiver) = oneshot::channel();
        labrt::after(ms(1), move || sender.send(1).unwrap());
        assert_eq!(receiver.recv_timeout(Duration::MAX), Ok(1));
        labrt::sleep(ms(3));
    });
}
