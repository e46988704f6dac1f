//! [`Endpoint::set_members`] adds, moves and removes a member while the endpoint runs.
//!
//! The test follows server 3 through all three changes, as server 1 sees them. One [`ClientEnd`]
//! must stay usable throughout. The servers' `Echo` returns its argument, and `Hang` never answers.

use std::assert_matches;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use labrpc::{CallError, ClientEnd};
use labrt::oneshot;
use wire::{Endpoint, Limits, Options};

use super::{
    Echo, Hang, echoes, local_listener, on_sockets_and_simulated, server, test_server, wait_for,
};

/// Makes `calls` calls that get no reply, each from the callback of the one before, and sends the
/// result of the last.
fn call_in_a_chain(end: &ClientEnd, calls: u32, last: oneshot::Sender<Result<(), CallError>>) {
    let again = end.clone();
    end.call_then::<Hang>(&(), move |reply| {
        if calls > 1 {
            call_in_a_chain(&again, calls - 1, last);
        } else {
            let _ = last.send(reply);
        }
    });
}

/// Starts a server 3 that knows server 1, on a new port. Returns it with its address.
fn start_server_3(address_1: SocketAddr) -> (Endpoint, String) {
    let (listener, own_address) = local_listener();
    let members = BTreeMap::from([(1, address_1.to_string()), (3, own_address.to_string())]);
    let endpoint = Endpoint::start(Options::new("test", 3, members)).unwrap();
    endpoint.serve(test_server());
    endpoint.listen_on(listener).unwrap();
    (endpoint, own_address.to_string())
}

/// Removes all members of `endpoint`, and checks that calls through `end` then fail without waiting
/// for their deadline. The link runs the callbacks of failed calls while it closes, so a chain of
/// calls also covers those that are made during that time.
fn assert_removal_fails_calls(endpoint: &Endpoint, end: &ClientEnd) {
    let (sender, last_reply) = oneshot::channel();
    call_in_a_chain(end, 5, sender);
    endpoint.set_members(&BTreeMap::new());

    // The deadline is 2 s, but only the simulator is punctual enough for a limit below that.
    let limit = Duration::from_secs(if labrt::is_simulated() { 1 } else { 20 });
    let reply = last_reply.recv_timeout(limit);
    assert_matches!(reply, Ok(Err(CallError::NoReply)), "the call did not fail immediately");
    assert_eq!(end.call::<Echo>(&vec![3]), Err(CallError::NoReply));
}

#[test]
fn members_come_move_and_go() {
    on_sockets_and_simulated(|| {
        let (one, address_1) = server(Limits::default());

        // A server can call and be called only once it is a member.
        let (three, address_3) = start_server_3(address_1);
        let end_to_one = three.end(1);
        assert_eq!(
            end_to_one.call::<Echo>(&vec![1]),
            Err(CallError::NoReply),
            "server 3 is not a member yet"
        );
        one.set_members(&BTreeMap::from([(3, address_3)]));
        let end_to_three = one.end(3);
        wait_for("an answer from the new server", || echoes(&end_to_three, 1));
        wait_for("an answer for the new server", || echoes(&end_to_one, 1));

        // The same client end leads to the new address.
        let (moved, address_3) = start_server_3(address_1);
        one.set_members(&BTreeMap::from([(3, address_3)]));
        drop(three);
        wait_for("an answer at the new address", || echoes(&end_to_three, 2));

        // A former member cannot be called, although it still runs.
        assert_removal_fails_calls(&one, &end_to_three);
        assert!(one.peers().is_empty());
        drop(moved);
    });
}
