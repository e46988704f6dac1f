//! Tests the work that follows a failure, in which the runner repeats the run: once to write its
//! log, and then to *shrink* its input, that is, to search for a smaller one that still fails.
//!
//! All of this shares one budget, which counts steps instead of time (`src/budget.rs`). The run
//! that writes the log also *polls*: it calls the test's callbacks between its steps, so that they
//! can record broken rules.

use std::time::Duration;

use runner::{Judgement, TestId, TestOptions};

use super::settings::settings;

/// Judges a body as the test `name`, with these `LAB_*` variables.
fn judge(
    name: &str,
    variables: &[(&str, &str)],
    body: impl Fn() + Send + Sync + 'static,
) -> Judgement {
    let settings = settings(variables).expect("valid variables");
    runner::judge(&TestId::new(name, "runner"), &TestOptions::default(), &settings, body)
}

/// The log that the test `name` has written for the default seed.
fn read_log(name: &str) -> String {
    std::fs::read_to_string(runner::folder_of(name, "1").join("log.txt")).unwrap()
}

/// Makes the current run expensive to repeat: each message costs 18 of a report's 4,000,000 steps.
fn send_messages(count: usize) {
    for _ in 0..count {
        labrt::sim::message("load", &[]);
    }
}

/// A run with more events than the budget allows keeps the last ones. A replay writes them all.
#[test]
fn the_work_after_a_failure_has_one_budget_and_says_when_it_runs_out() {
    const EVENTS: usize = 12_000;
    let body = || {
        send_messages(100_000); // repeating these takes most of the budget
        for _ in 0..EVENTS {
            labrt::events::emit(|| labrt::events::Fault::DropsReply);
        }
        runner::fatal!("a check");
    };

    // The log has the minimum of 10,000 events, and a line about the missing ones.
    let report = judge("chatty", &[], body).text;
    let notice = "\n  out of budget: the log has only events 2001 to 12000 of 12000 (LAB_REPLAY=1";
    assert!(report.contains(notice), "{report}");
    assert_eq!(read_log("chatty").lines().count(), 1 + 10_000);

    let report = judge("chatty", &[("LAB_REPLAY", "1")], body).text;
    assert!(!report.contains("out of budget"), "{report}");
    assert_eq!(read_log("chatty").lines().count(), EVENTS);
}

/// A plan that fails however small it gets.
#[derive(Clone, Default)]
struct Endless {
    package: String,
    test: String,
    seed: u64,
    fails: String,
}

impl runner::Shrinkable for Endless {
    const SEEDS: u64 = 1;

    fn label(&mut self) -> runner::Label<'_> {
        let Endless { package, test, seed, fails } = self;
        runner::Label { package, test, seed, fails }
    }

    fn to_input(&self) -> String {
        String::new()
    }

    fn shrink(mut self, mut fails: impl FnMut(&Endless) -> Option<Endless>) -> Endless {
        while let Some(smaller) = fails(&self) {
            self = smaller;
        }
        self
    }
}

#[test]
fn shrinking_ends_after_the_same_number_of_runs_on_every_machine() {
    let judged = judge("endless", &[], || {
        runner::current().on_failure(|failed| {
            vec![format!("runs: {:?}", failed.shrink_and_save(Endless::default()).runs)]
        });
        send_messages(50_000);
        runner::fatal!("a check");
    });

    // A run costs 0.9 million steps and the traced one twice that, so three more use up the rest.
    let report = &judged.failures[0].report;
    assert!(report[2].starts_with("out of budget: shrinking stopped early"), "{report:?}");
    assert_eq!(report[3], "runs: Some(3)");
}

/// Fails a run whose polls record a finding and then call `poll`. Returns the report's first line.
fn fail_with_polling(name: &str, poll: fn() -> bool) -> String {
    let judged = judge(name, &[], move || {
        labrt::sim::look_between_steps(move |_| {
            runner::current().record_finding(&runner::Finding::new("a rule", "is broken"));
            poll()
        });
        labrt::sleep(Duration::from_millis(1));
        runner::fatal!("a check");
    });
    assert!(!judged.text.contains("NOT REPEATABLE"), "{}", judged.text);
    judged.failures[0].report[0].clone()
}

#[test]
fn polling_in_the_second_run_adds_findings_to_the_report() {
    let line = fail_with_polling("looks_read", || true);
    assert!(line.contains("is broken; this breaks the rule"), "{line}");
    assert!(read_log("looks_read").contains("is broken"));
}

#[test]
fn polling_is_left_out_if_it_changes_the_run() {
    // A random draw enters the trace hash.
    let line = fail_with_polling("looks_draw", || labrt::random_u64() > 0);
    assert!(!line.contains("is broken; this breaks the rule"), "{line}");
    assert!(!read_log("looks_draw").contains("is broken"));
}
