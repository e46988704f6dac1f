//! Section 7 and Figure 13: taking snapshots, installing them, and sending them. The *base* of a
//! log is the position before its first entry, which is where the snapshot ends.
//!
//! A step's `save` tells the driver what to write. Its `header` stands for term and vote. Its `log`
//! says how many records to `keep`, how many of those to drop from the front, and what to `append`.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats. It is *synced* once all have been accepted.

use raft_core::consensus::{Config, Effects, Outgoing};
use raft_core::messages::AppendOutcome::{Conflict, Matched, TooShort};
use raft_core::messages::{AppendOutcome, Request};
use raft_core::types::Index;

use crate::harness::{Applied, Calls, HEARTBEAT, TestServer};
use crate::notation::{
    LOG_START, S0, S1, S2, T0, T1, T2, T3, T4, T5, append, at, entry_at, heartbeat, index, indexes,
    install, saved_log, snapshot_at, snapshot_reply,
};

// --- Taking -----------------------------------------------------------------------------------

/// §7: "Once a server completes writing a snapshot, it may delete all log entries up through the
/// last included index". The other entries stay and keep their indexes.
#[test]
fn taking_a_snapshot_drops_what_it_includes() {
    let mut follower = TestServer::follower(&[1, 1, 2, 2]).with_commit_index(3);
    let effects = follower.snapshot_up_to(2);

    // In memory, the snapshot takes the place of the first two entries.
    assert_eq!(follower.node.base(), at(2, T1));
    assert_eq!(follower.log_terms(), [2, 2]);
    assert_eq!(follower.node.entry(index(2)), None);
    assert_eq!(follower.node.entry(index(3)), Some(&entry_at(3, T2)));
    assert_eq!(follower.node.term_at(index(2)), Some(T1), "kept for the consistency check");
    assert_eq!(follower.node.snapshot(), Some(&snapshot_at(2, T1)));

    // On the disk, their records are dropped from the front of the log.
    assert!(effects.save.snapshot);
    assert!(effects.save.header);
    let write = effects.save.log.expect("a log to trim");
    assert_eq!(write.keep, 4);
    assert_eq!(write.drop_front, 2);
    assert!(write.append.is_empty(), "no entry is written again");
    assert_eq!(effects.install, None, "the service has it already");
}

/// A snapshot can only include applied entries.
#[test]
fn a_snapshot_beyond_what_is_applied_is_ignored() {
    let mut follower = TestServer::follower(&[1, 1, 1]).with_commit_index(2);
    assert!(follower.snapshot_up_to(3).save.is_empty());
    assert!(follower.snapshot_up_to(9).save.is_empty());
    assert_eq!(follower.node.base(), LOG_START);
    assert_eq!(follower.log_terms(), [1, 1, 1]);
}

/// A snapshot that is no newer than the last one changes nothing. The service may pass its snapshot
/// late, after the leader's snapshot has arrived.
#[test]
fn a_snapshot_no_newer_than_the_last_is_ignored() {
    let mut follower = TestServer::follower(&[1, 1, 1]).with_commit_index(3);
    follower.snapshot_up_to(2);
    for index in [0, 1, 2] {
        assert!(follower.snapshot_up_to(index).save.is_empty(), "at {index}");
    }
    assert_eq!(follower.node.snapshot(), Some(&snapshot_at(2, T1)));
}

/// A server takes one snapshot after another, and the log may become empty.
#[test]
fn snapshots_follow_one_another() {
    let mut follower = TestServer::follower(&[1, 1, 1]).with_commit_index(3);
    for index in [1, 2, 3] {
        follower.snapshot_up_to(index);
        assert_eq!(follower.node.base(), at(index, T1));
    }
    assert_eq!(follower.node.last(), at(3, T1));
    assert!(follower.log_terms().is_empty());
}

/// Leaders take snapshots, too (§7: "each server takes snapshots independently").
#[test]
fn a_leader_goes_on_after_a_snapshot() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let sent = leader.propose("a");
    leader.receive_success(sent.call_to(S1));
    leader.receive_success(sent.call_to(S2));
    leader.snapshot_up_to(1);

    let sent = leader.propose("b");
    assert_eq!(sent.append_to(S1).prev, at(1, T1), "it continues after the snapshot");
    assert_eq!(leader.receive_success(sent.call_to(S1)).committed, Some(indexes(2..=2)));
}

// --- Installing ---------------------------------------------------------------------------------

/// Rule 1: "Reply immediately if term < currentTerm".
#[test]
fn a_snapshot_of_an_old_leader_is_refused() {
    let mut follower = TestServer::follower(&[1, 3]);
    assert_eq!(follower.reply_to(install(T2, snapshot_at(9, T2))), snapshot_reply(T3));
    assert_eq!(follower.node.base(), LOG_START);
    assert_eq!(follower.log_terms(), [1, 3]);
    assert!(follower.applied.is_empty());
}

/// Rules 7 and 8, for a snapshot beyond the end of the log: "Discard the entire log. Reset state
/// machine using snapshot contents". The service receives the snapshot first, and then the entries
/// after it.
#[test]
fn a_snapshot_beyond_the_log_replaces_it() {
    let mut follower = TestServer::follower(&[1, 1]);
    let effects = follower.receive(install(T3, snapshot_at(5, T2)));
    assert_eq!(effects.install, Some(snapshot_at(5, T2)));
    assert_eq!(effects.committed, None);
    assert!(effects.save.snapshot);
    assert!(effects.save.header);

    // The log is empty, and everything in the snapshot counts as committed and applied.
    assert_eq!(follower.node.base(), at(5, T2));
    assert_eq!(follower.node.last(), at(5, T2));
    assert_eq!(follower.node.commit(), index(5));
    assert_eq!(follower.node.applied(), index(5));

    // Replication continues after the snapshot.
    assert_eq!(follower.receive_append(append(T3).after(5, T2).entries(&[3]).commit(6)), Matched);
    assert_eq!(follower.applied, [Applied::Snapshot(5), Applied::Entry(6, T3)]);
}

/// Rule 7, for a snapshot that ends inside the log with a different term. The following entries
/// build on a wrong entry, so they are removed, too.
#[test]
fn a_snapshot_that_contradicts_the_log_replaces_it() {
    let mut follower = TestServer::follower(&[1, 2, 2, 2]);
    follower.receive(install(T4, snapshot_at(3, T3)));
    assert_eq!(follower.node.base(), at(3, T3));
    assert_eq!(follower.node.last(), at(3, T3));
    assert_eq!(follower.applied, [Applied::Snapshot(3)]);
}

/// Rule 6: "If existing log entry has same index and term as snapshot's last included entry, retain
/// log entries following it".
#[test]
fn entries_after_a_snapshot_that_fits_are_kept() {
    let mut follower = TestServer::follower(&[1, 2, 2, 2]);
    let effects = follower.receive(install(T3, snapshot_at(3, T2)));
    assert_eq!(follower.node.base(), at(3, T2));
    assert_eq!(follower.log_terms(), [2]);
    let write = effects.save.log.expect("a log to trim");
    assert_eq!(write.keep, 4);
    assert_eq!(write.drop_front, 3);
    assert!(write.append.is_empty());
    assert_eq!(follower.node.commit(), index(3), "the rest waits for its own commit");

    follower.receive(heartbeat(T3).after(4, T2).commit(4));
    assert_eq!(follower.applied, [Applied::Snapshot(3), Applied::Entry(4, T2)]);
}

/// A snapshot that ends exactly at the end of the log leaves no entries.
#[test]
fn a_snapshot_of_the_whole_log_leaves_it_empty() {
    let mut follower = TestServer::follower(&[1, 2]);
    follower.receive(install(T3, snapshot_at(2, T2)));
    assert_eq!(follower.node.base(), at(2, T2));
    assert_eq!(follower.node.last(), at(2, T2));
    assert_eq!(follower.applied, [Applied::Snapshot(2)]);
}

/// A snapshot that ends at the commit index contains nothing new for the service.
#[test]
fn a_snapshot_equal_to_what_is_committed_is_ignored() {
    let mut follower = TestServer::follower(&[1, 1, 1]).with_commit_index(2);
    let effects = follower.receive(install(T1, snapshot_at(2, T1)));
    assert_eq!(effects.install, None);
    assert!(effects.save.is_empty());
    assert_eq!(effects.reply, Some(snapshot_reply(T1)), "the leader still needs a reply");
    assert_eq!(follower.log_terms(), [1, 1, 1]);
}

/// A snapshot that ends before the commit index would reset the service to an earlier state.
#[test]
fn a_snapshot_older_than_what_is_committed_is_ignored() {
    let mut follower = TestServer::follower(&[1, 1, 1]).with_commit_index(3);
    follower.receive(install(T1, snapshot_at(1, T1)));
    assert_eq!(follower.node.base(), LOG_START);
    assert!(follower.applied.is_empty());

    // The same applies if the server's own snapshot is newer.
    follower.snapshot_up_to(3);
    follower.receive(install(T1, snapshot_at(2, T1)));
    assert_eq!(follower.node.snapshot(), Some(&snapshot_at(3, T1)));
    assert!(follower.applied.is_empty());
}

/// A repeated snapshot is installed once. An older snapshot that arrives after a newer one is not
/// installed.
#[test]
fn repeated_and_reordered_snapshots_are_installed_once() {
    let mut follower = TestServer::follower(&[1]);
    follower.receive(install(T2, snapshot_at(7, T2)));
    follower.receive(install(T2, snapshot_at(7, T2)));
    follower.receive(install(T2, snapshot_at(5, T2)));
    assert_eq!(follower.applied, [Applied::Snapshot(7)]);
    assert_eq!(follower.node.base(), at(7, T2));
}

/// Entries that were sent before the snapshot but arrive after it are skipped. Entries beyond the
/// snapshot are appended.
#[test]
fn entries_that_come_after_a_snapshot_they_precede_are_passed_over() {
    let mut follower = TestServer::follower(&[1]);
    follower.receive(install(T2, snapshot_at(4, T2)));
    let outcome = follower.receive_append(append(T2).after(1, T1).entries(&[2, 2]).commit(3));
    assert_eq!(outcome, Matched);
    assert_eq!(follower.node.last(), at(4, T2));

    let outcome = follower.receive_append(append(T2).after(1, T1).entries(&[2, 2, 2, 2]).commit(5));
    assert_eq!(outcome, Matched);
    assert_eq!(follower.applied, [Applied::Snapshot(4), Applied::Entry(5, T2)]);
}

/// The service hands over its own snapshot after a newer one from the leader has been installed.
#[test]
fn a_snapshot_taken_before_one_was_installed_is_ignored() {
    let mut follower = TestServer::follower(&[1, 1, 1]).with_commit_index(3);
    follower.receive(install(T2, snapshot_at(6, T2)));
    assert!(follower.snapshot_up_to(3).save.is_empty());
    assert_eq!(follower.node.snapshot(), Some(&snapshot_at(6, T2)));
}

/// A snapshot of a later term: the server enters this term and saves it together with the snapshot.
#[test]
fn a_snapshot_brings_its_term() {
    let mut follower = TestServer::follower(&[1]);
    assert_eq!(follower.reply_to(install(T5, snapshot_at(4, T4))), snapshot_reply(T5));
    assert_eq!(follower.disk.term(), T5);
    assert_eq!(follower.disk.voted_for(), None);
}

// --- Sending ------------------------------------------------------------------------------------

/// The rejection from a follower that has no entries at all.
const LOG_IS_EMPTY: AppendOutcome = TooShort { last: Index::ZERO };

/// A leader of term 2 in a group of three, and its unanswered probes. It has a snapshot up to index
/// 3, followed by the entries 4 and 5, all of term 1.
fn leader_after_snapshot() -> (TestServer, Effects) {
    let mut saved = saved_log(&[1, 1, 1, 1, 1]);
    saved.entries.drain(..3);
    saved.base = at(3, T1);
    saved.snapshot = Some(snapshot_at(3, T1));

    let mut leader = TestServer::start(Config::paper(S0, 3), saved);
    let probes = leader.win_election();
    (leader, probes)
}

/// §7: "the leader must occasionally send snapshots to followers that lag behind". This is the case
/// when the leader's log no longer contains the next entry.
#[test]
fn a_follower_behind_the_log_is_sent_the_snapshot() {
    let (mut leader, probes) = leader_after_snapshot();
    let sent = leader.receive_rejection(probes.call_to(S1), TooShort { last: index(2) });
    assert_eq!(sent.snapshot_to(S1), &snapshot_at(3, T1));
    assert_eq!(sent.call_to(S1).request.term(), T2);
}

/// If the log still contains the next entry, no snapshot is needed: the end of the leader's
/// snapshot is enough for the consistency check.
#[test]
fn a_follower_that_the_log_reaches_is_sent_entries() {
    let (mut leader, probes) = leader_after_snapshot();
    let sent = leader.receive_rejection(probes.call_to(S1), TooShort { last: index(3) });
    assert_eq!(sent.append_to(S1).prev, at(3, T1));
    assert_eq!(sent.entry_terms_to(S1), [1, 1]);

    // If a conflicting term ends where the snapshot ends, the leader continues there, too.
    let (mut leader, probes) = leader_after_snapshot();
    let sent = leader.receive_rejection(probes.call_to(S1), Conflict { term: T0, first: index(4) });
    assert_eq!(sent.append_to(S1).prev, at(3, T1));
}

/// As soon as the snapshot has arrived, the leader sends the following entries.
#[test]
fn entries_follow_the_snapshot() {
    let (mut leader, probes) = leader_after_snapshot();
    let sent = leader.receive_rejection(probes.call_to(S1), LOG_IS_EMPTY);
    let follow_up = leader.receive_reply(sent.call_to(S1), snapshot_reply(T2));
    assert_eq!(leader.match_index(S1), 3);
    assert_eq!(follow_up.append_to(S1).prev, at(3, T1));
    assert_eq!(follow_up.entry_terms_to(S1), [1, 1]);
}

/// While a snapshot is in flight, heartbeats prevent an election. If the follower rejects a
/// heartbeat, the leader does not send a second copy of the snapshot.
#[test]
fn heartbeats_go_on_while_a_snapshot_is_on_its_way() {
    let (mut leader, probes) = leader_after_snapshot();
    leader.receive_rejection(probes.call_to(S1), LOG_IS_EMPTY);
    let heartbeats = leader.tick_after(HEARTBEAT);
    assert_eq!(heartbeats.append_to(S1).prev, at(3, T1));
    let effects = leader.receive_rejection(heartbeats.call_to(S1), LOG_IS_EMPTY);
    assert!(effects.messages.is_empty());

    // Nor does the leader send one when its commit index changes in the meantime.
    assert!(!leader.propose("x").has_call_to(S1));

    // Without an answer, the leader sends only empty requests, however long it takes.
    let mut heartbeats = leader.tick_after(HEARTBEAT);
    for _ in 0..50 {
        assert!(heartbeats.append_to(S1).entries.is_empty());
        heartbeats = leader.tick_after(HEARTBEAT);
    }

    // As soon as the follower answers, the leader sends the snapshot again.
    let resent = leader.receive_rejection(heartbeats.call_to(S1), LOG_IS_EMPTY);
    assert_eq!(resent.snapshot_to(S1).last, at(3, T1));
}

/// A follower answers but takes long to receive the snapshot. Sending more copies would not help,
/// so the pause before the next copy doubles each time.
#[test]
fn a_snapshot_that_takes_long_is_sent_less_and_less_often() {
    const THIRTY_SECONDS: u64 = 30_000; // in ticks

    let (mut leader, probes) = leader_after_snapshot();
    leader.receive_rejection(probes.call_to(S1), LOG_IS_EMPTY);

    // No copy of the snapshot arrives, so S1 rejects every heartbeat.
    let is_snapshot = |call: &&Outgoing| matches!(call.request, Request::Snapshot(_));
    let mut copies = 1;
    for _ in 0..THIRTY_SECONDS / HEARTBEAT {
        let heartbeats = leader.tick_after(HEARTBEAT);
        if heartbeats.has_call_to(S1) {
            let sent = leader.receive_rejection(heartbeats.call_to(S1), LOG_IS_EMPTY);
            copies += sent.messages.iter().filter(is_snapshot).count();
        }
    }
    assert_eq!(copies, 7, "the first, and one each after 0.5, 1.5, 3.4, 7.1, 14.4 and 28.9 s");
}

/// A lost snapshot is sent again. If there is a newer one by then, the newer one is sent.
#[test]
fn a_lost_snapshot_is_repeated_by_the_newest() {
    let (mut leader, probes) = leader_after_snapshot();
    let old_snapshot = leader.receive_rejection(probes.call_to(S1), LOG_IS_EMPTY);

    // Meanwhile the leader commits entry 6 with S2, and takes another snapshot.
    leader.receive_success(probes.call_to(S2));
    let proposed = leader.propose("x");
    leader.receive_success(proposed.call_to(S2));
    assert_eq!(leader.node.applied(), index(6));
    leader.snapshot_up_to(6);

    let new_snapshot = leader.fail_call(old_snapshot.call_to(S1));
    assert_eq!(new_snapshot.snapshot_to(S1).last, at(6, T2));

    // The answer to the first copy still counts, but only for the entries that this copy covered.
    let follow_up = leader.receive_reply(old_snapshot.call_to(S1), snapshot_reply(T2));
    assert_eq!(leader.match_index(S1), 3);
    assert!(follow_up.messages.is_empty(), "the newer snapshot is still in flight");

    leader.receive_reply(new_snapshot.call_to(S1), snapshot_reply(T2));
    assert_eq!(leader.match_index(S1), 6);
}

/// Entries in flight may be in a snapshot by the time their answer arrives.
#[test]
fn an_answer_may_be_about_entries_that_are_in_the_snapshot() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let sent = leader.propose("a");
    leader.receive_success(sent.call_to(S2));
    leader.snapshot_up_to(1);
    assert_eq!(leader.node.base(), at(1, T1));

    // The leader can still send a heartbeat for the same position. Then the answer arrives.
    let heartbeats = leader.tick_after(HEARTBEAT);
    assert_eq!(heartbeats.append_to(S1).prev, at(1, T1));
    leader.receive_success(sent.call_to(S1));
    assert_eq!(leader.match_index(S1), 1);
    assert_eq!(leader.next_index(S1), 2);
}

/// A complete transfer between two cores: an empty follower ends up with the leader's state.
#[test]
fn a_new_follower_catches_up_by_snapshot_and_entries() {
    let (mut leader, probes) = leader_after_snapshot();
    let mut follower = TestServer::start(Config::paper(S1, 3), saved_log(&[]));
    leader.propose("x");

    // Pass messages between the two until the leader has nothing more to send.
    let mut calls = vec![probes.call_to(S1).clone()];
    while let Some(call) = calls.pop() {
        let reply = follower.reply_to(call.request.clone());
        calls.extend(leader.receive_reply(&call, reply).messages);
    }

    assert_eq!(leader.match_index(S1), 6);
    assert_eq!(Vec::from_iter(follower.node.entries()), Vec::from_iter(leader.node.entries()));
    assert_eq!(follower.node.snapshot(), leader.node.snapshot());
    assert_eq!(follower.applied[0], Applied::Snapshot(3));
}
