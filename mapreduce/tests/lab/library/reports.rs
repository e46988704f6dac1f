//! The report of a failed job tells what the workers have done.
//!
//! These tests record events in a [`Story`] by hand, and compare the [`Facts`] that it contributes
//! to a report. It lists the most relevant steps first, and among equals the latest.

use std::time::Duration;

use labrt::Node;
use tester::verdicts::Backend;
use tester::{Facts, TestOptions, assert_eq};

use crate::story::{Event, Story};

/// This is enough for all executions, so any that is left out was judged to be irrelevant.
const MAX_STEPS: usize = 4;

/// Runs `body` in the simulator. Without random pauses, all times are exact.
fn simulate(body: fn()) {
    let seed = 1;
    let outcome =
        tester::verdicts::run(Backend::Sim, seed, &TestOptions::default().without_pauses(), body);
    assert!(outcome.verdict.is_pass(), "{}", outcome.verdict.report());
}

/// Waits for a second, and then records the `events` as those of `worker`.
fn record_next_second(story: &Story, worker: &str, events: impl IntoIterator<Item = Event>) {
    labrt::sleep(Duration::from_secs(1));
    Node::new(worker).enter(|| {
        for event in events {
            story.record(event);
        }
    });
}

fn maps(file: &str) -> Event {
    Event::Maps(file.to_owned())
}

fn reduces(key: &str) -> Event {
    Event::Reduces(key.to_owned())
}

/// The story leaves out an ordinary task and whatever a worker does after its crash, and treats
/// successive calls of `reduce` as one task.
#[test]
fn a_story_shows_the_tasks_that_were_repeated_or_not_finished() {
    simulate(|| {
        let story = Story::default();
        record_next_second(&story, "a", [maps("usual"), Event::MapReturns]);
        record_next_second(&story, "b", [maps("x"), Event::Crashes, Event::MapReturns]);
        record_next_second(&story, "c", [maps("x"), Event::MapReturns]);
        record_next_second(&story, "d", [reduces("k"), reduces("l")]);

        let repeated =
            "c begins the map task of x (execution 2 of this task); map returns at 3.0000 s";
        let crashed = "b begins the map task of x; it crashes at 2.0000 s; map has not returned";
        let unfinished = "d begins the reduce task with the key \"k\"; it has no output";
        let expected = Facts::default()
            .step(Duration::from_secs(3), ["c"], repeated)
            .step(Duration::from_secs(2), ["b"], crashed)
            .step(Duration::from_secs(4), ["d"], unfinished);
        assert_eq!(story.facts(MAX_STEPS), expected);
    });
}

/// A late report often confuses a coordinator, so the story asks for the stalled worker's next RPC.
#[test]
fn a_story_shows_the_report_of_a_worker_that_was_replaced() {
    simulate(|| {
        let story = Story::default();
        record_next_second(&story, "a", [maps("x"), Event::StallsUntilReduce]);
        record_next_second(&story, "b", [maps("x"), Event::MapReturns]);
        record_next_second(&story, "a", [Event::MapReturns]);

        let repeated =
            "b begins the map task of x (execution 2 of this task); map returns at 2.0000 s";
        let stalled =
            "a begins the map task of x; it stalls until the reduce phase; map returns at 3.0000 s";
        let expected = Facts::default()
            .next_call(Duration::from_secs(3), "a")
            .step(Duration::from_secs(2), ["b"], repeated)
            .step(Duration::from_secs(1), ["a"], stalled);
        assert_eq!(story.facts(MAX_STEPS), expected);
    });
}

#[test]
fn a_late_report_is_suspected_only_once_its_worker_has_finished() {
    simulate(|| {
        let story = Story::default();
        let hint = || story.hint_for_missing_output().unwrap_or_default();
        record_next_second(&story, "a", [maps("x"), Event::StallsUntilReduce]);
        record_next_second(&story, "b", [maps("x"), Event::MapReturns]);
        record_next_second(&story, "b", [reduces("k"), Event::Stalls(Duration::from_secs(3))]);
        assert_eq!(hint(), "");

        record_next_second(&story, "a", [Event::MapReturns]);
        assert!(hint().contains("late report of a map task"), "{}", hint());

        let publishes = Event::Publishes("mr-out-0".to_owned());
        record_next_second(&story, "a", [reduces("k"), publishes.clone()]);
        record_next_second(&story, "b", [publishes]);
        assert!(hint().contains("reported twice"), "{}", hint());
    });
}
