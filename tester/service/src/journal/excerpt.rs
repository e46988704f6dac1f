//! Writes the journal's part of a report, without knowing anything about the service.
//!
//! It starts from the *symptoms*: the call whose answer is not linearizable, or the calls that
//! tasks keep repeating when the run ends, which [`loops`] finds. [`causes`] then finds the
//! requests that have led to those answers. For a lock that is never released:
//!
//! ```text
//! in the last 5 s, the test has called only these, each shown when it first got its present …
//!   9.0000 s  the test to G0: query IsHeld → true, 60 times from then on
//! the last requests that changed an answer (*), and calls around them:
//!   1.2000 s  operator 1 to G0: Lock → ()
//!            * G0 would now answer query IsHeld with true
//!   1.3000 s  operator 1 to G0: Unlock → TimedOut, from a flaky clerk
//! ```
//!
//! The calls of the [`Recording`] must be sorted by time.

use std::collections::BTreeSet;

use labrt::sim;

use super::Recording;
use super::call::Seconds;
use super::causes::{self, MAX_CHANGES, Symptom};
use super::loops;

/// How many changes of an answer are shown for the most important loop, and for each other one.
const CHANGES_FOR_FIRST_LOOP: usize = 3;
const CHANGES_FOR_OTHER_LOOPS: usize = 1;

/// Times this close are equal. A history shifts its times by nanoseconds, to make them distinct.
const SAME_INSTANT: Seconds = 1e-6;

/// The lines about the answer that has made a history not linearizable at `illegal_at`.
pub(super) fn explain_wrong_answer(recording: Recording, illegal_at: Seconds) -> Vec<String> {
    // With one group no data moves, so the story of the failure says enough.
    let has_several_groups = recording.machines.len() > 1;
    let illegal_call = recording
        .calls
        .iter()
        .rposition(|call| call.is_from_client() && (call.ended - illegal_at).abs() < SAME_INSTANT);

    let symptoms = match illegal_call {
        Some(call) if has_several_groups => vec![Symptom { call, max_changes: MAX_CHANGES }],
        _ => Vec::new(),
    };
    describe_causes(recording, symptoms)
}

/// The lines about the tasks that go round in circles when a run fails at `end`.
pub(super) fn explain_stuck_run(recording: Recording, end: Seconds) -> Vec<String> {
    let calls = &recording.calls;
    let mut lines = Vec::new();
    let mut symptoms = Vec::new();
    let mut explained_requests = BTreeSet::new();
    for (rank, task) in loops::find(&recording, end).iter().enumerate() {
        lines.extend(task.describe(calls));

        // Several tasks may wait for the same answer to change, and one explanation serves all.
        let max_changes = if rank == 0 { CHANGES_FOR_FIRST_LOOP } else { CHANGES_FOR_OTHER_LOOPS };
        for call in task.unchanging_calls() {
            let is_new = explained_requests.insert(calls[call].repeat_key());
            if is_new {
                symptoms.push(Symptom { call, max_changes });
            }
        }
    }

    lines.extend(describe_causes(recording, symptoms));
    lines
}

/// Lists the calls behind these symptoms. The search executes the service's code on requests and
/// states that may never have met, so it may panic or block. It therefore runs in a simulation of
/// its own, and the report does without these lines if that fails.
fn describe_causes(recording: Recording, symptoms: Vec<Symptom>) -> Vec<String> {
    const ANY_SEED: u64 = 1;

    let Recording { calls, machines, .. } = recording;
    let search = sim::run(sim::Config::new(ANY_SEED), move || {
        let mut lines = Vec::new();
        for (index, notes) in causes::find(&calls, machines, &symptoms) {
            lines.push(format!("  {}", calls[index]));
            lines.extend(notes.iter().map(|note| format!("           * {note}")));
        }
        lines
    });

    let mut lines = search.result.unwrap_or_default();
    if !lines.is_empty() {
        let heading = "the last requests that changed an answer (*), and calls around them:";
        lines.insert(0, heading.to_owned());
    }
    lines
}
