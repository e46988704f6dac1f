//! Reads the events of a `trace.jsonl` one at a time, so that a long trace need not fit in memory.
//!
//! The header is either a part of the first event or, if the trace has lost its beginning, a line
//! of its own:
//!
//! ```text
//! {"format":1,"t":0,"node":"test",…}          {"format":1,"cut":500}
//! {"t":1000,"node":"server-0-0",…}            {"t":9000,"node":"server-0-0",…}
//! ```
//!
//! The reader tolerates what an editor or a dying process may leave behind: a byte-order mark,
//! blank lines, and an unfinished last line.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use events::{Format, Record};
use serde::Deserialize;

const BUFFER_BYTES: usize = 64 * 1024;
const BYTE_ORDER_MARK: char = '\u{feff}';

/// The fields of the first line that describe the trace itself.
#[derive(Deserialize)]
struct Header {
    /// Decoding this field fails if the format is newer than this build.
    #[serde(default, rename = "format")]
    _format: Format,
    /// The number of events that were dropped from the beginning of the trace, if any.
    cut: Option<u64>,
}

/// Reads the events of a trace, one after the other.
#[derive(Debug)]
pub struct Records<R> {
    input: R,
    /// The line that was read last, and its number, counted from 1.
    line: String,
    line_number: u64,
    missing_events: u64,
    /// The first event until it is returned. Its line had to be read for the header.
    read_ahead: Option<io::Result<Record>>,
}

impl Records<BufReader<File>> {
    /// The events of a `trace.jsonl`.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn open(path: &Path) -> io::Result<Records<BufReader<File>>> {
        Ok(Records::new(BufReader::with_capacity(BUFFER_BYTES, File::open(path)?)))
    }
}

impl<R: BufRead> Records<R> {
    /// The events in the lines of `input`. A problem with the header is returned as the first item.
    pub fn new(input: R) -> Records<R> {
        let mut records = Records {
            input,
            line: String::new(),
            line_number: 0,
            missing_events: 0,
            read_ahead: None,
        };

        records.read_first_line();
        records
    }

    /// Reads the first line, which may be an event, a header or both, and so is parsed as each.
    fn read_first_line(&mut self) {
        let first_event = self.read_record().transpose();
        match parse_header(&self.line) {
            // A header with a count has the line to itself.
            Ok(Header { cut: Some(count), .. }) => self.missing_events = count,
            // Prefer the header's error, because a newer format also explains an unreadable event.
            Err(problem) if first_event.is_some() => {
                self.read_ahead = Some(Err(self.invalid_line(&problem)));
            }
            _ => self.read_ahead = first_event,
        }
    }

    /// The number of events that are missing from the beginning of the trace.
    pub fn cut(&self) -> u64 {
        self.missing_events
    }

    /// Reads the next event; `None` at the end of the trace.
    fn read_record(&mut self) -> io::Result<Option<Record>> {
        self.read_line()?;
        match parse_record(&self.line) {
            Ok(record) => Ok(Some(record)),
            // The input has ended, perhaps because the process did while it wrote this line.
            Err(_) if !self.line.ends_with('\n') => Ok(None),
            Err(problem) => Err(self.invalid_line(&problem)),
        }
    }

    /// Reads the next line that is not blank into `line`, which is empty if there is none.
    fn read_line(&mut self) -> io::Result<()> {
        loop {
            self.line.clear();
            if self.input.read_line(&mut self.line)? == 0 {
                return Ok(());
            }

            self.line_number += 1;
            if self.line_number == 1 && self.line.starts_with(BYTE_ORDER_MARK) {
                self.line.remove(0);
            }
            if !self.line.trim().is_empty() {
                return Ok(());
            }
        }
    }

    /// The error for a `problem` with the current line.
    fn invalid_line(&self, problem: &serde_json::Error) -> io::Error {
        let message = format!("line {} is not an event of a trace: {problem}", self.line_number);
        io::Error::new(io::ErrorKind::InvalidData, message)
    }
}

impl<R: BufRead> Iterator for Records<R> {
    type Item = io::Result<Record>;

    fn next(&mut self) -> Option<io::Result<Record>> {
        self.read_ahead.take().or_else(|| self.read_record().transpose())
    }
}

// These two functions are not generic, so they are compiled once here and not in every crate that
// reads traces.

fn parse_record(line: &str) -> serde_json::Result<Record> {
    serde_json::from_str(line)
}

fn parse_header(line: &str) -> serde_json::Result<Header> {
    serde_json::from_str(line)
}
