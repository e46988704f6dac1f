//! Leadership transfer (dissertation §3.10): the leader stops accepting commands, brings the target
//! up to date, and then tells it with TimeoutNow to start an election.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.

use raft_core::consensus::{Config, Effects, Event, ProposeRejected, RoleKind, TransferRejected};
use raft_core::messages::{Reply, Request, RequestVoteArgs, VoteKind};
use raft_core::timing::Timing;
use raft_core::types::{LogPosition, ServerId, Term};

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer};
use crate::helpers::{follower_of, leader_of};
use crate::notation::{
    S0, S1, S2, S3, T1, T2, T3, append, at, heartbeat, saved_log, timeout_now, vote_args,
    vote_granted, vote_request,
};

/// Asks the server to transfer its leadership to `target`.
fn transfer_to(server: &mut TestServer, target: ServerId) -> Effects {
    server.step(Event::TransferLeadership { to: Some(target) })
}

/// Asks the server to transfer its leadership to a target of its own choice.
fn transfer_to_any(server: &mut TestServer) -> Effects {
    server.step(Event::TransferLeadership { to: None })
}

/// The vote request of a candidate that its leader has asked to take over.
fn transfer_vote_request(candidate: ServerId, term: Term, last: LogPosition) -> Request {
    Request::Vote(RequestVoteArgs { kind: VoteKind::Transfer, ..vote_args(candidate, term, last) })
}

/// The servers that get a TimeoutNow request.
fn timeout_now_receivers(effects: &Effects) -> Vec<ServerId> {
    effects
        .messages
        .iter()
        .filter(|call| matches!(call.request, Request::TimeoutNow(_)))
        .map(|call| call.to)
        .collect()
}

#[test]
fn an_up_to_date_target_is_told_at_once() {
    let mut leader = leader_of(3, &[1]);
    let effects = transfer_to(&mut leader, S2);
    assert_eq!(effects.transfer, Some(Ok(S2)));
    assert_eq!(timeout_now_receivers(&effects), [S2]);
    assert!(leader.node.is_leader(), "it leads until the target has a later term");
    assert_eq!(transfer_to(&mut leader, S2).transfer, Some(Ok(S2)));
    assert_eq!(transfer_to(&mut leader, S1).transfer, Some(Err(TransferRejected::InProgress(S2))));
}

#[test]
fn a_target_that_lags_is_told_once_it_has_the_whole_log() {
    let mut leader = leader_of(3, &[1]);
    let sent = leader.propose("x");
    assert_eq!(timeout_now_receivers(&transfer_to(&mut leader, S2)), []);
    assert_eq!(
        timeout_now_receivers(&leader.receive_success(sent.call_to(S1))),
        [],
        "S1 is not the target"
    );
    assert_eq!(timeout_now_receivers(&leader.receive_success(sent.call_to(S2))), [S2]);
}

#[test]
fn commands_are_rejected_until_the_transfer_ends() {
    let mut leader = leader_of(3, &[1]);
    transfer_to(&mut leader, S2);
    let effects = leader.propose("x");
    assert_eq!(effects.rejected, Some(ProposeRejected::Transferring));
    assert_eq!(effects.proposed, None);
    assert_eq!(leader.log_terms(), [1]);

    // The target is down. The leader keeps trying, and keeps its majority with S1.
    for interval in 1..MAX_ELECTION_TIMEOUT / HEARTBEAT {
        leader.run_heartbeats(1, &[S1]);
        assert_eq!(leader.node.transfer_target(), Some(S2), "after {interval} heartbeats");
    }
    assert_eq!(leader.node.wake_at(), leader.now + HEARTBEAT);

    // It gives up after one election timeout.
    leader.tick_after(HEARTBEAT);
    assert_eq!(leader.node.transfer_target(), None);
    assert!(leader.propose("x").proposed.is_some());
}

/// A lost TimeoutNow is repeated with the heartbeats, not more often.
#[test]
fn a_target_that_does_not_react_is_told_again() {
    let mut leader = leader_of(3, &[1]);
    let first = transfer_to(&mut leader, S2);
    assert_eq!(timeout_now_receivers(&leader.fail_call(first.call_to(S2))), []);
    assert_eq!(timeout_now_receivers(&leader.tick_after(HEARTBEAT)), [S2]);
}

#[test]
fn the_target_runs_at_once_on_behalf_of_the_leader() {
    let mut target = follower_of(3, &[1]);
    target.receive(heartbeat(T1).after(1, T1));

    let election = target.receive(timeout_now(T1));
    assert_eq!(target.role(), RoleKind::Candidate);
    assert_eq!(target.node.term(), T2);
    assert_eq!(election.reply.as_ref().map(Reply::term), Some(T2));
    assert_eq!(election.messages.len(), 2);
    for call in &election.messages {
        let Request::Vote(args) = &call.request else { panic!("{call:?}") };
        assert_eq!(args.kind, VoteKind::Transfer);
    }

    target.receive_reply(election.call_to(S1), vote_granted(T2));
    assert_eq!(target.role(), RoleKind::Leader);
}

/// Servers with a live leader reject votes, but not if this leader itself has requested the
/// election.
#[test]
fn a_live_leader_is_no_reason_to_reject_its_successor() {
    let mut follower = follower_of(3, &[1]);
    follower.receive(heartbeat(T1).after(1, T1));
    assert!(!follower.grants(vote_request(S2, T2, at(1, T1))));
    assert!(follower.grants(transfer_vote_request(S2, T2, at(1, T1))));

    let mut old_leader = leader_of(3, &[1]);
    assert!(old_leader.grants(transfer_vote_request(S2, T3, at(1, T1))));
    assert_eq!(old_leader.role(), RoleKind::Follower);
}

/// A late TimeoutNow from a leader of an earlier term starts no election.
#[test]
fn a_late_timeout_now_is_ignored() {
    let mut server = follower_of(3, &[1]);
    server.receive(heartbeat(T2).after(1, T1));
    server.receive(timeout_now(T1));
    assert_eq!(server.role(), RoleKind::Follower);
    assert_eq!(server.node.term(), T2);

    // Nor does a repeated one start a second election.
    server.receive(timeout_now(T2));
    server.receive(timeout_now(T2));
    assert_eq!(server.role(), RoleKind::Candidate);
    assert_eq!(server.node.term(), T3);
}

/// A target that could not save its vote starts no election.
#[test]
fn a_target_with_a_stuck_disk_does_not_run() {
    let config = Config { delayed_saves: true, ..Config::new(S0, 3) };
    let mut server = TestServer::start(config, saved_log(&[1]));
    server.receive(append(T1).after(1, T1).entries(&[1]));
    server.wait(Timing::default().disk_patience);
    server.receive(timeout_now(T1));
    assert_eq!(server.role(), RoleKind::Follower);
    assert_eq!(server.node.term(), T1);
}

/// If the election that a transfer has started has no winner, the target asks for pre-votes before
/// it enters another term, like any other server.
#[test]
fn a_lost_transfer_election_goes_on_with_a_pre_vote() {
    let mut server = follower_of(3, &[1]);
    server.receive(timeout_now(T1));
    server.time_out();
    assert_eq!(server.role(), RoleKind::PreCandidate);
    assert_eq!(server.node.term(), T2);
}

#[test]
fn the_target_must_be_another_server_of_the_group() {
    let mut leader = leader_of(3, &[1]);
    for target in [S0, S3] {
        let effects = transfer_to(&mut leader, target);
        assert_eq!(effects.transfer, Some(Err(TransferRejected::NotAPeer(target))));
    }
    assert_eq!(transfer_to(&mut leader, S1).transfer, Some(Ok(S1)), "a rejection starts nothing");
}

#[test]
fn a_second_request_joins_the_transfer_unless_it_names_another_target() {
    let mut leader = leader_of(3, &[1]);
    transfer_to(&mut leader, S1);
    assert_eq!(transfer_to_any(&mut leader).transfer, Some(Ok(S1)));
    assert_eq!(transfer_to(&mut leader, S2).transfer, Some(Err(TransferRejected::InProgress(S1))));
}

#[test]
fn a_follower_has_nothing_to_transfer() {
    let mut follower = follower_of(3, &[1]);
    assert_eq!(transfer_to_any(&mut follower).transfer, Some(Err(TransferRejected::NotLeader)));
}

#[test]
fn a_group_of_one_has_no_target() {
    let mut leader = leader_of(1, &[1]);
    assert_eq!(transfer_to_any(&mut leader).transfer, Some(Err(TransferRejected::NoTarget)));
}

/// If no target is named, the leader chooses the server that lacks the fewest entries.
#[test]
fn the_server_that_lacks_least_is_chosen() {
    let mut leader = leader_of(3, &[1]);
    let sent = leader.propose("x");
    leader.receive_success(sent.call_to(S1));
    assert_eq!(transfer_to_any(&mut leader).transfer, Some(Ok(S1)));
}

/// After two failed calls in a row, S1 counts as down.
#[test]
fn a_server_that_does_not_answer_is_not_chosen() {
    let mut leader = leader_of(3, &[1]);
    let sent = leader.propose("x");
    let resent = leader.fail_call(sent.call_to(S1));
    leader.fail_call(resent.call_to(S1));
    assert_eq!(transfer_to_any(&mut leader).transfer, Some(Ok(S2)));
}
