//! Translates Redis commands into transactions of the store.
//!
//! A transaction's results do not say which command they belong to: GET and STRLEN, for example,
//! both read a key. So [`translate`] also chooses an [`AnswerFormat`], according to which the
//! module `results` later writes the answer.
//!
//! `args` are always the words after the command's name. The command table has already checked
//! their number, so the required ones can be indexed. An error is a message for the client.

use std::sync::Arc;

use super::command_table::arity_error;
use super::glob::Pattern;
use super::watch::Watched;
use super::writer::Writer;
use crate::front::cursors::Cursors;
use crate::store::{Bytes, Compare, Keys, Op, Range, Txn, parse_integer};

/// A command as a transaction, with the form of its answer.
pub(super) struct StoreCommand {
    pub(super) txn: Txn,
    pub(super) format: AnswerFormat,
}

impl StoreCommand {
    fn unconditional(ops: Vec<Op>, format: AnswerFormat) -> StoreCommand {
        StoreCommand { txn: Txn { then: ops, ..Txn::default() }, format }
    }
}

/// How the results of a transaction become the answer to its command.
pub(super) enum AnswerFormat {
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
    Keys(Pattern),
    /// A cursor, and the keys of this page that match the pattern.
    Scan { pattern: Pattern, cursors: Arc<Cursors> },
    /// `OK`, after the revisions of the keys have been recorded in `watched`.
    Watch { keys: Vec<Bytes>, watched: Watched },
}

impl AnswerFormat {
    /// Whether the answer contains keys or values of the store.
    pub(super) fn returns_values(&self) -> bool {
        matches!(
            self,
            AnswerFormat::Value
                | AnswerFormat::Values
                | AnswerFormat::Keys(_)
                | AnswerFormat::Scan { .. }
        )
    }
}

/// Translates a command that the command table lists as a read or a write. `name` is in upper case.
pub(super) fn translate(
    name: &str,
    args: &[&[u8]],
    cursors: &Arc<Cursors>,
) -> Result<StoreCommand, String> {
    let (ops, format) = match name {
        "GET" => (read_values(args), AnswerFormat::Value),
        "MGET" => (read_values(args), AnswerFormat::Values),
        "STRLEN" => (read_values(args), AnswerFormat::Length),
        "EXISTS" => (read_without_values(args), AnswerFormat::Number),
        "TYPE" => (read_without_values(args), AnswerFormat::Type),
        "DBSIZE" => {
            let keys = Range { count_only: true, ..Range::all(Keys::From(Bytes::default())) };
            (vec![Op::Range(keys)], AnswerFormat::Number)
        }
        "KEYS" => {
            let pattern = Pattern::new(args[0])?;
            let keys = Keys::prefix(pattern.prefix());
            let range = Range { keys_only: true, ..Range::all(keys) };
            (vec![Op::Range(range)], AnswerFormat::Keys(pattern))
        }
        "SCAN" => return scan(args, cursors),
        "SET" => return set(args),
        "SETNX" | "MSETNX" => return set_if_all_absent(name, args),
        "GETSET" => (put_pairs(name, args)?, AnswerFormat::Value),
        "MSET" => (put_pairs(name, args)?, AnswerFormat::Ok),
        "DEL" | "UNLINK" => (delete_keys(args), AnswerFormat::Number),
        "GETDEL" => {
            (read_values(args).into_iter().chain(delete_keys(args)).collect(), AnswerFormat::Value)
        }
        "FLUSHALL" | "FLUSHDB" => (vec![flush(args)?], AnswerFormat::Ok),
        "APPEND" => {
            (vec![Op::Append { key: args[0].into(), value: args[1].into() }], AnswerFormat::Number)
        }
        // Only INCR, INCRBY, DECR and DECRBY remain in the command table.
        _ => (vec![increment(name, args)?], AnswerFormat::Number),
    };
    Ok(StoreCommand::unconditional(ops, format))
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

/// The puts for `args`, in which keys and values alternate.
fn put_pairs(name: &str, args: &[&[u8]]) -> Result<Vec<Op>, String> {
    if !args.len().is_multiple_of(2) {
        return Err(arity_error(name));
    }
    Ok(args.chunks(2).map(|pair| Op::Put { key: pair[0].into(), value: pair[1].into() }).collect())
}

/// `MSETNX key value [key value …]`, of which SETNX is the case with one key.
fn set_if_all_absent(name: &str, args: &[&[u8]]) -> Result<StoreCommand, String> {
    let then = put_pairs(name, args)?;
    let compares = args.iter().step_by(2).map(|key| Compare::is_absent(key.into())).collect();
    Ok(StoreCommand {
        txn: Txn { compares, then, otherwise: Vec::new() },
        format: AnswerFormat::Condition,
    })
}

/// `FLUSHALL [SYNC | ASYNC]`. Both modes delete the keys before the answer.
fn flush(args: &[&[u8]]) -> Result<Op, String> {
    match args {
        [] => {}
        [mode] if mode.eq_ignore_ascii_case(b"SYNC") || mode.eq_ignore_ascii_case(b"ASYNC") => {}
        _ => return Err("syntax error".to_owned()),
    }
    Ok(Op::Delete(Keys::From(Bytes::default())))
}

/// `INCR key`, `INCRBY key amount`, and their counterparts DECR and DECRBY.
fn increment(name: &str, args: &[&[u8]]) -> Result<Op, String> {
    let amount = args.get(1).map_or(Some(1), |word| parse_integer(word));
    let by = if name.starts_with("DECR") { amount.and_then(i64::checked_neg) } else { amount };
    let by = by.ok_or("value is not an integer or out of range")?;
    Ok(Op::Add { key: args[0].into(), by })
}

/// The options that may follow the key and the value of SET.
#[derive(Default)]
struct SetOptions {
    only_if_absent: bool,
    only_if_present: bool,
    returns_previous: bool,
}

fn parse_set_options(args: &[&[u8]]) -> Result<SetOptions, String> {
    let mut options = SetOptions::default();
    for option in args {
        match option.to_ascii_uppercase().as_slice() {
            b"NX" => options.only_if_absent = true,
            b"XX" => options.only_if_present = true,
            b"GET" => options.returns_previous = true,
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
    if options.only_if_absent && options.only_if_present {
        return Err("syntax error: NX and XX cannot be used together".to_owned());
    }
    Ok(options)
}

/// `SET key value [NX | XX] [GET] [KEEPTTL]`
fn set(args: &[&[u8]]) -> Result<StoreCommand, String> {
    let SetOptions { only_if_absent, only_if_present, returns_previous } =
        parse_set_options(&args[2..])?;
    let key = Bytes::from(args[0]);
    let value = args[1].into();
    let compares = match (only_if_absent, only_if_present) {
        (true, _) => vec![Compare::is_absent(key.clone())],
        (_, true) => vec![Compare::exists(key.clone())],
        _ => Vec::new(),
    };

    // A put returns the previous value. If the condition prevents the put, GET needs a read.
    let otherwise =
        if returns_previous { vec![Op::Range(Range::one(key.clone()))] } else { Vec::new() };
    let txn = Txn { compares, then: vec![Op::Put { key, value }], otherwise };
    Ok(StoreCommand {
        txn,
        format: if returns_previous { AnswerFormat::Value } else { AnswerFormat::Ok },
    })
}

/// The number of keys that SCAN examines without the option COUNT.
const DEFAULT_SCAN_COUNT: u64 = 100;

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`
fn scan(args: &[&[u8]], cursors: &Arc<Cursors>) -> Result<StoreCommand, String> {
    let mut pattern = Pattern::new(b"*")?;
    let mut count = DEFAULT_SCAN_COUNT;
    for option in args[1..].chunks(2) {
        let [name, value] = option else { return Err("syntax error".to_owned()) };
        match name.to_ascii_uppercase().as_slice() {
            b"MATCH" => pattern = Pattern::new(value)?,
            b"COUNT" => match parse_integer(value) {
                Some(requested @ 1..) => count = requested as u64,
                Some(_) => return Err("syntax error".to_owned()),
                None => return Err("value is not an integer or out of range".to_owned()),
            },
            b"TYPE" if value.eq_ignore_ascii_case(b"string") => {}
            b"TYPE" => return Ok(empty_scan()), // all values are strings
            _ => return Err("syntax error".to_owned()),
        }
    }

    let keys = keys_to_scan(&pattern, args[0], cursors)?;
    let range = Range { keys, limit: count, keys_only: true, count_only: false };
    let format = AnswerFormat::Scan { pattern, cursors: Arc::clone(cursors) };
    Ok(StoreCommand { txn: Txn::of(Op::Range(range)), format })
}

/// The keys that may match `pattern`, from the position of `cursor` on.
fn keys_to_scan(pattern: &Pattern, cursor: &[u8], cursors: &Cursors) -> Result<Keys, String> {
    let candidates = Keys::prefix(pattern.prefix());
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
fn empty_scan() -> StoreCommand {
    let mut page = Writer::default();
    page.list(2);
    page.bulk(b"0");
    page.list(0);
    StoreCommand { txn: Txn::default(), format: AnswerFormat::Known(page.bytes.into_vec()) }
}
