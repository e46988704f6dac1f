//! Checks that a snapshot contains the whole state of a service.

use std::fmt::Debug;

/// A failure shows only this much of the request, which may carry a large value.
const MAX_REQUEST_CHARS: usize = 200;

/// Executes all requests on two copies of a state machine, and checks that they give the same
/// answers, including those to repeated and rejected requests. After each request, one copy is
/// replaced with `restart(&copy)`, which should take a snapshot and restore it.
#[track_caller]
pub fn check_snapshots<M, Q: Clone + Debug, R: PartialEq + Debug>(
    mut machine: M,
    restart: impl Fn(&M) -> M,
    execute: impl Fn(&mut M, Q) -> R,
    requests: impl IntoIterator<Item = Q>,
) {
    let mut restarted = restart(&machine);
    for request in requests {
        let expected = execute(&mut machine, request.clone());
        let answer = execute(&mut restarted, request.clone());
        if answer != expected {
            let request: String = format!("{request:?}").chars().take(MAX_REQUEST_CHARS).collect();
            panic!(
                "after a snapshot and its restore, {request} gets {answer:?}, not {expected:?}\n\
                 hint: either the snapshot lacks a part of the state, or `restore` drops it"
            );
        }
        restarted = restart(&restarted);
    }
}
