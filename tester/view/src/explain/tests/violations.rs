//! The stories of violated rules of Raft. Each rule breaks at `END`, which is second 10.
//!
//! `leader(2).log(&[1, 2]).commit(1)` is a leader of term 2 whose entries have the terms 1 and 2,
//! and whose commit index is 1.

use events::raft::What;

use super::{END, explain_violation};
use crate::synthetic::{MS, S0, S1, S2, SECOND, Trace, candidate, follower, leader};

#[test]
fn a_lost_entry_is_followed_from_its_creation() {
    // S0 commits an entry with the help of S1.
    let mut trace = Trace::with_servers(3);
    trace.start(0, S2);
    trace.show(SECOND, S0, leader(1).log(&[1]));
    trace.show(2 * SECOND, S1, follower(1).log(&[1]));
    trace.show(3 * SECOND, S0, leader(1).log(&[1]).commit(1));

    // S1 loses it in a crash, and is elected.
    trace.restart(4 * SECOND, S1);
    trace.show(4 * SECOND, S1, follower(1).log(&[]));
    trace.show(END, S1, leader(2).log(&[]));

    let report = explain_violation(trace, S1, "leader completeness", Some(1));
    let expected = [
        (1, "S0 appends entry 1 of T1: <1@1>"),
        (1, "S0 becomes leader of T1; its log ends with entry 1 of T1"),
        (3, "S0 commits entry 1 of T1 as leader in T1, when 2 of 3 servers have it (S0, S1)"),
        (4, "S1 restarts without entry 1 of T1, which it had before"),
        (10, "S1 becomes leader of T2 with an empty log"),
        (10, "the rule \"leader completeness\" breaks on S1, at index 1"),
    ];
    assert_eq!(report.timed_texts(), expected);
    report.assert_line_starts_with("logs at 10.000 s");

    // The restart is only a suspect: a correct server may lose what it has not acknowledged.
    assert_eq!(report.cause(), None);
    assert_eq!(report.story.suspects, [3]);
}

/// S1's snapshot may have been made from either entry, so the commit has no count of copies.
#[test]
fn a_snapshot_is_not_counted_as_a_copy_of_an_entry() {
    let mut trace = Trace::with_servers(3);
    trace.show(SECOND, S0, leader(1).log(&[1]));
    trace.show(2 * SECOND, S2, follower(2).log(&[2]));
    trace.show(3 * SECOND, S1, leader(2).snapshot(1).commit(1));
    trace.show(END, S0, follower(2).log(&[1]).commit(1));

    let report = explain_violation(trace, S0, "state machine safety", Some(1));
    let commit = (10, "S0 commits entry 1 of T1 as follower in T2");
    assert!(report.timed_texts().contains(&commit), "{:#?}", report.lines);
}

/// A majority has entry 1, but the leader commits it together with entry 2, which only it has.
#[test]
fn a_lost_entry_that_was_committed_with_a_later_one_shows_the_copies_of_that_one() {
    let mut trace = Trace::with_servers(3);
    trace.show(SECOND, S1, follower(3).log(&[1]));
    trace.show(SECOND, S2, follower(3).log(&[2]));
    trace.show(SECOND, S0, leader(3).log(&[1, 3]));
    // These calls prove that all three servers are members.
    trace.send(SECOND, S0, S1, "Beat {}").lose();
    trace.send(SECOND, S0, S2, "Beat {}").lose();
    trace.show(2 * SECOND, S0, leader(3).log(&[1, 3]).commit(2));
    trace.show(END, S2, leader(4).log(&[2]));

    explain_violation(trace, S2, "leader completeness", Some(1))
        .assert_step("S0 commits entry 2 of T3 as leader in T3, when 1 of 3 servers have it (S0)");
}

/// Two appends and two commits leave room for only one more step before the failure.
#[test]
fn the_request_right_before_a_wrong_commit_outweighs_the_election() {
    let mut trace = Trace::with_servers(3);
    trace.show(SECOND, S1, follower(1).log(&[1]));
    trace.show(2 * SECOND, S0, follower(2).log(&[2]));
    trace.show(3 * SECOND, S0, follower(2).log(&[2]).commit(1));
    trace.show(4 * SECOND, S0, leader(3).log(&[2]).commit(1));

    // S1 rejects a request, but adopts its commit index.
    trace.send(END - MS, S0, S1, "Append {commit: 1}").reply("no");
    trace.show(END, S1, follower(3).log(&[1]).commit(1));

    explain_violation(trace, S1, "state machine safety", Some(1))
        .assert_step("S1 receives a request from S0: Append {commit: 1}; it replies no");
}

/// S2's vote comes last, but S1's is the one that §5.4.1 forbids.
#[test]
fn an_incomplete_leader_shows_the_vote_of_the_server_with_the_newer_log() {
    let mut trace = Trace::with_servers(5);
    for server in (0..5).filter(|&server| server != S1) {
        trace.show(SECOND, server, follower(2).log(&[1]));
    }
    trace.show(SECOND, S1, follower(2).log(&[1, 2]).commit(2));

    trace.show(9000 * MS, S0, candidate(3).log(&[1]));
    trace.send(9000 * MS, S0, S1, "RequestVote T3").reply("yes");
    trace.send(9500 * MS, S0, S2, "RequestVote T3").reply("yes");
    trace.show(END, S0, leader(3).log(&[1]));

    explain_violation(trace, S0, "leader completeness", Some(2)).assert_step(
        "S0 sends S1 RequestVote T3; the reply is yes; S1's log ends with entry 2 of T2",
    );
}

#[test]
fn a_commit_index_that_goes_back_shows_what_was_applied_since_the_last_start() {
    let after_applying = || {
        let mut trace = Trace::with_servers(1);
        trace.show(SECOND, S0, follower(1).log(&[1, 1, 1]).commit(3));
        trace.add_raft(2 * SECOND, S0, What::Applied { index: 3 });
        trace
    };
    explain_violation(after_applying(), S0, "monotonic state", Some(1))
        .assert_step("S0 has applied up to 3");

    let mut restarted = after_applying();
    restarted.restart(3 * SECOND, S0);
    explain_violation(restarted, S0, "monotonic state", Some(1)).assert_omits("has applied");
}

/// The server shows no state after its start, so the picture must not call it the leader.
#[test]
fn a_server_that_fails_to_restart_has_no_role() {
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S0, leader(1).log(&[1]));
    trace.restart(2 * SECOND, S0);

    explain_violation(trace, S0, "log matching", Some(1)).assert_line_starts_with("  S0 down ");
}

#[test]
fn a_second_leader_is_explained_by_votes_and_needs_no_logs() {
    let mut trace = Trace::with_servers(3);
    trace.show(SECOND, S0, candidate(3).vote(S0));
    trace.show(2 * SECOND, S2, follower(3).vote(S0));
    trace.show(3 * SECOND, S0, leader(3).vote(S0));

    // S2 forgets its vote in a crash.
    trace.restart(4 * SECOND, S2);
    trace.show(5 * SECOND, S2, follower(3).vote(S1));
    trace.show(END, S1, leader(3).vote(S1));

    let report = explain_violation(trace, S1, "election safety", None);
    let expected = [
        (2, "S2 votes for S0 in T3"),
        (3, "S0 becomes leader of T3 with an empty log"),
        (4, "S2 restarts after a crash"),
        (5, "S2 votes for S1 in T3"),
        (10, "S1 becomes leader of T3 with an empty log"),
        (10, "the rule \"election safety\" breaks on S1"),
    ];
    assert_eq!(report.timed_texts(), expected);
    assert_eq!(report.cause(), Some("S2 votes for S1 in T3"));
    report.assert_omits("logs at");
}

/// Like a learner's Raft, S2 does not show its vote.
#[test]
fn two_leaders_of_a_term_show_the_server_that_has_answered_both_alike() {
    let with_second_reply = |reply| {
        let mut trace = Trace::with_servers(3);
        trace.show(SECOND, S0, candidate(3));
        trace.show(SECOND, S1, candidate(3));
        trace.send(SECOND, S0, S2, "RequestVote A").reply("yes");
        trace.show(2 * SECOND, S0, leader(3));
        trace.send(3 * SECOND, S0, S2, "Beat {}").reply("ok");
        trace.send(9 * SECOND, S1, S2, "RequestVote B").reply(reply);
        trace.show(END, S1, leader(3));
        explain_violation(trace, S1, "election safety", None)
    };

    let report = with_second_reply("yes");
    report.assert_step("S0 sends S2 RequestVote A; the reply is yes");
    report.assert_step("S2 receives a request from S0: Beat {}; it replies ok");
    report.assert_step("S1 sends S2 RequestVote B; the reply is yes");

    with_second_reply("no").assert_omits("RequestVote A");
}
