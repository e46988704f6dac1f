//! The failures of `lab test`: one in detail, the others in a line each.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;

use labrt::sim::FailureKind;
use runner::{Cause, Failed, Specificity, some_of};

/// The maximum number of lines in the detailed report, not counting its first line and the paths of
/// the run's output files.
const MAX_DETAIL_LINES: usize = 8;
/// The maximum number of causes shown after the detailed one.
const MAX_OTHER_CAUSES: usize = 5;
/// The maximum length of the line about each of those causes.
const WIDTH: usize = 300;
/// A cause is common if it affects at least this many times as many tests as the most specific
/// cause.
const COMMON: usize = 5;

/// A test that has failed, and its runs with the same cause.
pub type Failure = (String, Failed);

/// The test with which the guide of each part tells learners to begin.
const FIRST_TESTS: [&str; 12] = [
    "wc_1",
    "reliable_put_2",
    "initial_election_3a",
    "basic_agree_3b",
    "persist1_3c",
    "snapshot_basic_3d",
    "basic_4a",
    "basic_4b",
    "snapshot_4c",
    "init_query_5a",
    "join_leave_5b",
    "concurrent_reliable_5c",
];

/// Whether the test has reached a `todo!`.
fn is_unwritten((_, failed): &Failure) -> bool {
    failed.specificity == Specificity::Unwritten
}

fn has_hint((_, failed): &Failure) -> bool {
    failed.report.iter().any(|line| line.starts_with("hint: "))
}

fn has_story((_, failed): &Failure) -> bool {
    !failed.story.is_empty()
}

/// Whether a test draws its keys, values and faults at random. Its report is harder to read than
/// that of a test that stages one situation.
pub fn is_random(test: &str) -> bool {
    test.starts_with("any_workload")
}

/// The failures by cause, the most useful one first. Within a cause, one with a story comes first,
/// then one that is not [random](is_random), and then one with a hint.
///
/// Code that is not written yet comes first, in the test with which the guide begins. Otherwise the
/// most specific report comes first, and ties go to the cause that affects more tests. Tests that
/// were not run come last.
///
/// There are two exceptions. A test of a special situation assumes that the basics work, and its
/// diagnosis can mislead if they do not. So a [common](COMMON) cause leads, unless it is a mere
/// timeout or the other report names a held lock. And a run that was too long to trace has no
/// story, so it gives way to [one that has](first_with_story), as a random workload does.
pub fn by_cause(failures: &[Failure]) -> Vec<Vec<&Failure>> {
    let mut groups: BTreeMap<&Cause, (usize, Vec<&Failure>)> = BTreeMap::new();
    for (place, failure) in failures.iter().enumerate() {
        groups.entry(&failure.1.cause).or_insert((place, Vec::new())).1.push(failure);
    }
    // Lower for code that is not written, and lowest in the first test of the earliest part.
    let stub = |failure: &Failure| {
        let part = FIRST_TESTS.iter().position(|test| *test == failure.0);
        if is_unwritten(failure) { part.unwrap_or(FIRST_TESTS.len()) } else { usize::MAX }
    };
    let mut groups: Vec<(usize, Vec<&Failure>)> = groups.into_values().collect();
    for (_, group) in &mut groups {
        // Of each cause, only a few failures have files and a story. The shortest is shown.
        group.sort_by_key(|it| {
            let lacks = (it.1.files.is_empty(), !has_story(it), is_random(&it.0), !has_hint(it));
            (stub(it), lacks, Reverse(it.1.specificity), it.1.cost)
        });
    }
    groups.sort_by_key(|(place, group)| {
        let (first, Failed { cause, specificity, .. }) = (group[0], &group[0].1);
        (cause.kind == Cause::NOT_RUN, stub(first), Reverse((*specificity, group.len())), *place)
    });
    let mut groups: Vec<Vec<&Failure>> = groups.into_iter().map(|(_, group)| group).collect();
    if let Some(common) = common_cause(&groups) {
        groups[..=common].rotate_right(1);
    }
    if let Some(told) = first_with_story(&groups) {
        groups[..=told].rotate_right(1);
    }
    groups
}

/// The position of the first group with a story that is about more than a timeout, and if possible
/// not about a random workload. `None` if the leading report needs no story, because it names a
/// stub, a held lock or an endless loop.
fn first_with_story(groups: &[Vec<&Failure>]) -> Option<usize> {
    let Failed { cause, specificity, .. } = &groups.first()?[0].1;
    if *specificity >= Specificity::Lock || cause.kind == FailureKind::Runaway.to_string() {
        return None;
    }
    // One timeout may give way to another.
    let least = Specificity::Symptom.min(*specificity);
    let is_told = |at: &usize| has_story(groups[*at][0]) && groups[*at][0].1.specificity >= least;
    (0..groups.len()).filter(is_told).min_by_key(|at| is_random(&groups[*at][0].0))
}

/// The position of the largest group, if it should lead instead of the first one.
fn common_cause(groups: &[Vec<&Failure>]) -> Option<usize> {
    let first = groups.first().filter(|first| first[0].1.specificity < Specificity::Lock)?;
    let is_common = |group: &[&Failure]| {
        let Failed { cause, specificity, .. } = &group[0].1;
        group.len() >= COMMON * first.len()
            && *specificity > Specificity::Timeout
            && cause.kind != Cause::NOT_RUN
    };
    let common = (0..groups.len()).filter(|&at| is_common(&groups[at]));
    common.min_by_key(|&at| Reverse(groups[at].len()))
}

/// Prints the failures, with paths relative to the current directory.
pub fn print(failures: &[Failure], out: &mut dyn io::Write) -> io::Result<()> {
    let here = std::env::current_dir()?.display().to_string() + "/";
    write!(out, "{}", describe(failures).replace(&here, ""))
}

fn describe(failures: &[Failure]) -> String {
    let mut text = String::new();
    let groups = by_cause(failures);
    // Writing to a string cannot fail.
    for (number, group) in groups.iter().take(1 + MAX_OTHER_CAUSES).enumerate() {
        let Failed { report, files, seeds, story, .. } = &group[0].1;
        let first = report.first().map_or("", String::as_str);
        if number > 0 {
            let line: String = first.chars().take(WIDTH).collect();
            let _ = writeln!(text, "{line}{}", if line.len() < first.len() { "…" } else { "" });
        } else {
            let _ = writeln!(text, "{first}");
            for line in report.iter().skip(1).take(MAX_DETAIL_LINES) {
                let _ = writeln!(text, "  {line}");
            }
            let hidden = report.len().saturating_sub(1 + MAX_DETAIL_LINES);
            if hidden > 0 {
                let _ = writeln!(text, "  and {hidden} more lines, which the page shows");
            }
            for line in story {
                let _ = writeln!(text, "  {line}");
            }
            let is_shown = |file: &&String| ["history", "page"].contains(&name(file));
            for file in files.iter().filter(is_shown) {
                let _ = writeln!(text, "  {file}");
            }
        }
        if seeds.len() > 1 {
            let _ = writeln!(text, "  the same under {}", some_of(&seeds[1..]));
        }
        if group.len() > 1 {
            let names: Vec<&str> = group[1..].iter().map(|(test, _)| test.as_str()).collect();
            let count = names.len();
            let more = if count > 3 { ", …" } else { "" };
            let names = names[..count.min(3)].join(", ");
            let tests = if count == 1 { "test" } else { "tests" };
            let _ = writeln!(text, "  the same in {count} more {tests}: {names}{more}");
        }
    }
    let hidden = groups.len().saturating_sub(1 + MAX_OTHER_CAUSES);
    if hidden > 0 {
        let _ = writeln!(text, "and {hidden} more causes");
    }
    text
}

/// `page` of `page: /labs/target/lab/figure8_3c-1/run.html`.
fn name(file: &str) -> &str {
    file.split(':').next().unwrap_or(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(test: &str, at: &str, seeds: &[u64]) -> Failure {
        let json = serde_json::json!({
            "cause": { "kind": "task panic", "at": at }, "seeds": seeds,
            "report": [format!("FAIL {test} (seed {}): at {at}", seeds[0]), "in task #0"],
            "files": ["trace: /t", "page: /p"], "repeat": format!("repeat {test}"),
        });
        (test.to_owned(), serde_json::from_value(json).unwrap())
    }

    fn order(failures: &[Failure]) -> Vec<&str> {
        by_cause(failures).iter().map(|group| group[0].0.as_str()).collect()
    }

    #[test]
    fn the_most_specific_failure_leads_with_its_story() {
        let mut failures =
            [("often", "x.rs:1"), ("too", "x.rs:1"), ("slow", "y.rs:2"), ("exact", "z.rs:3")]
                .map(|(test, at)| failure(test, at, &[1]));
        failures[2].1.specificity = Specificity::Timeout;
        failures[3].1.specificity = Specificity::Cause;
        failures[3].1.story = vec!["how it happened:".to_owned()];
        assert_eq!(order(&failures), ["exact", "often", "slow"]);
        assert!(describe(&failures).contains("in task #0\n  how it happened:\n  page: /p\n"));
    }

    #[test]
    fn a_common_cause_leads_unless_it_is_a_timeout_or_a_lock_is_held() {
        let leader = |count, of_many, of_one| {
            let mut failures = vec![failure("common", "x.rs:1", &[1]); count];
            failures.iter_mut().for_each(|(_, failed)| failed.specificity = of_many);
            failures.push(failure("unusual", "y.rs:2", &[1]));
            failures[count].1.specificity = of_one;
            order(&failures)[0].to_owned()
        };
        assert_eq!(leader(COMMON, Specificity::Symptom, Specificity::Cause), "common");
        assert_eq!(leader(COMMON - 1, Specificity::Symptom, Specificity::Cause), "unusual");
        assert_eq!(leader(17, Specificity::Timeout, Specificity::Symptom), "unusual");
        assert_eq!(leader(17, Specificity::Rule, Specificity::Lock), "unusual");
    }

    #[test]
    fn a_failure_without_a_story_gives_way_to_one_that_has() {
        let leader = |at_short, of_long, of_short| {
            let mut failures = vec![failure("long", "x.rs:1", &[1]); COMMON];
            failures.iter_mut().for_each(|(_, failed)| failed.specificity = of_long);
            failures.push(failure("short", at_short, &[1]));
            failures[COMMON].1.specificity = of_short;
            failures[COMMON].1.story = vec!["how it happened:".to_owned()];
            order(&failures)[0].to_owned()
        };
        assert_eq!(leader("x.rs:1", Specificity::Rule, Specificity::Rule), "short");
        assert_eq!(leader("y.rs:2", Specificity::Cause, Specificity::Symptom), "short");
        assert_eq!(leader("y.rs:2", Specificity::Timeout, Specificity::Timeout), "short");
        assert_eq!(leader("y.rs:2", Specificity::Symptom, Specificity::Timeout), "long");
        assert_eq!(leader("y.rs:2", Specificity::Lock, Specificity::Cause), "long");
        assert_eq!(leader("y.rs:2", Specificity::Unwritten, Specificity::Cause), "long");
    }

    #[test]
    fn a_random_workload_gives_way_to_a_staged_test_with_a_story() {
        let leader = |at_staged, of_staged, story: &[&str]| {
            let mut failures =
                [failure("any_workload_4b", "x.rs:1", &[1]), failure("staged", at_staged, &[1])];
            failures[0].1.specificity = Specificity::Cause;
            failures[0].1.report.push("hint: is it saved?".to_owned());
            failures[0].1.story = vec!["how it happened:".to_owned()];
            failures[1].1.specificity = of_staged;
            failures[1].1.story = story.iter().map(|line| (*line).to_owned()).collect();
            order(&failures)[0].to_owned()
        };
        assert_eq!(leader("x.rs:1", Specificity::Cause, &["how it happened:"]), "staged");
        assert_eq!(leader("y.rs:2", Specificity::Symptom, &["how it happened:"]), "staged");
        assert_eq!(
            leader("y.rs:2", Specificity::Timeout, &["how it happened:"]),
            "any_workload_4b"
        );
        assert_eq!(leader("y.rs:2", Specificity::Symptom, &[]), "any_workload_4b");
    }

    #[test]
    fn a_stub_leads_with_the_first_test_of_the_guide() {
        let mut failures = [
            ("a_stall_4a", "x.rs:1"),
            ("b_4a", "x.rs:1"),
            ("c_4a", "y.rs:2"),
            ("basic_4a", "y.rs:2"),
        ]
        .map(|(test, at)| failure(test, at, &[1]));
        failures.iter_mut().for_each(|(_, failed)| failed.specificity = Specificity::Unwritten);
        failures[3].1.files.clear();
        assert_eq!(order(&failures), ["basic_4a", "a_stall_4a"]);
    }

    #[test]
    fn of_equal_failures_the_one_with_a_hint_is_shown() {
        let mut failures = ["bare", "hinted", "last"].map(|test| failure(test, "x.rs:1", &[1]));
        failures[1].1.report.push("hint: is it saved?".to_owned());
        assert_eq!(order(&failures), ["hinted"]);
    }

    #[test]
    fn equal_failures_are_grouped() {
        let failures = [
            failure("rare", "x.rs:1", &[7]),
            failure("first", "y.rs:2", &[1, 4]),
            failure("second", "y.rs:2", &[1]),
        ];
        let expected = "FAIL first (seed 1): at y.rs:2\n  in task #0\n  page: /p\n  \
                        the same under seed 4\n  the same in 1 more test: second\n\
                        FAIL rare (seed 7): at x.rs:1\n";
        assert_eq!(describe(&failures), expected);
        let many: Vec<Failure> =
            (0..40).map(|number| failure("t", &format!("z.rs:{number}"), &[1])).collect();
        assert!(describe(&many).lines().count() < 12);
    }
}
