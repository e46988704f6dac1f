use events::raft::Role::{Follower, Leader};
use events::raft::{Position, State, What};

use crate::synthetic::Run;
use crate::timeline::{Timeline, Words};

const SECOND: u64 = 1_000_000_000;

fn timeline(run: Run) -> Timeline {
    Timeline::read(run.records.into_iter(), Words::default())
}

/// The rows of the text, with single spaces.
fn rows(timeline: &Timeline, t: u64, focus: Option<u64>, limit: usize) -> Vec<String> {
    let text = timeline.logs(0, t, focus, limit).text();
    text[1..].iter().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

/// Figure 8 (c) of the paper, and then (d).
fn figure_8() -> Timeline {
    let mut run = Run::new(3);
    run.log(SECOND, 0, (Leader, 4), 0, &[1, 2], 1);
    run.log(SECOND, 1, (Follower, 4), 0, &[1, 2], 1);
    run.log(SECOND, 2, (Follower, 3), 0, &[1, 3], 0);
    run.raft(SECOND, 0, 1, What::Applied { index: 1 });
    run.log(2 * SECOND, 2, (Leader, 5), 0, &[1, 3], 0);
    run.log(3 * SECOND, 1, (Follower, 5), 0, &[1, 3], 1);
    timeline(run)
}

#[test]
fn entries_that_differ_from_the_leaders_conflict() {
    let (timeline, s0) = (figure_8(), "S0 leader T4 [1] 2 commit 1, applied 1");
    let expected =
        ["index 1 2", s0, "S1 follower T4 [1] 2 commit 1", "S2 follower T3 1 3! commit 0"];
    assert_eq!(rows(&timeline, SECOND, None, 10), expected);
    let s0 = "S0 leader T4 [1] 2! commit 1, applied 1";
    let expected = ["index 1 2", s0, "S1 follower T5 [1] 3 commit 1", "S2 leader T5 1 3 commit 0"];
    assert_eq!(rows(&timeline, 3 * SECOND, None, 10), expected);
}

#[test]
fn long_runs_are_folded_and_a_snapshot_replaces_its_entries() {
    let mut run = Run::new(2);
    run.log(1, 0, (Leader, 1), 500, &[1; 100], 598);
    run.log(1, 1, (Follower, 1), 0, &[1; 40], 40);
    let expected = [
        "index 1-40 41-500 501-598 599 600",
        "S0 leader T1 snap snap [1] 1 1 commit 598",
        "S1 follower T1 [1] commit 40",
    ];
    assert_eq!(rows(&timeline(run), 1, None, 10), expected);
}

#[test]
fn logs_that_do_not_fit_are_shown_around_the_focus() {
    let mut run = Run::new(1);
    run.log(1, 0, (Leader, 50), 0, &Vec::from_iter(1..=50), 0);
    let timeline = timeline(run);
    assert_eq!(rows(&timeline, 1, Some(20), 3)[0], "index … 19 20 21 …");
    assert_eq!(rows(&timeline, 1, None, 3)[0], "index … 48 49 50");
}

/// Traces of earlier releases have indexes but no entries. A Raft without `inside` has neither.
#[test]
fn what_the_trace_does_not_have_stays_unknown() {
    let mut run = Run::new(2);
    run.raft(1, 1, 1, What::Reported { term: 2, role: Leader });
    let last = Position { index: u64::MAX, term: 2 };
    run.state(2, 0, State { term: 2, last, commit: 3, ..State::default() });
    let timeline = timeline(run);
    let note = "log unknown: showing it needs a `Raft::inside` and a `Raft::state` that only lock \
                and read";
    assert_eq!(timeline.logs(0, 1, None, 10).text(), [note]);
    let rows = rows(&timeline, 2, None, 10);
    assert_eq!(
        rows[1..],
        ["S0 follower T2 ? ? commit 3".to_owned(), format!("S1 leader T2 {note}")]
    );
}

#[test]
fn a_figure_marks_the_conflict_and_escapes_commands() {
    let svg = figure_8().logs(0, SECOND, None, 10).svg();
    assert!(svg.contains("<title>entry 2 of T3: &lt;2@3&gt;</title>"), "{svg}");
    // The entry of S2, and the legend.
    assert_eq!(svg.matches("stroke=\"#c62828\"").count(), 2, "{svg}");
}

#[test]
fn a_recording_without_entries_shows_their_terms() {
    let mut run = Run::new(3);
    // Server, role, term, and the index and term of the last entry.
    let states = [
        (0, Follower, 0, 0, 0),
        (0, Leader, 1, 1, 1),
        (0, Leader, 1, 3, 1),
        (1, Follower, 1, 2, 1),
        (1, Leader, 2, 3, 2),
        (1, Leader, 2, 4, 2),
        (2, Follower, 5, 5, 5), // the election of T5 is not in the recording
        (0, Follower, 2, 4, 2), // replaces entry 3
    ];
    for (t, (server, role, term, index, last_term)) in (1..).zip(states) {
        let last = Position { index, term: last_term };
        run.state(t, server, State { term, role, last, ..State::default() });
    }
    let timeline = Timeline::read(super::with_entries(run.records), Words::default());
    assert_eq!(rows(&timeline, 6, None, 10)[1], "S0 leader T1 1 1 1! commit 0");
    let expected = [
        "S0 follower T2 1 1 2 2 commit 0",
        "S1 leader T2 1 1 2 2 commit 0",
        "S2 follower T5 ? ? ? ? 5 commit 0",
    ];
    assert_eq!(rows(&timeline, 8, None, 10)[1..], expected);
}

#[test]
fn a_leader_that_lacks_the_committed_entry_is_the_one_that_conflicts() {
    let mut run = Run::new(2);
    run.log(1, 0, (Leader, 3), 0, &[1], 0);
    run.log(1, 1, (Follower, 3), 0, &[2], 1);
    let expected = ["index 1", "S0 leader T3 1! commit 0", "S1 follower T3 [2] commit 1"];
    assert_eq!(rows(&timeline(run), 1, None, 10), expected);
}

#[test]
fn a_server_without_a_recorded_state_is_not_said_to_hide_its_log() {
    let mut events = Run::new(2);
    events.log(1, 0, (Leader, 1), 0, &[1], 1);
    let timeline = timeline(events);
    let text = timeline.logs(0, 1, None, 10).text();
    assert!(text[3].ends_with("log unknown: it is not in the trace"), "{text:#?}");
}
