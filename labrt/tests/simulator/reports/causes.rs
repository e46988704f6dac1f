//! The report of a stuck run begins with the most likely cause.
//!
//! A stuck run ends as a deadlock if no task can run, and at its time limit if some task keeps
//! ticking. Many tasks wait by then, so the simulator has to choose the wait that explains the
//! others. Each test makes one typical mistake, and checks that it gets the blame.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use labrt::sim::{Config, FailureKind};
use labrt::{Mutex, Node, channel, oneshot};

use super::{await_answer_forever, tick_forever};
use crate::{assert_contains, failure_of, marked_line, ms};

/// How a report names the line of this file that ends with the comment `marker`, up to the column.
fn place_of(marker: &str) -> String {
    format!("{}:{}:", file!(), marked_line(include_str!("causes.rs"), marker))
}

fn receive_forever() {
    let (_sender, receiver) = channel::unbounded::<()>();
    let _ = receiver.recv();
}

/// The message of a run that gets stuck, which begins with the most likely cause. The time limit
/// leaves room for a wait to become suspicious, which takes 5 s.
fn diagnosis_of(body: impl FnOnce() + Send + 'static) -> String {
    let failure = failure_of(Config::new(1).time_limit(Duration::from_secs(9)), body);
    assert_matches!(failure.kind, FailureKind::Deadlock | FailureKind::TimeLimit);
    failure.message
}

#[test]
fn a_stuck_run_blames_a_blocked_task_whose_lock_is_needed() {
    let message = diagnosis_of(|| {
        let lock = Arc::new(Mutex::new(()));
        labrt::spawn_named("holder", {
            let lock = Arc::clone(&lock);
            move || {
                let _held = lock.lock();
                receive_forever();
            }
        });
        labrt::sleep(ms(1));
        drop(lock.lock());
    });

    assert_contains(&message, "test/holder waits to receive at");
    assert_contains(&message, "for which 1 tasks wait; no task can run");
}

#[test]
fn a_stuck_run_blames_a_request_that_is_not_answered() {
    fn send_unanswered_request() {
        // The network spawns a task for each request in a timer callback.
        let server = Node::new("server-1");
        labrt::after(ms(1), move || {
            server.enter(|| labrt::spawn_named("Put", await_answer_forever));
        });
        receive_forever();
    }

    let at_deadlock = diagnosis_of(send_unanswered_request);
    let at_time_limit = diagnosis_of(|| {
        labrt::spawn(|| tick_forever(ms(100)));
        send_unanswered_request();
    });

    for message in [at_deadlock, at_time_limit] {
        assert!(message.starts_with("a request is not answered: task #"), "{message}");
        assert_contains(&message, "server-1/Put");
    }
}

#[test]
fn a_stuck_run_otherwise_blames_the_task_that_the_test_joins() {
    let message = diagnosis_of(|| {
        let _ = labrt::spawn_named("client", await_answer_forever).join();
    });
    assert!(message.starts_with("task #1 test/client waits for an answer at "), "{message}");
}

/// The diagnosis of a stuck run in which a server keeps sending to a channel. The server gives the
/// receiver to `use_receiver`, whose result lives until the end of the run.
fn diagnosis_with_receiver<T: 'static>(use_receiver: fn(channel::Receiver<u8>) -> T) -> String {
    diagnosis_of(move || {
        let _kept = Node::new("server-1").enter(|| {
            let (sender, receiver) = channel::unbounded(); // the channel
            labrt::spawn_named("applier", move || {
                while sender.send(1).is_ok() {
                    labrt::sleep(ms(100));
                }
                tick_forever(ms(100));
            });
            use_receiver(receiver)
        });

        // The test behaves like a client that asks again and again.
        let (_sender, answer) = oneshot::channel::<()>();
        while answer.recv_timeout(ms(500)).is_err() {}
    })
}

#[test]
fn a_channel_that_nobody_reads_is_named() {
    let channel = format!("the channel created at {}", place_of("the channel"));

    let message = diagnosis_with_receiver(|receiver| receiver);
    assert!(message.starts_with(&format!("server-1 never receives from {channel}")), "{message}");

    let message = diagnosis_with_receiver(drop);
    let expected = format!("server-1 has dropped the receiver of {channel}");
    assert!(message.starts_with(&expected), "{message}");
}

#[test]
fn a_channel_that_is_read_is_not_blamed() {
    let message = diagnosis_with_receiver(|receiver| labrt::spawn(move || receiver.iter().count()));
    assert!(!message.contains("channel"), "{message}");
}
