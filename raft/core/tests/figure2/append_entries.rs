//! Figure 2, "AppendEntries RPC: Receiver implementation" (§5.3), including requests that arrive
//! late, twice and out of order.

use raft_core::consensus::Event;
use raft_core::messages::AppendOutcome::{Conflict, Matched, StaleTerm, TooShort};

use crate::stage::*;

/// Rule 1: "Reply false if term < currentTerm", even if everything else matches.
#[test]
fn entries_of_an_old_leader_are_refused() {
    let mut actor = Actor::follower(&[1, 3]);
    assert_eq!(actor.ask_append(append(2, at(2, 3), &[3], 3)), StaleTerm);
    assert_eq!(actor.terms(), [1, 3]);
    assert_eq!(actor.node.commit(), ix(0));
}

/// Rule 2: "Reply false if log doesn't contain an entry at prevLogIndex". Here the log is too
/// short. The answer contains the end of the log, and nothing changes.
#[test]
fn a_log_that_is_too_short_says_where_it_ends() {
    let mut actor = Actor::follower(&[1, 1]);
    assert_eq!(actor.ask_append(append(2, at(5, 2), &[2], 6)), TooShort { last: ix(2) });
    assert_eq!(actor.terms(), [1, 1]);
    assert_eq!(actor.node.commit(), ix(0));
}

/// Rule 2, "whose term matches prevLogTerm": the answer contains the conflicting term and its first
/// index (end of §5.3). The wrong entries stay until a leader sends other entries for their
/// positions.
#[test]
fn a_log_with_another_term_says_which_and_since_where() {
    let mut actor = Actor::follower(&[1, 2, 2, 2, 3]);
    assert_eq!(
        actor.ask_append(append(5, at(4, 4), &[5], 5)),
        Conflict { term: term(2), first: ix(2) }
    );
    assert_eq!(actor.terms(), [1, 2, 2, 2, 3]);
}

/// The index in a rejection is never below the commit index, because every leader's log contains
/// the committed entries.
#[test]
fn a_conflict_never_points_into_what_is_committed() {
    let mut actor = Actor::follower(&[1, 1, 1, 1]);
    actor.ask(append(1, at(2, 1), &[], 2));
    assert_eq!(
        actor.ask_append(append(5, at(4, 4), &[], 0)),
        Conflict { term: term(1), first: ix(3) }
    );
}

/// Rule 4: "Append any new entries not already in the log".
#[test]
fn new_entries_are_appended() {
    let mut actor = Actor::follower(&[1]);
    assert_eq!(actor.ask_append(append(3, at(1, 1), &[2, 3], 0)), Matched);
    assert_eq!(actor.terms(), [1, 2, 3]);
    assert_eq!(actor.node.entry(ix(2)), Some(&entry(2, 2)), "with their commands");
    assert_eq!(actor.node.last(), at(3, 3));
}

/// Rule 4, for the first entry: the position before it exists in every log.
#[test]
fn an_empty_log_takes_the_first_entry() {
    let mut actor = Actor::follower(&[]);
    assert_eq!(actor.ask_append(append(1, at(0, 0), &[1], 1)), Matched);
    assert_eq!(actor.applied, [Given::Entry(1, 1)]);
}

/// Rule 3: "If an existing entry conflicts with a new one (same index but different terms), delete
/// the existing entry and all that follow it". The save contains the same change.
#[test]
fn a_conflict_removes_the_entry_and_all_after_it() {
    let mut actor = Actor::follower(&[1, 2, 2, 2]);
    let effects = actor.step(Event::Request(append(3, at(1, 1), &[3, 3], 0)));
    assert_eq!(actor.terms(), [1, 3, 3]);
    let write = effects.save.log.expect("a log to save");
    assert_eq!((write.keep, write.append), (1, range(2, 3)));
}

/// Rule 3 applies only from the conflict on: earlier entries stay unchanged, even if the request
/// contains them.
#[test]
fn only_what_conflicts_is_removed() {
    let mut actor = Actor::follower(&[1, 1, 2, 2]);
    let effects = actor.step(Event::Request(append(3, at(0, 0), &[1, 1, 2, 3], 0)));
    assert_eq!(actor.terms(), [1, 1, 2, 3]);
    let write = effects.save.log.expect("a log to save");
    assert_eq!((write.keep, write.append), (3, range(4, 4)));
}

/// Rule 3 applies only to a conflict: a repeated request changes nothing.
#[test]
fn a_repeated_request_changes_nothing() {
    let mut actor = Actor::follower(&[1]);
    actor.ask(append(2, at(1, 1), &[2, 2], 2));
    let before = actor.node.view();
    let effects = actor.step(Event::Request(append(2, at(1, 1), &[2, 2], 2)));
    assert_eq!(actor.node.view(), before);
    assert!(effects.save.is_empty());
    assert_eq!(effects.reply, Some(append_reply(2, Matched)));
}

/// Rule 3 applies only to a conflict: an older request that arrives after a newer one must not
/// remove the entries of the newer one. They may be committed.
#[test]
fn a_request_overtaken_by_a_longer_one_cuts_nothing() {
    let mut actor = Actor::follower(&[1]);
    actor.ask(append(2, at(1, 1), &[2, 2, 2], 4));
    assert_eq!(actor.ask_append(append(2, at(1, 1), &[2], 1)), Matched);
    assert_eq!(actor.ask_append(append(2, at(1, 1), &[], 0)), Matched);
    assert_eq!(actor.terms(), [1, 2, 2, 2]);
    assert_eq!(actor.node.commit(), ix(4), "nor does the commit index fall");
}

/// Entries that arrive before their predecessors are rejected until they are sent again.
#[test]
fn a_request_that_overtakes_another_waits_for_it() {
    let mut actor = Actor::follower(&[1]);
    assert_eq!(actor.ask_append(append(2, at(2, 2), &[2], 0)), TooShort { last: ix(1) });
    assert_eq!(actor.ask_append(append(2, at(1, 1), &[2], 0)), Matched);
    assert_eq!(actor.ask_append(append(2, at(2, 2), &[2], 0)), Matched);
    assert_eq!(actor.terms(), [1, 2, 2]);
}

/// A request of the previous leader arrives after one of the new leader. It is rejected because of
/// its term, so its entries do not return.
#[test]
fn entries_of_a_deposed_leader_come_too_late() {
    let mut actor = Actor::follower(&[1]);
    actor.ask(append(3, at(1, 1), &[3], 2));
    assert_eq!(actor.ask_append(append(2, at(1, 1), &[2, 2], 3)), StaleTerm);
    assert_eq!(actor.terms(), [1, 3]);
}

/// Rule 5: "If leaderCommit > commitIndex, set commitIndex = min(leaderCommit, …)". Here the result
/// is the leader's commit index.
#[test]
fn the_commit_index_follows_the_leader() {
    let mut actor = Actor::follower(&[1, 1, 1]);
    actor.ask(append(2, at(3, 1), &[], 2));
    assert_eq!(actor.node.commit(), ix(2));
    assert_eq!(actor.applied, [Given::Entry(1, 1), Given::Entry(2, 1)]);
}

/// Rule 5, "index of last new entry": this is not the end of the log, because this leader may not
/// have the rest of the entries.
#[test]
fn the_commit_index_stops_at_the_last_entry_checked() {
    // Entries 3 and 4 come from a deposed leader; the present leader has different ones at these
    // indexes.
    let mut actor = Actor::follower(&[1, 1, 2, 2]);
    actor.ask(append(3, at(1, 1), &[1], 4));
    assert_eq!(actor.node.commit(), ix(2));
    // A heartbeat checks only the entry before it.
    let mut actor = Actor::follower(&[1, 1, 2, 2]);
    actor.ask(append(3, at(2, 1), &[], 4));
    assert_eq!(actor.node.commit(), ix(2));
}

/// Rule 5, "if leaderCommit > commitIndex": a new leader with a lower commit index does not reduce
/// the follower's.
#[test]
fn the_commit_index_never_falls() {
    let mut actor = Actor::follower(&[1, 1, 1]);
    actor.ask(append(2, at(3, 1), &[], 3));
    actor.ask(append(4, at(3, 1), &[], 1));
    actor.ask(append(4, at(1, 1), &[], 0));
    assert_eq!(actor.node.commit(), ix(3));
    assert_eq!(actor.applied.len(), 3);
}

/// A rejected request does not change the commit index.
#[test]
fn a_refused_request_commits_nothing() {
    let mut actor = Actor::follower(&[1, 1, 2]);
    actor.ask(append(4, at(3, 3), &[], 3));
    actor.ask(append(4, at(9, 3), &[], 3));
    assert_eq!(actor.node.commit(), ix(0));
}

/// §7: entries that the snapshot includes are committed, so they are skipped; the others are
/// appended.
#[test]
fn entries_in_the_snapshot_are_passed_over() {
    let mut actor = Actor::follower(&[1, 1, 1, 1]);
    actor.ask(append(1, at(4, 1), &[], 3));
    actor.step(taken(3));
    assert_eq!(actor.node.base(), at(3, 1));
    assert_eq!(actor.ask_append(append(2, at(1, 1), &[1, 1, 1, 2], 4)), Matched);
    assert_eq!(actor.terms(), [1, 2]);
    assert_eq!(actor.node.commit(), ix(4));
}

/// §7: a late request whose entries are all in the snapshot changes nothing and is not a conflict.
#[test]
fn a_request_from_before_the_snapshot_changes_nothing() {
    let mut actor = Actor::follower(&[1, 1, 1, 1]);
    actor.ask(append(1, at(4, 1), &[], 3));
    actor.step(taken(3));
    let before = actor.node.view();
    assert_eq!(actor.ask_append(append(1, at(0, 0), &[1, 1], 2)), Matched);
    assert_eq!(actor.ask_append(append(1, at(1, 1), &[], 2)), Matched);
    assert_eq!(actor.ask_append(append(1, at(0, 0), &[1, 1, 1], 3)), Matched);
    assert_eq!(actor.node.view(), before);
}

/// §7: for the check of rule 2, the end of the snapshot counts like an entry.
#[test]
fn entries_follow_on_the_snapshot() {
    let mut actor = Actor::follower(&[1, 2]);
    actor.ask(append(2, at(2, 2), &[], 2));
    actor.step(taken(2));
    assert!(actor.terms().is_empty());
    assert_eq!(actor.ask_append(append(3, at(2, 2), &[3], 3)), Matched);
    assert_eq!(actor.node.entry(ix(3)), Some(&entry(3, 3)));
    assert_eq!(actor.ask_append(append(3, at(9, 3), &[], 3)), TooShort { last: ix(3) });
}

/// Figure 3, Leader Completeness: this protocol never elects a leader that would remove a committed
/// entry. If a request does so, the server stops instead of losing the entry.
#[test]
#[should_panic(expected = "leader completeness")]
fn a_committed_entry_is_never_removed() {
    let mut actor = Actor::follower(&[1, 1]);
    actor.ask(append(1, at(2, 1), &[], 2));
    actor.ask(append(3, at(1, 1), &[3], 2));
}

/// A term cannot have two leaders, so a leader rejects a request from another leader of its own
/// term.
#[test]
fn a_leader_takes_no_entries_in_its_own_term() {
    let (mut actor, _) = Actor::leader(3, &[1]);
    assert_eq!(actor.ask_append(append(2, at(1, 1), &[2], 2)), StaleTerm);
    actor.ask(install(2, 9, 1));
    assert!(actor.node.is_leader());
    assert_eq!((actor.terms(), actor.node.commit()), (vec![1], ix(0)));
}
