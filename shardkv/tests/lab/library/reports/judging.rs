//! Runs a scenario that is meant to fail, and returns the report that a student would see.

use runner::{Judgement, Mode};
use tester::TestOptions;

use crate::harness::Fixture;

/// What happens in a run, which begins with all shards in group 1.
pub type Scenario = fn(&Fixture);

/// The report and the story that a failing scenario gets at once. Producing them has a budget, so
/// the story of a long run is made only from a part of its trace.
pub fn first_report(name: &str, scenario: Scenario) -> String {
    let failure = judge(name, Mode::Once, scenario).failures.remove(0);
    [failure.report, failure.story].concat().join("\n")
}

/// The report of a replay, which has no such budget.
pub fn replayed_report(name: &str, scenario: Scenario) -> String {
    judge(name, Mode::Replay { expect: None }, scenario).text
}

/// Runs a scenario under a fixed seed, as if it were a lab test with this name.
fn judge(name: &str, mode: Mode, scenario: Scenario) -> Judgement {
    let mut settings = runner::Settings::default();
    settings.seed = Some(1);
    settings.mode = mode;

    let test = runner::TestId::new(name, "shardkv");
    let body = move || scenario(&Fixture::new("Test: a report"));
    runner::judge(&test, &TestOptions::default(), &settings, body)
}

/// Checks that the report contains these phrases in this order.
#[track_caller]
pub fn assert_in_order(report: &str, phrases: &[&str]) {
    let mut rest = report;
    for phrase in phrases {
        let Some((_, after)) = rest.split_once(phrase) else {
            panic!("{phrase:?} is missing or misplaced in\n{report}");
        };
        rest = after;
    }
}
