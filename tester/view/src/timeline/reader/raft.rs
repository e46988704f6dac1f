//! Adds the events of Raft servers to a timeline.
//!
//! | event | becomes |
//! |---|---|
//! | a whole state, or only a term and a role | a [`ServerState`] |
//! | new entries; an applied index | a change of the log; a [`Sample`] |
//! | a save, a snapshot, a kill or new members | a marker |
//! | a message | the text of a call: see `rpc.rs` |
//! | a checker's complaint | the timeline's [`Violation`] |

use events::raft::{Change, State, What};
use events::{Raft, Record};

use super::{Reader, task_of};
use crate::members::NodeKind;
use crate::time::Nanos;
use crate::timeline::{Lane, MarkerKind, Sample, ServerState, TextId, Violation};

impl Reader {
    /// Adds an event of a Raft server, or a checker's event about one.
    pub(super) fn on_raft(&mut self, record: &Record, event: &Raft) {
        if let What::Violation { rule, index } = &event.what {
            self.on_violation(record, event.server, rule, *index);
            return;
        }
        let Some(lane) = self.timeline.ensure_lane(record.about()) else { return };
        let time = record.t;

        match &event.what {
            What::State { state, change } => {
                // The page generates the lines about indexes itself.
                let text = match change {
                    Change::Commit | Change::Log { .. } => None,
                    _ => Some(self.intern_text(&event.what)),
                };
                self.servers_with_indexes.insert(lane);
                self.add_state(record, lane, *state, text);
            }
            // A test's poll adds nothing to the whole states that a server shows.
            What::Reported { .. } if self.servers_with_indexes.contains(&lane) => {}
            &What::Reported { term, role } => {
                let text = self.intern_text(&event.what);
                self.add_state(record, lane, State { term, role, ..State::default() }, Some(text));
            }
            What::Entries { first, entries } => self.timeline.logs.add(lane, time, *first, entries),
            What::Applied { index } => {
                self.timeline.applied_indexes.push(Sample { lane, time, value: *index });
            }
            What::Sent { message, .. } => self.on_raft_request(task_of(record), lane, message),
            What::Received { from, reply } => {
                self.on_raft_reply(task_of(record), lane, *from, reply);
            }
            other => match self.marker_kind(lane, time, other) {
                Some(kind) => self.add_marker(Some(lane), time, kind, other),
                None => self.add_log_line(record),
            },
        }
    }

    /// The marker that an event gets, if any.
    fn marker_kind(&self, lane: Lane, time: Nanos, event: &What) -> Option<MarkerKind> {
        match event {
            What::Saved { .. } => Some(MarkerKind::SaveState),
            What::SavedSnapshot { .. } => Some(MarkerKind::SaveSnapshot),
            What::InstalledSnapshot { .. } => Some(MarkerKind::InstallSnapshot),
            What::Members { .. } => Some(MarkerKind::ChangeMembers),
            What::Killed if !self.is_part_of_outage(lane, time) => Some(MarkerKind::Kill),
            _ => None,
        }
    }

    /// Whether a kill at `time` belongs to a shutdown or a crash. These kill Raft too, perhaps only
    /// at the instant of the next start.
    fn is_part_of_outage(&self, lane: Lane, time: Nanos) -> bool {
        self.timeline.is_down(lane, time) || self.timeline.last_start(lane, time) == Some(time)
    }

    /// Appends a state, and links it to the server's previous one.
    fn add_state(&mut self, record: &Record, lane: Lane, state: State, text: Option<TextId>) {
        let previous = self.latest_states.insert(lane, self.timeline.states.len());
        self.timeline.states.push(ServerState {
            lane,
            time: record.t,
            term: state.term,
            role: state.role,
            vote: state.vote,
            has_indexes: self.servers_with_indexes.contains(&lane),
            base: state.base,
            last: state.last,
            commit: state.commit,
            task: record.number,
            text,
            previous,
        });
    }

    /// Records the first violation. A checker may run in a task of the test, or of another server
    /// of the group. So the server is found by its number, and the task's node only determines the
    /// group.
    fn on_violation(&mut self, record: &Record, server: u32, rule: &str, index: Option<u64>) {
        let timeline = &mut self.timeline;
        if timeline.violation.is_some() {
            return;
        }

        let group = timeline.group_of(timeline.lanes.find(record.about())).unwrap_or(0);
        let culprit = NodeKind::Server { group, number: server.into() };
        let lane = timeline.lanes.ids().find(|&lane| timeline.kind(lane) == culprit);
        timeline.violation = lane.map(|lane| Violation::new(lane, record.t, rule, index));
    }
}
