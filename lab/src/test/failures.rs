//! The failures of `lab test`: one in detail, the others in a line each.
//!
//! One bug often fails many tests. So failures are grouped by their [`Cause`], and the report that
//! helps most leads. Two things make a report helpful: its [`Specificity`], which says how closely
//! it points at the bug, and a story, which lists the events that led to the failure.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;

use labrt::sim::FailureKind;
use runner::{Cause, Failed, Specificity, some_of};

/// The maximum number of lines in the detailed report, not counting its first line and the paths of
/// the run's output files.
const MAX_DETAIL_LINES: usize = 8;
/// The maximum number of causes shown after the detailed one.
const MAX_OTHER_CAUSES: usize = 5;
/// The maximum length of the line about each of those causes.
const MAX_HEADLINE_CHARS: usize = 300;
/// A cause is common if it affects at least this many times as many tests as the most specific
/// cause.
const COMMON_FACTOR: usize = 5;
/// The maximum number of further tests that are named for a cause.
const MAX_NAMED_TESTS: usize = 3;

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

/// A test that has failed, and its runs with the same cause.
#[derive(Clone)]
pub struct Failure {
    pub test: String,
    pub runs: Failed,
}

impl Failure {
    fn has_hint(&self) -> bool {
        self.runs.report.iter().any(|line| line.starts_with("hint: "))
    }

    fn has_story(&self) -> bool {
        !self.runs.story.is_empty()
    }

    fn headline(&self) -> &str {
        self.runs.report.first().map_or("", String::as_str)
    }

    /// A sort key that is low if the test has reached a `todo!`, and lowest for the first test of
    /// the earliest part.
    fn stub_rank(&self) -> usize {
        if self.runs.specificity != Specificity::Unwritten {
            return usize::MAX;
        }
        FIRST_TESTS.iter().position(|test| *test == self.test).unwrap_or(FIRST_TESTS.len())
    }

    /// A sort key that is lowest for the best example of a cause. Only a few failures of each cause
    /// have files and a story, and the shortest of those wins.
    fn example_rank(&self) -> impl Ord + use<> {
        let drawbacks = [
            self.runs.files.is_empty(),
            !self.has_story(),
            is_random(&self.test),
            !self.has_hint(),
        ];
        (self.stub_rank(), drawbacks, Reverse(self.runs.specificity), self.runs.cost)
    }
}

/// The failures with one cause.
struct Group<'a> {
    /// The position of the earliest of them among all failures, which breaks ties.
    arrival: usize,
    /// Never empty, and sorted by [`Failure::example_rank`].
    failures: Vec<&'a Failure>,
}

impl<'a> Group<'a> {
    /// The failure whose report stands for the group.
    fn example(&self) -> &'a Failure {
        self.failures[0]
    }

    fn specificity(&self) -> Specificity {
        self.example().runs.specificity
    }

    fn was_not_run(&self) -> bool {
        self.example().runs.cause.kind == Cause::NOT_RUN
    }
}

/// The failure that is printed in detail.
pub fn clearest(failures: &[Failure]) -> Option<&Failure> {
    rank_causes(failures).first().map(Group::example)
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
/// diagnosis can mislead if they do not. So a [common](COMMON_FACTOR) cause leads, unless it is a
/// mere timeout or the other report names a held lock. And a run that was too long to trace has no
/// story, so it gives way to [one that has](first_with_story), as a random workload does.
fn rank_causes(failures: &[Failure]) -> Vec<Group<'_>> {
    let mut groups: BTreeMap<&Cause, Group<'_>> = BTreeMap::new();
    for (arrival, failure) in failures.iter().enumerate() {
        let empty = Group { arrival, failures: Vec::new() };
        groups.entry(&failure.runs.cause).or_insert(empty).failures.push(failure);
    }

    let mut groups: Vec<Group<'_>> = groups.into_values().collect();
    for group in &mut groups {
        group.failures.sort_by_key(|failure| failure.example_rank());
    }
    groups.sort_by_key(|group| {
        let weight = (group.specificity(), group.failures.len());
        (group.was_not_run(), group.example().stub_rank(), Reverse(weight), group.arrival)
    });

    // Each exception moves its group to the front.
    if let Some(common) = common_cause(&groups) {
        groups[..=common].rotate_right(1);
    }
    if let Some(with_story) = first_with_story(&groups) {
        groups[..=with_story].rotate_right(1);
    }
    groups
}

/// The position of the first group with a story that is about more than a timeout, and if possible
/// not about a random workload. `None` if the leading report needs no story, because it names a
/// stub, a held lock or an endless loop.
fn first_with_story(groups: &[Group<'_>]) -> Option<usize> {
    let Failed { cause, specificity, .. } = &groups.first()?.example().runs;
    if *specificity >= Specificity::Lock || cause.kind == FailureKind::Runaway.to_string() {
        return None;
    }
    // One timeout may give way to another.
    let min_specificity = Specificity::Symptom.min(*specificity);
    groups
        .iter()
        .enumerate()
        .filter(|(_, group)| group.example().has_story() && group.specificity() >= min_specificity)
        .min_by_key(|(_, group)| is_random(&group.example().test))
        .map(|(position, _)| position)
}

/// The position of the largest group, if it should lead instead of the first one.
fn common_cause(groups: &[Group<'_>]) -> Option<usize> {
    let first = groups.first().filter(|first| first.specificity() < Specificity::Lock)?;
    groups
        .iter()
        .enumerate()
        .filter(|(_, group)| group.failures.len() >= COMMON_FACTOR * first.failures.len())
        .filter(|(_, group)| group.specificity() > Specificity::Timeout && !group.was_not_run())
        .min_by_key(|(_, group)| Reverse(group.failures.len()))
        .map(|(position, _)| position)
}

/// Prints the failures, with paths relative to the current directory.
pub fn print(failures: &[Failure], out: &mut dyn io::Write) -> io::Result<()> {
    let here = std::env::current_dir()?.display().to_string() + "/";
    write!(out, "{}", describe(failures).replace(&here, ""))
}

fn describe(failures: &[Failure]) -> String {
    let groups = rank_causes(failures);
    let Some((leading, others)) = groups.split_first() else { return String::new() };

    let mut text = describe_in_detail(leading.example()) + &describe_repetitions(leading);
    for group in others.iter().take(MAX_OTHER_CAUSES) {
        let headline = group.example().headline();
        let shown: String = headline.chars().take(MAX_HEADLINE_CHARS).collect();
        let ellipsis = if shown.len() < headline.len() { "…" } else { "" };
        text += &format!("{shown}{ellipsis}\n{}", describe_repetitions(group));
    }

    let hidden = others.len().saturating_sub(MAX_OTHER_CAUSES);
    if hidden > 0 {
        text += &format!("and {hidden} more causes\n");
    }
    text
}

/// The start of the report, the story, and the files that are worth opening.
fn describe_in_detail(failure: &Failure) -> String {
    let Failed { report, files, story, .. } = &failure.runs;
    let mut text = format!("{}\n", failure.headline());
    for line in report.iter().skip(1).take(MAX_DETAIL_LINES) {
        text += &format!("  {line}\n");
    }
    let hidden = report.len().saturating_sub(1 + MAX_DETAIL_LINES);
    if hidden > 0 {
        text += &format!("  and {hidden} more lines, which the page shows\n");
    }

    // A file is listed as `page: /labs/target/lab/figure8_3c-1/run.html`.
    let is_shown = |file: &&String| matches!(file.split(':').next(), Some("history" | "page"));
    for line in story.iter().chain(files.iter().filter(is_shown)) {
        text += &format!("  {line}\n");
    }
    text
}

/// The other seeds and tests that have failed in the same way as the group's example.
fn describe_repetitions(group: &Group<'_>) -> String {
    let mut text = String::new();
    let seeds = &group.example().runs.seeds;
    if seeds.len() > 1 {
        text += &format!("  the same under {}\n", some_of(&seeds[1..]));
    }

    let names: Vec<&str> = group.failures[1..].iter().map(|other| other.test.as_str()).collect();
    let count = names.len();
    if count > 0 {
        let tests = if count == 1 { "test" } else { "tests" };
        let shown = names[..count.min(MAX_NAMED_TESTS)].join(", ");
        let more = if count > MAX_NAMED_TESTS { ", …" } else { "" };
        text += &format!("  the same in {count} more {tests}: {shown}{more}\n");
    }
    text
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
        Failure { test: test.to_owned(), runs: serde_json::from_value(json).unwrap() }
    }

    fn order(failures: &[Failure]) -> Vec<&str> {
        rank_causes(failures).iter().map(|group| group.example().test.as_str()).collect()
    }

    #[test]
    fn the_most_specific_failure_leads_with_its_story() {
        let mut failures =
            [("often", "x.rs:1"), ("too", "x.rs:1"), ("slow", "y.rs:2"), ("exact", "z.rs:3")]
                .map(|(test, at)| failure(test, at, &[1]));
        failures[2].runs.specificity = Specificity::Timeout;
        failures[3].runs.specificity = Specificity::Cause;
        failures[3].runs.story = vec!["how it happened:".to_owned()];
        assert_eq!(order(&failures), ["exact", "often", "slow"]);
        assert!(describe(&failures).contains("in task #0\n  how it happened:\n  page: /p\n"));
    }

    #[test]
    fn a_common_cause_leads_unless_it_is_a_timeout_or_a_lock_is_held() {
        let leading_test = |count, common_specificity, unusual_specificity| {
            let mut failures = vec![failure("common", "x.rs:1", &[1]); count];
            for failure in &mut failures {
                failure.runs.specificity = common_specificity;
            }
            failures.push(failure("unusual", "y.rs:2", &[1]));
            failures[count].runs.specificity = unusual_specificity;
            order(&failures)[0].to_owned()
        };
        assert_eq!(leading_test(COMMON_FACTOR, Specificity::Symptom, Specificity::Cause), "common");
        assert_eq!(
            leading_test(COMMON_FACTOR - 1, Specificity::Symptom, Specificity::Cause),
            "unusual"
        );
        assert_eq!(leading_test(17, Specificity::Timeout, Specificity::Symptom), "unusual");
        assert_eq!(leading_test(17, Specificity::Rule, Specificity::Lock), "unusual");
    }

    #[test]
    fn a_failure_without_a_story_gives_way_to_one_that_has() {
        let leading_test = |short_location, long_specificity, short_specificity| {
            let mut failures = vec![failure("long", "x.rs:1", &[1]); COMMON_FACTOR];
            for failure in &mut failures {
                failure.runs.specificity = long_specificity;
            }
            failures.push(failure("short", short_location, &[1]));
            failures[COMMON_FACTOR].runs.specificity = short_specificity;
            failures[COMMON_FACTOR].runs.story = vec!["how it happened:".to_owned()];
            order(&failures)[0].to_owned()
        };
        assert_eq!(leading_test("x.rs:1", Specificity::Rule, Specificity::Rule), "short");
        assert_eq!(leading_test("y.rs:2", Specificity::Cause, Specificity::Symptom), "short");
        assert_eq!(leading_test("y.rs:2", Specificity::Timeout, Specificity::Timeout), "short");
        assert_eq!(leading_test("y.rs:2", Specificity::Symptom, Specificity::Timeout), "long");
        assert_eq!(leading_test("y.rs:2", Specificity::Lock, Specificity::Cause), "long");
        assert_eq!(leading_test("y.rs:2", Specificity::Unwritten, Specificity::Cause), "long");
    }

    #[test]
    fn a_random_workload_gives_way_to_a_staged_test_with_a_story() {
        let leading_test = |staged_location, staged_specificity, story: &[&str]| {
            let mut failures = [
                failure("any_workload_4b", "x.rs:1", &[1]),
                failure("staged", staged_location, &[1]),
            ];
            failures[0].runs.specificity = Specificity::Cause;
            failures[0].runs.report.push("hint: is it saved?".to_owned());
            failures[0].runs.story = vec!["how it happened:".to_owned()];
            failures[1].runs.specificity = staged_specificity;
            failures[1].runs.story = story.iter().map(|line| (*line).to_owned()).collect();
            order(&failures)[0].to_owned()
        };
        assert_eq!(leading_test("x.rs:1", Specificity::Cause, &["how it happened:"]), "staged");
        assert_eq!(leading_test("y.rs:2", Specificity::Symptom, &["how it happened:"]), "staged");
        assert_eq!(
            leading_test("y.rs:2", Specificity::Timeout, &["how it happened:"]),
            "any_workload_4b"
        );
        assert_eq!(leading_test("y.rs:2", Specificity::Symptom, &[]), "any_workload_4b");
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
        for failure in &mut failures {
            failure.runs.specificity = Specificity::Unwritten;
        }
        failures[3].runs.files.clear();
        assert_eq!(order(&failures), ["basic_4a", "a_stall_4a"]);
    }

    #[test]
    fn of_equal_failures_the_one_with_a_hint_is_shown() {
        let mut failures = ["bare", "hinted", "last"].map(|test| failure(test, "x.rs:1", &[1]));
        failures[1].runs.report.push("hint: is it saved?".to_owned());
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
    }

    #[test]
    fn the_report_stays_short_with_many_causes() {
        let many: Vec<Failure> =
            (0..40).map(|number| failure("t", &format!("z.rs:{number}"), &[1])).collect();
        assert!(describe(&many).lines().count() < 12);
    }
}
