//! Reads histories from files: JSON lines, and the formats of Jepsen, Maelstrom and the original
//! Porcupine.
//!
//! ```text
//!   bytes ─ unpack ─► text ── Records::read ──► records ── history ──► operations of one model
//!            gzip,            JSON lines,         process, function,       Input, Output
//!            zstd             EDN, logs           value, outcome
//! ```
//!
//! A [`Record`] is one call with its [`Outcome`] as the client saw it, whatever the format.
//! [`history`] turns records into the operations of a model. Every [`Error`] names the first line
//! that cannot be read.
//!
//! ```
//! use porcupine::formats::{Format, Records, Rules, Value, history};
//! use porcupine::models::Register;
//! use porcupine::{Options, Verdict, check_operations};
//!
//! let log = "0 :invoke :write 1\n\
//!            0 :fail   :write 1\n\
//!            1 :invoke :read  nil\n\
//!            1 :ok     :read  nil\n";
//! let records = Records::read(log.as_bytes(), Format::Txt)?;
//! let model = Register::starting_at(Value::Nil);
//! let read = history(&model, &records, &Rules::default())?;
//! assert_eq!(read.operations.len(), 1); // the write did not happen
//! let report = check_operations(&model, &read.operations, &Options::default()).unwrap();
//! assert_eq!(report.verdict(), Verdict::Ok);
//! # Ok::<(), porcupine::formats::Error>(())
//! ```
//!
//! A few helpers are for programs that read arbitrary files:
//!
//! - [`keys_are_inside`] tells whether each call has its key in its value, as in `read [7 nil]`.
//! - [`one_list_each`] tells whether each list-append transaction uses only one list.
//! - [`balances`] parses the balances of a bank's accounts.
//! - [`nearest()`] suggests a known name in place of a misspelt one.

// The types that all stages share.
mod dialect;
mod error;
mod notes;
mod record;
mod value;

// From bytes to text of a known format.
mod detect;
mod packed;
mod scan;

// From JSON to records and annotations.
mod annotations;
mod json;
mod json_operation;
mod jsonl;

// From Jepsen's formats to events, and from pairs of events to records.
mod edn;
mod event_order;
mod events;
mod jepsen;

// From records to the operations of a model.
mod convert;
mod decode;
mod micro_op;
mod readable;

// Keys, times and clients in the form that the checker needs.
mod key_names;
mod numbering;

// Detecting and explaining mistakes in a file.
mod answers;
mod nearest;
mod type_check;

use std::io::BufRead;

use scan::{InvalidUtf8, count_newlines, read_text};

pub use annotations::annotations;
#[doc(hidden)] // for the command
pub use decode::failed_calls;
pub use decode::{
    Call, Readable, Rules, history, history_with_notes, keyed_history, keys_are_inside,
};
pub use dialect::Dialect;
pub use error::{Error, Problem};
pub use nearest::nearest;
pub use notes::Notes;
pub use packed::unpack;
pub use readable::{balances, one_list_each};
pub use record::{History, KeyedHistory, Outcome, Record, Records, Unit};
pub use value::Value;

/// The format of a history file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// One JSON object for each operation, usually one per line. This also covers Jepsen's events
    /// in JSON.
    JsonLines,
    /// Calls and returns as EDN maps, in a vector, in a list, or as a sequence: `history.edn` of
    /// Jepsen and Maelstrom, and the key/value logs of the original Porcupine.
    Edn,
    /// Calls and returns, one in each line: `history.txt` of Jepsen and Maelstrom.
    Txt,
    /// Jepsen's log in a file or from the console, old or new. Lines about operations are read as
    /// in [`Format::Txt`]; all others are skipped.
    Log,
}

impl Records {
    /// Reads a whole text.
    ///
    /// # Errors
    ///
    /// [`Error::Line`] names the first line that cannot be read.
    pub fn read(from: impl BufRead, format: Format) -> Result<Records, Error> {
        Records::read_with_notes(from, format, &mut Notes::default())
    }

    /// Reads a whole text, and notes what it does not use.
    pub fn read_with_notes(
        from: impl BufRead,
        format: Format,
        notes: &mut Notes,
    ) -> Result<Records, Error> {
        Records::read_dialect(from, format, &Dialect::default(), notes)
    }

    /// Like [`Records::read_with_notes`], for a text with names or fields of its own.
    ///
    /// # Errors
    ///
    /// [`Error::Line`] names the first line that cannot be read.
    pub fn read_dialect(
        from: impl BufRead,
        format: Format,
        dialect: &Dialect,
        notes: &mut Notes,
    ) -> Result<Records, Error> {
        match format {
            Format::JsonLines => jsonl::read_records(from, dialect, notes),
            Format::Edn => read_jepsen(from, jepsen::parse_edn, dialect, notes),
            Format::Txt => read_jepsen(from, jepsen::parse_txt, dialect, notes),
            Format::Log => read_jepsen(from, jepsen::parse_log, dialect, notes),
        }
    }
}

/// Reads one of Jepsen's formats, in which calls and returns are separate events.
fn read_jepsen(
    from: impl BufRead,
    parse_events: fn(&str, &mut Notes) -> Result<Vec<events::Event>, Error>,
    dialect: &Dialect,
    notes: &mut Notes,
) -> Result<Records, Error> {
    let text = read_text(from, InvalidUtf8::Replace)?;
    if let Some(offset) = text.find(char::REPLACEMENT_CHARACTER) {
        notes.add("bytes that are not UTF-8", 1 + count_newlines(&text[..offset]));
    }
    let events = parse_events(&text, notes)?;

    // Free the text first, so that it is not in memory together with the records.
    drop(text);
    events::into_records(events, dialect, notes)
}
