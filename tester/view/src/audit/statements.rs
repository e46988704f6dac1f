//! What the report of a failed run says, together with what its servers have really done. The
//! gallery compares the two (`grading/staff/src/gallery/claims.rs`).

use std::collections::{BTreeMap, BTreeSet};

use events::Record;
use events::raft::Position;
use serde::{Deserialize, Serialize};

use crate::Run;
use crate::explain::{COLUMNS, Evidence, Step};

/// The file with the [`Statements`] in the folder of a run.
pub const AUDIT_FILE: &str = "audit.json";

/// The state of a Raft server after one of its steps. It does not come from the trace.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RealState {
    pub term: u64,
    /// In the words of a report; `stopped` if the server does not run.
    pub role: String,
    pub commit: u64,
    /// The last entry of the snapshot, and then the last entry of each term in the log.
    pub log: Vec<Position>,
    pub has_snapshot: bool,
}

impl RealState {
    /// Sets the log to the entries with these terms, which follow a snapshot up to `base`.
    pub fn set_log(&mut self, base: Position, terms: impl Iterator<Item = u64>) {
        self.log = vec![base];
        for (index, term) in (base.index.saturating_add(1)..=u64::MAX).zip(terms) {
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
    /// If the line is about an RPC: its sender, and when it was sent, arrived and ended.
    pub call: Option<(String, [Option<u64>; 3])>,
    /// The time at which the story ends.
    pub end: u64,
}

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
    pub fn add_stories(&mut self, records: &[Record], missing: u64, run: &Run, of: &Evidence) {
        let end = run.focus.or(run.failure.as_ref().map(|it| it.t)).unwrap_or(u64::MAX);
        let events = records.partition_point(|it| it.t <= end);
        for lost in [0, events - events / 4, events - events / 32] {
            let mut timeline = super::shortened(records, lost);
            timeline.missing += missing;
            timeline.add_histories(run);
            let nodes = &timeline.lanes.texts;
            for (lane, node) in nodes.iter().enumerate() {
                let server = timeline.group_of(lane).map(|group| (group, node.clone()));
                self.servers.extend(server.map(|server| (timeline.short(lane), server)));
            }
            let explanation = timeline.explain(run, of);
            let Some(story) = explanation.story else { continue };
            let end = story.steps.last().map_or(end, |last| last.t);
            let logs = story.group.map(|group| timeline.logs(group, end, story.index, COLUMNS));
            let rows = logs.iter().flat_map(|logs| logs.sentences());
            let rows = rows.map(|text| Step::new(end, Vec::new(), text));
            let clue = explanation.clue.map(|text| Step::new(timeline.end, Vec::new(), text));
            for Step { t, nodes: named, text, call } in
                story.steps.into_iter().chain(rows).chain(clue)
            {
                let call = timeline.calls_until(t).iter().rfind(|it| Some(it.number) == call);
                let call =
                    call.map(|it| (timeline.name(it.from), [Some(it.sent), it.arrived, it.ended]));
                let node = named.into_iter().next().unwrap_or_default();
                self.sentences.insert(Sentence { t, text, node, call, end });
            }
        }
    }
}
