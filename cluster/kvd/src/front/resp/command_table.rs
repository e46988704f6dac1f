//! The list of commands with their arities, and the command COMMAND, which describes them.

use super::writer::Writer;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Does not need the store, or changes the state of the connection.
    Connection,
    Read,
    Write,
}

#[derive(Clone, Copy)]
struct Shape {
    kind: Kind,
    /// The number of words, including the name. As in Redis, -n means at least n.
    arity: i64,
    /// The position of the last key, where the first argument has position 1. It is 0 if there is
    /// no key, and -1 if all arguments are keys (in MSET, every second one).
    last_key: i64,
}

/// All commands, grouped by the fields of their [`Shape`].
const SHAPES: [(Kind, i64, i64, &[&str]); 16] = [
    (Kind::Read, 2, 1, &["GET", "STRLEN", "TYPE"]),
    (Kind::Write, -3, 1, &["SET"]),
    (Kind::Write, 2, 1, &["INCR", "DECR", "GETDEL"]),
    (Kind::Write, 3, 1, &["APPEND", "DECRBY", "GETSET", "INCRBY", "SETNX"]),
    (Kind::Read, -2, -1, &["MGET", "EXISTS"]),
    (Kind::Write, -2, -1, &["DEL", "UNLINK"]),
    (Kind::Write, -3, -1, &["MSET", "MSETNX"]),
    (Kind::Read, -2, 0, &["SCAN"]),
    (Kind::Read, 2, 0, &["KEYS"]),
    (Kind::Read, 1, 0, &["DBSIZE"]),
    (Kind::Write, -1, 0, &["FLUSHALL", "FLUSHDB"]),
    (Kind::Connection, 1, 0, &["DISCARD", "EXEC", "MULTI", "READONLY", "READWRITE", "UNWATCH"]),
    (Kind::Connection, 2, 0, &["ECHO", "SELECT"]),
    (Kind::Connection, -1, 0, &["COMMAND", "HELLO", "INFO", "PING", "QUIT"]),
    (Kind::Connection, -2, 0, &["AUTH", "CLIENT", "CLUSTER", "CONFIG"]),
    (Kind::Connection, -2, -1, &["WATCH"]),
];

fn commands() -> impl Iterator<Item = (&'static str, Shape)> {
    SHAPES.iter().flat_map(|&(kind, arity, last_key, names)| {
        names.iter().map(move |name| (*name, Shape { kind, arity, last_key }))
    })
}

fn find(name: &[u8]) -> Option<(&'static str, Shape)> {
    commands().find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))
}

/// Checks the arity of a command with this number of words, including its name. Returns its kind,
/// or `None` if the command is unknown.
///
/// # Errors
/// If the number of words is wrong. The error is a message for the client.
pub(super) fn check(name: &str, words: usize) -> Result<Option<Kind>, String> {
    match find(name.as_bytes()) {
        Some((_, shape)) if !shape.takes(words) => Err(wrong_number(name)),
        found => Ok(found.map(|(_, shape)| shape.kind)),
    }
}

pub(super) fn wrong_number(name: &str) -> String {
    format!("wrong number of arguments for '{}' command", name.to_lowercase())
}

/// The maximum number of names in COMMAND INFO. Each adds a few hundred bytes to the answer.
const MAX_NAMES: usize = 256;

/// Answers COMMAND.
pub(super) fn command(to: &mut Writer, words: &[&[u8]]) -> Result<(), String> {
    let what = words.first().map_or_else(|| b"INFO".to_vec(), |word| word.to_ascii_uppercase());
    match (what.as_slice(), words.get(1..).unwrap_or_default()) {
        (b"INFO", []) => {
            to.list(commands().count());
            commands().for_each(|(name, shape)| shape.describe(name, to));
        }
        (b"INFO", names) if names.len() <= MAX_NAMES => {
            to.list(names.len());
            for name in names {
                match find(name) {
                    Some((name, shape)) => shape.describe(name, to),
                    None => to.value(None),
                }
            }
        }
        (b"COUNT", []) => to.number(commands().count() as i64),
        (b"LIST", []) => {
            to.list(commands().count());
            commands().for_each(|(name, _)| to.bulk(name.to_lowercase().as_bytes()));
        }
        (b"GETKEYS", [name, arguments @ ..]) => {
            let (name, shape) = find(name).ok_or("Invalid command specified")?;
            let count = match shape.last_key {
                0 => return Err("The command has no key arguments".to_owned()),
                _ if !shape.takes(arguments.len() + 1) => {
                    return Err("Invalid number of arguments specified for command".to_owned());
                }
                1 => 1,
                _ => arguments.len(),
            };
            let keys = arguments[..count].iter().step_by(shape.key_step(name) as usize);
            to.list(keys.len());
            keys.for_each(|key| to.bulk(key));
        }
        (b"DOCS", _) => to.map(0),
        _ => return Err("COMMAND supports only COUNT, DOCS, GETKEYS, INFO and LIST".to_owned()),
    }
    Ok(())
}

impl Shape {
    fn takes(self, words: usize) -> bool {
        let words = words as i64;
        words == self.arity || self.arity < 0 && words >= -self.arity
    }

    fn key_step(self, name: &str) -> i64 {
        if name.starts_with("MSET") { 2 } else { self.last_key.abs() }
    }

    /// Writes the ten fields with which Redis 7 describes a command.
    fn describe(self, name: &str, to: &mut Writer) {
        let (flag, category, access) = match self.kind {
            Kind::Connection => ("+fast", "+@connection", "+RO"),
            Kind::Read => ("+readonly", "+@read", "+RO"),
            Kind::Write => ("+write", "+@write", "+RW"),
        };
        to.list(10);
        to.bulk(name.to_lowercase().as_bytes());
        to.number(self.arity);
        to.set(1);
        to.line(flag);
        for number in [self.last_key.abs(), self.last_key, self.key_step(name)] {
            to.number(number);
        }
        to.set(1);
        to.line(category);
        to.set(0); // tips for clients that split a command among shards
        to.set((self.last_key != 0).into());
        if self.last_key != 0 {
            to.map(3);
            to.bulk(b"flags");
            to.set(1);
            to.line(access);
            search(to, "begin_search", "index", &[("index", 1)]);
            let (last, step) = (self.last_key.min(0), self.key_step(name));
            search(to, "find_keys", "range", &[("lastkey", last), ("keystep", step), ("limit", 0)]);
        }
        to.set(0); // subcommands
    }
}

/// A field of the specification of a command's keys.
fn search(to: &mut Writer, field: &str, kind: &str, numbers: &[(&str, i64)]) {
    to.bulk(field.as_bytes());
    to.map(2);
    to.text_field("type", kind);
    to.bulk(b"spec");
    to.map(numbers.len());
    numbers.iter().for_each(|(name, number)| to.number_field(name, *number));
}
