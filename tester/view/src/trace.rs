//! The trace of a run: `trace.jsonl` for tools and `log.txt` for people, with one event a line.
//!
//! ```text
//! {"t":1204518000,"node":"server-0-1","task":"raft-reply","number":14,
//!  "event":{"raft":{"server":1,"what":{"state":{"state":{"term":3,"role":"leader", ...}}}}}}
//!
//!     1.204518 server-0-1/raft-reply#14 INFO raft::election S1 T3 becomes Leader
//! ```
//!
//! (The object is one line.) [`events::Event`] describes the fields. The first line also has the
//! number of the format.
//!
//! The trace of a very long run loses its beginning. It then starts with the line
//! `{"format":1,"cut":n}`: `n` events are missing. Events that are needed to understand later ones,
//! such as the declaration of a node, are repeated after that line.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;

use events::{Event, Format, Record, Service, Sink};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::tail_file::TailFile;

/// The log for people.
pub const TEXT_FILE: &str = "log.txt";
/// The log for programs.
pub const TRACE_FILE: &str = "trace.jsonl";

/// The number of lines in each half of a file. A run of more than two halves loses its beginning.
const HALF: u64 = 1_000_000;

/// Writes the events of a run to its folder.
#[derive(Debug)]
pub struct Writer(Mutex<Files>);

#[derive(Debug)]
struct Files {
    text: TailFile,
    trace: TailFile,
    has_begun: bool,
    /// The lines of declarations, for a trace that loses its beginning.
    declarations: Vec<u8>,
    line: Vec<u8>,
    words: String,
    /// The events to write at the end, if their number is limited.
    window: Option<Window>,
}

/// A limited number of consecutive events, which include the focus.
#[derive(Debug)]
struct Window {
    records: VecDeque<Record>,
    limit: usize,
    focus: Option<u64>,
    extent: Extent,
}

/// How much of a run a [`Writer`] with a limit has kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Extent {
    /// The number of events that are left out at the beginning.
    pub before: u64,
    pub kept: u64,
    /// The number of events that are left out at the end.
    pub after: u64,
    /// The time of the first of those, in nanoseconds.
    pub ends_at: Option<u64>,
}

impl Window {
    /// Adds an event. Returns the oldest one if that has to make room.
    fn push(&mut self, record: &Record) -> Option<Record> {
        if let Event::Service(Service::Finding { .. }) = record.event {
            self.focus = Some(self.focus.map_or(record.t, |focus| focus.min(record.t)));
        }
        let is_full = self.records.len() >= self.limit;
        if is_full && self.focus.is_some_and(|focus| focus < record.t) {
            self.extent.after += 1;
            self.extent.ends_at.get_or_insert(record.t);
            return None;
        }
        self.records.push_back(record.clone());
        if is_full {
            self.extent.before += 1;
            return self.records.pop_front();
        }
        self.extent.kept += 1;
        None
    }
}

impl Writer {
    /// Creates `log.txt` and `trace.jsonl` in `folder`. Existing files are replaced.
    ///
    /// # Errors
    /// If a file cannot be created.
    pub fn create(folder: &Path) -> io::Result<Writer> {
        Writer::with_half(folder, HALF)
    }

    /// Like [`create`](Writer::create), but writes at most `events` events: those that lead up to
    /// the time `focus` in nanoseconds, to the first finding, or to the end of the run, whichever
    /// comes first. They stay in memory until the run has ended, because writing an event takes
    /// much longer than keeping it.
    ///
    /// # Errors
    /// If a file cannot be created.
    pub fn with_limit(folder: &Path, events: usize, focus: Option<u64>) -> io::Result<Writer> {
        let writer = Writer::create(folder)?;
        let (records, limit) = (VecDeque::new(), events.min(HALF as usize));
        writer.0.lock().window = Some(Window { records, limit, focus, extent: Extent::default() });
        Ok(writer)
    }

    fn with_half(folder: &Path, half: u64) -> io::Result<Writer> {
        Ok(Writer(Mutex::new(Files {
            text: TailFile::create(&folder.join(TEXT_FILE), half)?,
            trace: TailFile::create(&folder.join(TRACE_FILE), half)?,
            has_begun: false,
            declarations: Vec::new(),
            line: Vec::new(),
            words: String::new(),
            window: None,
        })))
    }

    /// What a writer [with a limit](Writer::with_limit) is going to write. For other writers, and
    /// after [`finish`](Writer::finish), all counts are 0.
    pub fn extent(&self) -> Extent {
        self.0.lock().window.as_ref().map(|window| window.extent).unwrap_or_default()
    }

    /// Writes everything to the disk. Call it once, at the end.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn finish(&self) -> io::Result<()> {
        let mut files = self.0.lock();
        if let Some(Window { records, extent, .. }) = files.window.take() {
            if extent.before > 0 {
                let head = trace_head(extent.before, &files.declarations);
                files.text.write_line(&text_head(extent.before))?;
                files.trace.write_line(&head)?;
            }
            records.iter().for_each(|record| files.write(record));
            if extent.after > 0 {
                let tail = format!("(the last {} lines were left out)\n", extent.after);
                files.text.write_line(tail.as_bytes())?;
            }
        }
        files.text.finish(text_head)?;
        let declarations = std::mem::take(&mut files.declarations);
        files.trace.finish(|cut| trace_head(cut, &declarations))
    }
}

/// The first line of a log that lacks its first `cut` lines.
fn text_head(cut: u64) -> Vec<u8> {
    format!("(the first {cut} lines were left out)\n").into()
}

/// The first lines of a trace that lacks its first `cut` events.
fn trace_head(cut: u64, declarations: &[u8]) -> Vec<u8> {
    [format!("{{\"format\":1,\"cut\":{cut}}}\n").as_bytes(), declarations].concat()
}

impl Sink for Writer {
    fn record(&self, record: &Record) {
        let mut files = self.0.lock();
        let Some(window) = &mut files.window else { return files.write(record) };
        if let Some(declaration) = window.push(record).filter(|it| it.event.is_declaration()) {
            files.encode(&declaration);
        }
    }
}

impl Files {
    /// Errors are ignored: a full disk must not fail the recorded run.
    fn write(&mut self, record: &Record) {
        self.words.clear();
        let _ = writeln!(self.words, "{record}");
        let _ = self.text.write_line(self.words.as_bytes());
        if self.encode(record) {
            let _ = self.trace.write_line(&self.line);
        }
    }

    /// Puts the JSON of an event into `line`, and also keeps it if the event is a declaration.
    /// Returns whether it could be encoded.
    fn encode(&mut self, record: &Record) -> bool {
        let Files { has_begun, declarations, line, .. } = self;
        line.clear();
        let encoded = if std::mem::replace(has_begun, true) {
            serde_json::to_writer(&mut *line, record)
        } else {
            serde_json::to_writer(&mut *line, &First { format: Format, record })
        };
        line.push(b'\n');
        if encoded.is_ok() && record.event.is_declaration() {
            declarations.extend_from_slice(line);
        }
        encoded.is_ok()
    }
}

#[derive(Serialize)]
struct First<'a> {
    format: Format,
    #[serde(flatten)]
    record: &'a Record,
}

/// The header fields of a trace. They are on its first line, either alone or together with the
/// first event.
#[derive(Deserialize)]
struct Head {
    #[serde(default, rename = "format")]
    _format: Format,
    /// The number of events that were dropped from the beginning of the trace, if any.
    cut: Option<u64>,
}

/// Reads the events of a trace, one after the other.
#[derive(Debug)]
pub struct Records<R> {
    lines: R,
    line: String,
    number: u64,
    cut: u64,
    /// The first event, whose line was read ahead to find out whether it is a [`Head`].
    first: Option<io::Result<Record>>,
}

impl Records<BufReader<File>> {
    /// The events of a `trace.jsonl`.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn open(path: &Path) -> io::Result<Records<BufReader<File>>> {
        Ok(Records::new(BufReader::with_capacity(1 << 16, File::open(path)?)))
    }
}

impl<R: io::BufRead> Records<R> {
    /// The events in these lines.
    pub fn new(lines: R) -> Records<R> {
        let mut records = Records { lines, line: String::new(), number: 0, cut: 0, first: None };
        records.first = records.read();
        match parse_head(&records.line) {
            Ok(Head { cut: Some(cut), .. }) => (records.cut, records.first) = (cut, None),
            // The header is invalid, for example because the trace has a newer format.
            Err(problem) if records.first.is_some() => {
                records.first = Some(Err(records.invalid(&problem)));
            }
            _ => {}
        }
        records
    }

    /// The number of events that are missing from the beginning of the trace.
    pub fn cut(&self) -> u64 {
        self.cut
    }

    fn read(&mut self) -> Option<io::Result<Record>> {
        self.line.clear();
        // An editor may have added blank lines, or a byte-order mark.
        while self.line.trim().is_empty() {
            self.line.clear();
            match self.lines.read_line(&mut self.line) {
                Ok(0) => return None,
                Ok(_) => self.number += 1,
                Err(error) => return Some(Err(error)),
            }
            if self.number == 1 && self.line.starts_with('\u{feff}') {
                self.line.remove(0);
            }
        }
        match parse(&self.line) {
            Ok(record) => Some(Ok(record)),
            // The process may have ended while it wrote the last line.
            Err(_) if !self.line.ends_with('\n') => None,
            Err(error) => Some(Err(self.invalid(&error))),
        }
    }

    fn invalid(&self, problem: &serde_json::Error) -> io::Error {
        let what = format!("line {} is not an event of a trace: {problem}", self.number);
        io::Error::new(io::ErrorKind::InvalidData, what)
    }
}

// These functions are not generic, so they are compiled once here and not in every crate that reads
// traces.
fn parse(line: &str) -> serde_json::Result<Record> {
    serde_json::from_str(line)
}

fn parse_head(line: &str) -> serde_json::Result<Head> {
    serde_json::from_str(line)
}

impl<R: io::BufRead> Iterator for Records<R> {
    type Item = io::Result<Record>;

    fn next(&mut self) -> Option<io::Result<Record>> {
        match self.first.take() {
            Some(first) => Some(first),
            None => self.read(),
        }
    }
}

#[cfg(test)]
mod tests {
    use events::{Cluster, Log, Member};

    use super::*;

    fn record(t: u64, event: impl Into<Event>) -> Record {
        Record {
            t,
            node: "test".into(),
            task: "root".into(),
            number: 0,
            about: None,
            event: event.into(),
        }
    }

    fn log(text: &str) -> Log {
        Log {
            level: events::Level::Info,
            target: "user".into(),
            text: text.to_owned(),
            fields: Default::default(),
        }
    }

    fn written(half: u64, events: &[Record]) -> (String, u64, Vec<Record>) {
        written_by(|folder| Writer::with_half(folder, half), events)
    }

    fn written_by(
        create: impl FnOnce(&Path) -> io::Result<Writer>,
        events: &[Record],
    ) -> (String, u64, Vec<Record>) {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        let writer = create(folder).unwrap();
        events.iter().for_each(|record| writer.record(record));
        writer.finish().unwrap();
        let text = std::fs::read_to_string(folder.join(TEXT_FILE)).unwrap();
        let records = Records::open(&folder.join(TRACE_FILE)).unwrap();
        let cut = records.cut();
        let records = records.map(Result::unwrap).collect();
        (text, cut, records)
    }

    #[test]
    fn what_is_written_is_read_back() {
        let events = [
            record(1_500_000, log("two\nlines \"quoted\"")),
            record(2_000_000_000, Cluster::Started { node: "server-0-1".to_owned() }),
        ];
        let (text, cut, records) = written(10, &events);
        assert_eq!((cut, records.as_slice()), (0, events.as_slice()));
        assert_eq!(
            text,
            "    0.001500 test/root#0 INFO user two\\nlines \"quoted\"\n    \
             2.000000 test/root#0 INFO tester start server-0-1\n"
        );
    }

    #[test]
    fn blank_lines_and_a_byte_order_mark_are_skipped() {
        let event = serde_json::to_string(&record(1, log("a line"))).unwrap();
        let text = format!("\u{feff}\n{event}\n \r\nno event\n\n");
        let read = Vec::from_iter(Records::new(text.as_bytes()));
        assert!(matches!(&read[..], [Ok(_), Err(it)] if it.to_string().starts_with("line 4 ")));
    }

    #[test]
    fn a_newer_format_is_refused_by_name() {
        let trace = |format| format!("{{\"format\":{format},\"t\":0,\"new\":true}}\n");
        let read =
            |text: &str| Records::new(text.as_bytes()).next().unwrap().unwrap_err().to_string();
        assert!(read(&trace(2)).contains("it has format 2, and this build reads formats up to 1"));
        assert!(!read(&trace(1)).contains("newer"));
    }

    #[test]
    fn a_long_trace_keeps_its_end_and_its_declarations() {
        let member = Member::Server { group: 0, server: 1 };
        let mut events = vec![record(0, Cluster::Member { node: "server-0-1".to_owned(), member })];
        events.extend((1..10).map(|t| record(t, log(&t.to_string()))));
        let (text, cut, records) = written(3, &events);
        assert!(text.starts_with("(the first 6 lines were left out)\n"), "{text}");
        assert_eq!(cut, 6);
        assert_eq!(records[0], events[0]);
        assert_eq!(records[1..], events[6..]);
        let limited = |count, focus| written_by(|at| Writer::with_limit(at, count, focus), &events);
        assert_eq!(limited(4, None), (text, cut, records));
        assert_eq!(limited(10, Some(3)), written(10, &events));
        let (text, cut, records) = limited(4, Some(6));
        assert_eq!((cut, &records[1..]), (3, &events[3..=6]));
        assert!(text.ends_with("user 6\n(the last 3 lines were left out)\n"), "{text}");
    }

    #[test]
    fn a_limited_trace_ends_with_the_first_finding() {
        let mut events = Vec::from_iter((0..10).map(|t| record(t, log("a line"))));
        events[5] = record(5, Service::Finding { rule: "order".into(), observed: String::new() });
        let (_, _, records) = written_by(|at| Writer::with_limit(at, 3, None), &events);
        assert_eq!(records, events[3..=5]);
    }
}
