//! Persistent state (Figure 2) and restarts: after normal stops, after crashes between a snapshot
//! and the trimmed log, and with invalid saved states (§7, §5.1).

use raft_core::consensus::{Config, Event, Node, RestoreError, RoleKind, Saved};
use raft_core::messages::AppendOutcome::Matched;
use raft_core::timing::Time;

use crate::disk::Disk;
use crate::stage::*;

fn restore(saved: Saved) -> Result<Node, RestoreError> {
    Node::restore(Config::paper(id(0), 3), saved, Time::ZERO, &mut lowest_rng())
}

/// Term, vote and log survive a restart, but role and commit index do not. A leader that crashes
/// restarts as a follower with nothing committed.
#[test]
fn a_restarted_server_is_a_follower_with_its_log() {
    let mut actor = Actor::leader_of_equals(3, &[1]);
    let sent = actor.propose("a");
    actor.matched(to(&sent, 1));
    assert_eq!(actor.node.commit(), ix(2));
    actor.restart();
    let view = actor.node.view();
    assert_eq!(view.role, RoleKind::Follower);
    assert_eq!((view.term, view.voted_for), (term(2), Some(id(0))));
    assert_eq!(actor.terms(), [1, 2]);
    assert_eq!((view.commit, view.applied), (ix(0), ix(0)));
}

/// Without a snapshot, the service starts empty and receives all entries from index 1 again.
#[test]
fn entries_are_handed_out_from_the_first_after_a_restart() {
    let mut actor = Actor::follower(&[1, 1]);
    actor.ask(append(1, at(2, 1), &[], 2));
    actor.restart();
    actor.ask(append(1, at(2, 1), &[], 2));
    assert_eq!(actor.applied, [Given::Entry(1, 1), Given::Entry(2, 1)]);
}

/// With a snapshot, it receives the entries after the snapshot.
#[test]
fn entries_are_handed_out_from_the_snapshot_after_a_restart() {
    let mut actor = Actor::follower(&[1, 1, 1]);
    actor.ask(append(1, at(3, 1), &[], 3));
    actor.step(taken(2));
    actor.restart();
    assert_eq!((actor.node.commit(), actor.node.applied()), (ix(2), ix(2)));
    actor.ask(append(1, at(3, 1), &[], 3));
    assert_eq!(actor.applied, [Given::Entry(3, 1)]);
}

/// A follower's acknowledgement holds after a crash, because the leader has counted these entries.
#[test]
fn entries_survive_a_restart() {
    let mut actor = Actor::follower(&[1]);
    assert_eq!(actor.ask_append(append(2, at(1, 1), &[2, 2], 0)), Matched);
    actor.restart();
    assert_eq!(actor.terms(), [1, 2, 2]);
    assert!(!actor.ask_vote(vote(9, 2, at(9, 1))));
}

/// A crash after the service's snapshot was written and before the log was trimmed. The log is
/// trimmed during the restart, and the next save contains this change.
#[test]
fn a_crash_between_own_snapshot_and_trimmed_log_loses_nothing() {
    let mut actor = Actor::follower(&[1, 1, 2]);
    actor.ask(append(2, at(3, 2), &[], 2));
    let mut disk = actor.disk.clone();
    let effects = actor.node.step(actor.now, taken(2), &mut lowest_rng());
    disk.write_snapshot(&actor.node, &effects.save);

    let mut node = restore(disk.read()).unwrap();
    assert_eq!((node.base(), node.last()), (at(2, 1), at(3, 2)));
    assert_eq!((node.commit(), node.applied()), (ix(2), ix(2)));
    let effects = node.step(Time::ZERO, Event::Tick, &mut lowest_rng());
    assert_eq!(effects.save.log.map(|write| write.keep), Some(3), "no entry is written again");
    disk.write_state(&node, &effects.save);
    disk.check_holds(&node);
}

/// Crashes at the same point with a snapshot of the leader, for every relation between the snapshot
/// and the log on the disk.
#[test]
fn a_crash_between_a_leaders_snapshot_and_trimmed_log_loses_nothing() {
    // (log on the disk, snapshot, log after the restart)
    let cases = [
        (vec![1, 2, 2, 2], (3, 2), vec![2]), // fits: the rest is kept
        (vec![1, 2, 2, 2], (3, 3), vec![]),  // contradicts: the rest goes
        (vec![1, 3, 3, 3], (3, 2), vec![]),  // even if its term is later
        (vec![1, 2], (5, 3), vec![]),        // beyond
        (vec![1, 2], (2, 2), vec![]),        // equal
        (vec![], (5, 3), vec![]),
    ];
    for (log, (index, of_term), rest) in cases {
        let mut actor = Actor::start(0, 3, saved(&log));
        let mut disk = actor.disk.clone();
        let request = Event::Request(install(4, index, of_term));
        let effects = actor.node.step(actor.now, request, &mut lowest_rng());
        disk.write_snapshot(&actor.node, &effects.save);

        let mut node = restore(disk.read()).unwrap();
        assert_eq!(node.base(), at(index, of_term));
        let terms: Vec<u64> = node.entries().map(|(_, entry)| entry.term.get()).collect();
        assert_eq!(terms, rest, "{log:?} with a snapshot at {index} of {of_term}");
        assert!(node.term() >= term(of_term), "the term of the snapshot is known");
        let effects = node.step(Time::ZERO, Event::Tick, &mut lowest_rng());
        disk.write_state(&node, &effects.save);
        disk.check_holds(&node);
    }
}

/// The crash has lost the term of the snapshot. The saved vote belongs to an earlier term.
#[test]
fn a_vote_is_not_carried_into_the_term_of_a_snapshot() {
    let disk = Saved { voted_for: Some(id(2)), snapshot: Some(snapshot(5, 3)), ..saved(&[1]) };
    let node = restore(disk).unwrap();
    assert_eq!((node.term(), node.voted_for()), (term(3), None));
}

/// After a crash before the first of the two writes, the old state is unchanged.
#[test]
fn a_crash_before_the_snapshot_leaves_the_old_state() {
    let mut actor = Actor::follower(&[1, 1, 2]);
    actor.ask(append(2, at(3, 2), &[], 2));
    let disk: Disk = actor.disk.clone();
    let _lost = actor.node.step(actor.now, taken(2), &mut lowest_rng());
    let node = restore(disk.read()).unwrap();
    assert_eq!((node.base(), node.last()), (at(0, 0), at(3, 2)));
}

/// After every save in a sequence of steps, the disk matches the server's state.
#[test]
fn what_is_saved_equals_what_the_server_has_after_every_step() {
    // `Actor::step` makes this comparison after each step. The steps below cause every kind of
    // save.
    let mut actor = Actor::follower(&[1, 1, 1]);
    actor.ask(append(2, at(1, 1), &[2, 2, 2], 2)); // cut and append
    actor.restart();
    actor.ask(append(2, at(4, 2), &[2], 4)); // append, commit
    actor.step(taken(3)); // trim
    actor.restart();
    actor.ask(append(3, at(4, 2), &[3, 3], 4)); // cut and append after a trim
    actor.ask(install(3, 9, 3)); // replace
    actor.restart();
    actor.ask(append(3, at(9, 3), &[3], 10));
    actor.ask(install(4, 10, 3)); // equal to what is committed
    assert_eq!((actor.node.base(), actor.node.last()), (at(9, 3), at(10, 3)));
}

/// A saved state that no run can produce causes an error that names the problem. The server never
/// starts with an empty state instead.
#[test]
fn corrupt_states_are_errors() {
    let good = saved(&[1, 2, 2]);
    assert!(restore(good.clone()).is_ok());

    let falls = Saved { term: term(2), ..saved(&[1, 2, 1]) };
    let error = restore(falls).unwrap_err();
    assert_eq!(error, RestoreError::TermsFall { index: ix(3), term: term(1), before: term(2) });

    let behind = Saved { term: term(1), ..good.clone() };
    let error = restore(behind).unwrap_err();
    assert_eq!(error, RestoreError::TermBehindLog { term: term(1), log: term(2) });

    // The log begins after 3, but the snapshot ends at 2, or there is none.
    let gap = Saved { base: at(3, 1), snapshot: Some(snapshot(2, 1)), ..good.clone() };
    let error = restore(gap.clone()).unwrap_err();
    assert_eq!(error, RestoreError::Gap { snapshot: ix(2), base: ix(3) });
    let error = restore(Saved { snapshot: None, ..gap }).unwrap_err();
    assert_eq!(error, RestoreError::Gap { snapshot: ix(0), base: ix(3) });

    let mismatch = Saved { base: at(3, 1), snapshot: Some(snapshot(3, 2)), ..good.clone() };
    let error = restore(mismatch).unwrap_err();
    assert_eq!(error, RestoreError::BaseMismatch { snapshot: at(3, 2), base: at(3, 1) });
    assert!(error.to_string().starts_with("saved state is corrupt"), "{error}");
    let mismatch = Saved { base: at(3, 2), snapshot: Some(snapshot(3, 1)), ..saved(&[2]) };
    assert!(matches!(restore(mismatch), Err(RestoreError::BaseMismatch { .. })));

    let unknown = Saved { voted_for: Some(id(3)), ..good };
    let error = restore(unknown).unwrap_err();
    assert_eq!(error, RestoreError::UnknownVote { voted_for: id(3), servers: 3 });
    assert!(error.to_string().ends_with("list all servers"), "{error}");
}

/// A server that is not a member of the group cannot start.
#[test]
fn a_server_outside_the_group_is_an_error() {
    let error = Node::new(Config::paper(id(3), 3), Time::ZERO, &mut lowest_rng()).unwrap_err();
    assert_eq!(error, RestoreError::NotAMember { id: id(3), servers: 3 });
}
