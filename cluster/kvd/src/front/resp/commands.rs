//! The commands: what each does in the store, and the form of its answer.
//!
//! [`translate`] turns a command into a transaction and a [`Form`]. Once the store has executed the
//! transaction, [`answer`] writes its results in that form.

use std::sync::Arc;

use super::command_table::wrong_number;
use super::glob;
use super::watch::Watched;
use super::writer::Writer;
use crate::front::cursors::Cursors;
use crate::store::{Bytes, Compare, Entry, Found, Keys, Op, OpResult, Range, Txn, number};

/// A command as a transaction, with the form of its answer.
pub(super) struct Step {
    pub(super) txn: Txn,
    pub(super) form: Form,
}

impl Step {
    fn unconditional(ops: Vec<Op>, form: Form) -> Step {
        Step { txn: Txn { then: ops, ..Txn::default() }, form }
    }
}

/// How the results of a transaction become the answer to its command.
pub(super) enum Form {
    /// An answer that needs nothing from the store.
    Known(Vec<u8>),
    /// `OK`, or nothing if the condition did not hold.
    Ok,
    /// The previous value, or the value that was read.
    Value,
    /// A list with the value of each key.
    Values,
    /// The length of the value.
    Length,
    /// The sum of all results.
    Number,
    /// Whether the condition held.
    Condition,
    /// `string`, or `none` if the key is absent.
    Type,
    /// The keys that match a pattern.
    Keys(Vec<u8>),
    /// A cursor, and the keys of this page that match the pattern.
    Scan { pattern: Vec<u8>, cursors: Arc<Cursors> },
    /// `OK`, after the revisions of the keys have been recorded in `watched`.
    Watch { keys: Vec<Bytes>, watched: Watched },
}

impl Form {
    /// Whether the answer contains keys or values of the store.
    pub(super) fn returns_values(&self) -> bool {
        matches!(self, Form::Value | Form::Values | Form::Keys(_) | Form::Scan { .. })
    }
}

// ---- From commands to transactions ----

/// Translates a command that needs the store. `words` are its arguments, whose number the command
/// table has already checked. The error is a message for the client.
pub(super) fn translate(
    name: &str,
    words: &[&[u8]],
    cursors: &Arc<Cursors>,
) -> Result<Step, String> {
    let (ops, form) = match name {
        "GET" => (read_values(words), Form::Value),
        "MGET" => (read_values(words), Form::Values),
        "STRLEN" => (read_values(words), Form::Length),
        "EXISTS" => (read_without_values(words), Form::Number),
        "TYPE" => (read_without_values(words), Form::Type),
        "DBSIZE" => {
            let keys = Range { count_only: true, ..Range::all(Keys::From(Bytes::default())) };
            (vec![Op::Range(keys)], Form::Number)
        }
        "KEYS" => {
            let keys = Keys::prefix(&glob::prefix(words[0]));
            let range = Range { keys_only: true, ..Range::all(keys) };
            (vec![Op::Range(range)], Form::Keys(words[0].to_vec()))
        }
        "SCAN" => return scan(words, cursors),
        "SET" => return set(words),
        "SETNX" | "MSETNX" => return set_if_all_absent(name, words),
        "GETSET" => (put_pairs(name, words)?, Form::Value),
        "MSET" => (put_pairs(name, words)?, Form::Ok),
        "DEL" | "UNLINK" => (delete_keys(words), Form::Number),
        "GETDEL" => {
            (read_values(words).into_iter().chain(delete_keys(words)).collect(), Form::Value)
        }
        "FLUSHALL" | "FLUSHDB" => (vec![flush(words)?], Form::Ok),
        "APPEND" => {
            (vec![Op::Append { key: words[0].into(), value: words[1].into() }], Form::Number)
        }
        // Only INCR, INCRBY, DECR and DECRBY remain in the command table.
        _ => (vec![increment(name, words)?], Form::Number),
    };
    Ok(Step::unconditional(ops, form))
}

/// A key to read or delete. The store has no empty key, so an empty `key` becomes an empty range.
fn single_key(key: &[u8]) -> Keys {
    let key = Bytes::from(key);
    if key.is_empty() { Keys::Span(key.clone(), key) } else { Keys::One(key) }
}

fn read_values(keys: &[&[u8]]) -> Vec<Op> {
    keys.iter().map(|key| Op::Range(Range::all(single_key(key)))).collect()
}

/// Reads only whether the keys exist, and their revisions.
pub(super) fn read_without_values(keys: &[&[u8]]) -> Vec<Op> {
    keys.iter()
        .map(|key| Op::Range(Range { keys_only: true, ..Range::all(single_key(key)) }))
        .collect()
}

fn delete_keys(keys: &[&[u8]]) -> Vec<Op> {
    keys.iter().map(|key| Op::Delete(single_key(key))).collect()
}

/// The puts for `words`, in which keys and values alternate.
fn put_pairs(name: &str, words: &[&[u8]]) -> Result<Vec<Op>, String> {
    if !words.len().is_multiple_of(2) {
        return Err(wrong_number(name));
    }
    Ok(words.chunks(2).map(|pair| Op::Put { key: pair[0].into(), value: pair[1].into() }).collect())
}

/// `MSETNX key value [key value …]`, of which SETNX is the case with one key.
fn set_if_all_absent(name: &str, words: &[&[u8]]) -> Result<Step, String> {
    let then = put_pairs(name, words)?;
    let compares = words.iter().step_by(2).map(|key| Compare::is_absent(key.into())).collect();
    Ok(Step { txn: Txn { compares, then, otherwise: Vec::new() }, form: Form::Condition })
}

/// `FLUSHALL [SYNC | ASYNC]`. Both modes delete the keys before the answer.
fn flush(words: &[&[u8]]) -> Result<Op, String> {
    match words {
        [] => {}
        [mode] if mode.eq_ignore_ascii_case(b"SYNC") || mode.eq_ignore_ascii_case(b"ASYNC") => {}
        _ => return Err("syntax error".to_owned()),
    }
    Ok(Op::Delete(Keys::From(Bytes::default())))
}

/// `INCR key`, `INCRBY key amount`, and their counterparts DECR and DECRBY.
fn increment(name: &str, words: &[&[u8]]) -> Result<Op, String> {
    let amount = words.get(1).map_or(Some(1), |word| number(word));
    let by = if name.starts_with("DECR") { amount.and_then(i64::checked_neg) } else { amount };
    let by = by.ok_or("value is not an integer or out of range")?;
    Ok(Op::Add { key: words[0].into(), by })
}

/// `SET key value [NX | XX] [GET] [KEEPTTL]`
fn set(words: &[&[u8]]) -> Result<Step, String> {
    let mut only_if_absent = false;
    let mut only_if_present = false;
    let mut returns_previous = false;
    for option in &words[2..] {
        match option.to_ascii_uppercase().as_slice() {
            b"NX" => only_if_absent = true,
            b"XX" => only_if_present = true,
            b"GET" => returns_previous = true,
            b"KEEPTTL" => {} // no key expires
            other => {
                let option = other[..other.len().min(super::MAX_QUOTED_BYTES)].escape_ascii();
                return Err(format!(
                    "SET does not support the option {option}, only NX, XX and GET. Keys never \
                     expire"
                ));
            }
        }
    }
    if only_if_absent && only_if_present {
        return Err("syntax error: NX and XX cannot be used together".to_owned());
    }

    let key = Bytes::from(words[0]);
    let value = words[1].into();
    let compares = match (only_if_absent, only_if_present) {
        (true, _) => vec![Compare::is_absent(key.clone())],
        (_, true) => vec![Compare::exists(key.clone())],
        _ => Vec::new(),
    };
    let otherwise =
        if returns_previous { vec![Op::Range(Range::one(key.clone()))] } else { Vec::new() };
    let txn = Txn { compares, then: vec![Op::Put { key, value }], otherwise };
    Ok(Step { txn, form: if returns_previous { Form::Value } else { Form::Ok } })
}

/// The number of keys that SCAN examines without the option COUNT.
const DEFAULT_SCAN_COUNT: u64 = 100;

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`
fn scan(words: &[&[u8]], cursors: &Arc<Cursors>) -> Result<Step, String> {
    let mut pattern = b"*".to_vec();
    let mut count = DEFAULT_SCAN_COUNT;
    for option in words[1..].chunks(2) {
        let [name, value] = option else { return Err("syntax error".to_owned()) };
        match name.to_ascii_uppercase().as_slice() {
            b"MATCH" => pattern = value.to_vec(),
            b"COUNT" => match number(value) {
                Some(requested @ 1..) => count = requested as u64,
                Some(_) => return Err("syntax error".to_owned()),
                None => return Err("value is not an integer or out of range".to_owned()),
            },
            b"TYPE" if value.eq_ignore_ascii_case(b"string") => {}
            b"TYPE" => return Ok(empty_scan()), // all values are strings
            _ => return Err("syntax error".to_owned()),
        }
    }

    let keys = keys_to_scan(&pattern, words[0], cursors)?;
    let range = Range { keys, limit: count, keys_only: true, count_only: false };
    let form = Form::Scan { pattern, cursors: Arc::clone(cursors) };
    Ok(Step { txn: Txn::of(Op::Range(range)), form })
}

/// The keys that may match `pattern`, from the position of `cursor` on.
fn keys_to_scan(pattern: &[u8], cursor: &[u8], cursors: &Cursors) -> Result<Keys, String> {
    let candidates = Keys::prefix(&glob::prefix(pattern));
    let cursor = std::str::from_utf8(cursor).ok().and_then(|digits| digits.parse().ok());
    let cursor: u64 = cursor.ok_or("invalid cursor")?;
    if cursor == 0 {
        return Ok(candidates);
    }

    let next = cursors.get(cursor).ok_or("the cursor is unknown here: begin again with 0")?;
    Ok(match candidates {
        Keys::Span(_, end) => Keys::Span(next, end),
        _ => Keys::From(next),
    })
}

/// A SCAN whose answer is the final cursor, 0, and no keys.
fn empty_scan() -> Step {
    let mut page = Writer::default();
    page.list(2);
    page.bulk(b"0");
    page.list(0);
    Step { txn: Txn::default(), form: Form::Known(page.bytes) }
}

// ---- From results to answers ----

const TOO_LARGE: &str = "the reply would be too large: ask for fewer keys at once, or use SCAN";

/// Writes the answer to a command that was executed.
pub(super) fn answer(output: &mut Writer, form: Form, succeeded: bool, results: Vec<OpResult>) {
    let is_truncated = |result: &OpResult| matches!(result, OpResult::Range(found) if found.more);
    if !matches!(form, Form::Scan { .. } | Form::Number) && results.iter().any(is_truncated) {
        return output.error(TOO_LARGE);
    }

    match form {
        Form::Known(bytes) => output.bytes.extend(bytes),
        Form::Ok if succeeded => output.line("+OK"),
        Form::Ok => output.value(None),
        Form::Value => {
            let entry = first_entry(results);
            output.value(entry.as_ref().map(|entry| entry.value.as_slice()));
        }
        Form::Values => {
            output.list(results.len());
            for entry in results.into_iter().map(into_entry) {
                output.value(entry.as_ref().map(|entry| entry.value.as_slice()));
            }
        }
        Form::Length => {
            let entry = first_entry(results);
            output.number(entry.map_or(0, |entry| entry.value.len()) as i64);
        }
        Form::Number => output.number(results.iter().map(as_number).sum()),
        Form::Condition => output.number(succeeded.into()),
        Form::Type => {
            let exists = first_entry(results).is_some();
            output.line(if exists { "+string" } else { "+none" });
        }
        Form::Keys(pattern) => write_keys(output, &first_range(results), &pattern),
        Form::Scan { pattern, cursors } => {
            write_scan_page(output, &first_range(results), &pattern, &cursors)
        }
        Form::Watch { keys, watched } => {
            for (key, result) in keys.into_iter().zip(results) {
                watched.add(key, into_entry(result).map_or(0, |entry| entry.mod_revision));
            }
            output.line("+OK");
        }
    }
}

/// What a result contributes to an answer of [`Form::Number`].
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
fn write_scan_page(output: &mut Writer, page: &Found, pattern: &[u8], cursors: &Cursors) {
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
fn write_keys(output: &mut Writer, range: &Found, pattern: &[u8]) {
    let keys = range.entries.iter().map(|(key, _)| key.as_slice());
    let matching: Vec<&[u8]> = keys.filter(|key| glob::matches(pattern, key)).collect();
    output.list(matching.len());
    for key in matching {
        output.bulk(key);
    }
}
