//! Writes the items of a timeline as [rows](super::rows), the compact JSON arrays that the scripts
//! of a run's HTML page read. That page shows each node as a horizontal *lane*.
//!
//! The page numbers lanes and texts differently from the timeline. Its lanes are sorted, and it has
//! only those texts that its rows use:
//!
//! ```text
//!           timeline                           page
//! lanes     client-0, server-0-1, server-0-0   server-0-0, server-0-1, client-0
//! texts     all 90,000 of the trace            the 2,000 near the failure, escaped and shortened
//! ```

use events::raft::Role;

use super::rows::{
    ABSENT, CallRow, ConfigurationRow, FailureRow, LaneRow, LineRow, MarkerRow, NoteRow,
    OperationRow, SampleRow, StallRow, StateRow,
};
use crate::Failure;
use crate::annotation::Kind;
use crate::members::NodeKind;
use crate::text::{escaped, one_line};
use crate::time::Nanos;
use crate::timeline::{Call, Id as _, Lane, Note, Sample, TextId, Timeline};

/// A longer text loses its end.
const MAX_TEXT_BYTES: usize = 400;
/// Clerks without a known client are sorted as if they were clients with numbers from here on,
/// which puts them after all real clients.
const FIRST_CLERK_NUMBER: u64 = 1 << 32;

/// Translates the lanes and texts of a timeline to their positions on the page.
pub(super) struct Encoder<'a> {
    timeline: &'a Timeline,
    /// The lanes from top to bottom.
    sorted_lanes: Vec<Lane>,
    /// For each lane of the timeline, its position in `sorted_lanes`.
    lane_positions: Vec<usize>,
    /// The texts that rows have used so far.
    texts: Vec<String>,
    /// For each text of the timeline, its position in `texts` if it has one yet.
    text_positions: Vec<Option<usize>>,
}

impl<'a> Encoder<'a> {
    /// Sorts the lanes: servers, then clients, then other nodes.
    pub(super) fn new(timeline: &'a Timeline) -> Encoder<'a> {
        let mut sorted_lanes: Vec<Lane> = timeline.lanes.ids().collect();
        sorted_lanes.sort_by_key(|&lane| (kind_on_page(timeline, lane), &timeline.lanes[lane]));

        let mut lane_positions = vec![0; sorted_lanes.len()];
        for (position, lane) in sorted_lanes.iter().enumerate() {
            lane_positions[lane.index()] = position;
        }

        let text_positions = vec![None; timeline.texts.strings().len()];
        Encoder { timeline, sorted_lanes, lane_positions, texts: Vec::new(), text_positions }
    }

    /// The texts that the encoded rows refer to.
    pub(super) fn into_texts(self) -> Vec<String> {
        self.texts
    }

    /// The position of a lane on the page, from the top.
    pub(super) fn position(&self, lane: Lane) -> usize {
        self.lane_positions[lane.index()]
    }

    fn optional_position(&self, lane: Option<Lane>) -> i64 {
        lane.map_or(ABSENT, |lane| self.position(lane) as i64)
    }

    /// Adds a text to the page if it is new there, and returns its position.
    fn add_text(&mut self, text: TextId) -> usize {
        if let Some(position) = self.text_positions[text.index()] {
            return position;
        }

        let position = self.texts.len();
        self.texts.push(page_text(&self.timeline.texts[text]));
        self.text_positions[text.index()] = Some(position);
        position
    }

    fn add_optional_text(&mut self, text: Option<TextId>) -> i64 {
        text.map_or(ABSENT, |text| self.add_text(text) as i64)
    }

    pub(super) fn encode_lanes(&self) -> Vec<LaneRow> {
        let rows = self.sorted_lanes.iter().map(|&lane| LaneRow {
            name: self.timeline.lanes[lane].to_owned(),
            short_name: one_line(&self.timeline.name(lane)),
            kind: kind_code(kind_on_page(self.timeline, lane)),
        });
        rows.collect()
    }

    pub(super) fn encode_calls(&mut self) -> Vec<CallRow> {
        let mut clock = Clock::default();
        let mut rows = Vec::new();
        for call in &self.timeline.calls {
            rows.push(CallRow {
                from: self.optional_position(call.from),
                to: self.optional_position(call.to),
                method: call.method.index(),
                flags: call_flags(call),
                number: call.number,
                bytes: call.request_bytes,
                delay: clock.advance_to(call.sent),
                transit_time: time_between(Some(call.sent), call.arrived),
                handling_time: time_between(call.arrived, call.handled),
                total_time: time_between(Some(call.sent), call.ended),
                outcome: call.outcome as u8,
                handler_task: call.handler_task,
                request: self.add_optional_text(call.request),
                reply: self.add_optional_text(call.reply),
            });
        }
        rows
    }

    pub(super) fn encode_states(&mut self) -> Vec<StateRow> {
        let mut clock = Clock::default();
        let mut rows = Vec::new();
        for state in &self.timeline.states {
            rows.push(StateRow {
                lane: self.position(state.lane),
                delay: clock.advance_to(state.time),
                term: state.term,
                role: role_code(state.role),
                last: state.has_indexes.then_some(state.last.index),
                commit: state.has_indexes.then_some(state.commit),
                base: state.has_indexes.then_some(state.base.index),
                task: state.task,
                text: self.add_optional_text(state.text),
            });
        }
        rows
    }

    pub(super) fn encode_markers(&mut self) -> Vec<MarkerRow> {
        let mut clock = Clock::default();
        let mut rows = Vec::new();
        for marker in &self.timeline.markers {
            rows.push(MarkerRow {
                lane: self.optional_position(marker.lane),
                delay: clock.advance_to(marker.time),
                kind: marker.kind as u8,
                text: self.add_text(marker.text),
            });
        }
        rows
    }

    pub(super) fn encode_log_lines(&mut self) -> Vec<LineRow> {
        let rows = self.timeline.log_lines.iter().map(|line| LineRow {
            lane: self.optional_position(line.lane),
            time: line.time,
            target: line.target.index(),
            text: self.add_text(line.text),
        });
        rows.collect()
    }

    pub(super) fn encode_stalls(&mut self) -> Vec<StallRow> {
        let rows = self.timeline.stalls.iter().map(|stall| StallRow {
            lane: self.position(stall.lane),
            start: stall.start,
            end: stall.end,
            text: self.add_text(stall.text),
        });
        rows.collect()
    }

    pub(super) fn encode_operations(&mut self) -> Vec<OperationRow> {
        let rows = self.timeline.operations.iter().map(|operation| OperationRow {
            lane: self.position(operation.lane),
            called: operation.called,
            returned: operation.returned.map_or(ABSENT, |time| time as i64),
            request: self.add_text(operation.request),
            answer: self.add_text(operation.answer),
            kind: u8::from(operation.is_write),
            has_failed: operation.has_failed,
            is_contradictory: operation.is_contradictory,
        });
        rows.collect()
    }

    pub(super) fn encode_samples(&self, samples: &[Sample]) -> Vec<SampleRow> {
        let rows = samples.iter().map(|sample| SampleRow {
            lane: self.position(sample.lane),
            time: sample.time,
            value: sample.value,
        });
        rows.collect()
    }

    /// Unlike other samples, these have delays instead of times.
    pub(super) fn encode_applied_indexes(&self) -> Vec<SampleRow> {
        let mut clock = Clock::default();
        let mut rows = self.encode_samples(&self.timeline.applied_indexes);
        for row in &mut rows {
            row.time = clock.advance_to(row.time);
        }
        rows
    }

    pub(super) fn encode_configurations(&self) -> Vec<ConfigurationRow> {
        let rows = self.timeline.configurations.iter().map(|configuration| ConfigurationRow {
            time: configuration.time,
            number: configuration.number,
            owners: configuration.owners.clone(),
        });
        rows.collect()
    }

    pub(super) fn encode_failure(&self, failure: &Failure) -> FailureRow {
        let lane = self.optional_position(self.timeline.lanes.find(&failure.node));
        FailureRow { time: failure.t, lane, text: escaped(&failure.what) }
    }
}

/// The row of a note. It needs no [`Encoder`], because it has no lane and carries its own texts.
pub(super) fn encode_note(note: &Note) -> NoteRow {
    NoteRow {
        heading: note.row.heading(),
        start: note.start,
        end: note.end.map_or(ABSENT, |end| end as i64),
        label: page_text(&note.text),
        details: page_text(&note.details),
        colour: match note.kind {
            Kind::Success => "good",
            Kind::Failure => "bad",
            Kind::Fault => "fault",
            Kind::Neutral => "neutral",
            Kind::Info | Kind::User => "info",
        },
        is_fault: note.kind == Kind::Fault,
    }
}

/// A text without control characters, and of limited length.
pub(super) fn page_text(text: &str) -> String {
    let mut text = escaped(text);
    if text.len() > MAX_TEXT_BYTES {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
        text.push('…');
    }
    text
}

/// The kind of a lane. A clerk whose client is unknown counts as a client after the real ones.
fn kind_on_page(timeline: &Timeline, lane: Lane) -> NodeKind {
    match timeline.clerk_without_client(lane) {
        Some(clerk) => NodeKind::Client(FIRST_CLERK_NUMBER + clerk.unsigned_abs()),
        None => timeline.kind(lane),
    }
}

/// The number by which the page's scripts know a kind of node.
fn kind_code(kind: NodeKind) -> u8 {
    match kind {
        NodeKind::Server { .. } => 0,
        NodeKind::Client(_) => 1,
        NodeKind::Other => 2,
    }
}

/// The number by which the page's scripts know a role.
fn role_code(role: Role) -> u8 {
    match role {
        Role::Follower => 0,
        Role::Candidate => 1,
        Role::Leader => 2,
        Role::PreCandidate => 3,
    }
}

/// Packs four properties of a call into [`CallRow::flags`], in the order that the scripts expect.
fn call_flags(call: &Call) -> u8 {
    u8::from(call.is_request_lost)
        | (u8::from(call.is_unreachable) << 1)
        | (u8::from(call.is_heartbeat) << 2)
        | (u8::from(call.is_futile) << 3)
}

/// The time from `start` to `end`, or [`ABSENT`] if either has not happened.
fn time_between(start: Option<Nanos>, end: Option<Nanos>) -> i64 {
    start.zip(end).map_or(ABSENT, |(start, end)| end.saturating_sub(start) as i64)
}

/// Turns the ascending times of a list into the delays between them.
#[derive(Default)]
struct Clock {
    now: Nanos,
}

impl Clock {
    /// Moves on to `time`, and returns how much has passed.
    fn advance_to(&mut self, time: Nanos) -> Nanos {
        let delay = time - self.now;
        self.now = time;
        delay
    }
}
