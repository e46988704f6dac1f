//! Turns a timeline into the JSON for the scripts of `run.html`, the *page* that shows each node of
//! a run as a horizontal *lane*.
//!
//! ```text
//! {"title":"persist3_3c, seed 1","lanes":[["server-0-0","S0",0],…],"texts":["T1 becomes …",…],
//!  "states":[[0,367000000,1,1,0,0,0,14,0],…],"calls":[…],"end":1550318000,…}
//! ```
//!
//! First, `opening.rs` chooses what the reader sees when the page opens. Then `window.rs` cuts a
//! long run down to the part around its failure. Finally, `encoder.rs` and `entries.rs` write what
//! is left as compact rows, whose format is in `rows.rs`.

mod encoder;
mod entries;
mod opening;
mod rows;
mod window;

use serde::Serialize;

use self::encoder::Encoder;
use self::entries::LogRows;
use self::opening::Opening;
use self::rows::{
    CallRow, ConfigurationRow, FailureRow, LaneRow, LineRow, MarkerRow, NoteRow, OperationRow,
    SampleRow, StallRow, StateRow, Window,
};
use crate::Run;
use crate::annotation::Kind;
use crate::explain::Story;
use crate::text::{escaped, one_line};
use crate::time::Nanos;
use crate::timeline::{Note, Row, Timeline};

/// The data of a page. The page's scripts read these fields by name.
#[derive(Serialize)]
struct Data<'a> {
    title: String,
    verdict: &'a str,
    report: String,

    // Rows refer to the items of these four lists by their positions.
    lanes: Vec<LaneRow>,
    methods: Vec<&'a str>,
    targets: &'a [String],
    texts: Vec<String>,

    calls: Vec<CallRow>,
    states: Vec<StateRow>,
    /// Applied indexes.
    applied: Vec<SampleRow>,
    /// Saves, starts, crashes and the like.
    marks: Vec<MarkerRow>,
    ops: Vec<OperationRow>,
    /// Faults and checks, which appear above the lanes.
    notes: Vec<NoteRow>,
    /// Plain log lines.
    lines: Vec<LineRow>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    configurations: Vec<ConfigurationRow>,
    /// The bytes of snapshots, for servers that do not report their saves.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    snapshots: Vec<SampleRow>,
    /// The number of messages taken from the apply channel, for servers without an applied index.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    taken: Vec<SampleRow>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stalls: Vec<StallRow>,
    #[serde(skip_serializing_if = "LogRows::is_empty")]
    logs: LogRows,

    #[serde(skip_serializing_if = "Option::is_none")]
    story: Option<&'a Story>,
    /// The lanes that are unfolded when the page opens. If it is empty, all lanes are.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    open: Vec<usize>,
    /// The beginning of the span that is shown at first.
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<Nanos>,
    /// The time from which the times of the playground's schedule count.
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule_start: Option<Nanos>,
    end: Nanos,
    /// The time at which the page opens.
    focus: Option<Nanos>,
    failure: Option<FailureRow>,
    /// The part of the run that the page has, unless it has all.
    cut: Option<Window>,
}

/// The data of the page of a run, in about `max_bytes` at most. It is safe to embed in a script.
pub(super) fn json(run: &Run, mut timeline: Timeline, max_bytes: usize) -> String {
    // The node that has failed needs a lane even if it has no event.
    if let Some(failure) = &run.failure {
        timeline.ensure_lane(&failure.node);
    }
    let end = end_of_run(run, &timeline);
    let opening = Opening::choose(&timeline, run);
    let focus = run.time_of_interest().unwrap_or(end);
    let mut window = window::cut_to_fit(&mut timeline, focus, max_bytes);

    // The reader also needs to know what the trace itself has lost.
    if !timeline.is_complete() {
        let whole_trace = Window { start: timeline.begin.unwrap_or(0), end, omitted_events: 0 };
        window.get_or_insert(whole_trace).omitted_events += timeline.missing_events;
    }

    let data = Data::new(run, &timeline, &opening, window, end);
    let json = serde_json::to_string(&data).expect("the data has no map, so it can be encoded");
    super::json_for_script(&json)
}

impl<'a> Data<'a> {
    /// Encodes a timeline that has already been cut to its `window`. The encoder numbers texts in
    /// the order of their first use, so reordering the fields here changes the recorded pages.
    fn new(
        run: &'a Run,
        timeline: &'a Timeline,
        opening: &Opening,
        window: Option<Window>,
        end: Nanos,
    ) -> Data<'a> {
        let mut encoder = Encoder::new(timeline);
        Data {
            title: one_line(&run.title),
            verdict: &run.verdict,
            report: escaped(&run.report),
            lanes: encoder.encode_lanes(),
            methods: timeline.methods.iter().map(|method| method.name.as_str()).collect(),
            targets: timeline.targets.strings(),
            calls: encoder.encode_calls(),
            states: encoder.encode_states(),
            marks: encoder.encode_markers(),
            lines: encoder.encode_log_lines(),
            stalls: encoder.encode_stalls(),
            ops: encoder.encode_operations(),
            applied: encoder.encode_applied_indexes(),
            snapshots: encoder.encode_samples(&timeline.snapshot_sizes),
            taken: encoder.encode_samples(&timeline.applied_counts),
            configurations: encoder.encode_configurations(),
            notes: all_notes(run, timeline, opening).iter().map(encoder::encode_note).collect(),
            logs: LogRows::encode(timeline, &encoder, window.as_ref()),
            story: run.story.as_ref(),
            open: opening.lanes.iter().map(|&lane| encoder.position(lane)).collect(),
            since: opening.since,
            schedule_start: run.schedule_start,
            end,
            focus: run.time_of_interest(),
            failure: run.failure.as_ref().map(|failure| encoder.encode_failure(failure)),
            cut: window,
            // This comes last, because the rows above collect the texts.
            texts: encoder.into_texts(),
        }
    }
}

/// The latest time that anything on the page has. A shortened trace may end before the run.
fn end_of_run(run: &Run, timeline: &Timeline) -> Nanos {
    let annotations = run.annotations.iter().map(|note| note.end.unwrap_or(note.start));
    let operations = timeline.operations.iter().map(|op| op.returned.unwrap_or(op.called));
    let failure = run.failure.as_ref().map(|failure| failure.t);
    annotations.chain(operations).chain(failure).fold(timeline.end, Nanos::max)
}

/// Everything for the rows above the lanes. The faults of a client count only if it is unfolded.
fn all_notes(run: &Run, timeline: &Timeline, opening: &Opening) -> Vec<Note> {
    let mut notes: Vec<Note> = run.annotations.iter().map(Note::parse).collect();
    notes.extend(timeline.condition_notes(|client| opening.lanes.contains(&client)));
    notes.extend(timeline.open_fault_notes());
    for finding in &timeline.findings {
        notes.push(Note::new(Row::Findings, Kind::Failure, finding.time, finding.text.clone()));
    }
    notes
}

#[cfg(test)]
mod tests {
    use events::raft::What;
    use events::{Event, Operation, Record};
    use serde_json::Value;

    use super::*;
    use crate::history::Op;
    use crate::synthetic::{MS, S0, S1, Trace, candidate, leader};

    /// A short run with most kinds of events.
    fn varied_records() -> Vec<Record> {
        let mut trace = Trace::with_servers(2);
        trace.start(0, S0);
        trace.start(0, S1);
        trace.show(MS, S1, candidate(1).vote(S1));
        trace.show(2 * MS, S1, leader(1).vote(S1));
        trace.append_entries(3 * MS, S1, S0, 1).accept();
        trace.append_entries(4 * MS, S1, S0, 2).lose();
        trace.add_raft(5 * MS, S1, What::Saved { term_and_vote: true, entries: 0, bytes: 0 });
        trace.add_raft(5 * MS, S0, What::Killed);
        trace.begin_fault(6 * MS, "leader isolated", &[1]);
        trace.crash(7 * MS, S1);
        // A user's line is no change of role, whatever it says.
        trace.log_line(8 * MS, S1, "raft::election", "S1 T9 becomes Leader");
        trace.records
    }

    fn data_of(run: &Run, mut timeline: Timeline) -> Value {
        timeline.add_histories(run);
        serde_json::from_str(&json(run, timeline, usize::MAX)).unwrap()
    }

    /// Spells every event backwards, which would break any code that parsed its display text.
    #[test]
    fn rewording_events_changes_only_the_texts() {
        let backwards = Timeline::read_with(varied_records(), |event| {
            event.to_string().chars().rev().collect()
        });
        let mut reworded = data_of(&Run::default(), backwards);
        let mut original = data_of(&Run::default(), Timeline::read(varied_records()));

        assert!(original["texts"].as_array().unwrap().len() > 5, "{original}");
        assert_ne!(reworded["texts"].take(), original["texts"].take());
        assert_eq!(reworded, original);
    }

    /// The cluster of `lab play` writes no history.
    #[test]
    fn operations_are_shown_without_a_history() {
        let mut trace = Trace::with_servers(1);
        trace.add(2_000, Operation::Called { clerk: 3, request: "add 7".to_owned() });
        trace.add(5_000, Operation::Returned { clerk: 3, answer: "entry 1".to_owned() });
        trace.add(6_000, Operation::Called { clerk: 3, request: "add 8".to_owned() });

        // The second and third field of a row are the times of the call and the return.
        let data = data_of(&Run::default(), Timeline::read(trace.records.clone()));
        assert_eq!(data["ops"][0].as_array().unwrap()[1..3], [2_000, 5_000]);
        assert_eq!(data["ops"][1].as_array().unwrap()[1..3], [6_000, -1]);

        // A history replaces them.
        let run = Run { ops: vec![Op { call: 1, ..Op::default() }], ..Run::default() };
        let data = data_of(&run, Timeline::read(trace.records));
        assert_eq!(data["ops"].as_array().unwrap().len(), 1);
    }

    #[test]
    fn a_trace_stores_the_fields_of_events_and_not_their_display_text() {
        for record in varied_records() {
            if !matches!(record.event, Event::Log(_)) {
                let json = serde_json::to_string(&record).unwrap();
                assert!(!json.contains(&record.event.to_string()), "{json}");
            }
        }
    }
}
