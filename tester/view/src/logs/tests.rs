//! Pictures of hand-made logs.
//!
//! `leader(4).log(&[1, 2]).commit(1)` is a leader of term 4 whose entries have the terms 1 and 2,
//! and whose commit index is 1. A picture shows the term of each entry: `[1]` is committed, `2!`
//! conflicts, and `?` is unknown.

use events::raft::Role::{Follower, Leader};
use events::raft::{Position, State, What};

use super::{Picture, with_inferred_entries};
use crate::Timeline;
use crate::synthetic::{S0, S1, S2, SECOND, Trace, follower, leader};

const GROUP: u64 = 0;
const ENOUGH_COLUMNS: usize = 10;

/// The whole picture at this second.
fn picture_at(trace: &Trace, second: u64) -> Picture {
    Timeline::read(trace.records.clone()).logs(GROUP, second * SECOND, None, ENOUGH_COLUMNS)
}

/// The lines of a picture below its title, with single spaces.
fn table(picture: &Picture) -> Vec<String> {
    let lines = picture.text().into_iter().skip(1);
    lines.map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect()
}

/// Figure 8 (c) of the paper at second 1, and (d) at second 3.
fn figure_8() -> Trace {
    let mut trace = Trace::with_servers(3);
    trace.show(SECOND, S0, leader(4).log(&[1, 2]).commit(1));
    trace.show(SECOND, S1, follower(4).log(&[1, 2]).commit(1));
    trace.show(SECOND, S2, follower(3).log(&[1, 3]));
    trace.add_raft(SECOND, S0, What::Applied { index: 1 });

    trace.show(2 * SECOND, S2, leader(5).log(&[1, 3]));
    trace.show(3 * SECOND, S1, follower(5).log(&[1, 3]).commit(1));
    trace
}

#[test]
fn entries_that_differ_from_the_leaders_conflict() {
    let under_old_leader = [
        "index 1 2",
        "S0 leader T4 [1] 2 commit 1, applied 1",
        "S1 follower T4 [1] 2 commit 1",
        "S2 follower T3 1 3! commit 0",
    ];
    assert_eq!(table(&picture_at(&figure_8(), 1)), under_old_leader);

    let under_new_leader = [
        "index 1 2",
        "S0 leader T4 [1] 2! commit 1, applied 1",
        "S1 follower T5 [1] 3 commit 1",
        "S2 leader T5 1 3 commit 0",
    ];
    assert_eq!(table(&picture_at(&figure_8(), 3)), under_new_leader);
}

#[test]
fn a_leader_that_lacks_the_committed_entry_is_the_one_that_conflicts() {
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S0, leader(3).log(&[1]));
    trace.show(SECOND, S1, follower(3).log(&[2]).commit(1));

    let expected = ["index 1", "S0 leader T3 1! commit 0", "S1 follower T3 [2] commit 1"];
    assert_eq!(table(&picture_at(&trace, 1)), expected);
}

#[test]
fn long_runs_are_folded_and_a_snapshot_replaces_its_entries() {
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S0, leader(1).snapshot(500).log(&[1; 100]).commit(598));
    trace.show(SECOND, S1, follower(1).log(&[1; 40]).commit(40));

    let expected = [
        "index 1-40 41-500 501-598 599 600",
        "S0 leader T1 snap snap [1] 1 1 commit 598",
        "S1 follower T1 [1] commit 40",
    ];
    assert_eq!(table(&picture_at(&trace, 1)), expected);
}

#[test]
fn logs_that_do_not_fit_are_shown_around_the_focus() {
    // Every entry has another term, so nothing can be folded.
    let mut trace = Trace::with_servers(1);
    trace.show(SECOND, S0, leader(50).log(&Vec::from_iter(1..=50)));
    let timeline = Timeline::read(trace.records);
    let three_columns_around = |focus| table(&timeline.logs(GROUP, SECOND, focus, 3));

    assert_eq!(three_columns_around(Some(20))[0], "index … 19 20 21 …");
    assert_eq!(three_columns_around(None)[0], "index … 48 49 50");
}

#[test]
fn what_the_trace_does_not_have_stays_unknown() {
    // A Raft without `inside` shows neither indexes nor entries.
    let mut trace = Trace::with_servers(2);
    trace.add_raft(SECOND, S1, What::Reported { term: 2, role: Leader });
    let note = "log unknown: showing it needs a `Raft::inside` and a `Raft::state` that only lock \
                and read";
    assert_eq!(picture_at(&trace, 1).text(), [note]);

    // Traces of earlier releases have only indexes. Even the largest one must not overflow.
    let last = Position { index: u64::MAX, term: 2 };
    trace.report(2 * SECOND, S0, State { term: 2, last, commit: 3, ..State::default() });
    let expected = ["S0 follower T2 ? ? commit 3", &format!("S1 leader T2 {note}")];
    assert_eq!(table(&picture_at(&trace, 2))[1..], expected);
}

#[test]
fn a_server_without_a_recorded_state_is_not_said_to_hide_its_log() {
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S0, leader(1).log(&[1]).commit(1));

    let last_row = table(&picture_at(&trace, 1)).pop().unwrap();
    assert_eq!(last_row, "S1 log unknown: it is not in the trace");
}

#[test]
fn a_figure_marks_the_conflict_and_escapes_commands() {
    let svg = picture_at(&figure_8(), 1).svg();

    assert!(svg.contains("<title>entry 2 of T3: &lt;2@3&gt;</title>"), "{svg}");
    let red_boxes = svg.matches("stroke=\"#c62828\"").count();
    assert_eq!(red_boxes, 2, "one for the entry of S2, and one in the legend: {svg}");
}

#[test]
fn a_recording_without_entries_shows_their_terms() {
    // Server, role, term and last entry, one state a second.
    let states = [
        (S0, Follower, 0, Position { index: 0, term: 0 }),
        (S0, Leader, 1, Position { index: 1, term: 1 }),
        (S0, Leader, 1, Position { index: 3, term: 1 }),
        (S1, Follower, 1, Position { index: 2, term: 1 }),
        (S1, Leader, 2, Position { index: 3, term: 2 }),
        (S1, Leader, 2, Position { index: 4, term: 2 }),
        (S2, Follower, 5, Position { index: 5, term: 5 }), // the election of T5 is not recorded
        (S0, Follower, 2, Position { index: 4, term: 2 }), // this replaces entry 3
    ];
    let mut trace = Trace::with_servers(3);
    for (second, (server, role, term, last)) in (1..).zip(states) {
        trace.report(second * SECOND, server, State { term, role, last, ..State::default() });
    }
    trace.records = with_inferred_entries(trace.records).collect();

    assert_eq!(table(&picture_at(&trace, 6))[1], "S0 leader T1 1 1 1! commit 0");
    let at_the_end = [
        "S0 follower T2 1 1 2 2 commit 0",
        "S1 leader T2 1 1 2 2 commit 0",
        "S2 follower T5 ? ? ? ? 5 commit 0",
    ];
    assert_eq!(table(&picture_at(&trace, 8))[1..], at_the_end);
}
