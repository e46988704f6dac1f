//! Writes the events of a run to `log.txt` and `trace.jsonl`, whose size is bounded in either of
//! two ways. An ordinary writer keeps the end of the run. A writer with a limit keeps the events
//! that lead up to a *focus*, which is the time at which something has gone wrong:
//!
//! ```text
//! events                 0 1 2 3 4 5 6 7 8 9
//! limit 4, no focus                  6 7 8 9
//! limit 4, focus at 6          3 4 5 6
//! ```
//!
//! *Declarations*, such as the event that says which server a node is, are needed to understand
//! later events. So a trace that loses its beginning repeats them after its header.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::io;
use std::path::Path;

use events::{Event, Format, Record, Service, Sink};
use parking_lot::Mutex;
use serde::Serialize;

use super::{TEXT_FILE, TRACE_FILE};
use crate::tail_file::TailFile;
use crate::time::Nanos;

/// The files keep at least this many of the last events, and at most twice as many.
const MIN_KEPT_EVENTS: u64 = 1_000_000;

/// Writes the events of a run to its folder.
#[derive(Debug)]
pub struct Writer {
    output: Mutex<Output>,
}

/// How much of a run a [`Writer`] with a limit has kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Extent {
    /// The number of events that are left out at the beginning.
    pub before: u64,
    /// The time of the last of those, in nanoseconds.
    pub lost_until: Option<u64>,
    pub kept: u64,
    /// The number of events that are left out at the end.
    pub after: u64,
    /// The time of the first of those, in nanoseconds.
    pub ends_at: Option<u64>,
}

impl Writer {
    /// Creates `log.txt` and `trace.jsonl` in `folder`. Existing files are replaced.
    ///
    /// # Errors
    /// If a file cannot be created.
    pub fn create(folder: &Path) -> io::Result<Writer> {
        Writer::keeping_at_least(folder, MIN_KEPT_EVENTS)
    }

    /// Like [`create`](Writer::create), but writes at most `events` events: those that lead up to
    /// the time `focus` in nanoseconds, to the first finding, or to the end of the run, whichever
    /// comes first. They stay in memory until the run has ended, because writing an event takes
    /// much longer than keeping it.
    ///
    /// # Errors
    /// If a file cannot be created.
    pub fn with_limit(folder: &Path, events: usize, focus: Option<u64>) -> io::Result<Writer> {
        let mut writer = Writer::create(folder)?;
        writer.output.get_mut().window = Some(Window {
            records: VecDeque::new(),
            limit: events.min(MIN_KEPT_EVENTS as usize),
            focus,
            extent: Extent::default(),
        });
        Ok(writer)
    }

    /// An ordinary writer whose files keep between `events` and twice as many.
    pub(super) fn keeping_at_least(folder: &Path, events: u64) -> io::Result<Writer> {
        let output = Output {
            text_file: TailFile::create(&folder.join(TEXT_FILE), events)?,
            trace_file: TailFile::create(&folder.join(TRACE_FILE), events)?,
            window: None,
            has_encoded_format: false,
            declarations: Vec::new(),
            text_line: String::new(),
            json_line: Vec::new(),
        };
        Ok(Writer { output: Mutex::new(output) })
    }

    /// What a writer [with a limit](Writer::with_limit) is going to write. For other writers, and
    /// after [`finish`](Writer::finish), all counts are 0.
    pub fn extent(&self) -> Extent {
        self.output.lock().window.as_ref().map(|window| window.extent).unwrap_or_default()
    }

    /// Writes everything to the disk. Call it once, at the end.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn finish(&self) -> io::Result<()> {
        let mut output = self.output.lock();
        if let Some(window) = output.window.take() {
            output.write_window(&window)?;
        }

        output.text_file.finish(text_header)?;
        let declarations = std::mem::take(&mut output.declarations);
        output.trace_file.finish(|dropped| trace_header(dropped, &declarations))
    }
}

impl Sink for Writer {
    fn record(&self, record: &Record) {
        let mut output = self.output.lock();
        let Some(window) = &mut output.window else {
            output.write(record);
            return;
        };

        if let Some(evicted) = window.push(record) {
            output.leave_out(&evicted);
        }
    }
}

/// The two files, and what has yet to go into them.
#[derive(Debug)]
struct Output {
    text_file: TailFile,
    trace_file: TailFile,
    /// The events to write at the end, if their number is limited.
    window: Option<Window>,
    /// Only the first event bears the number of the format.
    has_encoded_format: bool,
    /// The JSON lines of the declarations so far.
    declarations: Vec<u8>,
    /// Buffers for the current event, which are reused to avoid allocations.
    text_line: String,
    json_line: Vec<u8>,
}

/// The first event of a trace, with the header among its fields.
#[derive(Serialize)]
struct FirstLine<'a> {
    format: Format,
    #[serde(flatten)]
    record: &'a Record,
}

impl Output {
    /// Adds an event to both files. Errors are ignored, because a full disk must not fail the run.
    fn write(&mut self, record: &Record) {
        self.text_line.clear();
        let _ = writeln!(self.text_line, "{record}");
        let _ = self.text_file.write_line(self.text_line.as_bytes());

        if self.encode_json_line(record).is_ok() {
            let _ = self.trace_file.write_line(&self.json_line);
            if record.event.is_declaration() {
                self.keep_line_as_declaration();
            }
        }
    }

    /// Handles an event that has dropped out of the window. Only a declaration is still needed.
    fn leave_out(&mut self, record: &Record) {
        if !record.event.is_declaration() {
            return;
        }
        if self.encode_json_line(record).is_ok() {
            self.keep_line_as_declaration();
        }
    }

    /// Writes the events of a window, and says how many are missing on either side.
    fn write_window(&mut self, window: &Window) -> io::Result<()> {
        let Extent { before, after, .. } = window.extent;
        if before > 0 {
            self.text_file.write_line(&text_header(before))?;
            self.trace_file.write_line(&trace_header(before, &self.declarations))?;
        }
        for record in &window.records {
            self.write(record);
        }
        if after > 0 {
            let footer = format!("(the last {after} lines were left out)\n");
            self.text_file.write_line(footer.as_bytes())?;
        }
        Ok(())
    }

    /// Puts the JSON of an event into `json_line`.
    fn encode_json_line(&mut self, record: &Record) -> serde_json::Result<()> {
        self.json_line.clear();
        if self.has_encoded_format {
            serde_json::to_writer(&mut self.json_line, record)?;
        } else {
            self.has_encoded_format = true;
            serde_json::to_writer(&mut self.json_line, &FirstLine { format: Format, record })?;
        }
        self.json_line.push(b'\n');
        Ok(())
    }

    /// Saves `json_line` for the header of a trace that loses its beginning.
    fn keep_line_as_declaration(&mut self) {
        self.declarations.extend_from_slice(&self.json_line);
    }
}

/// At most `limit` consecutive events. The window slides along the run until it reaches the focus.
#[derive(Debug)]
struct Window {
    records: VecDeque<Record>,
    limit: usize,
    focus: Option<Nanos>,
    extent: Extent,
}

impl Window {
    /// Offers the next event to the window. Returns the oldest one if that has to make room.
    fn push(&mut self, record: &Record) -> Option<Record> {
        // A finding is a check's report of a broken rule, so the focus can be no later than that.
        if let Event::Service(Service::Finding { .. }) = record.event {
            self.focus = Some(self.focus.map_or(record.t, |focus| focus.min(record.t)));
        }

        if self.records.len() < self.limit {
            self.extent.kept += 1;
            self.records.push_back(record.clone());
            None
        } else if self.focus.is_some_and(|focus| focus < record.t) {
            self.extent.after += 1;
            self.extent.ends_at.get_or_insert(record.t);
            None
        } else {
            self.extent.before += 1;
            self.records.push_back(record.clone());
            let evicted = self.records.pop_front()?;
            self.extent.lost_until = Some(evicted.t);
            Some(evicted)
        }
    }
}

/// The first line of a log that has `dropped` this many lines.
fn text_header(dropped: u64) -> Vec<u8> {
    format!("(the first {dropped} lines were left out)\n").into()
}

/// The first lines of a trace that has `dropped` this many events.
fn trace_header(dropped: u64, declarations: &[u8]) -> Vec<u8> {
    [format!("{{\"format\":1,\"cut\":{dropped}}}\n").as_bytes(), declarations].concat()
}
