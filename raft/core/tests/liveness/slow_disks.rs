//! Elections that may outlast their timeout, because the votes are still being saved.

use raft_core::consensus::{Config, Effects, Members, RoleKind};
use raft_core::messages::VoteKind;
use raft_core::timing::Time;

use crate::stage::{Actor, at, id, member_list, saved, term, to, vote_reply};
use crate::{granted, pre_vote, request, server};

/// A candidate in term 2, in a group of five. Pre-vote is off, so the candidate starts a new term
/// if it gives up.
fn candidate() -> (Actor, Effects) {
    let mut actor = Actor::start_with(Config::paper(id(0), 5), saved(&[1]));
    actor.node.tolerate_slow_disks();
    let requests = actor.time_out();
    (actor, requests)
}

/// Ticks until a whole election timeout has passed. Returns the last requests.
fn outlast_timeout(actor: &mut Actor) -> Effects {
    actor.tick_after(actor.node.config().timing.election_max)
}

/// A vote from before the timeout no longer counts, because the voter may have lost its disk and
/// recovered in the meantime.
#[test]
fn a_vote_from_before_the_timeout_must_be_repeated() {
    let (mut actor, first) = candidate();
    actor.reply(to(&first, 1), vote_reply(2, true));
    let second = outlast_timeout(&mut actor);
    actor.reply(to(&first, 3), vote_reply(2, true));
    actor.reply(to(&second, 2), vote_reply(2, true));
    assert_eq!(actor.role(), RoleKind::Candidate);
    actor.reply(to(&second, 1), vote_reply(2, true));
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Leader, term(2)));
}

#[test]
fn an_election_that_is_lost_is_not_prolonged() {
    let (mut actor, requests) = candidate();
    for peer in 1..=3 {
        actor.reply(to(&requests, peer), vote_reply(2, false));
    }
    outlast_timeout(&mut actor);
    assert_eq!(actor.node.term(), term(3));
}

#[test]
fn an_election_ends_when_a_disk_would_count_as_stuck() {
    let (mut actor, _) = candidate();
    let timing = actor.node.config().timing;
    for _ in 1..timing.disk_patience / timing.election_max {
        outlast_timeout(&mut actor);
        assert_eq!(actor.node.term(), term(2));
    }
    outlast_timeout(&mut actor);
    assert_eq!(actor.node.term(), term(3));
}

/// A candidate of three whose pre-vote was granted by S1, which then refuses its vote. Also returns
/// the requests of the pre-vote.
fn candidate_in_a_split_vote() -> (Actor, Effects) {
    let mut actor = server(3, &[1]);
    actor.node.tolerate_slow_disks();
    let pre_votes = actor.time_out();
    let votes = actor.reply(to(&pre_votes, 1), vote_reply(1, true));
    actor.reply(to(&votes, 1), vote_reply(2, false));
    (actor, pre_votes)
}

#[test]
fn a_split_vote_does_not_wait_for_a_server_that_is_down() {
    let (mut actor, _) = candidate_in_a_split_vote();
    outlast_timeout(&mut actor);
    assert_eq!(actor.role(), RoleKind::PreCandidate);
}

#[test]
fn a_split_vote_waits_for_a_server_whose_pre_vote_came_late() {
    let (mut actor, pre_votes) = candidate_in_a_split_vote();
    actor.reply(to(&pre_votes, 2), vote_reply(1, true));
    for _ in 0..2 {
        outlast_timeout(&mut actor);
        assert_eq!((actor.role(), actor.node.term()), (RoleKind::Candidate, term(2)));
    }
}

/// S1 and S2 split the vote of term 2, and this server has voted for S1.
#[test]
fn a_voter_refuses_the_pre_vote_of_a_rival_until_its_own_timer_expires() {
    let mut actor = server(5, &[1]);
    actor.node.tolerate_slow_disks();
    assert!(granted(&actor.ask(request(2, 1, at(1, 1), VoteKind::Vote))));
    assert!(!granted(&actor.ask(pre_vote(3, 2, at(1, 1)))));
    actor.time_out();
    assert!(granted(&actor.ask(pre_vote(3, 2, at(1, 1)))));
}

/// A promoted learner that does not know it yet votes, but never runs for leader. So its timer
/// would not end the refusal.
#[test]
fn a_voter_that_cannot_lead_does_not_wait_for_a_winner() {
    let members = Some(Members::of(&member_list(&[1, 2], &[0])));
    let mut actor = Actor::start_with(Config { members, ..Config::new(id(0), 3) }, saved(&[1]));
    actor.node.tolerate_slow_disks();
    assert!(granted(&actor.ask(request(2, 1, at(1, 1), VoteKind::Vote))));
    actor.time_out();
    assert!(granted(&actor.ask(pre_vote(3, 2, at(1, 1)))));
}

/// The model checker resets the clock after every step.
#[test]
fn an_election_ends_in_time_although_the_clock_is_reset() {
    let (mut actor, _) = candidate();
    let timing = actor.node.config().timing;
    for _ in 0..timing.disk_patience / timing.election_max {
        assert_eq!(actor.node.term(), term(2));
        actor.node.forget_past();
        actor.now = Time::ZERO;
        outlast_timeout(&mut actor);
    }
    assert_eq!(actor.node.term(), term(3));
}

/// The sender of the pre-votes may be a server that receives nothing, and so can never win.
#[test]
fn a_server_that_grants_a_pre_vote_postpones_its_own_election_once() {
    let mut actor = server(3, &[1]);
    actor.node.tolerate_slow_disks();
    for _ in 0..11 {
        assert!(granted(&actor.ask(pre_vote(2, 1, at(1, 1)))));
        assert!(actor.tick_after(100).messages.is_empty());
    }
    actor.tick_after(100);
    assert_eq!(actor.role(), RoleKind::PreCandidate);
}

#[test]
fn a_server_that_grants_its_vote_abandons_its_own_pre_vote() {
    let mut actor = server(3, &[1]);
    let pre_votes = actor.time_out();
    assert!(granted(&actor.ask(request(1, 1, at(1, 1), VoteKind::Vote))));
    actor.reply(to(&pre_votes, 2), vote_reply(1, true));
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Follower, term(1)));
}
