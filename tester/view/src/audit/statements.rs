//! What the report of a failed run says, together with what its servers have really done.
//!
//! The *gallery* is the tool that plants known bugs and runs the tests on them. It compares the two
//! to find false statements in reports (`maintenance/xtask/src/gallery/claims.rs`).
//!
//! ```text
//! sentence     at 1.48 s: "S2 becomes leader of T3; its log ends with entry 1 of T1"
//! real state   server-0-2 from 1.48 s on: term 3, role "leader", log [0@T0, 1@T1]
//! ```
//!
//! The test and the gallery are different processes, so these types are the format of a file.

use std::collections::{BTreeMap, BTreeSet};

use events::Record;
use events::raft::Position;
use serde::{Deserialize, Serialize};

use super::shortened_timeline;
use crate::Run;
use crate::explain::{Evidence, Explanation, MAX_LOG_COLUMNS, Step};
use crate::time::Nanos;
use crate::timeline::Timeline;

/// The file with the [`Statements`] in the folder of a run.
pub const AUDIT_FILE: &str = "audit.json";

/// A story is told from all events before the failure, from the last quarter of them, and from the
/// last thirty-second, because a report must stay true however much its trace has lost.
const TRACE_DIVISORS: [usize; 3] = [1, 4, 32];

/// The state of a Raft server after one of its steps. It does not come from the trace.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RealState {
    pub term: u64,
    /// In the words of a report; `stopped` if the server does not run.
    pub role: String,
    pub commit: u64,
    /// The last entry of the snapshot, and then the last entry of each term in the log.
    pub log: Vec<Position>,
    /// Whether there is a snapshot on its disk.
    pub has_snapshot: bool,
}

impl RealState {
    /// Sets the log to the entries with these terms, which follow a snapshot up to `base`.
    pub fn set_log(&mut self, base: Position, terms: impl Iterator<Item = u64>) {
        self.log = vec![base];
        for (index, term) in (base.index.saturating_add(1)..=u64::MAX).zip(terms) {
            // This entry takes the place of the previous one of its term.
            self.log.pop_if(|last| last.term == term && *last != base);
            self.log.push(Position { index, term });
        }
    }
}

/// The states of each server with their times in nanoseconds, by the name of its node.
pub type RealStates = BTreeMap<String, Vec<(u64, RealState)>>;

/// A line of a report. Times are in nanoseconds.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Sentence {
    pub t: u64,
    pub text: String,
    /// The node that the line is about, if there is one.
    pub node: String,
    /// If the line is about an RPC, this is `(sender, [sent, arrived, ended])`. The sender has its
    /// name in reports, such as `S1`, and a time is `None` if the call never got that far.
    pub call: Option<(String, [Option<u64>; 3])>,
    /// The time at which the story ends.
    pub end: u64,
}

impl Sentence {
    /// The sentence for a step of a story that lasts until `end`.
    fn of_step(timeline: &Timeline, step: Step, end: Nanos) -> Sentence {
        let call = timeline.calls_until(step.t).iter().rfind(|call| Some(call.number) == step.call);
        let call = call
            .map(|call| (timeline.name(call.from), [Some(call.sent), call.arrived, call.ended]));
        let node = step.nodes.into_iter().next().unwrap_or_default();
        Sentence { t: step.t, text: step.text, node, call, end }
    }
}

/// All that the gallery needs to check the report of one run.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Statements {
    pub sentences: BTreeSet<Sentence>,
    /// The group and the node of each server, by its name in reports.
    pub servers: BTreeMap<String, (u64, String)>,
    pub states: RealStates,
    /// Whether the servers were sampled, which is how reports see a student's Raft.
    pub is_sampled: bool,
}

impl Statements {
    /// Adds the story and the picture of the logs for a trace that lacks `missing` events, and for
    /// two traces that have lost most of the others as well.
    pub fn add_stories(
        &mut self,
        records: &[Record],
        missing: u64,
        run: &Run,
        evidence: &Evidence,
    ) {
        let failed_at = run.time_of_interest().unwrap_or(Nanos::MAX);
        let events_until_failure = records.partition_point(|record| record.t <= failed_at);

        for divisor in TRACE_DIVISORS {
            let kept = events_until_failure / divisor;
            let lost = events_until_failure - kept;
            let mut timeline = shortened_timeline(records, lost);
            timeline.missing_events += missing;
            timeline.add_histories(run);

            self.add_servers(&timeline);
            self.add_explanation(&timeline, timeline.explain(run, evidence));
        }
    }

    /// Records which node each name in the sentences stands for.
    fn add_servers(&mut self, timeline: &Timeline) {
        for lane in timeline.lanes.ids() {
            if let Some(group) = timeline.group_of(lane) {
                self.servers.insert(timeline.name(lane), (group, timeline.lanes[lane].to_owned()));
            }
        }
    }

    /// Adds a sentence for each step, for each row in the picture of the logs, and for the clue.
    fn add_explanation(&mut self, timeline: &Timeline, explanation: Explanation) {
        let Some(story) = explanation.story else { return };
        let end = story.steps.last().expect("a story ends with its failure").t;

        for step in story.steps {
            self.sentences.insert(Sentence::of_step(timeline, step, end));
        }
        if let Some(group) = story.group {
            for text in timeline.logs(group, end, story.index, MAX_LOG_COLUMNS).sentences() {
                self.sentences.insert(Sentence { t: end, text, end, ..Sentence::default() });
            }
        }
        if let Some(text) = explanation.clue {
            self.sentences.insert(Sentence { t: timeline.end, text, end, ..Sentence::default() });
        }
    }
}
