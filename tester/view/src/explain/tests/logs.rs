//! Steps about the log, the snapshots and the restarts of a server that an assertion names. Each
//! run fails at second 10.
//!
//! `follower(1).snapshot(2).log(&[1]).commit(3)` is a follower in term 1 with a snapshot up to
//! index 2, one entry of term 1 after it, and the commit index 3.

use events::Service::SavedSnapshot;

use super::{explain_assertion, explain_failure, explain_topic, explain_violation};
use crate::explain::Topic;
use crate::synthetic::{MS, S0, S1, SECOND, Trace, follower, leader};

#[test]
fn a_named_server_shows_what_its_log_has_lost() {
    let mut trace = Trace::with_servers(1);
    trace.show(9000 * MS, S0, follower(2).log(&[1, 1, 1]));
    trace.show(9100 * MS, S0, follower(2).log(&[1, 2]));

    let report = explain_assertion(&trace, "S0 is wrong");
    report.assert_step("S0 replaces entry 2 of T1 with an entry of T2");
    report.assert_step("S0 had a log up to 3, and cuts it back to 2");
}

/// The request that arrives next is innocent, although it is the last one before the failure.
#[test]
fn a_cut_comes_with_the_request_that_was_handled_at_that_moment() {
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S1, leader(1).log(&[1, 1, 1]));
    trace.show(SECOND, S0, follower(1).log(&[1, 1, 1]));
    trace.send(9000 * MS, S1, S0, "AppendEntries {old}").reply("ok");
    trace.show(9001 * MS, S0, follower(1).log(&[1]));
    trace.send(9500 * MS, S1, S0, "AppendEntries {new}").reply("no");

    let request =
        "S0 handles a request from S1: AppendEntries {old}; the request was sent at 9.0000 s";
    explain_assertion(&trace, "S0 is wrong").assert_step(request);
    explain_violation(trace, S0, "log matching", Some(3)).assert_step(request);
}

/// This tells the reader whether the mistake is in saving the log or in truncating it.
#[test]
fn a_saved_log_that_shrinks_is_compared_with_the_log_in_memory() {
    let mut trace = Trace::with_servers(1);
    trace.show(SECOND, S0, follower(1).log(&[1, 1]));
    trace.show(2 * SECOND, S0, follower(1).log(&[1, 1]).commit(1));
    explain_topic(&trace, "S0", Topic::SavedLog)
        .assert_step("S0 has a log up to 2 in memory, from here on");
    explain_assertion(&trace, "S0").assert_omits("in memory");

    // Now the log in memory shrinks too.
    trace.show(3 * SECOND, S0, follower(1).log(&[1]).commit(1));
    explain_topic(&trace, "S0", Topic::SavedLog)
        .assert_step("S0 had a log up to 2, and cuts it back to 1");
}

#[test]
fn growing_snapshots_are_shown_only_for_a_check_of_their_size() {
    let mut trace = Trace::with_servers(1);
    trace.show(SECOND, S0, leader(1));
    trace.add_on(2 * SECOND, S0, SavedSnapshot { bytes: 50 });
    trace.add_on(3 * SECOND, S0, SavedSnapshot { bytes: 100 });
    trace.add_on(4 * SECOND, S0, SavedSnapshot { bytes: 900 });

    let report = explain_topic(&trace, "", Topic::SnapshotSizes);
    report.assert_step("S0 saves a snapshot (50 bytes), its first");
    report.assert_step("S0 saves a snapshot (900 bytes), its latest");

    explain_failure(&trace).assert_omits("bytes");
}

#[test]
fn a_snapshot_that_does_not_shorten_the_log_is_shown() {
    // S0 takes no second snapshot, although S1 does.
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S0, leader(1).snapshot(2).log(&[1]).commit(3));
    trace.add_on(SECOND, S0, SavedSnapshot { bytes: 7 });
    trace.show(2 * SECOND, S0, leader(1).snapshot(2).log(&[1, 1, 1]).commit(5));
    trace.show(2 * SECOND, S1, follower(1).snapshot(4).log(&[1]).commit(5));
    explain_assertion(&trace, "S0 is too large")
        .assert_step("S0 has a snapshot up to 2, and gets no newer one while it commits up to 5");

    // Now it saves one, but keeps its log.
    trace.add_on(3 * SECOND, S0, SavedSnapshot { bytes: 7 });
    let report = explain_assertion(&trace, "S0 is too large");
    report.assert_mentions("but its log still begins after index 2");
    report.assert_omits("gets no newer one");
}

/// The server erases its snapshot, forgets its term, and takes its whole log for committed.
#[test]
fn a_restart_shows_what_the_server_has_forgotten_or_made_up() {
    let mut trace = Trace::with_servers(1);
    trace.show(SECOND, S0, follower(3).log(&[1, 1]));
    trace.add_on(2 * SECOND, S0, SavedSnapshot { bytes: 0 });
    trace.restart(9 * SECOND, S0);
    trace.show(9 * SECOND, S0, follower(1).log(&[1, 1]).commit(2));

    let report = explain_assertion(&trace, "S0 is wrong");
    report.assert_step("S0 saves its state, and has no snapshot on its disk any more");
    report.assert_step(
        "S0 restarts after a crash, in T1 with a log up to 2; it was in T3 before; it starts with \
         the commit index 2",
    );
}

#[test]
fn servers_that_differ_after_the_same_log_have_a_story_without_raft() {
    // As long as S1 is behind, Raft may be the reason for the difference.
    let mut trace = Trace::with_client();
    trace.show(SECOND, S0, leader(1).log(&[1, 1]).commit(2));
    trace.restart(2 * SECOND, S1);
    trace.show(2 * SECOND, S1, follower(1).snapshot(1).log(&[1]).commit(1));
    explain_assertion(&trace, "S0 and S1 differ").assert_mentions("becomes leader");

    // Once it has caught up, only the service can be.
    trace.show(3 * SECOND, S1, follower(1).snapshot(1).log(&[1]).commit(2));
    let expected = [
        "S1 restarts after a crash, in T1 with a log up to 2 and a snapshot up to 1",
        "the logs of S0 and S1 end with 2@T1, and are committed up to 2",
        "S0 and S1 differ",
    ];
    assert_eq!(explain_assertion(&trace, "S0 and S1 differ").texts(), expected);
}
