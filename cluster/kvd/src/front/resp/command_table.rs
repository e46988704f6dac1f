//! The list of commands with their arities, and the command COMMAND, which describes them.
//!
//! Cluster clients use COMMAND to find out which arguments of a command are keys.

use super::writer::Writer;

/// What a command does with the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Does not need the store, or changes the state of the connection.
    Connection,
    Read,
    Write,
}

/// How a command is called.
#[derive(Clone, Copy)]
struct Shape {
    kind: Kind,
    /// The number of words, including the name. As in Redis, -n means at least n.
    arity: i64,
    /// The position of the last key, as Redis reports it: [`NO_KEY`], [`ONE_KEY`] or [`ALL_KEYS`].
    last_key: i64,
}

const NO_KEY: i64 = 0;
/// The first argument is the only key.
const ONE_KEY: i64 = 1;
/// All arguments are keys, or in MSET every second one.
const ALL_KEYS: i64 = -1;

const fn exactly(words: i64) -> i64 {
    words
}

const fn at_least(words: i64) -> i64 {
    -words
}

/// All commands, grouped by the fields of their [`Shape`].
const SHAPES: [(Kind, i64, i64, &[&str]); 16] = [
    (Kind::Read, exactly(2), ONE_KEY, &["GET", "STRLEN", "TYPE"]),
    (Kind::Write, at_least(3), ONE_KEY, &["SET"]),
    (Kind::Write, exactly(2), ONE_KEY, &["INCR", "DECR", "GETDEL"]),
    (Kind::Write, exactly(3), ONE_KEY, &["APPEND", "DECRBY", "GETSET", "INCRBY", "SETNX"]),
    (Kind::Read, at_least(2), ALL_KEYS, &["MGET", "EXISTS"]),
    (Kind::Write, at_least(2), ALL_KEYS, &["DEL", "UNLINK"]),
    (Kind::Write, at_least(3), ALL_KEYS, &["MSET", "MSETNX"]),
    (Kind::Read, at_least(2), NO_KEY, &["SCAN"]),
    (Kind::Read, exactly(2), NO_KEY, &["KEYS"]),
    (Kind::Read, exactly(1), NO_KEY, &["DBSIZE"]),
    (Kind::Write, at_least(1), NO_KEY, &["FLUSHALL", "FLUSHDB"]),
    (
        Kind::Connection,
        exactly(1),
        NO_KEY,
        &["DISCARD", "EXEC", "MULTI", "READONLY", "READWRITE", "UNWATCH"],
    ),
    (Kind::Connection, exactly(2), NO_KEY, &["ECHO", "SELECT"]),
    (Kind::Connection, at_least(1), NO_KEY, &["COMMAND", "HELLO", "INFO", "PING", "QUIT"]),
    (Kind::Connection, at_least(2), NO_KEY, &["AUTH", "CLIENT", "CLUSTER", "CONFIG"]),
    (Kind::Connection, at_least(2), ALL_KEYS, &["WATCH"]),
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
        Some((_, shape)) if !shape.accepts_word_count(words) => Err(wrong_number(name)),
        found => Ok(found.map(|(_, shape)| shape.kind)),
    }
}

/// Redis' error message for a wrong number of arguments.
pub(super) fn wrong_number(name: &str) -> String {
    format!("wrong number of arguments for '{}' command", name.to_lowercase())
}

/// The maximum number of names in COMMAND INFO. Each adds a few hundred bytes to the answer.
const MAX_NAMES: usize = 256;

/// Answers COMMAND.
pub(super) fn command(output: &mut Writer, words: &[&[u8]]) -> Result<(), String> {
    let subcommand =
        words.first().map_or_else(|| b"INFO".to_vec(), |word| word.to_ascii_uppercase());
    match (subcommand.as_slice(), words.get(1..).unwrap_or_default()) {
        (b"INFO", []) => {
            output.list(commands().count());
            for (name, shape) in commands() {
                shape.describe(name, output);
            }
        }
        (b"INFO", names) if names.len() <= MAX_NAMES => {
            output.list(names.len());
            for name in names {
                match find(name) {
                    Some((name, shape)) => shape.describe(name, output),
                    None => output.value(None),
                }
            }
        }
        (b"COUNT", []) => output.number(commands().count() as i64),
        (b"LIST", []) => {
            output.list(commands().count());
            for (name, _) in commands() {
                output.bulk(name.to_lowercase().as_bytes());
            }
        }
        (b"GETKEYS", [name, arguments @ ..]) => write_keys(output, name, arguments)?,
        (b"DOCS", _) => output.map(0),
        _ => return Err("COMMAND supports only COUNT, DOCS, GETKEYS, INFO and LIST".to_owned()),
    }
    Ok(())
}

/// Answers COMMAND GETKEYS with those `arguments` of the command `name` that are keys.
fn write_keys(output: &mut Writer, name: &[u8], arguments: &[&[u8]]) -> Result<(), String> {
    let (name, shape) = find(name).ok_or("Invalid command specified")?;
    if shape.last_key == NO_KEY {
        return Err("The command has no key arguments".to_owned());
    }
    if !shape.accepts_word_count(arguments.len() + 1) {
        return Err("Invalid number of arguments specified for command".to_owned());
    }

    let count = if shape.last_key == ONE_KEY { 1 } else { arguments.len() };
    let keys = arguments[..count].iter().step_by(shape.key_step(name) as usize);
    output.list(keys.len());
    for key in keys {
        output.bulk(key);
    }
    Ok(())
}

impl Shape {
    /// Whether the command may have this many words, including its name.
    fn accepts_word_count(self, words: usize) -> bool {
        let words = words as i64;
        if self.arity < 0 { words >= -self.arity } else { words == self.arity }
    }

    /// The distance between two keys among the arguments, or 0 if there is no key.
    fn key_step(self, name: &str) -> i64 {
        if name.starts_with("MSET") { 2 } else { self.last_key.abs() }
    }

    /// Writes the ten fields with which Redis 7 describes a command.
    fn describe(self, name: &str, output: &mut Writer) {
        let (flag, category, access) = match self.kind {
            Kind::Connection => ("+fast", "+@connection", "+RO"),
            Kind::Read => ("+readonly", "+@read", "+RO"),
            Kind::Write => ("+write", "+@write", "+RW"),
        };

        output.list(10);
        output.bulk(name.to_lowercase().as_bytes());
        output.number(self.arity);
        output.set(1);
        output.line(flag);
        output.number(self.last_key.abs()); // the position of the first key
        output.number(self.last_key);
        output.number(self.key_step(name));
        output.set(1);
        output.line(category);
        output.set(0); // tips for clients that split a command among shards

        // Redis 7 describes the keys a second time, as a set of key specifications.
        let has_keys = self.last_key != NO_KEY;
        output.set(has_keys.into());
        if has_keys {
            output.map(3);
            output.bulk(b"flags");
            output.set(1);
            output.line(access);
            write_key_search(output, "begin_search", "index", &[("index", 1)]);
            let last = self.last_key.min(0); // relative to the first key
            let step = self.key_step(name);
            write_key_search(
                output,
                "find_keys",
                "range",
                &[("lastkey", last), ("keystep", step), ("limit", 0)],
            );
        }
        output.set(0); // subcommands
    }
}

/// Writes a field of a key specification.
fn write_key_search(output: &mut Writer, field: &str, kind: &str, numbers: &[(&str, i64)]) {
    output.bulk(field.as_bytes());
    output.map(2);
    output.text_field("type", kind);
    output.bulk(b"spec");
    output.map(numbers.len());
    for (name, number) in numbers {
        output.number_field(name, *number);
    }
}
