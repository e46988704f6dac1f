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
mod decode;
mod edn;
mod error;
mod jepsen;
mod json;
mod jsonl;
mod nearest;
mod notes;
mod packed;
mod readable;
mod record;
mod transactions;
mod value;

use std::io::BufRead;

use crate::models::{AppendKv, VersionedKv, append_kv, versioned_kv};
use packed::plain;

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
        let _ = plain(beginning).ok()?.read_to_end(&mut bytes);
        let text = String::from_utf8_lossy(&bytes);
        let mut text = text.trim_start();
        let is_blank = text.is_empty();
        while ["//", ";", "# ", "#!", "#\n"].iter().any(|comment| text.starts_with(comment)) {
            text = text.split_once('\n').map_or("", |(_, rest)| rest.trim_start());
        }
        let Some(first) = text.lines().next() else {
            return (!is_blank).then_some(Format::Edn); // comments only
        };
        let in_array = text.strip_prefix('[').map_or(text, str::trim_start);
        let is_json = in_array.strip_prefix('{').map(str::trim_start).is_some_and(|inside| {
            // In EDN, unlike JSON, the name of a field is not followed by a colon.
            let name = inside.strip_prefix('"').and_then(|inside| inside.split_once('"'));
            name.map_or(inside.starts_with('}'), |(_, rest)| rest.trim_start().starts_with(':'))
        });
        if is_json {
            Some(Format::JsonLines)
        } else if first.starts_with(['{', '[', '(', '#']) {
            Some(Format::Edn)
        } else if text.lines().any(|line| jepsen::logged(line).is_some()) {
            Some(Format::Log)
        } else {
            let mut words = first.split_ascii_whitespace();
            let process = words.next()?;
            let kind = words.next()?;
            let is_process = process.starts_with([':', '"']) || process.parse::<i64>().is_ok();
            (is_process && kind.starts_with(':')).then_some(Format::Txt)
        }
    }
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
        if format == Format::JsonLines {
            return jsonl::records(from, renames, notes);
        }
        let text = text(from, true)?;
        if let Some(at) = text.find(char::REPLACEMENT_CHARACTER) {
            notes.add("bytes that are not UTF-8", 1 + text[..at].matches('\n').count() as u32);
        }
        let events = match format {
            Format::Edn => jepsen::maps(&text, notes)?,
            _ => jepsen::lines(&text, format == Format::Log, notes)?,
        };
        drop(text);
        events.records(renames, notes)
    }
}

/// Reads the whole input as text. With `lossy`, invalid UTF-8 is tolerated, because Jepsen's files
/// may contain the output of any program.
fn text(from: impl BufRead, lossy: bool) -> Result<String, Error> {
    let mut bytes = Vec::new();
    plain(from)
        .and_then(|mut from| from.read_to_end(&mut bytes))
        .map_err(|source| Error::Unreadable { line: 1, source })?;
    let text = match String::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) if lossy => String::from_utf8_lossy(error.as_bytes()).into_owned(),
        Err(error) => {
            let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            let line = 1 + valid.iter().filter(|byte| **byte == b'\n').count() as u32;
            return Err(Error::at(line, Problem::Syntax("it is not UTF-8".into())));
        }
    };
    // A lone carriage return also ends a line, so that the text after it is not lost.
    let alone = |(at, _): (usize, &str)| !text[at + 1..].starts_with('\n');
    let has_alone = text.match_indices('\r').any(alone);
    Ok(if has_alone { text.replace("\r\n", "\n").replace('\r', "\n") } else { text })
}

/// Calls a function for each value in a text, passing the text from that value on and its line
/// number. The function returns the length of the value.
///
/// The values may be separated by white space, commas and comments, and the whole list may be in
/// brackets.
fn each_value(
    text: &str,
    comments: &[&str],
    mut add: impl FnMut(&str, u32) -> Result<usize, Error>,
) -> Result<(), Error> {
    let skip_blank = |mut rest| loop {
        rest = str::trim_start_matches(rest, |c: char| c.is_whitespace() || c == ',');
        if !comments.iter().any(|comment| rest.starts_with(comment)) {
            return rest;
        }
        rest = rest.find('\n').map_or("", |end| &rest[end..]);
    };
    let (mut lines, mut counted) = (1, 0);
    // Returns the line on which `rest` begins. Calls must move forward through the text.
    let mut line_of = |rest: &str| {
        let at = text.len() - rest.len();
        lines += text[counted..at].bytes().filter(|byte| *byte == b'\n').count() as u32;
        counted = at;
        lines
    };
    let mut rest = skip_blank(text);
    let close = match rest.chars().next() {
        Some('[') => Some(']'),
        Some('(') => Some(')'),
        _ => None,
    };
    rest = &rest[usize::from(close.is_some())..];
    loop {
        rest = skip_blank(rest);
        let line = line_of(rest);
        match (rest.chars().next(), close) {
            (None, None) => return Ok(()),
            (None, Some(close)) => {
                let problem = format!("the file ends without the closing {close:?}");
                return Err(Error::at(line, Problem::Syntax(problem)));
            }
            (next, Some(_)) if next == close => {
                rest = skip_blank(&rest[1..]);
                if rest.is_empty() {
                    return Ok(());
                }
                let problem = jepsen::not_a("history, which has ended", rest);
                return Err(Error::at(line_of(rest), problem));
            }
            _ => rest = &rest[add(rest, line)?..],
        }
    }
}
