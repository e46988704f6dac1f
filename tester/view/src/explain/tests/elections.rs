//! Steps about elections and their timers, in runs that fail at second 10 without a broken rule.
//!
//! `leader(2).log(&[1, 2]).commit(1)` is a leader of term 2 whose entries have the terms 1 and 2,
//! and whose commit index is 1. A call with a reply takes 2 ms.

use super::{explain_assertion, explain_failure, explain_finding};
use crate::synthetic::{MS, Node, S0, S1, S2, SECOND, Trace, candidate, follower, leader};

/// Of four servers, a leader needs two replies besides its own vote.
#[test]
fn the_votes_of_a_leader_are_shown_if_too_few_have_replied() {
    let with_replies_from = |voters: &[Node]| {
        let mut trace = Trace::with_servers(4);
        trace.show(9500 * MS, S0, candidate(2));
        for peer in 1..4 {
            let mut call = trace.send(9500 * MS, S0, peer, "RequestVote T2");
            if voters.contains(&peer) { call.reply("yes") } else { call.lose() }
        }
        trace.show(9600 * MS, S0, leader(2));
        explain_failure(&trace)
    };

    with_replies_from(&[S1]).assert_step(
        "S0 sends RequestVote T2, and by 9.6000 s has got nothing from S2, S3; yes from S1",
    );
    with_replies_from(&[S1, S2]).assert_omits("RequestVote");
}

#[test]
fn a_vote_of_an_earlier_election_is_not_counted_for_the_last_one() {
    let mut trace = Trace::with_servers(3);
    trace.send(2 * SECOND, S0, S2, "RequestVote T1").reply("yes");
    trace.show(9 * SECOND, S0, candidate(2));
    trace.send(9 * SECOND, S0, S1, "RequestVote T2").lose();

    explain_failure(&trace).assert_step(
        "S0 sends RequestVote T2, and by 10.0000 s has got nothing from S1; in T2 it has not \
         asked S2",
    );
}

/// Only the leader of its own term may reset a follower's timer (Figure 2, Followers).
#[test]
fn a_follower_that_hears_only_a_deposed_leader_has_missed_its_timeout() {
    let with_heartbeat_from = |sender| {
        let mut trace = Trace::with_servers(3);
        trace.show(SECOND, S0, leader(1));
        trace.show(SECOND, S1, leader(2));
        trace.show(SECOND, S2, follower(2));
        trace.send(9900 * MS, sender, S2, "AppendEntries {}").reply("no");
        explain_failure(&trace)
    };

    let report = with_heartbeat_from(S0);
    report.assert_step(
        "S2 hears from no leader of its term T2 for the next 9.0 s, but starts no election",
    );
    report.assert_step("S2 receives a request from S0: AppendEntries {}; it replies no");

    with_heartbeat_from(S1).assert_omits("starts no election");
}

#[test]
fn a_candidate_that_never_tries_again_and_a_silent_leader_are_shown() {
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S0, leader(1));
    trace.send(2 * SECOND, S0, S1, "AppendEntries {}").lose();
    trace.show(3 * SECOND, S1, candidate(2));

    let report = explain_failure(&trace);
    report.assert_step("S1 becomes a candidate in T2, and stays one for 7.0 s");
    report.assert_step(
        "S0 sends S1 AppendEntries {}; it never arrives; it sends S1 nothing more for 8.0 s",
    );
}

/// Granting a vote resets the timer, but refusing one does not.
#[test]
fn an_election_right_after_a_vote_is_shown_unless_the_candidate_had_an_older_log() {
    let with_log_of_rival = |terms: &[u64]| {
        let mut trace = Trace::with_servers(2);
        trace.show(9000 * MS, S0, follower(1).log(&[1]));
        trace.show(9400 * MS, S1, candidate(2).log(terms));
        trace.send(9500 * MS, S1, S0, "RequestVote T2").reply("a reply");

        // S0 campaigns a few milliseconds later, which is far below any election timeout.
        trace.show(9508 * MS, S0, candidate(3).log(&[1]));
        trace.send(9508 * MS, S0, S1, "RequestVote T3").reply("a reply");
        trace.show(9510 * MS, S0, leader(3).log(&[1]));
        explain_assertion(&trace, "S0 was elected")
    };

    with_log_of_rival(&[1]).assert_step("S0 starts an election for T3");
    with_log_of_rival(&[]).assert_omits("starts an election for");
}

#[test]
fn a_named_leader_that_steps_down_shows_the_message_before() {
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S0, leader(5));
    trace.send(9900 * MS, S1, S0, "Install T1").reply("T5");
    trace.show(9902 * MS, S0, follower(5));

    let report = explain_assertion(&trace, "S0 no longer leads");
    report.assert_step("S0 receives a request from S1: Install T1; it replies T5");
    report.assert_step("S0 stops leading T5, and is a follower in T5");
}

#[test]
fn a_named_leader_shows_when_it_stepped_down_and_what_it_left_uncommitted() {
    let mut trace = Trace::with_servers(3);
    trace.show(0, S0, leader(1).log(&[1]).commit(1));
    trace.show(2 * SECOND, S0, leader(1).log(&[1, 1, 1]).commit(1));
    trace.show(3 * SECOND, S0, follower(2).log(&[1, 1, 1]).commit(1));

    explain_finding(&trace, &[S0]).assert_step(
        "S0 stops leading T1, and is a follower in T2; it has not committed its entries from 2 \
         to 3",
    );
}

/// The request that deposes the leader also raises its commit index from 1 to 2.
#[test]
fn a_replaced_entry_is_uncommitted_although_its_index_is_committed() {
    let with_new_log = |terms: &[u64]| {
        let mut trace = Trace::with_servers(3);
        trace.show(0, S0, leader(1).log(&[1, 1, 1, 1]).commit(1));
        trace.show(3 * SECOND, S0, follower(2).log(terms).commit(2));
        explain_finding(&trace, &[S0])
    };

    with_new_log(&[1, 2]).assert_mentions("has not committed its entries from 2 to 4");
    with_new_log(&[1, 1, 2]).assert_mentions("has not committed its entries from 3 to 4");
}
