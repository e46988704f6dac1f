//! Leadership transfer (dissertation §3.10).

use raft_core::consensus::{Config, Effects, Event, ProposeRejected, RoleKind, TransferRejected};
use raft_core::messages::{Request, TimeoutNowArgs, VoteKind};
use raft_core::timing::Timing;
use raft_core::types::ServerId;

use crate::stage::{Actor, HEARTBEAT, append, at, id, saved, term, to, vote, vote_reply};
use crate::{leader, request, server};

fn hand_over(actor: &mut Actor, to: u32) -> Effects {
    actor.step(Event::TransferLeadership { to: Some(id(to)) })
}

fn timeout_now(of_term: u64) -> Request {
    Request::TimeoutNow(TimeoutNowArgs { term: term(of_term), leader: id(1) })
}

/// The servers that get a TimeoutNow request.
fn told(effects: &Effects) -> Vec<ServerId> {
    let calls = effects.messages.iter();
    calls
        .filter(|call| matches!(call.request, Request::TimeoutNow(_)))
        .map(|call| call.to)
        .collect()
}

#[test]
fn an_up_to_date_target_is_told_at_once() {
    let mut actor = leader(3, &[1]);
    let effects = hand_over(&mut actor, 2);
    assert_eq!((effects.transfer, told(&effects)), (Some(Ok(id(2))), vec![id(2)]));
    assert!(actor.node.is_leader(), "it leads until the target has a later term");
    assert_eq!(hand_over(&mut actor, 2).transfer, Some(Ok(id(2))));
    assert_eq!(hand_over(&mut actor, 1).transfer, Some(Err(TransferRejected::InProgress(id(2)))));
}

#[test]
fn a_target_that_lags_is_told_once_it_has_the_whole_log() {
    let mut actor = leader(3, &[1]);
    let sent = actor.propose("x");
    assert_eq!(told(&hand_over(&mut actor, 2)), []);
    assert_eq!(told(&actor.matched(to(&sent, 1))), [], "another server");
    assert_eq!(told(&actor.matched(to(&sent, 2))), [id(2)]);
}

#[test]
fn commands_are_rejected_until_the_transfer_ends() {
    let mut actor = leader(3, &[1]);
    hand_over(&mut actor, 2);
    let rejected = actor.propose("x");
    assert_eq!(rejected.rejected, Some(ProposeRejected::Transferring));
    assert_eq!((rejected.proposed, actor.terms()), (None, vec![1]));
    // Commands are rejected for only one election timeout, because the target may be down. The
    // other followers still answer.
    for waited in (HEARTBEAT..Timing::default().election_max).step_by(HEARTBEAT as usize) {
        let beat = actor.tick_after(HEARTBEAT);
        actor.matched(beat.messages.iter().find(|call| call.to == id(1)).expect("a heartbeat"));
        assert_eq!(actor.node.transfer_target(), Some(id(2)), "after {waited} ticks");
    }
    assert_eq!(actor.node.wake_at(), actor.now + HEARTBEAT);
    actor.tick_after(HEARTBEAT);
    assert_eq!(actor.node.transfer_target(), None);
    assert!(actor.propose("x").proposed.is_some());
}

/// A lost TimeoutNow is repeated with the heartbeats, not more often.
#[test]
fn a_target_that_does_not_react_is_told_again() {
    let mut actor = leader(3, &[1]);
    let first = hand_over(&mut actor, 2);
    assert_eq!(told(&actor.failed(to(&first, 2))), []);
    assert_eq!(told(&actor.tick_after(HEARTBEAT)), [id(2)]);
}

#[test]
fn the_target_runs_at_once_on_behalf_of_the_leader() {
    let mut actor = server(3, &[1]);
    actor.ask_append(append(1, at(1, 1), &[], 0));
    let told = actor.step(Event::Request(timeout_now(1)));
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Candidate, term(2)));
    assert_eq!(told.reply.map(|reply| reply.term()), Some(term(2)));
    for call in &told.messages {
        let Request::Vote(args) = &call.request else { panic!("{call:?}") };
        assert_eq!(args.kind, VoteKind::Transfer);
    }
    assert_eq!(told.messages.len(), 2);
    actor.reply(&told.messages[0], vote_reply(2, true));
    assert_eq!(actor.role(), RoleKind::Leader);
}

/// Servers with a live leader reject votes, but not if this leader itself has requested the
/// election.
#[test]
fn a_live_leader_is_no_reason_to_reject_its_successor() {
    let mut follower = server(3, &[1]);
    follower.ask_append(append(1, at(1, 1), &[], 0));
    assert!(!follower.ask_vote(vote(2, 2, at(1, 1))));
    assert!(follower.ask_vote(request(2, 2, at(1, 1), VoteKind::Transfer)));
    let mut old = leader(3, &[1]);
    assert!(old.ask_vote(request(3, 2, at(1, 1), VoteKind::Transfer)));
    assert_eq!(old.role(), RoleKind::Follower);
}

/// A late TimeoutNow from a leader of an earlier term starts no election.
#[test]
fn a_late_timeout_now_is_ignored() {
    let mut actor = server(3, &[1]);
    actor.ask_append(append(2, at(1, 1), &[], 0));
    actor.ask(timeout_now(1));
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Follower, term(2)));
    // Nor does a repeated one start a second election.
    actor.ask(timeout_now(2));
    actor.ask(timeout_now(2));
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Candidate, term(3)));
}

/// A target that could not save its vote starts no election.
#[test]
fn a_target_with_a_stuck_disk_does_not_run() {
    let config = Config { delayed_saves: true, ..Config::new(id(0), 3) };
    let mut actor = Actor::start_with(config, saved(&[1]));
    actor.ask_append(append(1, at(1, 1), &[1], 0));
    actor.wait(Timing::default().disk_patience);
    actor.ask(timeout_now(1));
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Follower, term(1)));
}

/// If the election that a transfer has started has no winner, the target asks for pre-votes before
/// it enters another term, like any other server.
#[test]
fn a_lost_transfer_election_goes_on_with_a_pre_vote() {
    let mut actor = server(3, &[1]);
    actor.ask(timeout_now(1));
    actor.time_out();
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::PreCandidate, term(2)));
}

#[test]
fn what_cannot_be_handed_over_is_rejected() {
    let mut actor = leader(3, &[1]);
    let ask = |actor: &mut Actor, to| actor.step(Event::TransferLeadership { to }).transfer;
    assert_eq!(ask(&mut actor, Some(id(0))), Some(Err(TransferRejected::NotAPeer(id(0)))));
    assert_eq!(ask(&mut actor, Some(id(3))), Some(Err(TransferRejected::NotAPeer(id(3)))));
    assert_eq!(ask(&mut actor, Some(id(1))), Some(Ok(id(1))));
    assert_eq!(ask(&mut actor, None), Some(Ok(id(1))), "the one in progress");
    assert_eq!(ask(&mut actor, Some(id(2))), Some(Err(TransferRejected::InProgress(id(1)))));
    let mut follower = server(3, &[1]);
    assert_eq!(ask(&mut follower, None), Some(Err(TransferRejected::NotLeader)));
    let mut alone = server(1, &[1]);
    alone.time_out();
    assert_eq!(ask(&mut alone, None), Some(Err(TransferRejected::NoTarget)));
}

/// If no target is named, the leader chooses the server that lacks the fewest entries among those
/// that answer.
#[test]
fn the_server_that_lacks_least_is_chosen() {
    let mut actor = leader(3, &[1]);
    let sent = actor.propose("x");
    actor.matched(to(&sent, 1));
    assert_eq!(actor.step(Event::TransferLeadership { to: None }).transfer, Some(Ok(id(1))));
    let mut actor = leader(3, &[1]);
    let sent = actor.propose("x");
    let again = actor.failed(to(&sent, 1));
    actor.failed(to(&again, 1));
    assert_eq!(actor.step(Event::TransferLeadership { to: None }).transfer, Some(Ok(id(2))));
}
