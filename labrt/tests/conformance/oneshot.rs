//! The channel for a single value, with sends and drops before and during the receiver's wait.
//! [`on_both`] runs each test on threads and in the simulator.

use labrt::oneshot::{self, RecvError, RecvTimeoutError, TryRecvError};

use crate::{ms, on_both};

#[test]
fn a_value_that_is_sent_before_the_wait_arrives() {
    on_both(|| {
        let (sender, receiver) = oneshot::channel();
        sender.send(1).unwrap();
        assert_eq!(receiver.recv(), Ok(1));
    });
}

#[test]
fn a_value_that_is_sent_during_the_wait_arrives() {
    on_both(|| {
        let (sender, receiver) = oneshot::channel();
        labrt::spawn(move || {
            labrt::sleep(ms(2));
            sender.send(2).unwrap();
        });
        assert_eq!(receiver.recv(), Ok(2));
    });
}

#[test]
fn a_receiver_without_a_sender_does_not_wait() {
    on_both(|| {
        let (sender, receiver) = oneshot::channel::<()>();
        drop(sender);
        assert_eq!(receiver.try_recv(), Err(TryRecvError::Disconnected));
        assert_eq!(receiver.recv(), Err(RecvError));
    });
}

#[test]
fn dropping_the_sender_ends_the_wait() {
    on_both(|| {
        let (sender, receiver) = oneshot::channel::<()>();
        labrt::spawn(move || {
            labrt::sleep(ms(2));
            drop(sender);
        });
        assert_eq!(receiver.recv(), Err(RecvError));
    });
}

#[test]
fn a_receiver_dropped_first_gives_the_value_back() {
    on_both(|| {
        let (sender, receiver) = oneshot::channel();
        assert!(!sender.is_closed());

        drop(receiver);
        assert!(sender.is_closed());
        assert_eq!(sender.send(3), Err(3));
    });
}

/// After a timeout the receiver can wait again, and the value is not lost.
#[test]
fn recv_timeout_can_be_repeated() {
    on_both(|| {
        let (sender, receiver) = oneshot::channel();
        let start = labrt::now();
        assert_eq!(receiver.recv_timeout(ms(3)), Err(RecvTimeoutError::Timeout));
        assert!(start.elapsed() >= ms(3));
        assert_eq!(receiver.try_recv(), Err(TryRecvError::Empty));

        labrt::after(ms(2), move || sender.send(4).unwrap());
        assert_eq!(receiver.recv_timeout(ms(60_000)), Ok(4));

        // The value is received only once.
        assert_eq!(receiver.recv_timeout(ms(1)), Err(RecvTimeoutError::Disconnected));
    });
}

/// A value that was sent but not received is dropped with the last end, whichever end that is.
#[test]
fn an_untaken_value_is_dropped_with_the_receiver() {
    on_both(|| {
        // The value is itself a sender, so its own channel shows whether it has been dropped.
        let (probe, probe_receiver) = oneshot::channel::<()>();
        let (sender, receiver) = oneshot::channel();
        sender.send(probe).unwrap();

        drop(receiver);
        assert_eq!(probe_receiver.recv(), Err(RecvError));
    });
}
