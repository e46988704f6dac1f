//! Tests of how new results are merged into score.tsv and compared with it.

use super::score_file::ScoreLine;
use super::summary::MARKER;
use super::{BugResult, Caught, caught_by, merge_results, regressions, with_summary};
use handout::bugs::{Bug, parse};

/// Earlier results: `one` and `two` were caught, and `gone` has since left the gallery.
const BEFORE: &str = "head\n\
                      \tone\tseed 1\tt\tyes\ty\n\
                      \ttwo\tseed 7\tt\t\ty\n\
                      \tgone\tmissed\t\t\ty\n";

/// A bug whose cause is named by the word "rule".
fn bug(id: &str) -> Bug {
    let properties = "believed: x\n breaks: y\n caught by: rule\n tests: raft";
    parse(&format!("bug {id}\n {properties}\n file: f\n - a\n + b\n")).unwrap().remove(0)
}

fn missed(id: &str) -> BugResult {
    let missing_seeds = Vec::new();
    BugResult { bug: bug(id), caught: None, seeds: 9, missing_seeds, cpu_s: 1.0, accusation: None }
}

/// A bug that the test `t` has caught, with a hint that names the cause.
fn caught(id: &str, seed: u64, first_line: &str) -> BugResult {
    let caught = Caught {
        seed,
        test: "t".to_owned(),
        kind: "panic".to_owned(),
        first_line: first_line.to_owned(),
        hints: vec!["the Rule".to_owned()],
    };
    BugResult { caught: Some(caught), ..missed(id) }
}

#[test]
fn a_cause_that_only_a_hint_names_is_recorded_as_such() {
    assert!(caught("new", 1, "a fact").tsv_line().ends_with("\tseed 1\tt\thint\ty"));
}

#[test]
fn a_malformed_seed_or_a_repeated_line_hides_no_regression() {
    for before in ["\tone\tseed x\tt\n", "\tone\tmissed\n\tone\tseed 1\tt\n"] {
        let found = regressions(&[missed("one")], before);
        assert_eq!(found, ["one was caught before, and is missed now"], "{before}");
    }
}

#[test]
fn a_bug_that_only_some_seeds_catch_is_a_regression() {
    let lucky = BugResult { missing_seeds: vec![4, 9], ..caught("one", 1, "the Rule") };
    assert_eq!(
        regressions(&[lucky], BEFORE),
        ["one harms safety, but passes under the seeds [4, 9]: give it a staged test"]
    );
}

/// A run on some of the bugs keeps the results of the others, and drops bugs that are gone.
#[test]
fn results_are_replaced_one_by_one() {
    let results = [missed("one"), caught("new", 3, "the Rule")];
    let after = merge_results(&results, BEFORE, &["one", "two", "new"].map(bug));

    let verdicts: Vec<String> = after
        .lines()
        .skip(1)
        .map(ScoreLine::parse)
        .map(|record| format!("{}: {}", record.id, record.verdict))
        .collect();
    assert_eq!(verdicts, ["one: missed", "two: seed 7", "new: seed 3"]);
    assert_eq!(["one", "two"].map(|id| caught_by(&after, id)), [None, Some(("t", 7))]);
    assert_eq!(regressions(&results, BEFORE), ["one was caught before, and is missed now"]);

    let page = with_summary(&format!("text\n{MARKER}\nold"), &after).unwrap();
    assert!(page.contains("| together | 2 of 3 | 0 | 1 | 0 | 0 of 0 |"), "{page}");
}
