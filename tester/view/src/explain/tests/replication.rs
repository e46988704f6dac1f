//! Steps about a leader and its followers: commits without a majority, followers that are stuck,
//! and floods of requests. Each run fails at `END`, which is second 10.
//!
//! `leader(2).log(&[1, 2]).commit(1)` is a leader of term 2 whose entries have the terms 1 and 2,
//! and whose commit index is 1. A request is handled after 1 ms, and answered after 2 ms.

use events::raft::What;
use events::rpc;

use super::{END, explain, explain_failure, explain_finding};
use crate::Run;
use crate::explain::Evidence;
use crate::synthetic::{CLIENT, MS, S0, S1, S2, SECOND, Trace, US, follower, leader};

/// S0 appends an entry at second 9 and commits it immediately, long after its last reply.
fn trace_with_lone_commit() -> Trace {
    let mut trace = Trace::with_servers(3);
    trace.show(SECOND, S0, leader(1));
    for peer in [S1, S2] {
        trace.show(SECOND, peer, follower(1));
        trace.send(8900 * MS, S0, peer, "AppendEntries {}").reply("ok");
    }
    trace.show(9 * SECOND, S0, leader(1).log(&[1]).commit(1));
    trace
}

#[test]
fn the_cause_is_the_commit_of_a_minority_and_not_an_earlier_reply() {
    let report = explain_failure(&trace_with_lone_commit());

    let commit = "S0 commits entry 1 of T1 as leader in T1, when 1 of 3 servers have it (S0)";
    assert_eq!(report.cause(), Some(commit));
    report.assert_omits("receives");
}

#[test]
fn one_server_may_be_a_majority_after_a_change_of_members() {
    let mut trace = trace_with_lone_commit();
    trace.add_raft(2 * SECOND, S0, What::Members { voters: vec![S0], learners: vec![S1, S2] });

    let report = explain_failure(&trace);
    assert_eq!(report.cause(), None);
    report.assert_omits("servers have it");
}

#[test]
fn a_commit_without_a_majority_follows_the_late_reply() {
    // The reply to a request of term 1 is delayed until second 9.
    let mut trace = Trace::with_servers(3);
    trace.show(SECOND, S0, leader(1));
    trace.send(2 * SECOND, S0, S1, "AppendEntries old").reply_at(9 * SECOND, "ok");
    trace.send(3 * SECOND, S0, S2, "AppendEntries old").lose();

    // S0 counts it for an entry of term 3.
    trace.show(8 * SECOND, S0, leader(3).log(&[3]));
    trace.show(9 * SECOND, S1, follower(3));
    trace.show(9 * SECOND, S2, follower(3));
    trace.show(9 * SECOND, S0, leader(3).log(&[3]).commit(1));

    let report = explain_failure(&trace);
    report.assert_step(
        "S0 receives a reply to AppendEntries from S1: ok; the request was sent at 2.0000 s, when \
         its sender was in T1",
    );
    report
        .assert_step("S0 commits entry 1 of T3 as leader in T3, when 1 of 3 servers have it (S0)");
}

/// The tester samples a student's log only now and then. A report must not conclude from such a gap
/// that a commit lacked a majority, or that a Get has bypassed the log.
#[test]
fn a_log_that_is_seen_late_is_not_reported_as_a_mistake() {
    // S1 shows an entry a second after it has acknowledged it.
    let mut trace = Trace::with_client();
    trace.show(SECOND, S0, leader(1).log(&[1]));
    trace.show(SECOND, S2, follower(1));
    trace.send(8000 * MS, S0, S1, "AppendEntries [1]").reply("ok");
    trace.show(8002 * MS, S0, leader(1).log(&[1]).commit(1));
    trace.show(9000 * MS, S1, follower(1).log(&[1]));

    // No log shows the Get, but a follower's reply reaches the leader while it handles the Get.
    trace.send(END - 3 * MS, S0, S1, "AppendEntries [2]").reply("ok");
    let mut get = trace.send(END - 2 * MS, CLIENT, S0, "Get {k}");
    get.add_event(END - 1500 * US, rpc::What::Delivered);
    get.reply("v");

    let report = explain_failure(&trace);
    report.assert_step("C0 sends S0 (leader) Get {k}; the reply is v");
    report.assert_omits("servers have it");
}

/// S1 stays two entries behind its leader, although a request reaches it.
fn trace_with_stuck_follower() -> Trace {
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S1, follower(1).log(&[1]).commit(1));
    trace.show(2 * SECOND, S0, leader(2).log(&[1, 2, 2]).commit(1));
    trace.append_entries(9 * SECOND, S0, S1, 3).accept();
    trace
}

#[test]
fn without_evidence_the_latest_events_are_not_called_a_cause() {
    let report = explain_failure(&trace_with_stuck_follower());

    assert_eq!(report.lines[0], "the last events before the failure:");
    let stuck = (1, "S1 has a log up to 1@T1 with commit index 1, and gets no further");
    assert!(report.timed_texts().contains(&stuck), "{:#?}", report.lines);
}

/// A service can stall the Raft below it, for example by not reading its apply channel.
#[test]
fn raft_is_no_suspect_below_a_service_without_clients() {
    let trace = trace_with_stuck_follower();
    assert!(!explain_failure(&trace).story.suspects.is_empty());

    let evidence = Evidence { has_service: true, ..Evidence::default() };
    let report = explain(&trace, Run::default(), evidence);
    assert!(report.story.suspects.is_empty());
    report.assert_omits("gets no further");
}

/// The follower has claimed a success once, and has refused everything since.
#[test]
fn a_stuck_follower_shows_the_reply_that_differs_from_the_repeated_one() {
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S1, follower(1).log(&[1]).commit(1));
    trace.show(SECOND, S0, leader(1).log(&[1, 1]).commit(1));
    trace.send(2 * SECOND, S0, S1, "AppendEntries [2]").reply("yes");
    for time in [8000 * MS, 9000 * MS, 9900 * MS] {
        trace.send(time, S0, S1, "AppendEntries []").reply("no");
    }

    let report = explain_failure(&trace);
    report.assert_step("S0 sends S1 AppendEntries [2]; the reply is yes");
    report.assert_step(
        "S0 sends S1 AppendEntries []; the reply is no; it sends this 2 more times until 9.9000 s, \
         with the same outcome",
    );
}

/// The leader may wrongly believe that the follower has got its newer snapshot.
#[test]
fn a_stuck_follower_shows_a_snapshot_that_was_outdated_before_its_reply() {
    let with_new_snapshot_at = |time| {
        let mut trace = Trace::with_servers(2);
        trace.show(SECOND, S0, leader(1).snapshot(2).log(&[1, 1, 1]).commit(5));
        trace.send(2000 * MS, S0, S1, "InstallSnapshot 2").reply("ok");
        trace.show(2001 * MS, S1, follower(1).snapshot(2).commit(2));
        trace.show(time, S0, leader(1).snapshot(4).log(&[1]).commit(5));
        trace.send(9 * SECOND, S0, S1, "AppendEntries [5]").reply("no");
        explain_failure(&trace)
    };

    with_new_snapshot_at(2001 * MS).assert_mentions(
        "InstallSnapshot 2; the reply is ok; by then the sender's own snapshot ends at 4",
    );
    with_new_snapshot_at(3000 * MS).assert_omits("by then");
}

/// A flood is more than 50 calls within the last second.
#[test]
fn a_flood_of_retries_is_counted() {
    let with_calls = |count| {
        let mut trace = Trace::with_servers(2);
        trace.show(SECOND, S0, leader(1));
        for number in 0..count {
            trace.send((9500 + number) * MS, S0, S1, "Append {}").lose();
        }
        explain_failure(&trace)
    };

    with_calls(100).assert_mentions("99 more Append to S1 follow within a second");
    with_calls(20).assert_omits("follow within");
}

/// All calls fall within the last second, so 80 of them exceed the limit of 50 for a flood.
#[test]
fn two_named_servers_show_their_last_request_or_a_flood_of_them() {
    let with_calls = |count| {
        let mut trace = Trace::with_servers(3);
        trace.show(0, S0, leader(1));
        for number in 0..count {
            trace.send((9100 + 10 * number) * MS, S0, S1, "Beat {}").reply("ok");
        }
        explain_finding(&trace, &[S0, S1])
    };

    with_calls(1).assert_step("S0 sends S1 Beat {}; the reply is ok");
    with_calls(80).assert_mentions("79 more Beat to S1 follow within a second");
}
