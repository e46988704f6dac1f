//! Figure 2, State, and "Rules for Servers: All Servers".
//!
//! A step's `save` tells the driver what to write. Its `header` stands for term and vote. Its `log`
//! says how many records to `keep`, how many of those to drop from the front, and what to `append`.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `candidate_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats.

use std::assert_matches;

use raft_core::consensus::{Config, RoleKind, Saved};
use raft_core::messages::AppendOutcome::StaleTerm;
use raft_core::messages::Reply;
use raft_core::timing::Time;

use crate::harness::{Applied, Calls, ELECTION_TIMEOUT, TestServer};
use crate::notation::{
    LOG_START, S0, S1, S2, S3, T0, T1, T2, T3, T7, T8, T9, append, append_reply, at, heartbeat,
    index, indexes, install, snapshot_at, snapshot_reply, vote_granted, vote_refused, vote_request,
};

/// State: "latest term server has seen (initialized to 0 on first boot)", no vote, an empty log
/// whose first index is 1, nothing committed or applied.
#[test]
fn a_new_server_starts_from_nothing() {
    let server = TestServer::start(Config::paper(S0, 3), Saved::default());

    let view = server.node.view();
    assert_eq!(view.role, RoleKind::Follower);
    assert_eq!(view.term, T0);
    assert_eq!(view.voted_for, None);
    assert_eq!(view.commit, index(0));
    assert_eq!(view.applied, index(0));
    assert_eq!(view.base, LOG_START);
    assert_eq!(view.last, LOG_START);
}

/// "If commitIndex > lastApplied: increment lastApplied, apply log[lastApplied]": entries are
/// delivered in order, each one once.
#[test]
fn what_is_committed_is_handed_out_in_order_and_once() {
    let mut follower = TestServer::follower(&[]);
    follower.receive(append(T1).entries(&[1, 1, 1]).commit(2));
    follower.receive(append(T1).entries(&[1, 1, 1]).commit(2));
    follower.receive(append(T1).after(3, T1).entries(&[1]).commit(4));
    let expected = [1, 2, 3, 4].map(|index| Applied::Entry(index, T1));
    assert_eq!(follower.applied, expected);
    assert_eq!(follower.node.applied(), index(4));
}

/// "If RPC request contains term T > currentTerm: set currentTerm = T, convert to follower": this
/// holds for every kind of request and every role.
#[test]
fn a_request_of_a_later_term_makes_a_follower() {
    // Only the term of these requests matters, so their positions are arbitrary.
    let requests = [
        vote_request(S2, T9, LOG_START),
        heartbeat(T9).after(50, T8).into(),
        install(T9, snapshot_at(50, T8)),
    ];
    for request in requests {
        let follower = TestServer::follower(&[1]);
        let (candidate, _) = TestServer::candidate_of(3, &[1]);
        let (leader, _) = TestServer::leader_of(3, &[1]);

        for mut server in [follower, candidate, leader] {
            let old_role = server.role();
            let reply = server.reply_to(request.clone());
            assert_eq!(server.role(), RoleKind::Follower, "{old_role:?} after {request:?}");
            assert_eq!(server.node.term(), T9);
            assert_eq!(reply.term(), T9, "the answer has the new term");
            assert_eq!(server.disk.term(), T9, "the same step saves the new term");
        }
    }
}

/// "If RPC response contains term T > currentTerm: set currentTerm = T, convert to follower": this
/// holds for every kind of answer, even if the call belongs to an earlier term.
#[test]
fn an_answer_of_a_later_term_makes_a_follower() {
    // A candidate steps down. A term that is higher by just one is enough.
    let (mut server, vote_requests) = TestServer::candidate_of(3, &[1]);
    server.receive_reply(vote_requests.call_to(S1), vote_refused(T3));
    assert_eq!(server.role(), RoleKind::Follower);
    assert_eq!(server.node.term(), T3);
    assert_eq!(server.disk.voted_for(), None, "no vote yet in the new term");

    // A leader steps down after a reply to AppendEntries.
    let (mut server, probes) = TestServer::leader_of(3, &[1]);
    server.receive_reply(probes.call_to(S1), append_reply(T3, StaleTerm));
    assert_eq!(server.role(), RoleKind::Follower);
    assert_eq!(server.node.term(), T3);

    // A leader steps down after a reply to InstallSnapshot, because the kind of call does not
    // matter.
    let (mut server, probes) = TestServer::leader_of(3, &[1]);
    server.receive_reply(probes.call_to(S1), snapshot_reply(T7));
    assert_eq!(server.role(), RoleKind::Follower);
    assert_eq!(server.node.term(), T7);

    // A former candidate adopts the term of a late reply to a request that it sent as a candidate.
    let (mut server, vote_requests) = TestServer::candidate_of(3, &[1]);
    server.receive(heartbeat(T2).after(1, T1));
    assert_eq!(server.role(), RoleKind::Follower);
    server.receive_reply(vote_requests.call_to(S2), vote_refused(T7));
    assert_eq!(server.node.term(), T7);
}

/// §5.1: "If a server receives a request with a stale term number, it rejects the request". The
/// answer contains the present term. Nothing else happens.
#[test]
fn a_request_of_an_earlier_term_is_refused() {
    let mut follower = TestServer::follower(&[1, 3]);
    follower.wait(ELECTION_TIMEOUT - 1);
    let election_due = follower.node.wake_at();
    let before = follower.node.view();

    assert_eq!(follower.reply_to(vote_request(S2, T2, at(9, T2))), vote_refused(T3));
    assert_eq!(
        follower.reply_to(append(T2).after(1, T1).entries(&[2, 2]).commit(3)),
        append_reply(T3, StaleTerm)
    );
    assert_eq!(follower.reply_to(install(T2, snapshot_at(9, T2))), snapshot_reply(T3));

    assert_eq!(follower.node.view(), before);
    assert_eq!(follower.node.leader(), None);
    assert_eq!(
        follower.node.wake_at(),
        election_due,
        "a stale leader does not hold up an election"
    );
    assert!(follower.applied.is_empty());
}

/// Persistent state: "Updated on stable storage before responding to RPCs". The save is among the
/// same effects as the answer, and comes before it.
#[test]
fn what_an_answer_promises_is_in_the_same_effects_to_save() {
    let mut follower = TestServer::follower(&[1]);

    // A granted vote promises that the term and the vote are durable.
    let effects = follower.receive(vote_request(S2, T2, at(1, T1)));
    assert!(effects.save.header);
    assert_eq!(effects.reply, Some(vote_granted(T2)));
    assert_eq!(follower.disk.voted_for(), Some(S2));

    // An acknowledgement promises the same of the entries.
    let effects = follower.receive(append(T3).after(1, T1).entries(&[2, 3]));
    let write = effects.save.log.expect("entries to save");
    assert_eq!(write.keep, 1, "the existing entry stays");
    assert_eq!(write.drop_front, 0);
    assert_eq!(write.append, indexes(2..=3));
    assert!(effects.save.header, "the new term is saved too");
    assert_matches!(effects.reply, Some(Reply::Append(_)));
}

/// If nothing has changed, nothing is saved: heartbeats and repeated requests cost no disk write.
#[test]
fn nothing_new_is_nothing_to_save() {
    let mut follower = TestServer::follower(&[1]);
    follower.receive(append(T2).after(1, T1).entries(&[2]));

    let repeated_entry = append(T2).after(1, T1).entries(&[2]).commit(2).into();
    let no_entries = heartbeat(T2).after(2, T2).commit(2).into();
    let outdated_candidate = vote_request(S2, T2, LOG_START);
    for request in [repeated_entry, no_entries, outdated_candidate] {
        let effects = follower.receive(request);
        assert!(effects.save.is_empty(), "{effects:?}");
    }
}

/// Messages from a server outside the group are rejected, whatever their term.
#[test]
fn strangers_are_refused() {
    let mut follower = TestServer::follower(&[1]);
    assert!(!follower.grants(vote_request(S3, T9, at(9, T9))));
    assert!(!follower.grants(vote_request(S0, T9, at(9, T9))), "a server is not its own peer");
    assert_eq!(follower.node.term(), T1);
}

/// The driver may report the time late or out of order. The core's time never goes back.
#[test]
fn time_never_runs_backwards() {
    let mut follower = TestServer::follower(&[]);
    follower.wait(ELECTION_TIMEOUT - 1);
    follower.receive(heartbeat(T1));
    let election_due = follower.node.wake_at();

    // A heartbeat that is reported with an earlier time must not bring the election forward.
    follower.now = Time::ZERO;
    follower.receive(heartbeat(T1));
    assert_eq!(follower.node.wake_at(), election_due);
}
