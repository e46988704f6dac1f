//! Annotations of a run: faults, checks and notes. The HTML page that is written for a failed run
//! draws them on a timeline, where annotations with the same tag share one horizontal row.
//!
//! Each cluster has its own recorder, so the annotations of concurrent tests do not get mixed up.
//! The cluster records its faults; tests add notes. Times come from [`labrt::now`], as the times of
//! histories do. Recording neither waits nor uses random numbers, so it does not change the run.
//!
//! ```text
//!   $ Test Info   • Test: one client                              a point
//!   $ Checker            ├─ linearizable ─┤                       an interval
//!   $ Failure        ├─ partition = [2] [0 1] ─────────────▶      continuous: it has no end yet
//! ```
//!
//! An annotation is also called an *item*, and most methods are named after the item that they
//! record. They take its row as `tag`, a short `text` as its label, and `details` for a reader who
//! wants to know more. Its [`Kind`] determines its colour.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write as _};
use std::iter::zip;
use std::path::Path;

use parking_lot::Mutex;
pub use view::annotation::{Annotation, Kind};

/// The timeline row for checks and their results.
pub const CHECKER_ROW: &str = "$ Checker";
/// The timeline row for the faults of group 0. Other groups use `$ Failure <gid>`.
pub const FAULT_ROW: &str = "$ Failure";
/// The timeline row for the test's own notes.
pub const TEST_ROW: &str = "$ Test Info";

/// The gap between two items of a row, in ns. Without it, viewers would show adjacent items as
/// overlapping.
const GAP_NS: u64 = 1000;

/// The recorder of one cluster.
#[derive(Debug, Default)]
pub struct Annotations {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The points, and the items that have ended.
    items: Vec<Annotation>,
    /// For each row, the item that has not ended yet.
    running: BTreeMap<String, Annotation>,
    /// The check that has begun and not ended.
    check: Option<Check>,
    /// The current faults of each group.
    faults: BTreeMap<u64, FaultState>,
    finalized: bool,
}

#[derive(Debug)]
struct Check {
    start: labrt::Instant,
    description: String,
}

/// The faults of one group, as its row of the timeline shows them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct FaultState {
    connected: Vec<bool>,
    crashed: Vec<bool>,
}

fn now_ns() -> u64 {
    labrt::now().as_nanos()
}

impl Annotations {
    /// Creates an empty recorder.
    pub fn new() -> Annotations {
        Annotations::default()
    }

    /// Records a point in time, in the colour for user annotations.
    pub fn point(&self, tag: &str, text: &str, details: &str) {
        self.point_of(Kind::User, tag, text, details);
    }

    /// Records an event of this kind at the current time, in the row `tag`.
    pub fn point_of(&self, kind: Kind, tag: &str, text: &str, details: &str) {
        self.push(new_item(kind, tag, now_ns(), text, details));
    }

    /// Records an interval from `start` to now, in the colour for user annotations.
    pub fn interval(&self, tag: &str, start: labrt::Instant, text: &str, details: &str) {
        self.interval_of(Kind::User, tag, start, text, details);
    }

    /// Records an interval of this kind from `start` to now.
    pub fn interval_of(
        &self,
        kind: Kind,
        tag: &str,
        start: labrt::Instant,
        text: &str,
        details: &str,
    ) {
        let item = new_item(kind, tag, start.as_nanos(), text, details);
        self.push(Annotation { end: Some(now_ns()), ..item });
    }

    fn push(&self, item: Annotation) {
        self.state.lock().items.push(item);
    }

    /// Starts an item that lasts until [`continuous_end`](Annotations::continuous_end) or until the
    /// next item of its row.
    pub fn continuous(&self, kind: Kind, tag: &str, text: &str, details: &str) {
        self.state.lock().start_item(kind, tag, text, details);
    }

    /// Ends the row's running item, if there is one.
    pub fn continuous_end(&self, tag: &str) {
        self.state.lock().end_item(tag, now_ns());
    }

    /// Starts over for a test with this name: clears everything and records the name.
    pub fn test(&self, name: &str, servers: usize) {
        *self.state.lock() = State::default();
        self.info(&format!("{name} ({servers} servers)"), "");
    }

    /// Records a point in time on the test's row.
    pub fn info(&self, text: &str, details: &str) {
        self.point_of(Kind::Info, TEST_ROW, text, details);
    }

    /// Records an interval from `start` to now on the test's row.
    pub fn info_interval(&self, start: labrt::Instant, text: &str, details: &str) {
        self.interval_of(Kind::Info, TEST_ROW, start, text, details);
    }

    /// Records the start of a check.
    pub fn checker_begin(&self, details: &str) {
        self.state.lock().check =
            Some(Check { start: labrt::now(), description: details.to_owned() });
    }

    /// Ends the current check: an interval since its start, or a point if none was started. `kind`
    /// is the result.
    pub fn checker_end(&self, kind: Kind, text: &str, details: &str) {
        let begun = self.state.lock().check.take();
        match begun {
            Some(Check { start, description }) => {
                let details = format!("{description}: {details}");
                self.interval_of(kind, CHECKER_ROW, start, text, &details);
            }
            None => self.point_of(kind, CHECKER_ROW, text, details),
        }
    }

    /// Ends the current check as passed.
    pub fn checker_success(&self, text: &str, details: &str) {
        self.checker_end(Kind::Success, text, details);
    }

    /// Ends the current check as failed.
    pub fn checker_failure(&self, text: &str, details: &str) {
        self.checker_end(Kind::Failure, text, details);
    }

    /// Records the state of a group's servers. If the state has changed, a new item starts in the
    /// group's fault row.
    pub fn servers(&self, gid: u64, connected: &[bool], crashed: &[bool]) {
        let faults = FaultState { connected: connected.to_vec(), crashed: crashed.to_vec() };
        let mut state = self.state.lock();
        if state.faults.get(&gid) == Some(&faults) {
            return;
        }

        let text = faults.text();
        state.faults.insert(gid, faults);
        let tag = fault_row(gid);
        match text {
            Some(text) => state.start_item(Kind::Fault, &tag, &text, ""),
            None => state.end_item(&tag, now_ns()),
        }
    }

    /// Records the two sides of a partition, always as a new item.
    pub fn two_partitions(&self, gid: u64, one: &[usize], other: &[usize]) {
        let text = format!("partition = {} {}", bracket(one), bracket(other));
        let mut state = self.state.lock();
        state.faults.remove(&gid);
        state.start_item(Kind::Fault, &fault_row(gid), &text, "");
    }

    /// Records that the group has no faults any more, which ends its fault item.
    pub fn clear_failure(&self, gid: u64) {
        let mut state = self.state.lock();
        state.faults.remove(&gid);
        state.end_item(&fault_row(gid), now_ns());
    }

    /// Ends all items and adds a last one with `end_text`. Later calls have no effect.
    pub fn finalize(&self, end_text: &str) {
        let end = now_ns();
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.finalized, true) {
            return;
        }

        while let Some((tag, _)) = state.running.first_key_value() {
            let tag = tag.clone();
            state.end_item(&tag, end);
        }
        let closing = new_item(Kind::Info, TEST_ROW, end, end_text, "");
        state.items.push(Annotation { end: Some(end + GAP_NS), ..closing });
    }

    /// All items recorded so far. An item that has not ended has no end.
    pub fn items(&self) -> Vec<Annotation> {
        let state = self.state.lock();
        state.items.iter().chain(state.running.values()).cloned().collect()
    }

    /// Writes one JSON object for each item.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write_json_lines(&self, path: &Path) -> io::Result<()> {
        let mut out = BufWriter::new(std::fs::File::create(path)?);
        for item in self.items() {
            serde_json::to_writer(&mut out, &item)?;
            out.write_all(b"\n")?;
        }
        out.flush()
    }
}

/// An item that begins at `start`, in ns, and has no end.
fn new_item(kind: Kind, tag: &str, start: u64, text: &str, details: &str) -> Annotation {
    Annotation {
        tag: tag.to_owned(),
        start,
        end: None,
        text: text.to_owned(),
        details: details.to_owned(),
        kind,
    }
}

impl State {
    /// Starts an item, and ends the previous one of its row.
    fn start_item(&mut self, kind: Kind, tag: &str, text: &str, details: &str) {
        let now = now_ns();
        let start = if self.running.contains_key(tag) { now + GAP_NS } else { now };
        self.end_item(tag, now);
        self.running.insert(tag.to_owned(), new_item(kind, tag, start, text, details));
    }

    fn end_item(&mut self, tag: &str, now: u64) {
        if let Some(mut item) = self.running.remove(tag) {
            item.end = Some(now.max(item.start));
            self.items.push(item);
        }
    }
}

fn fault_row(gid: u64) -> String {
    if gid == 0 { FAULT_ROW.to_owned() } else { format!("{FAULT_ROW} {gid}") }
}

/// Formats a list of servers, such as `[0 2 3]`.
fn bracket(servers: &[usize]) -> String {
    let numbers: Vec<String> = servers.iter().map(usize::to_string).collect();
    format!("[{}]", numbers.join(" "))
}

impl FaultState {
    /// Formats the faults as `partition = [2] [0 1] / crash = [3 4]`. Returns `None` if the group
    /// has none.
    fn text(&self) -> Option<String> {
        let mut cut_off = Vec::new();
        let mut together = Vec::new();
        let mut crashed = Vec::new();
        for (server, (&is_connected, &is_crashed)) in
            zip(&self.connected, &self.crashed).enumerate()
        {
            if is_crashed {
                crashed.push(server);
            } else if is_connected {
                together.push(server);
            } else {
                cut_off.push(server);
            }
        }

        if cut_off.is_empty() && crashed.is_empty() {
            return None;
        }

        // Each server that is cut off forms a side of its own.
        let mut sides: Vec<String> = cut_off.iter().map(|&server| bracket(&[server])).collect();
        if !together.is_empty() {
            sides.push(bracket(&together));
        }

        let mut parts = Vec::new();
        if !sides.is_empty() {
            parts.push(format!("partition = {}", sides.join(" ")));
        }
        if !crashed.is_empty() {
            parts.push(format!("crash = {}", bracket(&crashed)));
        }
        Some(parts.join(" / "))
    }
}
