//! The data of the page, made from the events of a run. Rows are JSON arrays instead of objects, to
//! keep the page of a long run small.
//!
//! Times are nanoseconds. In `calls`, `states`, `applied` and `marks`, the time of a row is the
//! difference from that of the row before. A text that occurs several times is stored only once.

mod entries;
mod opening;

use std::collections::BTreeMap;

use events::raft;
use serde::Serialize;

use self::entries::LogRows;
use self::opening::Opening;
use crate::Run;
use crate::annotation::{Annotation, Kind, NEMESIS_ROW};
use crate::explain::Story;
use crate::members;
use crate::text::{escaped, one_line};
use crate::timeline::{Call, Configuration, Mark, OpRow, Timeline, lane_or_none, with_target};

/// The data of a page. The page's scripts read these fields by name.
#[derive(Serialize)]
struct Data<'a> {
    title: String,
    verdict: &'a str,
    report: String,
    /// Name, short name and kind of each lane: 0 server, 1 clerk, 2 anything else.
    lanes: Vec<LaneRow>,
    methods: Vec<String>,
    targets: Vec<String>,
    texts: Vec<String>,
    calls: Vec<CallRow>,
    states: Vec<StateRow>,
    /// Lane, time, index.
    applied: Vec<(usize, u64, u64)>,
    /// Lane, time, kind ([`Mark`]), text.
    marks: Vec<(i64, u64, u8, usize)>,
    /// Lane, call, return or -1, request, answer, kind (0 read, 1 write), answered with an error,
    /// marked.
    ops: Vec<OperationRow>,
    /// Row, start, end or -1, label, details, colour, and whether it is a fault.
    notes: Vec<NoteRow>,
    /// Lane or -1, time, target, text: plain log lines.
    lines: Vec<(i64, u64, usize, usize)>,
    /// Time, number, the group of each shard.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    configurations: Vec<Configuration>,
    /// Lane, time, bytes: the snapshots of servers that do not report their saves.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    snapshots: Vec<(usize, u64, u64)>,
    /// Lane, time, messages taken from the apply channel: for servers without an applied index.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    taken: Vec<(usize, u64, u64)>,
    /// Lane, start, end, text.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stalls: Vec<(usize, u64, u64, usize)>,
    #[serde(skip_serializing_if = "LogRows::is_empty")]
    logs: LogRows,
    #[serde(skip_serializing_if = "Option::is_none")]
    story: Option<&'a Story>,
    /// The lanes that are unfolded when the page opens. If it is empty, all lanes are.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    open: Vec<usize>,
    /// The beginning of the span that is shown at first.
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<u64>,
    end: u64,
    focus: Option<u64>,
    /// The time of the failure, its lane or -1, and its text.
    failure: Option<(u64, i64, String)>,
    /// The start and the end of the shown part, and the number of events outside of it.
    cut: Option<(u64, u64, u64)>,
}

/// As in `Data::ops`.
type OperationRow = (usize, u64, i64, usize, usize, u8, bool, bool);

/// Name, short name, kind.
type LaneRow = (String, String, u8);

/// Lane, time, term, role, last, commit, base, task that changed it, and a text or -1. The three
/// indexes are `null` for a server that shows only its term and its role.
type StateRow = (usize, u64, u64, u8, Option<u64>, Option<u64>, Option<u64>, u64, i64);

/// From lane, to lane, method, flags (1 lost, 2 unreachable, 4 heartbeat, 8 futile retry), number,
/// bytes and time of sending. Then three durations, each -1 if unknown: from sending to the arrival
/// of the request, from that arrival to the departure of the reply, and from sending to the arrival
/// of the reply or the failure of the call. Then how the call ended, the task of the handler, and
/// the texts of request and reply, or -1.
type CallRow = (i64, i64, usize, u8, u64, u64, u64, i64, i64, i64, u8, u64, i64, i64);

/// The first and the last time of a part that fits on the page, and the number of items outside of
/// it. `None` if the whole run fits.
fn window(mut items: Vec<(u64, usize)>, focus: u64, limit: usize) -> Option<(u64, u64, u64)> {
    let total: usize = items.iter().map(|(_, cost)| cost).sum();
    if total <= limit {
        return None;
    }
    items.sort_unstable();
    let middle = items.partition_point(|(t, _)| *t <= focus);
    let (mut first, mut last, mut left) = (middle, middle, limit);
    loop {
        // The events before the focus matter more than those after it: the part grows by two steps
        // back for each step forward.
        let mut moved = false;
        for back in [true, true, false] {
            let next =
                if back { first.checked_sub(1) } else { (last < items.len()).then_some(last) };
            let Some(next) = next else { continue };
            let Some(room) = left.checked_sub(items[next].1) else { continue };
            left = room;
            moved = true;
            if back { first = next } else { last = next + 1 }
        }
        if !moved {
            break;
        }
    }
    let from = items.get(first).map_or(0, |item| item.0);
    let to = items[last.max(1) - 1].0;
    Some((from, to, (items.len() - (last - first)) as u64))
}

pub(super) fn json(run: &Run, mut timeline: Timeline, limit: usize) -> String {
    let (mut ops, missing) = (std::mem::take(&mut timeline.ops), timeline.missing);
    let end = end_of(run, &timeline, &ops);
    let failure = run.failure.as_ref().map(|failure| {
        (failure.t, lane_or_none(timeline.lane(&failure.node)), failure.what.as_str())
    });
    let focus = run.focus.or(failure.map(|(t, _, _)| t));
    let opening = timeline.opening(run, &ops, focus);

    // Each row with the approximate number of its bytes; calls include their texts.
    let mut items: Vec<(u64, usize)> = Vec::new();
    let bytes =
        |text: i64| usize::try_from(text).map_or(0, |text| timeline.texts.texts[text].len());
    let with_texts =
        |call: &Call| (50 + bytes(call.request_text) + bytes(call.reply_text)).max(110);
    items.extend(timeline.calls.iter().map(|call| (call.sent, with_texts(call))));
    items.extend(timeline.states.iter().map(|state| (state.t, 45)));
    items.extend(timeline.applied.iter().chain(&timeline.taken).map(|it| (it.1, 20)));
    items.extend(timeline.marks.iter().map(|it| (it.1, 45)));
    items.extend(timeline.stalls.iter().map(|it| (it.start, 45)));
    items.extend(timeline.lines.iter().map(|it| (it.1, 110)));
    items.extend(ops.iter().map(|op| (op.call, 80)));
    items.extend(entries::costs(&timeline.logs));
    let mut cut = window(items, focus.unwrap_or(end), limit);
    if let Some((from, to, _)) = cut {
        timeline.keep(from, to);
        ops.retain(|op| op.marked || (from..=to).contains(&op.call));
    }
    if missing > 0 {
        let (start, to, more) = cut.unwrap_or((timeline.begin.unwrap_or(0), end, 0));
        cut = Some((start, to, more + missing));
    }
    let order = timeline.sorted_lanes();
    let data = timeline.data(run, ops, order, opening, (end, focus, failure, cut));
    let json = serde_json::to_string(&data).unwrap_or_else(|error| format!("\"{error}\""));
    // The data is embedded in a script, where a literal </script> or <!-- would end it. In JSON,
    // `<` is only ever part of a string.
    json.replace('<', "\\u003c").replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029")
}

/// The fields `end`, `focus`, `failure` and `cut` of [`Data`].
type Frame<'a> = (u64, Option<u64>, Option<(u64, i64, &'a str)>, Option<(u64, u64, u64)>);

fn end_of(run: &Run, timeline: &Timeline, ops: &[OpRow]) -> u64 {
    let notes = run.annotations.iter().map(|note| note.end.unwrap_or(note.start)).max();
    let ops = ops.iter().map(|op| op.returned.unwrap_or(op.call)).max();
    let failure = run.failure.as_ref().map(|failure| failure.t);
    [Some(timeline.end), notes, ops, failure].into_iter().flatten().max().unwrap_or(0)
}

impl Timeline {
    /// The lanes in the order in which the page shows them, and each lane's position in that order.
    fn sorted_lanes(&self) -> (Vec<LaneRow>, Vec<usize>) {
        let kind = |lane: usize| match self.unnamed_clerks.get(&lane) {
            // Clerks come after the clients, ordered by number.
            Some(clerk) => members::Kind::Client(CLERKS + clerk.unsigned_abs()),
            None => self.members.kind(&self.lanes.texts[lane]),
        };
        let names = &self.lanes.texts;
        let mut order: Vec<usize> = (0..names.len()).collect();
        order.sort_by_key(|lane| (kind(*lane), &names[*lane]));
        let mut positions = vec![0; names.len()];
        for (position, lane) in order.iter().enumerate() {
            positions[*lane] = position;
        }
        let row = |lane: &usize| {
            let number = match kind(*lane) {
                members::Kind::Server(..) => 0,
                members::Kind::Client(_) => 1,
                members::Kind::Other => 2,
            };
            (names[*lane].clone(), one_line(&self.short(*lane)), number)
        };
        (order.iter().map(row).collect(), positions)
    }
}

/// Larger than any number of a client.
const CLERKS: u64 = 1 << 32;

impl Timeline {
    /// Removes everything outside of a time range, except for facts that still hold within it:
    /// roles, terms, and whether a server is up.
    fn keep(&mut self, from: u64, to: u64) {
        let inside = |t: u64| (from..=to).contains(&t);
        self.calls.retain(|call| inside(call.sent));
        self.lines.retain(|it| inside(it.1));
        self.stalls.retain(|it| it.start <= to && from <= it.end);
        self.marks.retain(|it| {
            inside(it.1) || matches!(it.2, Mark::Start | Mark::ShutDown | Mark::Crash | Mark::Fault)
        });
        // A lane starts with the last sample before the range.
        let last = latest(self.states.iter().map(|it| (it.lane, it.t)), from);
        let mut at = 0..;
        self.states.retain(|it| last.contains(&at.next()) || inside(it.t) || it.text >= 0);
        for samples in [&mut self.applied, &mut self.snapshots, &mut self.taken] {
            let last = latest(samples.iter().map(|it| (it.0, it.1)), from);
            let mut at = 0..;
            samples.retain(|it| last.contains(&at.next()) || inside(it.1));
        }
    }

    fn data<'a>(
        self,
        run: &'a Run,
        ops: Vec<OpRow>,
        (lanes, positions): (Vec<LaneRow>, Vec<usize>),
        opening: Opening,
        (end, focus, failure, cut): Frame<'a>,
    ) -> Data<'a> {
        let conditions = self.conditions(|lane| opening.lanes.contains(&lane));
        let conditions = conditions.iter().map(note).collect::<Vec<_>>();
        let logs = LogRows::of(&self, cut.map(|(from, to, _)| from..=to), &positions);
        let mut texts = Used::new(self.texts.texts);
        let lane = |lane: usize| positions[lane];
        let maybe = |lane: i64| usize::try_from(lane).map_or(-1, |lane| positions[lane] as i64);
        let mut t = 0;
        let mut since = |now: u64| now - std::mem::replace(&mut t, now);
        let calls =
            self.calls.iter().map(|call| row(call, since(call.sent), maybe, &mut texts)).collect();
        t = 0;
        let mut since = |now: u64| now - std::mem::replace(&mut t, now);
        let states = self.states.iter().map(|state| {
            let raft::State { term, role, last, commit, base, .. } = state.state;
            let [last, commit, base] =
                [last.index, commit, base.index].map(|index| state.has_indexes.then_some(index));
            let (at, t, role) = (lane(state.lane), since(state.t), role_number(role));
            (at, t, term, role, last, commit, base, state.task, texts.maybe(state.text))
        });
        let states = states.collect();
        t = 0;
        let mut since = |now: u64| now - std::mem::replace(&mut t, now);
        let applied = self.applied.iter().map(|it| (lane(it.0), since(it.1), it.2)).collect();
        t = 0;
        let mut since = |now: u64| now - std::mem::replace(&mut t, now);
        let marks =
            self.marks.iter().map(|it| (maybe(it.0), since(it.1), it.2 as u8, texts.number(it.3)));
        let marks = marks.collect();
        let lines =
            self.lines.iter().map(|it| (maybe(it.0), it.1, it.2, texts.number(it.3))).collect();
        let stalls = self.stalls.iter();
        let stalls =
            stalls.map(|it| (lane(it.lane), it.start, it.end, texts.number(it.text))).collect();
        let ops = ops.iter().map(|op| {
            let returned = op.returned.map_or(-1, |at| at as i64);
            let (request, answer) = (texts.number(op.request), texts.number(op.answer));
            let write = u8::from(op.write);
            (lane(op.lane), op.call, returned, request, answer, write, op.failed, op.marked)
        });
        let ops = ops.collect();
        Data {
            title: one_line(&run.title),
            verdict: &run.verdict,
            report: escaped(&run.report),
            lanes,
            methods: self.methods.texts,
            targets: self.targets.texts,
            texts: texts.written,
            calls,
            states,
            applied,
            marks,
            ops,
            notes: run
                .annotations
                .iter()
                .map(note)
                .chain(conditions)
                .chain(self.faults.values().map(open_fault))
                .chain(self.findings.iter().map(finding))
                .collect(),
            lines,
            configurations: self.configurations,
            snapshots: self.snapshots.iter().map(|it| (lane(it.0), it.1, it.2)).collect(),
            taken: self.taken.iter().map(|it| (lane(it.0), it.1, it.2)).collect(),
            stalls,
            logs,
            story: run.story.as_ref(),
            open: opening.lanes.into_iter().map(lane).collect(),
            since: opening.since,
            end,
            focus,
            failure: failure.map(|(t, at, what)| (t, maybe(at), escaped(what))),
            cut,
        }
    }
}

/// For each lane, the position of its last item before a time. The items are sorted.
fn latest(items: impl Iterator<Item = (usize, u64)>, before: u64) -> Vec<Option<usize>> {
    let items = items.enumerate().take_while(|(_, (_, t))| *t < before);
    let last: BTreeMap<usize, usize> = items.map(|(at, (lane, _))| (lane, at)).collect();
    last.into_values().map(Some).collect()
}

/// The number of a role in the page's script.
fn role_number(role: raft::Role) -> u8 {
    match role {
        raft::Role::Follower => 0,
        raft::Role::Candidate => 1,
        raft::Role::Leader => 2,
        raft::Role::PreCandidate => 3,
    }
}

/// The texts that are used, renumbered.
struct Used {
    all: Vec<String>,
    numbers: Vec<Option<usize>>,
    written: Vec<String>,
}

impl Used {
    fn new(all: Vec<String>) -> Used {
        Used { numbers: vec![None; all.len()], all, written: Vec::new() }
    }

    fn number(&mut self, text: usize) -> usize {
        *self.numbers[text].get_or_insert_with(|| {
            self.written.push(shortened(std::mem::take(&mut self.all[text])));
            self.written.len() - 1
        })
    }

    fn maybe(&mut self, text: i64) -> i64 {
        usize::try_from(text).map_or(-1, |text| self.number(text) as i64)
    }
}

const LONG: usize = 400;

fn shortened(text: String) -> String {
    let mut text = escaped(&text);
    if text.len() > LONG {
        text.truncate(text.floor_char_boundary(LONG));
        text.push('…');
    }
    text
}

fn row(call: &Call, since: u64, lane: impl Fn(i64) -> i64, texts: &mut Used) -> CallRow {
    let after = |later: Option<u64>, earlier: Option<u64>| match (later, earlier) {
        (Some(later), Some(earlier)) => later.saturating_sub(earlier) as i64,
        _ => -1,
    };
    let flags = [call.lost, call.unreachable, call.is_heartbeat, call.is_futile];
    let flags = flags.into_iter().rev().fold(0, |bits, flag| 2 * bits + u8::from(flag));
    (
        lane(call.from),
        lane(call.to),
        call.method,
        flags,
        call.number,
        call.bytes,
        since,
        after(call.arrived, Some(call.sent)),
        after(call.handled, call.arrived),
        after(call.ended, Some(call.sent)),
        call.end as u8,
        call.handler,
        texts.maybe(call.request_text),
        texts.maybe(call.reply_text),
    )
}

type NoteRow = (String, u64, i64, String, String, &'static str, bool);

fn open_fault((begun, fault): &(u64, String)) -> NoteRow {
    let row = NEMESIS_ROW.trim_start_matches("$ ").to_owned();
    (row, *begun, -1, shortened(fault.clone()), String::new(), "fault", true)
}

fn finding((t, text): &(u64, String)) -> NoteRow {
    ("Broken rule".to_owned(), *t, -1, shortened(text.clone()), String::new(), "bad", false)
}

fn note(note: &Annotation) -> NoteRow {
    (
        // Rename the `Failure` rows to `Faults`, because on this page a failure is the event that
        // ended the run.
        note.tag
            .trim_start_matches("$ ")
            .replace("Failure ", "Faults G")
            .replace("Failure", "Faults"),
        note.start,
        note.end.map_or(-1, |end| end as i64),
        shortened(match note.tag.as_str() {
            NEMESIS_ROW => with_target(&note.text, &note.details),
            _ => note.text.clone(),
        }),
        shortened(note.details.clone()),
        match note.kind {
            Kind::Success => "good",
            Kind::Failure => "bad",
            Kind::Fault => "fault",
            Kind::Neutral => "neutral",
            Kind::Info | Kind::User => "info",
        },
        note.kind == Kind::Fault,
    )
}

#[cfg(test)]
mod tests {
    use events::raft::{Role, State};
    use events::{Cluster, Event, Fault, Log, Operation, Record};

    use super::*;
    use crate::history::Op;
    use crate::synthetic;
    use crate::timeline::Words;

    fn records() -> Vec<Record> {
        let mut run = synthetic::Run::new(2);
        for server in 0..2 {
            run.start(0, server);
        }
        let state = |role| State { term: 1, role, vote: Some(1), ..State::default() };
        run.state(1_000_000, 1, state(Role::Candidate));
        run.state(2_000_000, 1, state(Role::Leader));
        run.call(1, 3_000_000, 1, 0, false);
        run.call(2, 4_000_000, 1, 0, true);
        let what = raft::What::Saved { term_and_vote: true, entries: 0, bytes: 0 };
        run.raft(5_000_000, 1, 7, what);
        run.raft(5_000_000, 0, 7, raft::What::Killed);
        let fault = |name: &str| Fault::Began { fault: 0, name: name.to_owned(), targets: vec![1] };
        run.add(6_000_000, "test", 0, fault("leader isolated"));
        let node = run.node(1);
        run.add(7_000_000, "test", 0, Cluster::Crashed { node });
        let text = "S1 T9 becomes Leader".to_owned(); // a user's line is no change of role
        let level = events::Level::Info;
        let line = Log { level, target: "raft::election".into(), text, fields: BTreeMap::new() };
        run.add(8_000_000, "server-0-1", 0, line);
        run.records
    }

    /// The data without its texts.
    fn picture(words: Words) -> serde_json::Value {
        let data = json(&Run::default(), Timeline::read(records().into_iter(), words), usize::MAX);
        let mut data: serde_json::Value = serde_json::from_str(&data).unwrap();
        let texts = data["texts"].take();
        assert!(texts.as_array().is_some_and(|texts| texts.len() > 5), "{texts}");
        data
    }

    #[test]
    fn other_words_do_not_change_the_picture() {
        let reworded = Words(|event| event.to_string().chars().rev().collect());
        assert_eq!(picture(reworded), picture(Words::default()));
    }

    /// The cluster of `lab play` writes no history.
    #[test]
    fn operations_are_shown_without_a_history() {
        let mut run = synthetic::Run::new(1);
        let (clerk, request) = (3, "add 7".to_owned());
        run.add(2_000, "test", 0, Operation::Called { clerk, request });
        run.add(5_000, "test", 0, Operation::Returned { clerk, answer: "entry 1".to_owned() });
        run.add(6_000, "test", 0, Operation::Called { clerk, request: "add 8".to_owned() });
        let data = |shown: &Run| {
            let records = run.records.clone().into_iter();
            let json = crate::page::data(shown, records, 0, usize::MAX);
            serde_json::from_str::<serde_json::Value>(&json).unwrap()["ops"].take()
        };
        let ops = data(&Run::default());
        let times = |at: usize| (ops[at][1].as_i64(), ops[at][2].as_i64());
        assert_eq!((times(0), times(1)), ((Some(2_000), Some(5_000)), (Some(6_000), Some(-1))));
        let ops = vec![Op { call: 1, ..Op::default() }];
        let history = Run { ops, ..Run::default() };
        assert_eq!(data(&history).as_array().map(Vec::len), Some(1));
    }

    #[test]
    fn a_trace_has_no_words_of_ours() {
        for record in records() {
            if !matches!(record.event, Event::Log(_)) {
                let json = serde_json::to_string(&record).unwrap();
                assert!(!json.contains(&record.event.to_string()), "{json}");
            }
        }
    }
}
