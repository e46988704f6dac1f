//! Rendezvous, bounded and unbounded channels: what arrives, who waits, and what happens when one
//! side is dropped.
//!
//! [`on_both`] runs each test on threads and in the simulator. A sleep of a few milliseconds gives
//! another task the time to block.

use std::time::Duration;

use labrt::channel::{self, RecvError, RecvTimeoutError, SendError, TryRecvError, TrySendError};

use crate::{join_all, ms, on_both};

// ---- delivery ----------------------------------------------------------------------------------

#[test]
fn values_arrive_in_order_through_every_capacity() {
    on_both(|| {
        for capacity in [Some(0), Some(1), Some(3), None] {
            let (sender, receiver) = match capacity {
                Some(capacity) => channel::bounded(capacity),
                None => channel::unbounded(),
            };
            let producer = labrt::spawn(move || {
                for number in 0..50 {
                    sender.send(number).unwrap();
                }
            });

            assert_eq!(receiver.iter().collect::<Vec<_>>(), (0..50).collect::<Vec<_>>());
            producer.join().unwrap();
        }
    });
}

#[test]
fn many_senders_and_receivers_lose_and_duplicate_nothing() {
    const SENDERS: u64 = 4;
    const VALUES_EACH: u64 = 25;

    on_both(|| {
        for capacity in [0, 1, 4] {
            let (sender, receiver) = channel::bounded(capacity);
            let senders: Vec<_> = (0..SENDERS)
                .map(|task| {
                    let sender = sender.clone();
                    labrt::spawn(move || {
                        for offset in 0..VALUES_EACH {
                            sender.send(task * VALUES_EACH + offset).unwrap();
                        }
                    })
                })
                .collect();
            drop(sender);

            let receivers: Vec<_> = (0..3)
                .map(|_| {
                    let receiver = receiver.clone();
                    labrt::spawn(move || receiver.iter().collect::<Vec<u64>>())
                })
                .collect();

            join_all(senders);
            let mut received = join_all(receivers).concat();
            received.sort_unstable();
            assert_eq!(received, Vec::from_iter(0..SENDERS * VALUES_EACH));
        }
    });
}

// ---- senders that must wait --------------------------------------------------------------------

/// A rendezvous channel: `send` returns only when the value was received.
#[test]
fn a_rendezvous_send_waits_for_its_receiver() {
    on_both(|| {
        let (sender, receiver) = channel::bounded(0);
        let start = labrt::now();
        let task = labrt::spawn(move || {
            labrt::sleep(ms(5));
            receiver.recv()
        });

        sender.send(1).unwrap();
        assert!(start.elapsed() >= ms(5));
        assert_eq!(task.join().unwrap(), Ok(1));
    });
}

#[test]
fn a_full_channel_makes_its_sender_wait() {
    on_both(|| {
        let (sender, receiver) = channel::bounded(2);
        sender.send(1).unwrap();
        sender.send(2).unwrap();
        assert_eq!(sender.try_send(3), Err(TrySendError::Full(3)));
        assert_eq!(receiver.len(), 2);

        // A blocking send succeeds, but only once the receiver has made space.
        let start = labrt::now();
        let task = labrt::spawn(move || {
            labrt::sleep(ms(5));
            receiver.iter().collect::<Vec<_>>()
        });

        sender.send(3).unwrap();
        assert!(start.elapsed() >= ms(5));
        drop(sender);
        assert_eq!(task.join().unwrap(), [1, 2, 3]);
    });
}

#[test]
fn try_send_on_a_rendezvous_needs_a_receiver_that_waits() {
    on_both(|| {
        let (sender, receiver) = channel::bounded(0);
        assert_eq!(sender.try_send(1), Err(TrySendError::Full(1)));

        let tasks: Vec<_> = (0..2)
            .map(|_| {
                let receiver = receiver.clone();
                labrt::spawn(move || receiver.recv().unwrap())
            })
            .collect();
        labrt::sleep(ms(20));

        let deadline = labrt::now() + Duration::from_secs(60);
        // Two receivers wait, so two values are accepted without a switch in between. The third one
        // is not.
        for value in [1, 2] {
            // On a busy machine, a receiver's thread may not have started yet.
            while let Err(error) = sender.try_send(value) {
                assert!(!labrt::is_simulated() && labrt::now() < deadline, "{value}: {error:?}");
                labrt::sleep(ms(1));
            }
        }

        assert_eq!(sender.try_send(3), Err(TrySendError::Full(3)));
        let sum: i32 = join_all(tasks).iter().sum();
        assert_eq!(sum, 1 + 2);
    });
}

// ---- one side is dropped -----------------------------------------------------------------------

#[test]
fn without_senders_a_receiver_drains_the_channel_and_then_sees_the_end() {
    on_both(|| {
        let (sender, receiver) = channel::unbounded();
        let last_sender = sender.clone();

        // One remaining sender keeps the channel open.
        sender.send(1).unwrap();
        drop(sender);
        assert_eq!(receiver.try_recv(), Ok(1));
        assert_eq!(receiver.try_recv(), Err(TryRecvError::Empty));

        // A value outlives the last sender.
        last_sender.send(2).unwrap();
        drop(last_sender);
        assert_eq!(receiver.recv(), Ok(2));
        assert_eq!(receiver.recv(), Err(RecvError));
        assert_eq!(receiver.try_recv(), Err(TryRecvError::Disconnected));
        assert_eq!(receiver.recv_timeout(ms(1)), Err(RecvTimeoutError::Disconnected));
    });
}

#[test]
fn a_waiting_receiver_hears_that_the_last_sender_has_gone() {
    on_both(|| {
        let (sender, receiver) = channel::bounded::<()>(0);
        let task = labrt::spawn(move || receiver.recv());
        labrt::sleep(ms(2));
        drop(sender);
        assert_eq!(task.join().unwrap(), Err(RecvError));
    });
}

#[test]
fn a_waiting_sender_hears_that_the_last_receiver_has_gone_and_keeps_its_value() {
    on_both(|| {
        for capacity in [0, 1] {
            let (sender, receiver) = channel::bounded(capacity);
            for number in 0..capacity {
                sender.send(number).unwrap();
            }

            let task = labrt::spawn(move || sender.send(77));
            labrt::sleep(ms(2));
            drop(receiver);
            assert_eq!(task.join().unwrap(), Err(SendError(77)));
        }
    });
}

#[test]
fn sending_to_nobody_gives_the_value_back() {
    on_both(|| {
        let (sender, receiver) = channel::unbounded();
        drop(receiver);
        assert_eq!(sender.send("lost"), Err(SendError("lost")));
        assert_eq!(sender.try_send("lost"), Err(TrySendError::Disconnected("lost")));
    });
}

/// Values that were not received are dropped with the last receiver, even if a sender remains.
#[test]
fn undelivered_values_are_dropped() {
    on_both(|| {
        // The value is itself a sender, so its own channel shows whether it has been dropped.
        let (probe, probe_receiver) = channel::unbounded::<()>();
        let (sender, receiver) = channel::unbounded();
        sender.send(probe.clone()).unwrap();
        drop(probe);
        assert_eq!(probe_receiver.try_recv(), Err(TryRecvError::Empty));

        drop(receiver);
        assert_eq!(probe_receiver.try_recv(), Err(TryRecvError::Disconnected));
        drop(sender);
    });
}

// ---- timeouts ----------------------------------------------------------------------------------

#[test]
fn recv_timeout_expires_and_the_channel_stays_usable() {
    on_both(|| {
        let (sender, receiver) = channel::unbounded();
        let start = labrt::now();
        assert_eq!(receiver.recv_timeout(ms(3)), Err(RecvTimeoutError::Timeout));
        assert!(start.elapsed() >= ms(3));

        // A timeout of zero still returns a value that is there.
        assert_eq!(receiver.recv_timeout(Duration::ZERO), Err(RecvTimeoutError::Timeout));
        sender.send(1).unwrap();
        assert_eq!(receiver.recv_timeout(Duration::ZERO), Ok(1));

        // A value ends a long wait early.
        let task = labrt::spawn(move || {
            labrt::sleep(ms(2));
            sender.send(2).unwrap();
        });
        assert_eq!(receiver.recv_timeout(Duration::from_secs(60)), Ok(2));
        task.join().unwrap();
    });
}

/// If a receiver gives up at the moment when a value arrives, the value must reach another
/// receiver.
#[test]
fn a_receiver_that_times_out_takes_no_value_with_it() {
    on_both(|| {
        let (sender, receiver) = channel::unbounded();
        let second_receiver = receiver.clone();
        let patient = labrt::spawn(move || receiver.recv().unwrap());
        let impatient = labrt::spawn(move || second_receiver.recv_timeout(ms(2)));

        labrt::sleep(ms(2));
        sender.send(1).unwrap();
        match impatient.join().unwrap() {
            Ok(value) => {
                assert_eq!(value, 1);
                sender.send(2).unwrap();
                assert_eq!(patient.join().unwrap(), 2);
            }
            Err(_) => assert_eq!(patient.join().unwrap(), 1),
        }
    });
}

// ---- clearing ----------------------------------------------------------------------------------

/// The receiver sleeps after each value, so that it interrupts the clearing even on one core.
#[test]
fn a_channel_that_is_cleared_has_delivered_a_prefix() {
    on_both(|| {
        for _ in 0..20 {
            let (sender, receiver) = channel::clearable();
            for number in 0..20_000 {
                sender.send(number);
            }
            let (report_begin, begin) = labrt::oneshot::channel();
            let consumer = labrt::spawn(move || {
                report_begin.send(()).unwrap();
                for (expected, number) in receiver.iter().enumerate() {
                    assert_eq!(number, expected);
                    labrt::sleep(Duration::from_micros(1));
                }
            });

            begin.recv().unwrap();
            sender.clear();
            drop(sender);
            consumer.join().unwrap();
        }
    });
}

#[test]
fn a_cleared_channel_times_out_delivers_and_disconnects_like_any_other() {
    on_both(|| {
        let (sender, receiver) = channel::clearable();
        sender.send("cleared");
        sender.clear();
        assert_eq!(receiver.recv_timeout(Duration::ZERO), Err(RecvTimeoutError::Timeout));
        assert_eq!(receiver.recv_timeout(ms(2)), Err(RecvTimeoutError::Timeout));

        labrt::spawn(move || {
            for value in ["first", "second"] {
                labrt::sleep(ms(2));
                sender.send(value);
            }
            labrt::sleep(ms(2));
        });
        assert_eq!(receiver.recv_timeout(Duration::MAX), Ok("first"));
        assert_eq!(receiver.recv(), Ok("second"));
        assert_eq!(receiver.recv(), Err(RecvError));
    });
}
