//! The list of commands with their arities, and the command COMMAND, which describes them.
//!
//! Cluster clients use COMMAND to find out which arguments of a command are keys.

use super::writer::Writer;
use Arity::{AtLeast, Exactly};
use KeyArguments::{AllKeys, NoKey, OneKey, Pairs};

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
struct Signature {
    kind: Kind,
    arity: Arity,
    keys: KeyArguments,
}

/// The number of words in a command, including its name.
#[derive(Clone, Copy)]
enum Arity {
    Exactly(usize),
    AtLeast(usize),
}

impl Arity {
    fn accepts(self, words: usize) -> bool {
        match self {
            Exactly(count) => words == count,
            AtLeast(min) => words >= min,
        }
    }

    /// The arity as Redis reports it, where a negative number means "at least".
    fn to_number(self) -> i64 {
        match self {
            Exactly(count) => count as i64,
            AtLeast(min) => -(min as i64),
        }
    }
}

/// Which arguments of a command are keys.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyArguments {
    NoKey,
    /// Only the first argument.
    OneKey,
    AllKeys,
    /// Keys and values alternate.
    Pairs,
}

/// Where the keys are among a command's words, as Redis reports it. All are 0 if there is no key.
struct KeyPositions {
    first: i64,
    /// -1 means the last word.
    last: i64,
    /// The distance between two keys.
    step: i64,
}

impl KeyArguments {
    fn positions(self) -> KeyPositions {
        match self {
            NoKey => KeyPositions { first: 0, last: 0, step: 0 },
            OneKey => KeyPositions { first: 1, last: 1, step: 1 },
            AllKeys => KeyPositions { first: 1, last: -1, step: 1 },
            Pairs => KeyPositions { first: 1, last: -1, step: 2 },
        }
    }
}

/// All commands, in rows that have the three fields of a [`Signature`] and then the names of the
/// commands that share it.
const COMMANDS: [(Kind, Arity, KeyArguments, &[&str]); 16] = [
    (Kind::Read, Exactly(2), OneKey, &["GET", "STRLEN", "TYPE"]),
    (Kind::Write, AtLeast(3), OneKey, &["SET"]),
    (Kind::Write, Exactly(2), OneKey, &["INCR", "DECR", "GETDEL"]),
    (Kind::Write, Exactly(3), OneKey, &["APPEND", "DECRBY", "GETSET", "INCRBY", "SETNX"]),
    (Kind::Read, AtLeast(2), AllKeys, &["MGET", "EXISTS"]),
    (Kind::Write, AtLeast(2), AllKeys, &["DEL", "UNLINK"]),
    (Kind::Write, AtLeast(3), Pairs, &["MSET", "MSETNX"]),
    (Kind::Read, AtLeast(2), NoKey, &["SCAN"]),
    (Kind::Read, Exactly(2), NoKey, &["KEYS"]),
    (Kind::Read, Exactly(1), NoKey, &["DBSIZE"]),
    (Kind::Write, AtLeast(1), NoKey, &["FLUSHALL", "FLUSHDB"]),
    (
        Kind::Connection,
        Exactly(1),
        NoKey,
        &["DISCARD", "EXEC", "MULTI", "READONLY", "READWRITE", "UNWATCH"],
    ),
    (Kind::Connection, Exactly(2), NoKey, &["ECHO", "SELECT"]),
    (Kind::Connection, AtLeast(1), NoKey, &["COMMAND", "HELLO", "INFO", "PING", "QUIT"]),
    (Kind::Connection, AtLeast(2), NoKey, &["AUTH", "CLIENT", "CLUSTER", "CONFIG"]),
    (Kind::Connection, AtLeast(2), AllKeys, &["WATCH"]),
];

fn commands() -> impl Iterator<Item = (&'static str, Signature)> {
    COMMANDS.iter().flat_map(|&(kind, arity, keys, names)| {
        names.iter().map(move |name| (*name, Signature { kind, arity, keys }))
    })
}

fn find(name: &[u8]) -> Option<(&'static str, Signature)> {
    commands().find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))
}

/// Checks the arity of a command with this number of words, including its name. Returns its kind,
/// or `None` if the command is unknown.
///
/// # Errors
/// If the number of words is wrong. The error is a message for the client.
pub(super) fn check(name: &str, words: usize) -> Result<Option<Kind>, String> {
    match find(name.as_bytes()) {
        Some((_, signature)) if !signature.arity.accepts(words) => Err(arity_error(name)),
        found => Ok(found.map(|(_, signature)| signature.kind)),
    }
}

/// Redis' error message for a wrong number of arguments.
pub(super) fn arity_error(name: &str) -> String {
    format!("wrong number of arguments for '{}' command", name.to_lowercase())
}

// ---- The command COMMAND ----

/// The maximum number of names in COMMAND INFO. Each adds a few hundred bytes to the answer.
const MAX_NAMES: usize = 256;

/// Answers COMMAND.
pub(super) fn command(output: &mut Writer, words: &[&[u8]]) -> Result<(), String> {
    let subcommand =
        words.first().map_or_else(|| b"INFO".to_vec(), |word| word.to_ascii_uppercase());
    match (subcommand.as_slice(), words.get(1..).unwrap_or_default()) {
        (b"INFO", []) => {
            output.list(commands().count());
            for (name, signature) in commands() {
                signature.describe(name, output);
            }
        }
        (b"INFO", names) if names.len() <= MAX_NAMES => {
            output.list(names.len());
            for name in names {
                match find(name) {
                    Some((name, signature)) => signature.describe(name, output),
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
    let (_, signature) = find(name).ok_or("Invalid command specified")?;
    if signature.keys == NoKey {
        return Err("The command has no key arguments".to_owned());
    }
    if !signature.arity.accepts(arguments.len() + 1) {
        return Err("Invalid number of arguments specified for command".to_owned());
    }

    let count = if signature.keys == OneKey { 1 } else { arguments.len() };
    let keys = arguments[..count].iter().step_by(signature.keys.positions().step as usize);
    output.list(keys.len());
    for key in keys {
        output.bulk(key);
    }
    Ok(())
}

impl Signature {
    /// Writes the ten fields with which Redis 7 describes a command.
    fn describe(self, name: &str, output: &mut Writer) {
        let (flag, category, access) = match self.kind {
            Kind::Connection => ("+fast", "+@connection", "+RO"),
            Kind::Read => ("+readonly", "+@read", "+RO"),
            Kind::Write => ("+write", "+@write", "+RW"),
        };

        let positions = self.keys.positions();

        output.list(10);
        output.bulk(name.to_lowercase().as_bytes());
        output.number(self.arity.to_number());
        output.set(1);
        output.line(flag);
        output.number(positions.first);
        output.number(positions.last);
        output.number(positions.step);
        output.set(1);
        output.line(category);
        output.set(0); // tips for clients that split a command among shards

        // Redis 7 describes the keys a second time, as a set of key specifications.
        if self.keys == NoKey {
            output.set(0);
        } else {
            output.set(1);
            write_key_specification(output, access, &positions);
        }
        output.set(0); // subcommands
    }
}

/// Writes how a command accesses its keys, where the first one is, and how to find the others.
fn write_key_specification(output: &mut Writer, access: &str, positions: &KeyPositions) {
    output.map(3);
    output.bulk(b"flags");
    output.set(1);
    output.line(access);
    write_key_search(output, "begin_search", "index", &[("index", positions.first)]);

    // Here the last key is counted from the first one, unless it is counted from the end.
    let last = if positions.last < 0 { positions.last } else { positions.last - positions.first };
    let range = [("lastkey", last), ("keystep", positions.step), ("limit", 0)];
    write_key_search(output, "find_keys", "range", &range);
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
