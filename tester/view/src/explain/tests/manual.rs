//! Keeps the sample report in the manual's "Read a failure" true. The sample comes from a faulty
//! Raft, so the book cannot generate it.

use super::latest::add_rpc;
use super::*;

const MANUAL: &str = include_str!("../../../../../docs/testing/read-a-failure.md");
const US: u64 = 1000;

#[test]
fn the_sample_in_the_manual_has_the_wording_of_a_real_story() {
    let mut events = synthetic::Run::new(3);
    for (server, role) in [(0, Leader), (1, Follower), (2, Follower)] {
        events.log(0, server, (role, 1), 0, &[1], 1);
    }
    events.raft(0, 2, 1, What::Applied { index: 1 });
    events.log(978_000 * US, 0, (Leader, 1), 0, &[1, 1], 1);
    events.log(978_500 * US, 1, (Follower, 1), 0, &[1, 1], 1);
    events.log(979_100 * US, 0, (Leader, 1), 0, &[1, 1], 2);
    events.log(SECOND, 1, (Follower, 1), 0, &[1, 1], 2);
    events.add(SECOND, "test", 0, Cluster::Crashed { node: events.node(1) });
    restart(&mut events, 1_078_000 * US, 0);
    events.log(1_078_000 * US, 0, (Follower, 3), 0, &[], 0);
    events.raft(1_078_000 * US, 0, 1, What::Applied { index: 0 });
    events.log(1_484_900 * US, 2, (Candidate, 3), 0, &[1], 1);
    let reply = Some("{term: 3, granted: true}");
    add_rpc(&mut events, 1_484_900 * US, (2, 0), ("RequestVote", "T3"), reply);
    let elected_at = 1_485_200 * US;
    for record in &mut events.records {
        record.t = record.t.min(elected_at);
    }
    events.log(elected_at, 2, (Leader, 3), 0, &[1], 1);
    let rule = "leader completeness";
    events.raft(elected_at, 2, 1, What::Violation { rule: rule.to_owned(), index: Some(2) });
    let report = violation(events, 2, rule, Some(2)).lines;

    let sample = MANUAL.lines().skip_while(|line| !line.starts_with("  at ")).skip(1);
    let sample = sample.take_while(|line| !line.starts_with("  page: "));
    let sample: Vec<&str> = sample.filter(|line| !line.contains("faults in force")).collect();
    assert_eq!(sample.len(), report.len(), "{report:#?}");
    for (quoted, line) in sample.iter().zip(&report) {
        let line = line.replace("<2@1>", "Int(102)");
        let is_quoted = quoted.trim().split('…').all(|piece| line.contains(piece));
        assert!(is_quoted, "the manual has\n{quoted}\nbut a report has\n{line}");
    }
}
