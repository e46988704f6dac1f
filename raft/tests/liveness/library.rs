//! Rare cases in which safety or progress depends on small details, mostly around lost disks and
//! membership changes.
//!
//! These tests are only for the library. The students' guide does not demand these details, so
//! handouts lack this file.
//!
//! A server that has lost its disk is *recovering*: it counts towards no majority until the leader
//! permits it to, in the `refill` field of a request. `Past::Member` means that a server has known
//! a leader and lost nothing. A leader *retains* entries from before its snapshot for followers
//! that still need them.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats. It is *synced* once all have been accepted.

use std::assert_matches;

use raft_core::consensus::{
    Config, Effects, Event, Members, Node, Outgoing, Past, RestoreError, RoleKind, Saved, Servers,
};
use raft_core::messages::AppendOutcome::{Matched, TooShort};
use raft_core::timing::{Time, Timing};
use raft_core::types::ServerId;

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer, lowest_rng};
use crate::helpers::{
    LARGE, MIB, TINY, commit_with_s2, follower_of, leader_of, pipelining_leader, pre_vote_request,
};
use crate::notation::{
    S0, S1, S2, S3, S4, T0, T1, T2, T3, T9, append, at, heartbeat, index, install, saved_log,
    snapshot_at, snapshot_reply, vote_granted, vote_refused, vote_request, voters,
};
use crate::recovery::{nonce_in, with_permission};

// --- Who belongs to the group --------------------------------------------------------------------

/// S4 is not in a group of three, so neither its requests nor its replies change the term.
#[test]
fn a_server_outside_the_group_has_no_say() {
    let mut server = follower_of(3, &[1]);
    assert!(!server.grants(pre_vote_request(S4, T2, at(1, T1))));
    assert!(!server.grants(vote_request(S4, T2, at(1, T1))));

    let sent = server.time_out().call_to(S1).sent;
    server.step(Event::Reply { from: S4, sent, reply: vote_refused(T9) });
    assert_eq!(server.node.term(), T1);
}

#[test]
fn no_server_starts_with_an_id_out_of_range() {
    let start_error =
        |config, saved| Node::restore(config, saved, Time::ZERO, &mut lowest_rng()).unwrap_err();

    let own_id_too_high = start_error(Config::new(S4, 3), saved_log(&[1]));
    assert_matches!(own_id_too_high, RestoreError::NotAMember { .. });

    let group_too_large = start_error(Config::new(S0, Servers::MOST + 1), saved_log(&[1]));
    assert_matches!(group_too_large, RestoreError::NotAMember { .. });

    let vote_too_high =
        start_error(Config::new(S0, 3), Saved { voted_for: Some(S4), ..saved_log(&[1]) });
    assert_matches!(vote_too_high, RestoreError::UnknownVote { .. });
}

/// A server that is removed and added again may return with another disk, so the leader must not
/// rely on what it had acknowledged before.
#[test]
fn a_leader_forgets_the_log_of_a_removed_server() {
    let members = Some(voters([S0, S1, S2]).learners([S3]).sets());
    let config = Config { members, ..Config::new(S0, 3) };
    let mut leader = TestServer::synced_leader(config, saved_log(&[1]));
    assert_eq!(leader.match_index(S3), 1);

    leader.change_members(&voters([S0, S1, S2]));
    leader.change_members(&voters([S0, S1, S2]).learners([S3]));
    assert_eq!(leader.match_index(S3), 0);
}

// --- Lost disks ----------------------------------------------------------------------------------

/// A server that believes its disk to be empty gives its vote to the first leader that it hears. A
/// candidate must not believe that, or it would vote twice in its term.
#[test]
fn a_candidate_that_loses_the_first_election_keeps_its_vote() {
    let mut server = follower_of(3, &[]);
    let pre_votes = server.time_out();
    server.receive_reply(pre_votes.call_to(S2), vote_granted(T0));
    server.receive(heartbeat(T1));
    assert_eq!(server.node.past(), Past::Member);
    assert_eq!(server.node.voted_for(), Some(S0));
}

/// A leader with an empty log must step down when it is cut off. Otherwise its heartbeats could
/// later tell a server that has lost its disk that the group is new.
#[test]
fn a_first_leader_does_not_wait_for_slow_disks_forever() {
    let mut leader = follower_of(3, &[]);
    leader.node.tolerate_slow_disks();
    let probes = leader.win_election();
    leader.receive_all_successes(&probes);

    leader.tick_after(Timing::default().disk_patience + 1);
    assert_eq!(leader.role(), RoleKind::Follower);
}

/// A heartbeat overtakes an entry, which reaches the follower only after the loss of its disk. The
/// leader must notice the recovery from that answer, although a later request was answered
/// normally.
#[test]
fn an_answer_from_after_the_loss_does_not_count_although_its_request_is_earlier() {
    let mut leader = leader_of(3, &[]);
    let entry = leader.propose("x");
    let heartbeats = leader.tick_after(HEARTBEAT);
    leader.receive_rejection(heartbeats.call_to(S1), TooShort { last: index(0) });
    leader.receive_from_recovering(entry.call_to(S1), Matched);
    assert_eq!(leader.node.commit(), index(0));
}

/// The commit index never falls, even if a lost disk leaves a committed entry on only a minority.
#[test]
fn an_entry_stays_committed_when_a_follower_loses_it() {
    // All servers have entry 1, and entry 2 is committed with S1 alone.
    let mut leader = leader_of(3, &[]);
    let first = leader.propose("x");
    leader.receive_all_successes(&first);
    let second = leader.propose("y");
    leader.receive_success(second.call_to(S1));

    // S1 loses its disk, and then a completed save makes the leader count the copies again.
    let heartbeats = leader.tick_after(HEARTBEAT);
    leader.receive_from_recovering(heartbeats.call_to(S1), TooShort { last: index(0) });
    leader.complete_save(&second);
    assert_eq!(leader.node.commit(), index(2));
}

/// Elects a leader from this disk, in a group of initially five whose members can change. Returns
/// whether it lets S2 complete a recovery if, apart from S2, only `responsive` answer.
fn ends_recovery_of_s2(saved: Saved, responsive: &[ServerId]) -> bool {
    let config = Config { members: Some(Members::first(5)), ..Config::new(S0, 5) };
    let mut leader = TestServer::synced_leader(config, saved);

    // The leader learns of the loss in the first round, so only the second can confirm it.
    for _ in 0..2 {
        let heartbeats = leader.tick_after(HEARTBEAT);
        leader.receive_from_recovering(heartbeats.call_to(S2), Matched);
        for &peer in responsive {
            leader.receive_success(heartbeats.call_to(peer));
        }
    }
    leader.tick_after(HEARTBEAT).append_to(S2).refill.is_some()
}

/// Before it ends a recovery, a leader must rule out that another has replaced it. If the members
/// can change and it has committed nothing, it does not know which majorities could have done so.
/// It therefore needs the answers of all other servers.
#[test]
fn a_new_leader_of_changing_members_ends_a_recovery_only_if_all_have_answered() {
    assert!(ends_recovery_of_s2(saved_log(&[1]), &[S1, S3, S4]));
    assert!(!ends_recovery_of_s2(saved_log(&[1]), &[S1, S3]));
    assert!(!ends_recovery_of_s2(saved_log(&[1]), &[S3, S4]));

    let s4_removed = Saved { entries: vec![voters([S0, S1, S2, S3]).entry()], ..saved_log(&[1]) };
    assert!(!ends_recovery_of_s2(s4_removed, &[S1, S3]), "the removal may not be committed");
}

// --- Logs that a snapshot replaces ---------------------------------------------------------------

/// A conflicting snapshot replaces the entries 2 and 3 while they are still being saved. The
/// completion of that save says nothing about the new log.
#[test]
fn a_save_of_a_replaced_log_makes_no_entry_durable() {
    let config = Config { delayed_saves: true, ..Config::new(S0, 3) };
    let mut server = TestServer::start(config, saved_log(&[1]));
    let old = server.receive(append(T1).after(1, T1).entries(&[1, 1]));
    server.receive(install(T2, snapshot_at(3, T2)));
    server.complete_save(&old);
    assert_eq!(server.node.durable_last(), index(0));
}

/// Commits an entry with S2 and takes a snapshot, so that the leader retains the entry only for S1.
/// Returns the unanswered call to S1.
fn retain_entry_for_s1(leader: &mut TestServer) -> Outgoing {
    let sent = leader.propose("x");
    leader.receive_success(sent.call_to(S2));
    leader.snapshot_up_to(leader.node.commit().get());
    sent.call_to(S1).clone()
}

/// If retained entries outlived their log, the server would mistake them for the entries before its
/// new snapshot when it leads again.
#[test]
fn retained_entries_are_discarded_with_the_log() {
    let mut server = leader_of(3, &[1]);
    retain_entry_for_s1(&mut server);

    // Another leader replaces the whole log, and then this server is elected again.
    server.receive(install(T3, snapshot_at(5, T3)));
    let probes = server.win_election();
    server.receive_all_successes(&probes);

    let call = retain_entry_for_s1(&mut server);
    let resent = server.fail_call(&call);
    assert_eq!(resent.append_to(S1).prev, at(5, T3));
}

// --- When a recovery begins and ends -------------------------------------------------------------

/// This disk was written while recovery was switched off, and a snapshot has replaced its whole
/// log. If it counted as wiped, a group of such servers would never elect a leader again.
#[test]
fn a_compacted_log_shows_a_member_too() {
    let snapshot = Some(snapshot_at(5, T1));
    let disk = Saved { term: T1, base: at(5, T1), snapshot, ..Saved::default() };
    assert_eq!(TestServer::start(Config::new(S0, 3), disk).node.past(), Past::Member);
}

/// With group commit, the disk can jump past the index that the permission names.
#[test]
fn a_recovery_ends_although_one_write_has_saved_more_than_it_needs() {
    let config = Config { delayed_saves: true, ..Config::new(S0, 3) };
    let mut server = TestServer::start(config, Saved::default());
    server.wait(MAX_ELECTION_TIMEOUT);
    let nonce = nonce_in(&server.receive(append(T1).entries(&[1])));
    server.receive(with_permission(heartbeat(T1).after(1, T1), nonce, index(1)));

    let second_entry = server.receive(append(T1).after(1, T1).entries(&[1]));
    server.complete_save(&second_entry);
    server.receive(heartbeat(T1).after(2, T1));
    assert_eq!(server.node.past(), Past::Member);
}

/// S1 has stored entry 2 during its recovery. The end of the recovery brings no new match, but must
/// commit that entry, or its client would wait for the next command.
#[test]
fn the_end_of_a_recovery_commits_what_the_follower_has_stored() {
    let mut leader = leader_with_entry_on_recovering_follower();
    let heartbeats = leader.tick_after(HEARTBEAT);
    leader.receive_success(heartbeats.call_to(S1));
    assert_eq!(leader.node.commit(), index(2));
}

/// An answer without a nonce arrives after a later one that has it, and so proves nothing.
#[test]
fn an_overtaken_answer_ends_no_recovery() {
    let mut leader = leader_with_entry_on_recovering_follower();
    let earlier = leader.tick_after(HEARTBEAT);
    let later = leader.tick_after(HEARTBEAT);
    leader.receive_from_recovering(later.call_to(S1), Matched);
    leader.receive_success(earlier.call_to(S1));
    assert_eq!(leader.node.commit(), index(0));
}

/// A leader of three whose entry 2 has reached only S1, which is recovering.
fn leader_with_entry_on_recovering_follower() -> TestServer {
    let mut leader = leader_of(3, &[1]);
    let sent = leader.propose("x");
    let whole_log = leader.receive_from_recovering(sent.call_to(S1), TooShort { last: index(0) });
    leader.receive_from_recovering(whole_log.call_to(S1), Matched);
    assert_eq!((leader.match_index(S1), leader.node.commit()), (2, index(0)));
    leader
}

// --- Slow links ----------------------------------------------------------------------------------

/// At 10 Mbit/s, the first request occupies the link for 840 ms. If each request that queues behind
/// it postponed the heartbeat, the followers would hear nothing, and depose a healthy leader.
#[test]
fn requests_behind_a_large_one_do_not_postpone_heartbeats() {
    let mut leader = pipelining_leader();
    leader.propose_bytes(MIB);
    for _ in 0..3 {
        leader.wait(HEARTBEAT / 2);
        assert_eq!(leader.propose_bytes(LARGE).entry_terms_to(S1), [2]);
        assert!(leader.tick_after(HEARTBEAT / 2).append_to(S1).entries.is_empty());
    }
}

// --- Followers that need a second snapshot -------------------------------------------------------

/// Commits a command of this size without S1, and replaces it with a much smaller snapshot.
fn commit_and_compact(leader: &mut TestServer, bytes: usize) -> Effects {
    let proposed = commit_with_s2(leader, bytes);
    let data = vec![0; TINY].into();
    leader.step(Event::SnapshotTaken { index: leader.node.commit(), data, checksum: 0 });
    leader.step(Event::Tick);
    proposed
}

/// A leader, and its request with the snapshot up to entry 3 for S1. The previous snapshot was out
/// of date by the time that S1 had saved it.
fn leader_that_sends_a_second_snapshot() -> (TestServer, Outgoing) {
    let mut leader = TestServer::synced_leader(Config::new(S0, 3), saved_log(&[1]));
    let lost = commit_and_compact(&mut leader, LARGE);
    let first = leader.fail_call(lost.call_to(S1));

    commit_and_compact(&mut leader, LARGE);
    let second = leader.receive_reply(first.call_to(S1), snapshot_reply(T2));
    assert_eq!(second.snapshot_to(S1).last, at(3, T2));
    (leader, second.call_to(S1).clone())
}

/// While a slow disk saves a small snapshot, clients can write more than its size every time.
#[test]
fn a_second_snapshot_is_followed_by_entries_that_exceed_its_size() {
    let (mut leader, snapshot) = leader_that_sends_a_second_snapshot();
    commit_and_compact(&mut leader, 15 * MIB);
    let next = leader.receive_reply(&snapshot, snapshot_reply(T2));
    assert_eq!(next.append_to(S1).prev, at(3, T2));
}

/// Such calls often fail, because the driver refuses a large snapshot while another is on its way.
#[test]
fn a_failed_call_with_the_second_snapshot_does_not_lower_the_limit() {
    let (mut leader, refused) = leader_that_sends_a_second_snapshot();
    let resent = leader.fail_call(&refused);
    commit_and_compact(&mut leader, LARGE);
    let next = leader.receive_reply(resent.call_to(S1), snapshot_reply(T2));
    assert_eq!(next.append_to(S1).prev, at(3, T2));
}

#[test]
fn at_most_16_mib_more_are_retained_after_a_second_snapshot() {
    let (mut leader, snapshot) = leader_that_sends_a_second_snapshot();
    commit_and_compact(&mut leader, TINY + 16 * MIB + 1);
    let next = leader.receive_reply(&snapshot, snapshot_reply(T2));
    assert_eq!(next.snapshot_to(S1).last, at(4, T2));
}

#[test]
fn the_usual_limit_returns_once_the_follower_has_caught_up() {
    let (mut leader, snapshot) = leader_that_sends_a_second_snapshot();
    commit_and_compact(&mut leader, LARGE);
    let entry_4 = leader.receive_reply(&snapshot, snapshot_reply(T2));
    leader.receive_success(entry_4.call_to(S1));

    let lost = commit_and_compact(&mut leader, LARGE);
    let first_again = leader.fail_call(lost.call_to(S1));
    commit_and_compact(&mut leader, LARGE);
    let next = leader.receive_reply(first_again.call_to(S1), snapshot_reply(T2));
    assert_eq!(next.snapshot_to(S1).last, at(6, T2));
}

/// A heartbeat about entry 4 would be answered only after its save. The leader would then time out
/// every request, and so never measure a round trip and begin to pipeline.
#[test]
fn a_slow_follower_behind_the_snapshot_is_asked_about_what_it_has_saved() {
    let (mut leader, snapshot) = leader_that_sends_a_second_snapshot();
    leader.node.tolerate_slow_disks();
    commit_and_compact(&mut leader, LARGE);
    leader.receive_reply(&snapshot, snapshot_reply(T2));
    assert_eq!(leader.tick_after(HEARTBEAT).append_to(S1).prev, at(3, T2));
}
