//! Keeps the sample report in the manual's "Read a failure" true.
//!
//! The sample comes from a faulty Raft, so the book cannot generate it. This test re-enacts its
//! run, with the times that the sample gives, and compares the story and the picture of the logs.

use events::raft::What;

use super::explain_violation;
use crate::synthetic::{S0, S1, S2, SECOND, Trace, US, candidate, follower, leader};

const MANUAL: &str = include_str!("../../../../../docs/testing/read-a-failure.md");
const RULE: &str = "leader completeness";
const LOST_INDEX: u64 = 2;

/// The run of a Raft whose leader does not save a new entry. A log is given by its entries' terms.
fn trace_of_sample() -> Trace {
    let mut trace = Trace::with_servers(3);
    trace.show(0, S0, leader(1).log(&[1]).commit(1));
    trace.show(0, S1, follower(1).log(&[1]).commit(1));
    trace.show(0, S2, follower(1).log(&[1]).commit(1));
    trace.add_raft(0, S2, What::Applied { index: 1 });

    // S0 and S1 commit a second entry.
    trace.show(978_000 * US, S0, leader(1).log(&[1, 1]).commit(1));
    trace.show(978_500 * US, S1, follower(1).log(&[1, 1]).commit(1));
    trace.show(979_100 * US, S0, leader(1).log(&[1, 1]).commit(2));
    trace.show(SECOND, S1, follower(1).log(&[1, 1]).commit(2));

    // Both crash, and only S0 returns, without its log.
    let restarted_at = 1_078_000 * US;
    trace.crash(SECOND, S1);
    trace.restart(restarted_at, S0);
    trace.show(restarted_at, S0, follower(3).log(&[]));
    trace.add_raft(restarted_at, S0, What::Applied { index: 0 });

    // It elects S2, which lacks the entry too.
    let asked_at = 1_484_900 * US;
    let elected_at = 1_485_200 * US;
    trace.show(asked_at, S2, candidate(3).log(&[1]).commit(1));
    trace.send(asked_at, S2, S0, "RequestVote T3").reply_at(elected_at, "{term: 3, granted: true}");
    trace.show(elected_at, S2, leader(3).log(&[1]).commit(1));
    trace.add_raft(elected_at, S2, What::Violation { rule: RULE.into(), index: Some(LOST_INDEX) });
    trace
}

/// The lines of the sample that this crate words. The tester words the faults.
fn lines_of_sample() -> Vec<&'static str> {
    MANUAL
        .lines()
        .skip_while(|line| !line.starts_with("  at "))
        .skip(1)
        .take_while(|line| !line.starts_with("  page: "))
        .filter(|line| !line.contains("faults in force"))
        .collect()
}

#[test]
fn the_sample_in_the_manual_has_the_wording_of_a_real_story() {
    let report = explain_violation(trace_of_sample(), S2, RULE, Some(LOST_INDEX)).lines;
    let sample = lines_of_sample();

    assert_eq!(sample.len(), report.len(), "{report:#?}");
    for (quoted, line) in sample.iter().zip(&report) {
        // The sample has a real command, and abbreviates with `…`.
        let line = line.replace("<2@1>", "Int(102)");
        let is_quoted = quoted.trim().split('…').all(|piece| line.contains(piece));
        assert!(is_quoted, "the manual has\n{quoted}\nbut a report has\n{line}");
    }
}
