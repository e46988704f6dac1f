//! A server that has lost its disk neither votes nor counts towards a majority until it has
//! recovered from a leader.
//!
//! A recovering server marks its replies with a random *nonce*. When the other servers have
//! confirmed that the leader is still in office, it echoes the nonce in a [`Refill`]. This
//! *permission* lets the server become a full member again, as soon as it has saved the leader's
//! log. `empty_disks` tests how a recovery begins, and `recovery_leader` tests the leader's side.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.

use raft_core::consensus::{Config, Effects, Past, Recovery, Refill, RoleKind, Saved};
use raft_core::messages::Reply;
use raft_core::types::Index;

use crate::harness::{Calls, ELECTION_TIMEOUT, MAX_ELECTION_TIMEOUT, TestServer};
use crate::notation::{
    AppendBuilder, S0, S1, S2, T1, T2, append, at, heartbeat, index, install, snapshot_at,
    vote_granted, vote_request,
};

/// S0 of a group of three, which has just started with an empty disk.
pub fn empty_server() -> TestServer {
    TestServer::start(Config::new(S0, 3), Saved::default())
}

/// Like `empty_server`, once every election in which it may have voted before the loss is over.
/// From then on, the first permission with its nonce can end its recovery.
fn empty_server_after_timeout() -> TestServer {
    let mut server = empty_server();
    server.wait(MAX_ELECTION_TIMEOUT);
    server
}

/// Adds the permission to end the recovery with this nonce, once the log reaches `last`.
pub fn with_permission(mut request: AppendBuilder, nonce: u64, last: Index) -> AppendBuilder {
    request.args.refill = Some(Refill { nonce, last });
    request
}

/// The nonce in the reply of a step. Panics unless the server is recovering.
pub fn nonce_in(effects: &Effects) -> u64 {
    let nonce = match &effects.reply {
        Some(Reply::Append(reply)) => reply.recovering,
        Some(Reply::Snapshot(reply)) => reply.recovering,
        other => panic!("this kind of reply has no nonce: {other:?}"),
    };
    nonce.expect("the server is recovering")
}

#[test]
fn a_recovering_server_does_not_run_for_leader() {
    let mut server = empty_server();
    server.receive(heartbeat(T1).after(1, T1));
    for _ in 0..3 {
        assert!(server.tick_after(ELECTION_TIMEOUT).messages.is_empty());
        assert_eq!(server.role(), RoleKind::Follower);
        assert_eq!(server.node.term(), T1);
    }
}

/// A recovery ends once the server has the complete log of a leader that knows about the recovery,
/// but not before the candidates of earlier elections have given up.
#[test]
fn a_refilled_server_votes_again() {
    let plain_heartbeat = || heartbeat(T1).after(2, T1).commit(2);
    let permission = |nonce, last| with_permission(plain_heartbeat(), nonce, last);

    // The server finds that the group has two entries, and receives them.
    let mut server = empty_server();
    let begun = server.receive(heartbeat(T1).after(2, T1));
    assert_eq!(begun.recovery, Some(Recovery::Begun));
    let nonce = nonce_in(&begun);
    server.receive(append(T1).entries(&[1, 1]).commit(2));

    // A permission is not enough while a vote that it has forgotten may still count.
    assert_eq!(server.receive(permission(nonce, index(2))).recovery, None);
    server.wait(MAX_ELECTION_TIMEOUT);

    // Afterwards it still needs a permission, with its own nonce, for a log that it has in full.
    assert_eq!(server.receive(plain_heartbeat()).recovery, None);
    assert_eq!(server.receive(permission(nonce + 1, index(2))).recovery, None);
    assert_eq!(server.receive(permission(nonce, index(3))).recovery, None);

    // The others may have confirmed the leader before the timeout. So the server changes its nonce,
    // which makes the leader ask them again, and the old permission is void.
    let renewed = server.receive(permission(nonce, index(2)));
    assert_eq!(renewed.recovery, None);
    assert_eq!(server.receive(permission(nonce, index(2))).recovery, None);

    let ended = server.receive(permission(nonce_in(&renewed), index(2)));
    assert_eq!(ended.recovery, Some(Recovery::Ended { last: index(2) }));
    assert_eq!(server.node.voted_for(), Some(S1), "it has no vote left in this term");

    server.restart();
    assert!(server.grants(vote_request(S2, T2, at(2, T1))));
}

/// The server has lost its disk twice, and a permission to end the first recovery arrives late. The
/// leader may have been deposed in between, with a vote that this server has forgotten.
#[test]
fn a_permission_for_another_nonce_ends_no_recovery() {
    let mut server = empty_server_after_timeout();
    let nonce = nonce_in(&server.receive(append(T1).entries(&[1])));
    for other_nonce in [nonce - 1, nonce + 1] {
        server.receive(with_permission(heartbeat(T1).after(1, T1), other_nonce, index(1)));
        assert_eq!(server.node.past(), Past::Recovering);
    }

    server.receive(with_permission(heartbeat(T1).after(1, T1), nonce, index(1)));
    assert_eq!(server.node.past(), Past::Member);
}

/// The permission requires a log up to index 2. The server has such a log, but the new leader has
/// matched only entry 1 against its own, so the second may be the wrong one.
#[test]
fn entries_that_the_leader_has_not_checked_end_no_recovery() {
    let mut server = empty_server_after_timeout();
    let nonce = nonce_in(&server.receive(append(T1).entries(&[1, 1])));
    server.receive(with_permission(heartbeat(T2).after(1, T1), nonce, index(2)));
    assert_eq!(server.node.past(), Past::Recovering);
}

/// Recovery relies on votes expiring with their election. A candidate that was paused beyond its
/// timeout must ignore a vote, because the voter may have lost its disk and recovered since.
#[test]
fn a_vote_does_not_count_after_the_timeout_even_before_the_tick() {
    for pause in [ELECTION_TIMEOUT - 1, ELECTION_TIMEOUT, ELECTION_TIMEOUT + 1] {
        let (mut candidate, vote_requests) = TestServer::candidate_of(3, &[1]);
        candidate.wait(pause);
        candidate.receive_reply(vote_requests.call_to(S1), vote_granted(T2));
        assert_eq!(candidate.node.is_leader(), pause < ELECTION_TIMEOUT, "after {pause} ticks");
    }
}

/// A server can also recover from a snapshot.
#[test]
fn a_snapshot_is_part_of_the_refill() {
    let mut server = empty_server_after_timeout();
    let nonce = nonce_in(&server.receive(install(T1, snapshot_at(5, T1))));
    assert_eq!(server.node.snapshot().map(|snapshot| snapshot.last), Some(at(5, T1)));

    server.receive(with_permission(heartbeat(T1).after(5, T1).commit(5), nonce, index(5)));
    assert_eq!(server.node.past(), Past::Member);
}

/// If one save held both the entries and the end of the recovery, a torn write could keep the
/// latter and lose the former. So the entries are saved first. Under load there is always a newer
/// entry that is not saved yet, but that must not postpone the end forever.
#[test]
fn a_recovery_ends_in_a_later_save_than_its_entries() {
    let config = Config { delayed_saves: true, ..Config::new(S0, 3) };
    let mut server = TestServer::start(config, Saved::default());
    server.wait(MAX_ELECTION_TIMEOUT);
    let nonce = nonce_in(&server.receive(append(T1).entries(&[1])));
    let entry_with_permission = |last: u64| {
        with_permission(append(T1).after(last - 1, T1).entries(&[1]), nonce, index(last))
    };

    let second_entry = server.receive(entry_with_permission(2));
    assert_eq!(second_entry.recovery, None);
    assert_eq!(server.receive(entry_with_permission(3)).recovery, None);

    // It is enough that the log of the first permission is durable.
    server.complete_save(&second_entry);
    let fourth_entry = server.receive(entry_with_permission(4));
    assert_eq!(fourth_entry.recovery, Some(Recovery::Ended { last: index(2) }));
}

/// A permission arrives with an entry that must be saved first, and then the term changes. The new
/// leader has not been confirmed and may replace that entry, so it must give its own permission.
#[test]
fn the_permission_to_end_a_recovery_lapses_with_its_term() {
    let mut server = empty_server_after_timeout();
    let nonce = nonce_in(&server.receive(append(T1).entries(&[1])));
    server.receive(with_permission(append(T1).after(1, T1).entries(&[1]), nonce, index(2)));
    server.receive(heartbeat(T2).after(2, T1));
    assert_eq!(server.node.past(), Past::Recovering);
}
