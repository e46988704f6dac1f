//! Pre-vote (dissertation §9.6).

use raft_core::consensus::{Config, RoleKind};
use raft_core::messages::{AppendOutcome, Request, VoteKind};

use crate::stage::{Actor, ELECTION, HEARTBEAT, append, at, id, saved, term, to, vote, vote_reply};
use crate::{granted, pre_vote, request, server};

/// A server that receives nothing asks the others before it enters a new term. So its term stays
/// the same, however long it is cut off.
#[test]
fn a_server_that_is_cut_off_keeps_its_term() {
    let mut actor = server(3, &[1, 2]);
    for _ in 0..100 {
        let effects = actor.time_out();
        assert_eq!(actor.role(), RoleKind::PreCandidate);
        assert!(effects.save.is_empty(), "nothing durable changes: {effects:?}");
        for call in &effects.messages {
            let Request::Vote(args) = &call.request else { panic!("{call:?}") };
            assert_eq!((args.term, args.kind), (term(3), VoteKind::PreVote));
        }
    }
    assert_eq!(actor.node.term(), term(2));
    assert_eq!(actor.node.voted_for(), None);
}

/// If a majority would vote for a pre-candidate, it becomes a candidate in the next term.
#[test]
fn a_majority_of_pre_votes_starts_the_election() {
    let mut actor = server(5, &[1]);
    let asked = actor.time_out();
    actor.reply(to(&asked, 1), vote_reply(1, true));
    assert_eq!(actor.role(), RoleKind::PreCandidate, "two of five are no majority");
    let election = actor.reply(to(&asked, 2), vote_reply(1, true));
    assert_eq!(actor.role(), RoleKind::Candidate);
    assert_eq!((actor.node.term(), actor.node.voted_for()), (term(2), Some(id(0))));
    let Request::Vote(args) = &to(&election, 3).request else { panic!("{election:?}") };
    assert_eq!((args.term, args.kind), (term(2), VoteKind::Vote));
}

/// Granting a pre-vote does not change the voter's term, vote or timer, so it can grant one to
/// several servers.
#[test]
fn a_granted_pre_vote_changes_nothing() {
    let mut actor = server(5, &[1, 2]);
    let due = actor.node.wake_at();
    for candidate in [1, 2, 3] {
        assert!(granted(&actor.ask(pre_vote(3, candidate, at(2, 2)))));
    }
    assert_eq!((actor.node.term(), actor.node.voted_for()), (term(2), None));
    assert_eq!(actor.node.wake_at(), due, "the election timer goes on");
}

/// A server with an outdated log or term gets no pre-vote.
#[test]
fn a_pre_vote_is_refused_to_a_server_that_cannot_win() {
    let mut actor = server(3, &[1, 2]);
    assert!(!granted(&actor.ask(pre_vote(3, 1, at(5, 1)))), "the last entry is of an older term");
    assert!(!granted(&actor.ask(pre_vote(3, 1, at(1, 2)))), "the log is shorter");
    assert!(!granted(&actor.ask(pre_vote(2, 1, at(2, 2)))), "its own term is already 1 behind");
}

/// While a server receives messages from a leader, it grants no pre-votes. One election timeout
/// after the last message, it grants them to every server with an up-to-date log.
#[test]
fn a_live_leader_is_a_reason_to_refuse() {
    let mut actor = server(3, &[1]);
    assert_eq!(actor.ask_append(append(1, at(1, 1), &[], 0)), AppendOutcome::Matched);
    actor.wait(ELECTION - 1);
    assert!(!granted(&actor.ask(pre_vote(2, 2, at(1, 1)))));
    actor.wait(1);
    assert!(granted(&actor.ask(pre_vote(2, 2, at(1, 1)))));
}

/// A server that rejected a pre-vote because it had just received a heartbeat is asked again.
/// Otherwise the first follower whose timeout elapses would have to wait for another timeout.
#[test]
fn a_refused_pre_vote_is_asked_for_again() {
    let mut actor = server(3, &[1]);
    let asked = actor.time_out();
    actor.reply(to(&asked, 1), vote_reply(1, false));
    actor.reply(to(&asked, 2), vote_reply(1, false));
    assert_eq!(actor.role(), RoleKind::PreCandidate);
    let again = actor.tick_after(HEARTBEAT);
    actor.reply(to(&again, 2), vote_reply(1, true));
    assert_eq!(actor.role(), RoleKind::Candidate);
}

/// An answer to an earlier attempt does not count, because its sender may have received a heartbeat
/// since.
#[test]
fn a_late_pre_vote_does_not_count() {
    let mut actor = server(3, &[1]);
    let first = actor.time_out();
    let second = actor.time_out();
    actor.reply(to(&first, 1), vote_reply(1, true));
    assert_eq!(actor.role(), RoleKind::PreCandidate);
    actor.reply(to(&second, 1), vote_reply(1, true));
    assert_eq!(actor.role(), RoleKind::Candidate);
}

/// A rejection contains the term of its sender. If this term is later, the attempt ends. So a
/// server that was disconnected learns the present term.
#[test]
fn a_later_term_in_a_refusal_is_entered() {
    let mut actor = server(3, &[1]);
    let asked = actor.time_out();
    actor.reply(to(&asked, 1), vote_reply(7, false));
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Follower, term(7)));
}

/// A candidate that does not win asks for pre-votes again before it enters another term.
#[test]
fn a_candidate_without_a_majority_goes_back_to_asking() {
    let mut actor = server(3, &[1]);
    let asked = actor.time_out();
    actor.reply(to(&asked, 1), vote_reply(1, true));
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Candidate, term(2)));
    actor.time_out();
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::PreCandidate, term(2)));
}

/// On slow links, servers that start elections at about the same time would all vote for
/// themselves. The pre-votes show them each other's attempts. The server with the smallest id goes
/// first, and the others ask again a little later.
#[test]
fn a_pre_candidate_gives_way_once() {
    let config = Config::new(id(1), 3);
    let mut actor = Actor::start_with(config, saved(&[1]));
    let asked = actor.time_out();
    assert!(granted(&actor.ask(pre_vote(2, 0, at(1, 1)))));
    actor.reply(to(&asked, 0), vote_reply(1, true));
    assert_eq!(actor.role(), RoleKind::PreCandidate, "server 0 goes first");
    actor.reply(to(&asked, 2), vote_reply(1, true));
    assert_eq!(actor.role(), RoleKind::PreCandidate, "a second answer changes nothing");
    assert!(actor.tick_after(2 * HEARTBEAT - 1).messages.is_empty());
    let again = actor.tick_after(1);
    assert!(granted(&actor.ask(pre_vote(2, 0, at(1, 1)))));
    actor.reply(to(&again, 2), vote_reply(1, true));
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Candidate, term(2)));
}

/// No server gives way to one with a larger id, unless that server's log is more up to date.
#[test]
fn the_better_log_goes_first() {
    for (last, gives_way) in [(at(1, 1), false), (at(2, 1), true)] {
        let mut actor = server(3, &[1]);
        let asked = actor.time_out();
        assert!(granted(&actor.ask(pre_vote(2, 1, last))));
        actor.reply(to(&asked, 2), vote_reply(1, true));
        let role = if gives_way { RoleKind::PreCandidate } else { RoleKind::Candidate };
        assert_eq!(actor.role(), role, "the other log ends at {last}");
    }
}

/// A pre-candidate that receives a message from the leader of its term becomes its follower.
#[test]
fn a_pre_candidate_that_hears_the_leader_follows() {
    let mut actor = server(3, &[1]);
    actor.time_out();
    assert_eq!(actor.ask_append(append(1, at(1, 1), &[], 0)), AppendOutcome::Matched);
    assert_eq!((actor.role(), actor.node.leader()), (RoleKind::Follower, Some(id(1))));
}

/// A granted pre-vote does not promise a vote: the one vote of the term may go to another server.
#[test]
fn a_pre_vote_is_no_promise() {
    let mut actor = server(3, &[1]);
    assert!(granted(&actor.ask(pre_vote(2, 1, at(1, 1)))));
    assert!(actor.ask_vote(vote(2, 2, at(1, 1))));
    assert!(!actor.ask_vote(vote(2, 1, at(1, 1))), "server 2 has the vote of term 2");
}

/// A group of one needs no pre-votes.
#[test]
fn a_group_of_one_elects_itself() {
    let mut actor = server(1, &[1]);
    actor.time_out();
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Leader, term(2)));
}

/// With the paper's rules, an election begins at once.
#[test]
fn the_papers_rules_ask_nobody_first() {
    let mut actor = Actor::start_with(Config::paper(id(0), 3), saved(&[1]));
    actor.time_out();
    assert_eq!((actor.role(), actor.node.term()), (RoleKind::Candidate, term(2)));
    assert!(granted(&actor.ask(request(3, 1, at(1, 1), VoteKind::Vote))));
}
