//! The commands: what each does in the store, and the form of its answer.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use super::batch::STEP_BYTES;
use super::command_table::wrong_number;
use super::glob;
use super::writer::Writer;
use crate::front::cursors::Cursors;
use crate::store::{
    Bytes, Compare, Entry, Found, Keys, Op, OpResult, Operand, Range, Relation, Txn, number,
};

/// A command as a transaction, with the form of its answer.
pub(super) struct Step {
    pub(super) txn: Txn,
    pub(super) form: Form,
}

/// The keys that a connection watches. Clones are handles to the same keys.
#[derive(Clone, Default)]
pub(super) struct Watched(Arc<Mutex<Watches>>);

#[derive(Default)]
struct Watches {
    /// Comparisons with the revisions that the keys had at WATCH.
    compares: Vec<Compare>,
    /// The keys whose WATCH is in progress or has failed, so that their revisions are unknown.
    missing: BTreeSet<Bytes>,
    /// The memory that both use, in bytes.
    bytes: usize,
}

impl Watched {
    /// The memory that a watched key uses, in bytes.
    fn bytes_of(key: &[u8]) -> usize {
        key.len() + STEP_BYTES
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.lock().bytes
    }

    /// The memory that would be used with these keys too.
    pub(super) fn bytes_with(&self, keys: &[Bytes]) -> usize {
        let watches = self.0.lock();
        let new = keys.iter().filter(|key| !watches.missing.contains(*key));
        watches.bytes + new.map(|key| Watched::bytes_of(key.as_slice())).sum::<usize>()
    }

    /// Records that a WATCH of these keys begins. Repeating this changes nothing.
    pub(super) fn begin(&self, keys: &[Bytes]) {
        let watches = &mut *self.0.lock();
        for key in keys.iter().filter(|key| watches.missing.insert((*key).clone())) {
            watches.bytes += Watched::bytes_of(key.as_slice());
        }
    }

    fn add(&self, key: Bytes, revision: u64) {
        let watches = &mut *self.0.lock();
        if !watches.missing.remove(&key) {
            watches.bytes += Watched::bytes_of(key.as_slice());
        }
        let to = Operand::ModRevision(revision);
        watches.compares.push(Compare { key, is: Relation::Equal, to });
    }

    /// Stops watching the keys, and returns their comparisons. `None` if a WATCH has failed.
    pub(super) fn take(&self) -> Option<Vec<Compare>> {
        let Watches { compares, missing, .. } = std::mem::take(&mut *self.0.lock());
        missing.is_empty().then_some(compares)
    }
}

pub(super) enum Form {
    /// An answer that needs nothing from the store.
    Known(Vec<u8>),
    /// `OK`, or nothing if the condition did not hold.
    Ok,
    /// The previous value, or the value that was read.
    Value,
    Values,
    Length,
    /// The sum of all results.
    Number,
    /// Whether the condition held.
    Condition,
    Type,
    /// The keys that match a pattern.
    Keys(Vec<u8>),
    Scan {
        pattern: Vec<u8>,
        cursors: Arc<Cursors>,
    },
    Watch {
        keys: Vec<Bytes>,
        watched: Watched,
    },
}

impl Form {
    /// Whether the answer contains keys or values of the store.
    pub(super) fn returns_values(&self) -> bool {
        matches!(self, Form::Value | Form::Values | Form::Keys(_) | Form::Scan { .. })
    }
}

/// The number of keys that SCAN examines without the option COUNT.
const SCAN_COUNT: u64 = 100;

/// A key to read or delete. The store has no empty key, so an empty `key` becomes an empty range.
pub(super) fn one(key: &[u8]) -> Keys {
    let key = Bytes::from(key);
    if key.is_empty() { Keys::Span(key.clone(), key) } else { Keys::One(key) }
}

/// Translates a command that needs the store. `words` are its arguments. The error is a message for
/// the client.
pub(super) fn step(name: &str, words: &[&[u8]], cursors: &Arc<Cursors>) -> Result<Step, String> {
    let key = || Bytes::from(words[0]);
    let all = |then, form| Ok(Step { txn: Txn { then, ..Txn::default() }, form });
    let only_new = |keys: Vec<Bytes>, then| {
        let compares = keys.into_iter().map(Compare::is_absent).collect();
        Ok(Step { txn: Txn { compares, then, otherwise: Vec::new() }, form: Form::Condition })
    };
    // Values are read only if they are part of the answer.
    let read = |keys_only| {
        let range = |key: &&[u8]| Op::Range(Range { keys_only, ..Range::all(one(key)) });
        words.iter().map(range).collect()
    };
    let delete = || words.iter().map(|key| Op::Delete(one(key))).collect();
    let put = |pair: &[&[u8]]| Op::Put { key: pair[0].into(), value: pair[1].into() };
    let pairs = || {
        if words.len().is_multiple_of(2) {
            Ok(words.chunks(2).map(put).collect())
        } else {
            Err(wrong_number(name))
        }
    };
    match name {
        "GET" => all(read(false), Form::Value),
        "MGET" => all(read(false), Form::Values),
        "STRLEN" => all(read(false), Form::Length),
        "EXISTS" => all(read(true), Form::Number),
        "TYPE" => all(read(true), Form::Type),
        "DBSIZE" => {
            let keys = Range { count_only: true, ..Range::all(Keys::From(Bytes::default())) };
            all(vec![Op::Range(keys)], Form::Number)
        }
        "KEYS" => {
            let keys = Keys::prefix(&glob::prefix(words[0]));
            let range = Range { keys_only: true, ..Range::all(keys) };
            all(vec![Op::Range(range)], Form::Keys(words[0].to_vec()))
        }
        "SCAN" => scan(words, cursors),
        "SET" => set(words),
        "GETSET" => all(vec![put(words)], Form::Value),
        "SETNX" => only_new(vec![key()], vec![put(words)]),
        "MSET" => all(pairs()?, Form::Ok),
        "MSETNX" => only_new(words.iter().step_by(2).map(|key| (*key).into()).collect(), pairs()?),
        "DEL" | "UNLINK" => all(delete(), Form::Number),
        "GETDEL" => all(read(false).into_iter().chain(delete()).collect(), Form::Value),
        "FLUSHALL" | "FLUSHDB" => match words.first().map(|mode| mode.to_ascii_uppercase()) {
            Some(mode) if words.len() > 1 || mode != b"SYNC" && mode != b"ASYNC" => {
                Err("syntax error".to_owned())
            }
            _ => all(vec![Op::Delete(Keys::From(Bytes::default()))], Form::Ok),
        },
        "APPEND" => all(vec![Op::Append { key: key(), value: words[1].into() }], Form::Number),
        _ => {
            let by = words.get(1).map_or(Some(1), |word| number(word));
            let by = if name.starts_with('D') { by.and_then(i64::checked_neg) } else { by };
            let by = by.ok_or("value is not an integer or out of range")?;
            all(vec![Op::Add { key: key(), by }], Form::Number)
        }
    }
}

fn set(words: &[&[u8]]) -> Result<Step, String> {
    let (mut only_new, mut only_old, mut get) = (false, false, false);
    for option in &words[2..] {
        match option.to_ascii_uppercase().as_slice() {
            b"NX" => only_new = true,
            b"XX" => only_old = true,
            b"GET" => get = true,
            b"KEEPTTL" => {} // no key expires
            other => {
                let option = other[..other.len().min(40)].escape_ascii();
                return Err(format!(
                    "SET does not support the option {option}, only NX, XX and GET. Keys never \
                     expire"
                ));
            }
        }
    }
    if only_new && only_old {
        return Err("syntax error: NX and XX cannot be used together".to_owned());
    }
    let (key, value) = (Bytes::from(words[0]), words[1].into());
    let compares = match (only_new, only_old) {
        (true, _) => vec![Compare::is_absent(key.clone())],
        (_, true) => vec![Compare::exists(key.clone())],
        _ => Vec::new(),
    };
    let otherwise = if get { vec![Op::Range(Range::one(key.clone()))] } else { Vec::new() };
    let txn = Txn { compares, then: vec![Op::Put { key, value }], otherwise };
    Ok(Step { txn, form: if get { Form::Value } else { Form::Ok } })
}

fn scan(words: &[&[u8]], cursors: &Arc<Cursors>) -> Result<Step, String> {
    let (mut pattern, mut count) = (b"*".to_vec(), SCAN_COUNT);
    for option in words[1..].chunks(2) {
        let [name, value] = option else { return Err("syntax error".to_owned()) };
        match name.to_ascii_uppercase().as_slice() {
            b"MATCH" => pattern = value.to_vec(),
            b"COUNT" => match number(value) {
                Some(wish @ 1..) => count = wish as u64,
                Some(_) => return Err("syntax error".to_owned()),
                None => return Err("value is not an integer or out of range".to_owned()),
            },
            b"TYPE" if value.eq_ignore_ascii_case(b"string") => {}
            // All values are strings.
            b"TYPE" => {
                let mut none = Writer::default();
                none.list(2);
                none.bulk(b"0");
                none.list(0);
                return Ok(Step { txn: Txn::default(), form: Form::Known(none.bytes) });
            }
            _ => return Err("syntax error".to_owned()),
        }
    }
    let keys = Keys::prefix(&glob::prefix(&pattern));
    let cursor = std::str::from_utf8(words[0]).ok().and_then(|digits| digits.parse().ok());
    let keys = match cursor.ok_or("invalid cursor")? {
        0 => keys,
        number => {
            let next =
                cursors.get(number).ok_or("the cursor is unknown here: begin again with 0")?;
            match keys {
                Keys::Span(_, end) => Keys::Span(next, end),
                _ => Keys::From(next),
            }
        }
    };
    let range = Range { keys, limit: count, keys_only: true, count_only: false };
    let form = Form::Scan { pattern, cursors: Arc::clone(cursors) };
    Ok(Step { txn: Txn::of(Op::Range(range)), form })
}

const TOO_LARGE: &str = "the reply would be too large: ask for fewer keys at once, or use SCAN";

/// Writes the answer to a command that was executed.
pub(super) fn answer(to: &mut Writer, form: Form, succeeded: bool, results: Vec<OpResult>) {
    let is_cut = |result: &OpResult| matches!(result, OpResult::Range(found) if found.more);
    if !matches!(form, Form::Scan { .. } | Form::Number) && results.iter().any(is_cut) {
        return to.error(TOO_LARGE);
    }
    match form {
        Form::Known(bytes) => to.bytes.extend(bytes),
        Form::Ok if succeeded => to.line("+OK"),
        Form::Ok => to.value(None),
        Form::Value => {
            let entry = results.into_iter().next().and_then(entry);
            to.value(entry.as_ref().map(|entry| entry.value.as_slice()));
        }
        Form::Values => {
            to.list(results.len());
            for entry in results.into_iter().map(entry) {
                to.value(entry.as_ref().map(|entry| entry.value.as_slice()));
            }
        }
        Form::Length => {
            let entry = results.into_iter().next().and_then(entry);
            to.number(entry.map_or(0, |entry| entry.value.len()) as i64);
        }
        Form::Number => {
            let of = |result: &OpResult| match result {
                OpResult::Put(_) => 1,
                OpResult::Appended(length) => *length as i64,
                OpResult::Added(number) => *number,
                OpResult::Deleted(count) => *count as i64,
                OpResult::Range(found) => found.count as i64,
            };
            to.number(results.iter().map(of).sum());
        }
        Form::Condition => to.number(succeeded.into()),
        Form::Type => {
            let exists = results.into_iter().next().and_then(entry).is_some();
            to.line(if exists { "+string" } else { "+none" });
        }
        Form::Keys(pattern) => write_keys(to, &keys(results).0, &pattern),
        Form::Scan { pattern, cursors } => {
            let (keys, more) = keys(results);
            // Earlier commands of the transaction have used up the size limit of its reply.
            // Returning cursor 0 would end the iteration.
            if more && keys.is_empty() {
                return to.error(TOO_LARGE);
            }
            let next = keys.last().filter(|_| more).map(|last| {
                let next = [last.as_slice(), &[0]].concat(); // the first key after it
                cursors.add(next.into())
            });
            to.list(2);
            to.bulk(next.unwrap_or(0).to_string().as_bytes());
            write_keys(to, &keys, &pattern);
        }
        Form::Watch { keys, watched } => {
            for (key, result) in keys.into_iter().zip(results) {
                watched.add(key, entry(result).map_or(0, |entry| entry.mod_revision));
            }
            to.line("+OK");
        }
    }
}

/// The first entry of a result.
fn entry(result: OpResult) -> Option<Entry> {
    match result {
        OpResult::Put(before) => before,
        OpResult::Range(found) => found.entries.into_iter().next().map(|(_, entry)| entry),
        _ => None,
    }
}

/// The keys of a range, and whether there are more.
fn keys(results: Vec<OpResult>) -> (Vec<Bytes>, bool) {
    let found = match results.into_iter().next() {
        Some(OpResult::Range(found)) => found,
        _ => Found::default(),
    };
    (found.entries.into_iter().map(|(key, _)| key).collect(), found.more)
}

fn write_keys(to: &mut Writer, keys: &[Bytes], pattern: &[u8]) {
    let matches = |key: &&Bytes| glob::matches(pattern, key.as_slice());
    let chosen: Vec<&Bytes> = keys.iter().filter(matches).collect();
    to.list(chosen.len());
    chosen.iter().for_each(|key| to.bulk(key.as_slice()));
}
