//! Reads histories from files: JSON lines, and the formats of Jepsen, Maelstrom and the original
//! Porcupine.
//!
//! ```text
//!   bytes ── open ──► text ── Records::read ──► records ── history ──► operations of one model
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

mod annotations;
mod answers;
mod convert;
mod decode;
mod edn;
mod error;
mod events;
mod jepsen;
mod json;
mod jsonl;
mod micro_op;
mod nearest;
mod notes;
mod numbering;
mod packed;
mod readable;
mod record;
mod scan;
mod transactions;
mod value;

use std::io::BufRead;

use crate::models::{AppendKv, VersionedKv, append_kv, versioned_kv};
use packed::to_utf8;
use scan::{InvalidUtf8, count_newlines, read_text};

pub use annotations::annotations;
#[doc(hidden)] // for the command
pub use decode::failed_calls;
pub use decode::{
    Call, Readable, Rules, history, history_with_notes, keyed_history, keyed_history_with_notes,
    keys_are_inside,
};
pub use error::{Error, Problem};
pub use nearest::nearest;
pub use notes::Notes;
pub use packed::unpack;
pub use readable::balances;
pub use record::{History, KeyedHistory, Outcome, Record, Records, Renames, Unit};
pub use transactions::one_list_each;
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

impl Format {
    /// Detects the format from the beginning of a text. Needs the first few thousand bytes.
    ///
    /// `None` if no format matches.
    pub fn detect(beginning: &[u8]) -> Option<Format> {
        let mut bytes = Vec::new();
        // The text may end in the middle of a character.
        let _ = to_utf8(beginning).ok()?.read_to_end(&mut bytes);
        let text = String::from_utf8_lossy(&bytes);
        if text.trim_start().is_empty() {
            return None;
        }

        let text = skip_leading_comments(&text);
        let Some(first_line) = text.lines().next() else {
            // There are only comments, which is an empty history in EDN.
            return Some(Format::Edn);
        };
        if starts_like_json(text) {
            Some(Format::JsonLines)
        } else if first_line.starts_with(['{', '[', '(', '#']) {
            Some(Format::Edn)
        } else if text.lines().any(|line| jepsen::logged_message(line).is_some()) {
            Some(Format::Log)
        } else if starts_with_process_and_type(first_line) {
            Some(Format::Txt)
        } else {
            None
        }
    }
}

/// Skips white space and the comments of any format. A `#` before a name is an EDN tag.
fn skip_leading_comments(text: &str) -> &str {
    let mut text = text.trim_start();
    while ["//", ";", "# ", "#!", "#\n"].iter().any(|prefix| text.starts_with(prefix)) {
        text = text.split_once('\n').map_or("", |(_, rest)| rest.trim_start());
    }
    text
}

/// Whether the text begins with a JSON object, or with an array of them.
fn starts_like_json(text: &str) -> bool {
    let first_value = text.strip_prefix('[').map_or(text, str::trim_start);
    let Some(fields) = first_value.strip_prefix('{').map(str::trim_start) else { return false };
    match fields.strip_prefix('"').and_then(|rest| rest.split_once('"')) {
        // In EDN, unlike JSON, the name of a field is not followed by a colon.
        Some((_name, rest)) => rest.trim_start().starts_with(':'),
        None => fields.starts_with('}'),
    }
}

/// Whether a line begins like `0 :invoke`.
fn starts_with_process_and_type(line: &str) -> bool {
    let mut words = line.split_ascii_whitespace();
    let process = words.next().unwrap_or_default();
    let is_process = process.starts_with([':', '"']) || process.parse::<i64>().is_ok();
    is_process && words.next().is_some_and(|kind| kind.starts_with(':'))
}

/// Reads JSON lines for [`VersionedKv`].
pub fn versioned_kv(
    from: impl BufRead,
) -> Result<History<versioned_kv::Input, versioned_kv::Output>, Error> {
    history(&VersionedKv, &Records::read(from, Format::JsonLines)?, &Rules::default())
}

/// Reads JSON lines for [`AppendKv`].
pub fn append_kv(
    from: impl BufRead,
) -> Result<History<append_kv::Input, append_kv::Output>, Error> {
    history(&AppendKv::new(), &Records::read(from, Format::JsonLines)?, &Rules::default())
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
        Records::read_renamed(from, format, &Renames::default(), notes)
    }

    /// Like [`Records::read_with_notes`], but renames the functions in the text.
    ///
    /// # Errors
    ///
    /// [`Error::Line`] names the first line that cannot be read.
    pub fn read_renamed(
        from: impl BufRead,
        format: Format,
        renames: &Renames,
        notes: &mut Notes,
    ) -> Result<Records, Error> {
        let parse_events = match format {
            Format::JsonLines => return jsonl::read_records(from, renames, notes),
            Format::Edn => jepsen::parse_edn,
            Format::Txt => jepsen::parse_txt,
            Format::Log => jepsen::parse_log,
        };

        let text = read_text(from, InvalidUtf8::Replace)?;
        if let Some(offset) = text.find(char::REPLACEMENT_CHARACTER) {
            notes.add("bytes that are not UTF-8", 1 + count_newlines(&text[..offset]));
        }
        let events = parse_events(&text, notes)?;

        // Free the text first, so that it is not in memory together with the records.
        drop(text);
        events::into_records(events, renames, notes)
    }
}
