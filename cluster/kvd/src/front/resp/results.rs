//! Writes the store's results as the answer that a Redis client expects for its command.
//!
//! The [`AnswerFormat`] was chosen when the command was translated into a transaction. That
//! transaction has one result for each of its steps, such as one for each key of an MGET.

use super::commands::AnswerFormat;
use super::glob::Pattern;
use super::writer::Writer;
use crate::front::cursors::Cursors;
use crate::store::{Entry, Found, OpResult};

const TOO_LARGE: &str = "the reply would be too large: ask for fewer keys at once, or use SCAN";

/// Writes the answer to a command that was executed. `succeeded` says whether its condition, such
/// as NX, has held.
pub(super) fn write_answer(
    output: &mut Writer,
    format: AnswerFormat,
    succeeded: bool,
    results: Vec<OpResult>,
) {
    // The store truncates a reply that is too large. That is harmless only for SCAN, which can
    // continue, and for counts, which include the omitted entries.
    let is_truncated = |result: &OpResult| matches!(result, OpResult::Range(found) if found.more);
    if !matches!(format, AnswerFormat::Scan { .. } | AnswerFormat::Number)
        && results.iter().any(is_truncated)
    {
        return output.error(TOO_LARGE);
    }

    match format {
        AnswerFormat::Known(bytes) => output.bytes.push_value(bytes),
        AnswerFormat::Ok if succeeded => output.line("+OK"),
        AnswerFormat::Ok => output.value(None),
        AnswerFormat::Value => output.value(first_entry(results).map(|entry| entry.value)),
        AnswerFormat::Values => {
            output.list(results.len());
            for entry in results.into_iter().map(into_entry) {
                output.value(entry.map(|entry| entry.value));
            }
        }
        AnswerFormat::Length => {
            let entry = first_entry(results);
            output.number(entry.map_or(0, |entry| entry.value.len()) as i64);
        }
        AnswerFormat::Number => output.number(results.iter().map(as_number).sum()),
        AnswerFormat::Condition => output.number(succeeded.into()),
        AnswerFormat::Type => {
            let exists = first_entry(results).is_some();
            output.line(if exists { "+string" } else { "+none" });
        }
        AnswerFormat::Keys(pattern) => write_keys(output, &first_range(results), &pattern),
        AnswerFormat::Scan { pattern, cursors } => {
            write_scan_page(output, &first_range(results), &pattern, &cursors)
        }
        AnswerFormat::Watch { keys, watched } => {
            for (key, result) in keys.into_iter().zip(results) {
                let revision = into_entry(result).map_or(0, |entry| entry.mod_revision);
                watched.record_revision(key, revision);
            }
            output.line("+OK");
        }
    }
}

/// What a result contributes to an answer of [`AnswerFormat::Number`].
fn as_number(result: &OpResult) -> i64 {
    match result {
        OpResult::Put(_) => 1,
        OpResult::Appended(length) => *length as i64,
        OpResult::Added(number) => *number,
        OpResult::Deleted(count) => *count as i64,
        OpResult::Range(found) => found.count as i64,
    }
}

/// The entry that a put has replaced, or the first one that a range has found.
fn into_entry(result: OpResult) -> Option<Entry> {
    match result {
        OpResult::Put(before) => before,
        OpResult::Range(found) => found.entries.into_iter().next().map(|(_, entry)| entry),
        _ => None,
    }
}

fn first_entry(results: Vec<OpResult>) -> Option<Entry> {
    results.into_iter().next().and_then(into_entry)
}

fn first_range(results: Vec<OpResult>) -> Found {
    match results.into_iter().next() {
        Some(OpResult::Range(found)) => found,
        _ => Found::default(),
    }
}

/// Writes the answer to SCAN: the next cursor, or 0 at the end, and the matching keys.
fn write_scan_page(output: &mut Writer, page: &Found, pattern: &Pattern, cursors: &Cursors) {
    let mut cursor = 0;
    if page.more {
        let Some((last, _)) = page.entries.last() else {
            // Earlier commands of the transaction have used up the size limit of its reply.
            // Returning cursor 0 would end the iteration.
            return output.error(TOO_LARGE);
        };
        let next = [last.as_slice(), &[0]].concat(); // the first key after it
        cursor = cursors.add(next.into());
    }

    output.list(2);
    output.bulk(cursor.to_string().as_bytes());
    write_keys(output, page, pattern);
}

/// Writes a list of the keys in `range` that match the pattern.
fn write_keys(output: &mut Writer, range: &Found, pattern: &Pattern) {
    let matcher = pattern.matcher();
    let keys = range.entries.iter().map(|(key, _)| key.as_slice());
    let matching: Vec<&[u8]> = keys.filter(|key| matcher.matches(key)).collect();
    output.list(matching.len());
    for key in matching {
        output.bulk(key);
    }
}
