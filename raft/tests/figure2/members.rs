//! Membership changes (§6). A server uses the latest membership entry in its log, committed or not.
//! Voters change one at a time, and *learners* receive the log but count towards no majority.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `voters([S0, S1]).learners([S2])` is a membership. Its `entry()` is the log entry for it, and
//!   its `sets()` are what a server reports as its members.

use std::assert_matches;

use raft_core::consensus::{
    ChangeRejected, Config, Event, Members, RoleKind, Saved, Servers, TransferRejected,
};
use raft_core::messages::AppendOutcome::{Matched, TooShort};
use raft_core::types::ServerId;

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer};
use crate::notation::{
    LOG_START, NONCE, S0, S1, S2, S3, S4, T1, T2, T3, append, at, entry_at, heartbeat, index,
    install, recovering_reply, saved_log, snapshot_at, timeout_now, vote_granted, vote_request,
    voters,
};

/// After this many unanswered heartbeats, more than the maximum election timeout has passed.
const HEARTBEATS_UNTIL_TIMEOUT: u64 = MAX_ELECTION_TIMEOUT / HEARTBEAT + 1;

/// The paper's rules, for a group that starts with this many voters and whose members can change.
fn changeable_config(voter_count: u32) -> Config {
    Config { members: Some(Members::first(voter_count)), ..Config::paper(S0, voter_count) }
}

/// A follower with an empty log, in a group that starts with the voters S0, S1 and S2.
fn empty_follower() -> TestServer {
    TestServer::start(changeable_config(3), Saved::default())
}

/// The leader of term 1. Its followers have answered, but it has not committed anything.
fn new_leader_of(voter_count: u32) -> TestServer {
    TestServer::synced_leader(changeable_config(voter_count), Saved::default())
}

/// Like `new_leader_of`, after it has committed one entry that all servers have.
fn established_leader_of(voter_count: u32) -> TestServer {
    let mut leader = new_leader_of(voter_count);
    let sent = leader.propose("x");
    leader.receive_all_successes(&sent);
    assert_eq!(leader.node.commit(), index(1));
    leader
}

/// A server that has learned from the leader of term 1 that it is only a learner.
fn demoted_follower() -> TestServer {
    let mut learner = empty_follower();
    learner.receive(append(T1).exact_entries(&[voters([S1, S2]).learners([S0]).entry()]));
    learner
}

/// One of three voters in a group with the learners S3 and S4. Pre-vote and check-quorum are on.
fn server_with_learners() -> TestServer {
    let members = Some(voters([S0, S1, S2]).learners([S3, S4]).sets());
    TestServer::start(Config { members, ..Config::new(S0, 3) }, saved_log(&[1]))
}

/// Like `server_with_learners`, as the leader of term 2. All servers have its two entries.
fn leader_with_learners() -> TestServer {
    let mut leader = server_with_learners();

    // The election has two rounds: S1 grants its pre-vote while in term 1, and its vote in term 2.
    let mut sent = leader.time_out();
    for voter_term in [T1, T2] {
        assert!(!sent.has_call_to(S3) && !sent.has_call_to(S4), "learners have no vote");
        sent = leader.receive_reply(sent.call_to(S1), vote_granted(voter_term));
    }
    leader.receive_all_successes(&sent);

    let proposed = leader.propose("x");
    leader.receive_all_successes(&proposed);
    assert_eq!(leader.node.commit(), index(2));
    leader
}

// --- Making a change -----------------------------------------------------------------------------

#[test]
fn a_group_with_fixed_members_rejects_changes() {
    let mut leader = TestServer::synced_leader_of(3, &[1]);
    assert_eq!(leader.change_members(&voters([S0, S1])).outcome, Err(ChangeRejected::Fixed));

    // With fixed members, a command that looks like a membership entry is just a command.
    let command = voters([S0]).entry().command;
    leader.step(Event::Propose(command));
    assert_eq!(leader.node.last().index, index(2));
    assert_eq!(leader.node.members(), voters([S0, S1, S2]).sets());
}

#[test]
fn a_follower_rejects_even_a_change_that_keeps_the_voters() {
    let mut follower = TestServer::start(changeable_config(3), saved_log(&[1]));
    let outcome = follower.change_members(&voters([S0, S1, S2]).learners([S3])).outcome;
    assert_eq!(outcome, Err(ChangeRejected::NotLeader));
}

#[test]
fn ids_out_of_range_are_rejected() {
    for id in [Servers::MOST, Servers::MOST + 1].map(ServerId::new) {
        let attempt = new_leader_of(1).change_members(&voters([S0]).learners([id]));
        assert_eq!(attempt.outcome, Err(ChangeRejected::Id(id)));
        assert!(!Servers::from_iter([S0, S1]).contains(id), "ids must not wrap around");
    }
}

/// Until a leader has committed an entry of its own term, a competing change of an earlier leader
/// could still take effect, and the majorities of the two might not overlap.
#[test]
fn voters_change_only_after_a_commit_in_the_own_term() {
    let mut leader = new_leader_of(4);
    let without_s3 = voters([S0, S1, S2]);
    let too_early = leader.change_members(&without_s3);
    assert_eq!(too_early.outcome, Err(ChangeRejected::NothingCommitted));
    assert!(too_early.effects.save.is_empty());
    assert!(too_early.effects.messages.is_empty());

    // Proposing the current members again is allowed, and that entry commits like any other.
    let unchanged = leader.change_members(&voters([S0, S1, S2, S3]));
    assert_eq!(unchanged.outcome, Ok(at(1, T1)));
    assert_eq!(leader.change_members(&without_s3).outcome, Err(ChangeRejected::NothingCommitted));

    leader.receive_success(unchanged.effects.call_to(S1));
    leader.receive_success(unchanged.effects.call_to(S2));
    assert_eq!(leader.change_members(&without_s3).outcome, Ok(at(2, T1)));
}

/// Old and new majorities are sure to overlap only if they differ by one voter (dissertation §4.1).
#[test]
fn one_voter_changes_at_a_time() {
    let mut leader = established_leader_of(5);
    let two_at_once = leader.change_members(&voters([S0, S1, S2]));
    assert_eq!(two_at_once.outcome, Err(ChangeRejected::OneAtATime));

    let first_removal = leader.change_members(&voters([S0, S1, S2, S3]));
    assert_eq!(first_removal.outcome, Ok(at(2, T1)));

    let before_its_commit = leader.change_members(&voters([S0, S1, S2]));
    assert_eq!(before_its_commit.outcome, Err(ChangeRejected::InProgress));

    let own_removal = leader.change_members(&voters([S1, S2, S3]));
    assert_eq!(own_removal.outcome, Err(ChangeRejected::Leader));
}

/// A change takes effect when it is appended, so it is committed by a majority of the new voters.
#[test]
fn a_leader_counts_with_the_new_members_at_once() {
    let mut leader = established_leader_of(3);
    let sent = leader.change_members(&voters([S0, S1])).effects;
    assert!(!sent.has_call_to(S2), "S2 is no member any more");
    leader.receive_success(sent.call_to(S1));
    assert_eq!(leader.node.commit(), index(2));

    // The last follower leaves. The leader alone is a majority now.
    leader.change_members(&voters([S0]));
    assert_eq!(leader.node.commit(), index(3));
    assert!(leader.propose("y").messages.is_empty());
    assert_eq!(leader.node.commit(), index(4));
}

/// Promoting a learner that is down or far behind could leave the group unable to commit.
#[test]
fn a_new_voter_must_answer_and_have_the_log() {
    let mut leader = established_leader_of(1);
    leader.change_members(&voters([S0]).learners([S1]));
    let promoted = voters([S0, S1]);
    assert_eq!(leader.change_members(&promoted).outcome, Err(ChangeRejected::Unreachable(S1)));

    // The learner answers that it lacks both entries.
    let first_contact = leader.step(Event::Tick);
    leader.receive_rejection(first_contact.call_to(S1), TooShort { last: index(0) });

    // It can be promoted only if the entries that it lacks fit into one message.
    let full_batch = leader.node.config().batch_entries;
    for _ in 0..full_batch {
        leader.propose("x");
    }
    let behind = ChangeRejected::Behind { id: S1, entries: 2 + full_batch };
    assert_eq!(leader.change_members(&promoted).outcome, Err(behind));
    assert!(leader.node.progress(S1).is_some(), "it remains a learner");
}

/// A follower that dies while the group is idle still has the whole log, and lost heartbeats do not
/// mark it as silent. The leader must nevertheless not count on it for a new majority.
#[test]
fn a_server_that_has_died_in_a_quiet_time_does_not_answer() {
    let mut leader = established_leader_of(3);
    leader.run_heartbeats(HEARTBEATS_UNTIL_TIMEOUT, &[S1]);
    assert_eq!(leader.change_members(&voters([S0, S2])).outcome, Err(ChangeRejected::NoMajority));
    assert_eq!(leader.change_members(&voters([S0, S1])).outcome, Ok(at(2, T1)));
}

/// A read that waits for the only follower is confirmed as soon as that follower is removed.
#[test]
fn a_read_does_not_wait_for_a_server_that_has_left() {
    let mut leader = established_leader_of(2);
    let read = leader.step(Event::Read);
    assert_eq!(read.confirmed, None);

    let confirmed =
        leader.change_members(&voters([S0])).effects.confirmed.expect("the leader is a majority");
    assert_eq!(Some(Ok(confirmed.up_to)), read.read);
    assert!(leader.step(Event::Read).confirmed.is_some(), "later reads are not blocked either");
}

// --- Members in the log and in snapshots ---------------------------------------------------------

#[test]
fn a_server_uses_the_latest_members_in_its_log() {
    let mut follower = empty_follower();
    let first = [voters([S0, S1, S2]).learners([S3]).entry(), voters([S0, S1, S2, S3]).entry()];
    follower.receive(append(T1).exact_entries(&first));
    assert_eq!(follower.node.members(), voters([S0, S1, S2, S3]).sets(), "no commit is needed");
    follower.restart();
    assert_eq!(follower.node.members(), voters([S0, S1, S2, S3]).sets());

    // Another leader replaces the second entry, and then both.
    follower.receive(append(T2).after(1, T1).entries(&[2]));
    assert_eq!(follower.node.members(), voters([S0, S1, S2]).learners([S3]).sets());
    follower.receive(append(T3).entries(&[3]));
    assert_eq!(follower.node.members(), voters([S0, S1, S2]).sets());
}

#[test]
fn a_snapshot_contains_the_members_at_its_end() {
    let in_snapshot = voters([S0, S1]).learners([S2]);
    let all_vote = voters([S0, S1, S2]);
    let mut follower = empty_follower();
    let log = [in_snapshot.entry(), entry_at(2, T1), all_vote.entry()];
    follower.receive(append(T1).exact_entries(&log));
    follower.receive(heartbeat(T1).after(3, T1).commit(3));

    follower.snapshot_up_to(2);
    assert_eq!(follower.node.members(), all_vote.sets(), "the third entry is still there");
    let snapshot = follower.node.snapshot().unwrap().clone();
    assert_eq!(snapshot.members, Some(in_snapshot.entry().command));

    // A server without a log learns the members with the snapshot.
    let mut other = empty_follower();
    other.receive(install(T1, snapshot));
    assert_eq!(other.node.members(), in_snapshot.sets());
    other.restart();
    assert_eq!(other.node.members(), in_snapshot.sets());

    // This snapshot lists no members, because an older build took it before any membership change.
    other.receive(install(T1, snapshot_at(9, T1)));
    assert_eq!(other.node.members(), Members::first(3));
}

/// A snapshot from another leader replaces a log that contains an uncommitted membership change.
/// The server must return to the members from before that change.
#[test]
fn a_snapshot_takes_back_a_change_in_a_conflicting_log() {
    let mut follower = empty_follower();
    let log = [entry_at(1, T1), entry_at(2, T1), voters([S0, S1]).entry()];
    follower.receive(append(T1).exact_entries(&log));
    follower.receive(install(T2, snapshot_at(2, T2)));
    assert_eq!(follower.node.members(), voters([S0, S1, S2]).sets());
}

/// A server may vote for a candidate that is not among its members, because the candidate may have
/// been added by an entry that this server lacks.
#[test]
fn unknown_candidates_are_answered() {
    let unknown = ServerId::new(7);
    assert!(empty_follower().grants(vote_request(unknown, T1, LOG_START)));
}

/// Membership entries share the log with commands, but are never delivered to the service.
#[test]
fn members_are_not_for_the_service() {
    // Entry 1 is a command, and entries 2 and 3 are membership entries.
    let mut leader = established_leader_of(1);
    leader.change_members(&voters([S0]));
    leader.change_members(&voters([S0]));
    assert_eq!(leader.node.commit(), index(3));
    assert!(!leader.node.is_change(index(1)));
    assert!(leader.node.is_change(index(2)));
    assert_eq!(leader.node.last_delivered(index(3)), index(1));

    // Nor can the service create such an entry.
    let effects = leader.step(Event::Propose(voters([]).entry().command));
    assert!(effects.rejected.is_some());
    assert!(effects.save.is_empty());
}

// --- Learners ------------------------------------------------------------------------------------

#[test]
fn learners_receive_entries_and_do_not_count() {
    let mut leader = established_leader_of(3);
    let added = leader.change_members(&voters([S0, S1, S2]).learners([S3]));
    assert_eq!(added.outcome, Ok(at(2, T1)));

    // The leader contacts the new learner at its next tick. That copy does not commit the entry.
    let first_contact = leader.step(Event::Tick);
    leader.receive_success(first_contact.call_to(S3));
    assert_eq!(leader.match_index(S3), 2);
    assert_eq!(leader.node.commit(), index(1));

    // The copy of a voter does.
    leader.receive_success(added.effects.call_to(S1));
    assert_eq!(leader.node.commit(), index(2));
}

#[test]
fn a_learner_starts_no_election() {
    let mut learner = demoted_follower();
    assert!(learner.time_out().messages.is_empty());
    assert_eq!(learner.role(), RoleKind::Follower);
}

#[test]
fn learners_elect_nobody() {
    let mut server = server_with_learners();

    // Learners are not asked, so they answer as if they had received the request to S1.
    let sent = server.time_out().call_to(S1).sent;
    for learner in [S3, S4] {
        server.step(Event::Reply { from: learner, sent, reply: vote_granted(T1) });
    }
    assert_eq!(server.role(), RoleKind::PreCandidate);
}

#[test]
fn learners_confirm_no_read() {
    let mut leader = leader_with_learners();
    let read = leader.step(Event::Read);
    assert!(!read.has_call_to(S3));
    assert!(!read.has_call_to(S4));

    let heartbeats = leader.tick_after(HEARTBEAT);
    for learner in [S3, S4] {
        assert_eq!(leader.receive_success(heartbeats.call_to(learner)).confirmed, None);
    }
    let voter = heartbeats.messages.iter().find(|call| call.to == S2).expect("a heartbeat");
    assert!(leader.receive_success(voter).confirmed.is_some());
}

#[test]
fn learners_keep_no_leader_in_office() {
    let mut leader = leader_with_learners();
    leader.run_heartbeats(HEARTBEATS_UNTIL_TIMEOUT, &[S3, S4]);
    assert_eq!(leader.role(), RoleKind::Follower, "check-quorum counts only voters");
}

#[test]
fn dead_learners_depose_no_leader() {
    let mut leader = leader_with_learners();
    leader.run_heartbeats(3 * HEARTBEATS_UNTIL_TIMEOUT, &[S1]);
    assert_eq!(leader.role(), RoleKind::Leader);
    assert_eq!(leader.change_members(&voters([S0, S1]).learners([S3, S4])).outcome, Ok(at(3, T2)));
}

/// S2 is down, so removing S1 would leave the leader as the only running voter of two. The answers
/// of the learners do not make up for that.
#[test]
fn learners_do_not_allow_a_removal() {
    let mut leader = leader_with_learners();
    leader.run_heartbeats(HEARTBEATS_UNTIL_TIMEOUT, &[S1, S3, S4]);
    let outcome = leader.change_members(&voters([S0, S2]).learners([S3, S4])).outcome;
    assert_eq!(outcome, Err(ChangeRejected::NoMajority));
}

/// Leadership is never transferred to a learner, even if the learners have the longest logs.
#[test]
fn learners_do_not_take_over() {
    let mut leader = leader_with_learners();
    let sent = leader.propose("only the learners have this");
    leader.receive_success(sent.call_to(S3));
    leader.receive_success(sent.call_to(S4));

    let named = leader.step(Event::TransferLeadership { to: Some(S3) }).transfer;
    assert_eq!(named, Some(Err(TransferRejected::NotAPeer(S3))));
    let chosen = leader.step(Event::TransferLeadership { to: None }).transfer;
    assert_matches!(chosen, Some(Ok(S1 | S2)));

    // A learner ignores a TimeoutNow that was sent while it was still a voter.
    let mut learner = demoted_follower();
    assert!(learner.receive(timeout_now(T1)).messages.is_empty());
    assert_eq!(learner.role(), RoleKind::Follower);
    assert_eq!(learner.node.term(), T1);
}

/// S3 has the whole log, but the nonce in its reply shows that it is still recovering from the loss
/// of its disk. It could not vote yet, so it is not promoted.
#[test]
fn a_learner_that_is_being_refilled_gets_no_vote() {
    let mut leader = leader_with_learners();
    let heartbeats = leader.tick_after(HEARTBEAT);
    leader.receive_reply(heartbeats.call_to(S3), recovering_reply(T2, Matched, NONCE));

    let outcome = leader.change_members(&voters([S0, S1, S2, S3]).learners([S4])).outcome;
    assert_matches!(outcome, Err(ChangeRejected::Behind { .. }));
}
