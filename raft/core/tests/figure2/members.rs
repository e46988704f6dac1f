//! Membership changes (§6).

use raft_core::consensus::{
    ChangeRejected, Config, Event, Member, Members, RoleKind, Saved, Servers, TransferRejected,
};
use raft_core::messages::{AppendEntriesReply, AppendOutcome, Reply, Request, TimeoutNowArgs};
use raft_core::types::{Entry, Snapshot};

use crate::stage::*;

fn set(ids: &[u32]) -> Servers {
    ids.iter().map(|&number| id(number)).collect()
}

fn members(voters: &[u32], learners: &[u32]) -> Members {
    Members { voters: set(voters), learners: set(learners) }
}

/// Server 0 with this saved state, in a group that starts with `voters` voters and whose membership
/// can change.
fn server(voters: u32, saved: Saved) -> Actor {
    let members = Some(Members::first(voters));
    Actor::start_with(Config { members, ..Config::paper(id(0), voters) }, saved)
}

/// Server 0 as the leader of term 1. Its followers have answered.
fn leader(voters: u32) -> Actor {
    let mut actor = server(voters, Saved::default());
    let asked = actor.time_out();
    let mut elected = None;
    for call in &asked.messages {
        let effects = actor.reply(call, vote_reply(1, true));
        elected = elected.or(actor.node.is_leader().then_some(effects));
    }
    for call in elected.iter().flat_map(|effects| &effects.messages) {
        actor.matched(call);
    }
    assert!(actor.node.is_leader());
    actor
}

/// Like `leader`, after it has committed one entry that all servers have.
fn settled_leader(voters: u32) -> Actor {
    let mut actor = leader(voters);
    let sent = actor.propose("x");
    for call in &sent.messages {
        actor.matched(call);
    }
    assert_eq!(actor.node.commit(), ix(1));
    actor
}

/// A membership entry that server 1 created in term 1.
fn entry_with(voters: &[u32], learners: &[u32]) -> Entry {
    Entry { term: term(1), command: Member::encode(&member_list(voters, learners)) }
}

#[test]
fn a_group_with_fixed_members_rejects_changes() {
    let mut actor = Actor::leader_of_equals(3, &[1]);
    assert_eq!(actor.change(&[0, 1], &[]).1, Err(ChangeRejected::Fixed));
    // With fixed members, a command that looks like a membership entry is just a command.
    let command = Member::encode(&member_list(&[0], &[]));
    actor.step(Event::Propose(command));
    assert_eq!((actor.node.last().index, actor.node.members()), (ix(2), members(&[0, 1, 2], &[])));
}

#[test]
fn a_follower_rejects_even_a_change_that_keeps_the_voters() {
    assert_eq!(server(3, saved(&[1])).change(&[0, 1, 2], &[3]).1, Err(ChangeRejected::NotLeader));
}

#[test]
fn ids_out_of_range_are_rejected() {
    for number in [Servers::MOST, Servers::MOST + 1] {
        assert_eq!(leader(1).change(&[0], &[number]).1, Err(ChangeRejected::Id(id(number))));
        assert!(!set(&[0, 1]).contains(id(number)));
    }
}

#[test]
fn voters_change_only_after_a_commit_in_the_own_term() {
    let mut actor = leader(4);
    let (effects, outcome) = actor.change(&[0, 1, 2], &[]);
    assert_eq!(outcome, Err(ChangeRejected::NothingCommitted));
    assert!(effects.save.is_empty() && effects.messages.is_empty());

    // Proposing the current members again is allowed, and that entry commits like any other.
    let (sent, outcome) = actor.change(&[0, 1, 2, 3], &[]);
    assert_eq!(outcome, Ok(at(1, 1)));
    assert_eq!(actor.change(&[0, 1, 2], &[]).1, Err(ChangeRejected::NothingCommitted));
    actor.matched(to(&sent, 1));
    actor.matched(to(&sent, 2));
    assert_eq!(actor.change(&[0, 1, 2], &[]).1, Ok(at(2, 1)));
}

#[test]
fn one_voter_changes_at_a_time() {
    let mut actor = settled_leader(5);
    assert_eq!(actor.change(&[0, 1, 2], &[]).1, Err(ChangeRejected::OneAtATime));
    assert_eq!(actor.change(&[0, 1, 2, 3], &[]).1, Ok(at(2, 1)));
    assert_eq!(actor.change(&[0, 1, 2], &[]).1, Err(ChangeRejected::InProgress));
    assert_eq!(actor.change(&[1, 2, 3], &[]).1, Err(ChangeRejected::Leader));
}

#[test]
fn a_leader_counts_with_the_new_members_at_once() {
    let mut actor = settled_leader(3);
    let (sent, _) = actor.change(&[0, 1], &[]);
    assert!(is_silent_to(&sent, 2), "server 2 is no member any more");
    actor.matched(to(&sent, 1));
    assert_eq!(actor.node.commit(), ix(2));
    // The last follower leaves. The leader alone is a majority now.
    actor.change(&[0], &[]);
    assert_eq!(actor.node.commit(), ix(3));
    assert!(actor.propose("y").messages.is_empty());
    assert_eq!(actor.node.commit(), ix(4));
}

#[test]
fn learners_receive_entries_and_do_not_count() {
    let mut actor = settled_leader(3);
    let (added, outcome) = actor.change(&[0, 1, 2], &[3]);
    assert_eq!(outcome, Ok(at(2, 1)));
    let greeting = actor.step(Event::Tick);
    actor.matched(to(&greeting, 3));
    assert_eq!((actor.matched_of(3), actor.node.commit()), (2, ix(1)));
    actor.matched(to(&added, 1));
    assert_eq!(actor.node.commit(), ix(2));
    // A learner starts no election.
    let mut learner = server(3, Saved::default());
    learner.step(Event::Request(append_of(at(0, 0), &[entry_with(&[1, 2], &[0])])));
    assert!(learner.time_out().messages.is_empty());
    assert_eq!(learner.role(), RoleKind::Follower);
}

#[test]
fn a_new_voter_must_answer_and_have_the_log() {
    let mut actor = settled_leader(1);
    actor.change(&[0], &[1]);
    let promote = |actor: &mut Actor| actor.change(&[0, 1], &[]).1;
    assert_eq!(promote(&mut actor), Err(ChangeRejected::Unreachable(id(1))));
    let greeting = actor.step(Event::Tick);
    actor.refused(to(&greeting, 1), AppendOutcome::TooShort { last: ix(0) });
    // A learner can be promoted only if the entries that it lacks fit into one message.
    for _ in 0..1024 {
        actor.propose("x");
    }
    assert_eq!(promote(&mut actor), Err(ChangeRejected::Behind { id: id(1), entries: 1026 }));
    actor.node.progress(id(1)).expect("a follower");
}

#[test]
fn a_server_uses_the_latest_members_in_its_log() {
    let mut actor = server(3, Saved::default());
    let first = [entry_with(&[0, 1, 2], &[3]), entry_with(&[0, 1, 2, 3], &[])];
    actor.ask(append_of(at(0, 0), &first));
    assert_eq!(actor.node.members(), members(&[0, 1, 2, 3], &[]), "committed or not");
    actor.restart();
    assert_eq!(actor.node.members(), members(&[0, 1, 2, 3], &[]));
    // Another leader replaces the second entry, and then both.
    actor.ask(append(2, at(1, 1), &[2], 0));
    assert_eq!(actor.node.members(), members(&[0, 1, 2], &[3]));
    actor.ask(append(3, at(0, 0), &[3], 0));
    assert_eq!(actor.node.members(), members(&[0, 1, 2], &[]));
}

#[test]
fn a_snapshot_contains_the_members_at_its_end() {
    let mut actor = server(3, Saved::default());
    let log = [entry_with(&[0, 1], &[2]), entry(2, 1), entry_with(&[0, 1, 2], &[])];
    actor.ask(append_of(at(0, 0), &log));
    actor.ask(append(1, at(3, 1), &[], 3));
    actor.step(taken(2));
    assert_eq!(actor.node.members(), members(&[0, 1, 2], &[]), "the third entry is still there");
    let taken = actor.node.snapshot().expect("taken").clone();
    assert_eq!(taken.members, Some(log[0].command.clone()));

    // A server without a log learns the members with the snapshot.
    let mut other = server(3, Saved::default());
    other.ask(install_of(taken));
    assert_eq!(other.node.members(), members(&[0, 1], &[2]));
    other.restart();
    assert_eq!(other.node.members(), members(&[0, 1], &[2]));
    // This snapshot lists no members, because an older build took it before any membership change.
    other.ask(install_of(Snapshot::new(at(9, 1), snapshot_bytes(9), 0)));
    assert_eq!(other.node.members(), members(&[0, 1, 2], &[]));
}

#[test]
fn unknown_candidates_are_answered() {
    let mut actor = server(3, Saved::default());
    assert!(actor.ask_vote(vote(1, 7, at(0, 0))), "it may be a member that is not in this log yet");
}

#[test]
fn members_are_not_for_the_service() {
    let mut actor = settled_leader(1);
    actor.change(&[0], &[]);
    actor.change(&[0], &[]);
    assert_eq!(actor.node.commit(), ix(3));
    assert!(!actor.node.is_change(ix(1)) && actor.node.is_change(ix(2)));
    assert_eq!(actor.node.last_delivered(ix(3)), ix(1));
    let forged = Member::encode(&member_list(&[], &[]));
    let effects = actor.step(Event::Propose(forged));
    assert!(effects.rejected.is_some() && effects.save.is_empty());
}

/// A follower that dies while the group is idle still has the whole log, and lost heartbeats do not
/// mark it as silent. The leader must nevertheless not count on it for a new majority.
#[test]
fn a_server_that_has_died_in_a_quiet_time_does_not_answer() {
    let mut actor = settled_leader(3);
    for _ in 0..7 {
        let beat = actor.tick_after(HEARTBEAT);
        actor.matched(to(&beat, 1));
    }
    assert_eq!(actor.change(&[0, 2], &[]).1, Err(ChangeRejected::NoMajority));
    assert_eq!(actor.change(&[0, 1], &[]).1, Ok(at(2, 1)));
}

#[test]
fn a_read_does_not_wait_for_a_server_that_has_left() {
    let mut actor = settled_leader(2);
    let read = actor.step(Event::Read);
    assert_eq!(read.confirmed, None);
    let confirmed = actor.change(&[0], &[]).0.confirmed.expect("the leader is a majority");
    assert_eq!(Some(Ok(confirmed.up_to)), read.read);
    assert!(actor.step(Event::Read).confirmed.is_some(), "later reads wait behind the first");
}

/// The leader of three voters and two learners, with the rules that go beyond the paper. All
/// servers have answered, and have the first entry.
fn leader_with_learners() -> Actor {
    let mut actor = candidate_with_learners();
    // The election has two rounds: pre-votes, and then votes.
    let mut effects = actor.time_out();
    for of_term in [1, 2] {
        assert!(is_silent_to(&effects, 3) && is_silent_to(&effects, 4), "learners have no vote");
        effects = actor.reply(&to(&effects, 1).clone(), vote_reply(of_term, true));
    }
    for call in &effects.messages {
        actor.matched(call);
    }
    for call in &actor.propose("x").messages {
        actor.matched(call);
    }
    assert_eq!(actor.node.commit(), ix(2));
    actor
}

fn candidate_with_learners() -> Actor {
    let config = Config { members: Some(members(&[0, 1, 2], &[3, 4])), ..Config::new(id(0), 3) };
    Actor::start_with(config, saved(&[1]))
}

#[test]
fn learners_elect_nobody() {
    let mut actor = candidate_with_learners();
    let asked = actor.time_out();
    let call = to(&asked, 1);
    for learner in [3, 4] {
        actor.step(Event::Reply { from: id(learner), sent: call.sent, reply: vote_reply(1, true) });
    }
    assert_eq!(actor.role(), RoleKind::PreCandidate);
}

#[test]
fn learners_confirm_no_read() {
    let mut actor = leader_with_learners();
    let read = actor.step(Event::Read);
    assert!(is_silent_to(&read, 3) && is_silent_to(&read, 4));
    let beat = actor.tick_after(HEARTBEAT);
    for learner in [3, 4] {
        assert_eq!(actor.matched(to(&beat, learner)).confirmed, None);
    }
    let voter = beat.messages.iter().find(|call| call.to == id(2)).expect("a heartbeat");
    assert!(actor.matched(voter).confirmed.is_some());
}

#[test]
fn learners_keep_no_leader_in_office() {
    let mut actor = leader_with_learners();
    for _ in 0..7 {
        let beat = actor.tick_after(HEARTBEAT);
        for call in beat.messages.iter().filter(|call| call.to.get() > 2) {
            actor.matched(call);
        }
    }
    assert_eq!(actor.role(), RoleKind::Follower, "check-quorum");
}

#[test]
fn dead_learners_depose_no_leader() {
    let mut actor = leader_with_learners();
    for _ in 0..20 {
        let beat = actor.tick_after(HEARTBEAT);
        actor.matched(to(&beat, 1));
    }
    assert_eq!(actor.role(), RoleKind::Leader);
    assert_eq!(actor.change(&[0, 1], &[3, 4]).1, Ok(at(3, 2)));
}

#[test]
fn learners_do_not_allow_a_removal() {
    let mut actor = leader_with_learners();
    for _ in 0..7 {
        let beat = actor.tick_after(HEARTBEAT);
        for call in beat.messages.iter().filter(|call| call.to != id(2)) {
            actor.matched(call);
        }
    }
    assert_eq!(actor.change(&[0, 2], &[3, 4]).1, Err(ChangeRejected::NoMajority));
}

#[test]
fn learners_do_not_take_over() {
    let mut actor = leader_with_learners();
    let sent = actor.propose("only the learners have this");
    for learner in [3, 4] {
        actor.matched(to(&sent, learner));
    }
    let named = actor.step(Event::TransferLeadership { to: Some(id(3)) }).transfer;
    assert_eq!(named, Some(Err(TransferRejected::NotAPeer(id(3)))));
    let chosen = actor.step(Event::TransferLeadership { to: None }).transfer;
    assert!(matches!(chosen, Some(Ok(target)) if target.get() <= 2), "{chosen:?}");

    // A learner ignores a TimeoutNow that was sent while it was still a voter.
    let mut learner = server(3, Saved::default());
    learner.ask(append_of(at(0, 0), &[entry_with(&[1, 2], &[0])]));
    let request = Request::TimeoutNow(TimeoutNowArgs { term: term(1), leader: id(1) });
    assert!(learner.step(Event::Request(request)).messages.is_empty());
    assert_eq!((learner.role(), learner.node.term()), (RoleKind::Follower, term(1)));
}

#[test]
fn a_learner_that_is_being_refilled_gets_no_vote() {
    let mut actor = leader_with_learners();
    let beat = actor.tick_after(HEARTBEAT);
    let (outcome, recovering) = (AppendOutcome::Matched, Some(7));
    let reply = Reply::Append(AppendEntriesReply { term: term(2), outcome, recovering });
    actor.reply(to(&beat, 3), reply);
    let outcome = actor.change(&[0, 1, 2, 3], &[4]).1;
    assert!(matches!(outcome, Err(ChangeRejected::Behind { .. })), "{outcome:?}");
}

/// A snapshot from another leader replaces a log that contains an uncommitted membership change.
#[test]
fn a_snapshot_takes_back_a_change_in_a_conflicting_log() {
    let mut actor = server(3, Saved::default());
    actor.ask(append_of(at(0, 0), &[entry(1, 1), entry(2, 1), entry_with(&[0, 1], &[])]));
    actor.ask(install(2, 2, 2));
    assert_eq!(actor.node.members(), members(&[0, 1, 2], &[]));
}
