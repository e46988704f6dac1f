//! Persistent state (Figure 2) and restarts: after normal stops, after crashes between a snapshot
//! and the trimmed log, and with invalid saved states (§7, §5.1).
//!
//! Saving a snapshot takes two writes: first the snapshot, and then the header with the trimmed
//! log. The *base* of a log is the position before its first entry, where the snapshot should end.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats. It is *synced* once all have been accepted.

use std::assert_matches;

use raft_core::consensus::{Config, Event, Node, RestoreError, RoleKind, Saved};
use raft_core::messages::AppendOutcome::Matched;
use raft_core::timing::Time;
use raft_core::types::Snapshot;

use crate::harness::{Applied, Calls, TestServer, lowest_rng};
use crate::notation::{
    LOG_START, S0, S1, S2, S3, T1, T2, T3, T4, T9, append, at, heartbeat, index, install,
    saved_log, snapshot_at, snapshot_taken, vote_request,
};

/// Tries to start S0 of a group of three from this disk.
fn restore(saved: Saved) -> Result<Node, RestoreError> {
    Node::restore(Config::paper(S0, 3), saved, Time::ZERO, &mut lowest_rng())
}

// --- Ordinary restarts ---------------------------------------------------------------------------

/// Term, vote and log survive a restart, but role and commit index do not. A leader that crashes
/// restarts as a follower with nothing committed.
#[test]
fn a_restarted_server_is_a_follower_with_its_log() {
    let mut leader = TestServer::synced_leader_of(3, &[1]);
    let sent = leader.propose("a");
    leader.receive_success(sent.call_to(S1));
    assert_eq!(leader.node.commit(), index(2));

    leader.restart();
    let view = leader.node.view();
    assert_eq!(view.role, RoleKind::Follower);
    assert_eq!(view.term, T2);
    assert_eq!(view.voted_for, Some(S0));
    assert_eq!(leader.log_terms(), [1, 2]);
    assert_eq!(view.commit, index(0));
    assert_eq!(view.applied, index(0));
}

/// Without a snapshot, the service starts empty and receives all entries from index 1 again.
#[test]
fn entries_are_handed_out_from_the_first_after_a_restart() {
    let mut follower = TestServer::follower(&[1, 1]);
    follower.receive(heartbeat(T1).after(2, T1).commit(2));
    follower.restart();
    follower.receive(heartbeat(T1).after(2, T1).commit(2));
    assert_eq!(follower.applied, [Applied::Entry(1, T1), Applied::Entry(2, T1)]);
}

/// With a snapshot, it receives the entries after the snapshot.
#[test]
fn entries_are_handed_out_from_the_snapshot_after_a_restart() {
    let mut follower = TestServer::follower(&[1, 1, 1]);
    follower.receive(heartbeat(T1).after(3, T1).commit(3));
    follower.snapshot_up_to(2);
    follower.restart();
    assert_eq!(follower.node.commit(), index(2));
    assert_eq!(follower.node.applied(), index(2));

    follower.receive(heartbeat(T1).after(3, T1).commit(3));
    assert_eq!(follower.applied, [Applied::Entry(3, T1)]);
}

/// A follower's acknowledgement holds after a crash, because the leader has counted these entries.
#[test]
fn entries_survive_a_restart() {
    let mut follower = TestServer::follower(&[1]);
    assert_eq!(follower.receive_append(append(T2).after(1, T1).entries(&[2, 2])), Matched);

    follower.restart();
    assert_eq!(follower.log_terms(), [1, 2, 2]);
    assert!(!follower.grants(vote_request(S2, T9, at(9, T1))));
}

/// The harness compares the disk with the server's state after each step, so this test only has to
/// cause every kind of save.
#[test]
fn what_is_saved_equals_what_the_server_has_after_every_step() {
    let mut follower = TestServer::follower(&[1, 1, 1]);

    // Truncate and append in one save.
    follower.receive(append(T2).after(1, T1).entries(&[2, 2, 2]).commit(2));
    follower.restart();

    // Only append, and then trim the front of the log.
    follower.receive(append(T2).after(4, T2).entries(&[2]).commit(4));
    follower.snapshot_up_to(3);
    follower.restart();

    // Truncate a trimmed log, and then replace all of it.
    follower.receive(append(T3).after(4, T2).entries(&[3, 3]).commit(4));
    follower.receive(install(T3, snapshot_at(9, T3)));
    follower.restart();

    // Append to the empty log. The last snapshot brings nothing new but its leader's term.
    follower.receive(append(T3).after(9, T3).entries(&[3]).commit(10));
    follower.receive(install(T4, snapshot_at(10, T3)));
    assert_eq!(follower.node.base(), at(9, T3));
    assert_eq!(follower.node.last(), at(10, T3));
}

// --- Crashes while a snapshot is saved -----------------------------------------------------------

/// Takes a step that saves a snapshot, crashes after the first of its two writes, and restarts.
fn crash_between_writes(server: &mut TestServer, event: Event) {
    let effects = server.node.step(server.now, event, &mut lowest_rng());
    server.disk.write_snapshot(&server.node, &effects.save);
    server.restart();
}

/// A crash after the service's snapshot was written and before the log was trimmed. The log is
/// trimmed during the restart, and the next save contains this change.
#[test]
fn a_crash_between_own_snapshot_and_trimmed_log_loses_nothing() {
    let mut follower = TestServer::follower(&[1, 1, 2]).with_commit_index(2);

    crash_between_writes(&mut follower, snapshot_taken(2));
    assert_eq!(follower.node.base(), at(2, T1));
    assert_eq!(follower.node.last(), at(3, T2));
    assert_eq!(follower.node.commit(), index(2));
    assert_eq!(follower.node.applied(), index(2));

    let effects = follower.step(Event::Tick);
    assert_eq!(effects.save.log.map(|write| write.keep), Some(3), "no entry is written again");
    follower.disk.assert_matches(&follower.node);
}

/// Crashes at the same point with a snapshot of the leader, for every relation between the snapshot
/// and the log on the disk.
#[test]
fn a_crash_between_a_leaders_snapshot_and_trimmed_log_loses_nothing() {
    struct Case {
        log: &'static [u64],
        snapshot: Snapshot,
        remaining_log: &'static [u64],
    }
    let cases = [
        // The log contains the snapshot's last entry, so any later entries are kept.
        Case { log: &[1, 2, 2, 2], snapshot: snapshot_at(3, T2), remaining_log: &[2] },
        Case { log: &[1, 2], snapshot: snapshot_at(2, T2), remaining_log: &[] },
        // The log has an earlier or a later term at that index, so it is discarded.
        Case { log: &[1, 2, 2, 2], snapshot: snapshot_at(3, T3), remaining_log: &[] },
        Case { log: &[1, 3, 3, 3], snapshot: snapshot_at(3, T2), remaining_log: &[] },
        // The snapshot ends beyond the log.
        Case { log: &[1, 2], snapshot: snapshot_at(5, T3), remaining_log: &[] },
        Case { log: &[], snapshot: snapshot_at(5, T3), remaining_log: &[] },
    ];

    for Case { log, snapshot, remaining_log } in cases {
        let snapshot_end = snapshot.last;
        let mut follower = TestServer::follower(log);

        crash_between_writes(&mut follower, Event::Request(install(T4, snapshot)));
        assert_eq!(follower.node.base(), snapshot_end);
        assert_eq!(follower.log_terms(), remaining_log, "{log:?} with {snapshot_end}");
        assert!(follower.node.term() >= snapshot_end.term, "the term of the snapshot is known");

        // The next step completes the interrupted save.
        follower.step(Event::Tick);
        follower.disk.assert_matches(&follower.node);
    }
}

/// A crash has left a snapshot of term 3 beside a header of term 1. The server enters term 3, in
/// which its saved vote does not apply.
#[test]
fn a_vote_is_not_carried_into_the_term_of_a_snapshot() {
    let disk = Saved { voted_for: Some(S2), snapshot: Some(snapshot_at(5, T3)), ..saved_log(&[1]) };
    let node = restore(disk).unwrap();
    assert_eq!(node.term(), T3);
    assert_eq!(node.voted_for(), None);
}

/// After a crash before the first of the two writes, the old state is unchanged.
#[test]
fn a_crash_before_the_snapshot_leaves_the_old_state() {
    let mut follower = TestServer::follower(&[1, 1, 2]).with_commit_index(2);

    // Calling the core directly means that nobody carries out the save.
    follower.node.step(follower.now, snapshot_taken(2), &mut lowest_rng());
    follower.restart();

    assert_eq!(follower.node.base(), LOG_START);
    assert_eq!(follower.node.last(), at(3, T2));
}

// --- Invalid saved states ------------------------------------------------------------------------

/// The state that the following tests corrupt. A saved state that no run can produce causes an
/// error that names the problem, and the server never starts with an empty state instead.
fn valid_state() -> Saved {
    let saved = saved_log(&[1, 2, 2]);
    assert!(restore(saved.clone()).is_ok());
    saved
}

#[test]
fn terms_out_of_order_are_errors() {
    let error = restore(Saved { term: T2, ..saved_log(&[1, 2, 1]) }).unwrap_err();
    assert_eq!(error, RestoreError::TermsFall { index: index(3), term: T1, before: T2 });

    let error = restore(Saved { term: T1, ..valid_state() }).unwrap_err();
    assert_eq!(error, RestoreError::TermBehindLog { term: T1, log: T2 });
}

/// The log begins after entry 3, but the snapshot ends at 2, or there is none.
#[test]
fn a_gap_before_the_log_is_an_error() {
    for (snapshot, snapshot_end) in [(Some(snapshot_at(2, T1)), index(2)), (None, index(0))] {
        let error = restore(Saved { base: at(3, T1), snapshot, ..valid_state() }).unwrap_err();
        assert_eq!(error, RestoreError::Gap { snapshot: snapshot_end, base: index(3) });
    }
}

#[test]
fn a_snapshot_of_another_term_than_the_base_is_an_error() {
    let later_term = Saved { base: at(3, T1), snapshot: Some(snapshot_at(3, T2)), ..valid_state() };
    let error = restore(later_term).unwrap_err();
    assert_eq!(error, RestoreError::BaseMismatch { snapshot: at(3, T2), base: at(3, T1) });
    assert!(error.to_string().starts_with("saved state is corrupt"), "{error}");

    let earlier_term =
        Saved { base: at(3, T2), snapshot: Some(snapshot_at(3, T1)), ..saved_log(&[2]) };
    assert_matches!(restore(earlier_term), Err(RestoreError::BaseMismatch { .. }));
}

#[test]
fn a_vote_for_a_server_outside_the_group_is_an_error() {
    let error = restore(Saved { voted_for: Some(S3), ..valid_state() }).unwrap_err();
    assert_eq!(error, RestoreError::UnknownVote { voted_for: S3, servers: 3 });
    assert!(error.to_string().ends_with("list all servers"), "{error}");
}

/// A server that is not a member of the group cannot start.
#[test]
fn a_server_outside_the_group_is_an_error() {
    let error = Node::new(Config::paper(S3, 3), Time::ZERO, &mut lowest_rng()).unwrap_err();
    assert_eq!(error, RestoreError::NotAMember { id: S3, servers: 3 });
}
