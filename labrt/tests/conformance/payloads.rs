//! On threads, a panic ends no thread that others share, even if its payload's destructor panics.

use std::assert_matches;
use std::panic::panic_any;
use std::time::Duration;

use labrt::{JoinError, Node, oneshot};

use crate::ms;

/// Only a failing run waits for that long.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Panics when it is dropped.
struct Bomb;

impl Drop for Bomb {
    fn drop(&mut self) {
        panic!("the destructor of a payload");
    }
}

#[test]
fn timers_survive_a_payload() {
    labrt::after(ms(1), || panic_any(Bomb));

    let (sender, fired) = oneshot::channel();
    labrt::after(ms(20), move || sender.send(()).unwrap());
    assert_eq!(fired.recv_timeout(TIMEOUT), Ok(()));
}

#[test]
fn brief_tasks_survive_a_payload_on_each_of_their_threads() {
    let processors = std::thread::available_parallelism().unwrap().get();
    for _ in 0..4 * processors {
        Node::current().spawn_brief("panics", || panic_any(Bomb));
    }

    let (sender, ran) = oneshot::channel();
    Node::current().spawn_brief("works", move || sender.send(()).unwrap());
    assert_eq!(ran.recv_timeout(TIMEOUT), Ok(()));
}

#[test]
fn a_task_with_such_a_payload_counts_as_panicked() {
    let outcome = labrt::spawn(|| panic_any(Bomb)).join();
    assert_matches!(outcome, Err(JoinError::Panicked(_)));
}
