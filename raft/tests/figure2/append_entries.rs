//! Figure 2, "AppendEntries RPC: Receiver implementation" (§5.3), including requests that arrive
//! late, twice and out of order.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.

use raft_core::messages::AppendOutcome::{Conflict, Matched, StaleTerm, TooShort};

use crate::harness::{Applied, TestServer};
use crate::notation::{
    T1, T2, T3, T4, T5, append, append_reply, at, entry_at, heartbeat, index, indexes, install,
    snapshot_at,
};

/// Rule 1: "Reply false if term < currentTerm", even if everything else matches.
#[test]
fn entries_of_an_old_leader_are_refused() {
    let mut follower = TestServer::follower(&[1, 3]);
    let outcome = follower.receive_append(append(T2).after(2, T3).entries(&[3]).commit(3));
    assert_eq!(outcome, StaleTerm);
    assert_eq!(follower.log_terms(), [1, 3]);
    assert_eq!(follower.node.commit(), index(0));
}

/// Rule 2: "Reply false if log doesn't contain an entry at prevLogIndex". Here the log is too
/// short. The answer contains the end of the log, and nothing changes.
#[test]
fn a_log_that_is_too_short_says_where_it_ends() {
    let mut follower = TestServer::follower(&[1, 1]);
    let outcome = follower.receive_append(append(T2).after(5, T2).entries(&[2]).commit(6));
    assert_eq!(outcome, TooShort { last: index(2) });
    assert_eq!(follower.log_terms(), [1, 1]);
    assert_eq!(follower.node.commit(), index(0));
}

/// Rule 2, "whose term matches prevLogTerm": the answer contains the conflicting term and its first
/// index (end of §5.3). The wrong entries stay until a leader sends other entries for their
/// positions.
#[test]
fn a_log_with_another_term_says_which_and_since_where() {
    let mut follower = TestServer::follower(&[1, 2, 2, 2, 3]);
    let outcome = follower.receive_append(append(T5).after(4, T4).entries(&[5]).commit(5));
    assert_eq!(outcome, Conflict { term: T2, first: index(2) });
    assert_eq!(follower.log_terms(), [1, 2, 2, 2, 3]);
}

/// The index in a rejection is never below the commit index, because every leader's log contains
/// the committed entries.
#[test]
fn a_conflict_never_points_into_what_is_committed() {
    let mut follower = TestServer::follower(&[1, 1, 1, 1]);
    follower.receive(heartbeat(T1).after(2, T1).commit(2));
    let outcome = follower.receive_append(heartbeat(T5).after(4, T4));
    assert_eq!(outcome, Conflict { term: T1, first: index(3) });
}

/// Rule 4: "Append any new entries not already in the log".
#[test]
fn new_entries_are_appended() {
    let mut follower = TestServer::follower(&[1]);
    assert_eq!(follower.receive_append(append(T3).after(1, T1).entries(&[2, 3])), Matched);
    assert_eq!(follower.log_terms(), [1, 2, 3]);
    assert_eq!(follower.node.entry(index(2)), Some(&entry_at(2, T2)), "the command is stored too");
    assert_eq!(follower.node.last(), at(3, T3));
}

/// Rule 4, for the first entry: the position before it exists in every log.
#[test]
fn an_empty_log_takes_the_first_entry() {
    let mut follower = TestServer::follower(&[]);
    assert_eq!(follower.receive_append(append(T1).entries(&[1]).commit(1)), Matched);
    assert_eq!(follower.applied, [Applied::Entry(1, T1)]);
}

/// Rule 3: "If an existing entry conflicts with a new one (same index but different terms), delete
/// the existing entry and all that follow it". The save contains the same change.
#[test]
fn a_conflict_removes_the_entry_and_all_after_it() {
    let mut follower = TestServer::follower(&[1, 2, 2, 2]);
    let effects = follower.receive(append(T3).after(1, T1).entries(&[3, 3]));
    assert_eq!(follower.log_terms(), [1, 3, 3]);
    let write = effects.save.log.expect("a log to save");
    assert_eq!(write.keep, 1);
    assert_eq!(write.append, indexes(2..=3));
}

/// Rule 3 applies only from the conflict on: earlier entries stay unchanged, even if the request
/// contains them.
#[test]
fn only_what_conflicts_is_removed() {
    let mut follower = TestServer::follower(&[1, 1, 2, 2]);
    let effects = follower.receive(append(T3).entries(&[1, 1, 2, 3]));
    assert_eq!(follower.log_terms(), [1, 1, 2, 3]);
    let write = effects.save.log.expect("a log to save");
    assert_eq!(write.keep, 3);
    assert_eq!(write.append, indexes(4..=4));
}

/// Rule 3 applies only to a conflict: a repeated request changes nothing.
#[test]
fn a_repeated_request_changes_nothing() {
    let mut follower = TestServer::follower(&[1]);
    follower.receive(append(T2).after(1, T1).entries(&[2, 2]).commit(2));
    let before = follower.node.view();
    let effects = follower.receive(append(T2).after(1, T1).entries(&[2, 2]).commit(2));
    assert_eq!(follower.node.view(), before);
    assert!(effects.save.is_empty());
    assert_eq!(effects.reply, Some(append_reply(T2, Matched)));
}

/// Rule 3 applies only to a conflict: an older request that arrives after a newer one must not
/// remove the entries of the newer one. They may be committed.
#[test]
fn a_request_overtaken_by_a_longer_one_cuts_nothing() {
    let mut follower = TestServer::follower(&[1]);
    follower.receive(append(T2).after(1, T1).entries(&[2, 2, 2]).commit(4));
    assert_eq!(follower.receive_append(append(T2).after(1, T1).entries(&[2]).commit(1)), Matched);
    assert_eq!(follower.receive_append(heartbeat(T2).after(1, T1)), Matched);
    assert_eq!(follower.log_terms(), [1, 2, 2, 2]);
    assert_eq!(follower.node.commit(), index(4), "the commit index does not decrease");
}

/// Entries that arrive before their predecessors are rejected until they are sent again.
#[test]
fn a_request_that_overtakes_another_waits_for_it() {
    let mut follower = TestServer::follower(&[1]);
    let outcome = follower.receive_append(append(T2).after(2, T2).entries(&[2]));
    assert_eq!(outcome, TooShort { last: index(1) });
    assert_eq!(follower.receive_append(append(T2).after(1, T1).entries(&[2])), Matched);
    assert_eq!(follower.receive_append(append(T2).after(2, T2).entries(&[2])), Matched);
    assert_eq!(follower.log_terms(), [1, 2, 2]);
}

/// A request of the previous leader arrives after one of the new leader. It is rejected because of
/// its term, so its entries do not return.
#[test]
fn entries_of_a_deposed_leader_come_too_late() {
    let mut follower = TestServer::follower(&[1]);
    follower.receive(append(T3).after(1, T1).entries(&[3]).commit(2));
    let outcome = follower.receive_append(append(T2).after(1, T1).entries(&[2, 2]).commit(3));
    assert_eq!(outcome, StaleTerm);
    assert_eq!(follower.log_terms(), [1, 3]);
}

/// Rule 5: "If leaderCommit > commitIndex, set commitIndex = min(leaderCommit, …)". Here the result
/// is the leader's commit index.
#[test]
fn the_commit_index_follows_the_leader() {
    let mut follower = TestServer::follower(&[1, 1, 1]);
    follower.receive(heartbeat(T2).after(3, T1).commit(2));
    assert_eq!(follower.node.commit(), index(2));
    assert_eq!(follower.applied, [Applied::Entry(1, T1), Applied::Entry(2, T1)]);
}

/// Rule 5, "index of last new entry": this is not the end of the log, because this leader may not
/// have the rest of the entries.
#[test]
fn the_commit_index_stops_at_the_last_entry_checked() {
    // Entries 3 and 4 come from a deposed leader; the present leader has different ones at these
    // indexes.
    let mut follower = TestServer::follower(&[1, 1, 2, 2]);
    follower.receive(append(T3).after(1, T1).entries(&[1]).commit(4));
    assert_eq!(follower.node.commit(), index(2));

    // A heartbeat checks only the entry before it.
    let mut follower = TestServer::follower(&[1, 1, 2, 2]);
    follower.receive(heartbeat(T3).after(2, T1).commit(4));
    assert_eq!(follower.node.commit(), index(2));
}

/// Rule 5, "if leaderCommit > commitIndex": a new leader with a lower commit index does not reduce
/// the follower's.
#[test]
fn the_commit_index_never_falls() {
    let mut follower = TestServer::follower(&[1, 1, 1]);
    follower.receive(heartbeat(T2).after(3, T1).commit(3));
    follower.receive(heartbeat(T4).after(3, T1).commit(1));
    follower.receive(heartbeat(T4).after(1, T1));
    assert_eq!(follower.node.commit(), index(3));
    assert_eq!(follower.applied.len(), 3);
}

/// A rejected request does not change the commit index.
#[test]
fn a_refused_request_commits_nothing() {
    let mut follower = TestServer::follower(&[1, 1, 2]);
    follower.receive(heartbeat(T4).after(3, T3).commit(3));
    follower.receive(heartbeat(T4).after(9, T3).commit(3));
    assert_eq!(follower.node.commit(), index(0));
}

/// §7: entries that the snapshot includes are committed, so they are skipped; the others are
/// appended.
#[test]
fn entries_in_the_snapshot_are_passed_over() {
    let mut follower = TestServer::follower(&[1, 1, 1, 1]).with_commit_index(3);
    follower.snapshot_up_to(3);
    assert_eq!(follower.node.base(), at(3, T1));

    let outcome = follower.receive_append(append(T2).after(1, T1).entries(&[1, 1, 1, 2]).commit(4));
    assert_eq!(outcome, Matched);
    assert_eq!(follower.log_terms(), [1, 2]);
    assert_eq!(follower.node.commit(), index(4));
}

/// §7: a late request whose entries are all in the snapshot changes nothing and is not a conflict.
#[test]
fn a_request_from_before_the_snapshot_changes_nothing() {
    let mut follower = TestServer::follower(&[1, 1, 1, 1]).with_commit_index(3);
    follower.snapshot_up_to(3);
    let before = follower.node.view();
    assert_eq!(follower.receive_append(append(T1).entries(&[1, 1]).commit(2)), Matched);
    assert_eq!(follower.receive_append(heartbeat(T1).after(1, T1).commit(2)), Matched);
    assert_eq!(follower.receive_append(append(T1).entries(&[1, 1, 1]).commit(3)), Matched);
    assert_eq!(follower.node.view(), before);
}

/// §7: for the check of rule 2, the end of the snapshot counts like an entry.
#[test]
fn entries_follow_on_the_snapshot() {
    let mut follower = TestServer::follower(&[1, 2]).with_commit_index(2);
    follower.snapshot_up_to(2);
    assert!(follower.log_terms().is_empty());
    assert_eq!(follower.receive_append(append(T3).after(2, T2).entries(&[3]).commit(3)), Matched);
    assert_eq!(follower.node.entry(index(3)), Some(&entry_at(3, T3)));

    let outcome = follower.receive_append(heartbeat(T3).after(9, T3).commit(3));
    assert_eq!(outcome, TooShort { last: index(3) });
}

/// Figure 3, Leader Completeness: this protocol never elects a leader that would remove a committed
/// entry. If a request does so, the server stops instead of losing the entry.
#[test]
#[should_panic(expected = "leader completeness")]
fn a_committed_entry_is_never_removed() {
    let mut follower = TestServer::follower(&[1, 1]);
    follower.receive(heartbeat(T1).after(2, T1).commit(2));
    follower.receive(append(T3).after(1, T1).entries(&[3]).commit(2));
}

/// A term cannot have two leaders, so a leader rejects a request from another leader of its own
/// term.
#[test]
fn a_leader_takes_no_entries_in_its_own_term() {
    let (mut leader, _) = TestServer::leader_of(3, &[1]);
    assert_eq!(leader.receive_append(append(T2).after(1, T1).entries(&[2]).commit(2)), StaleTerm);

    leader.receive(install(T2, snapshot_at(9, T1)));
    assert!(leader.node.is_leader());
    assert_eq!(leader.log_terms(), [1]);
    assert_eq!(leader.node.commit(), index(0));
}
