//! The content of a file, independent of its format.
//!
//! Each parser produces [`Records`], whose values are still untyped. Once the model is known, they
//! become a [`History`] of its operations. The checker needs whole numbers for times and clients,
//! so this module also converts those of the file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use porcupine_core::models::keyed;
use porcupine_core::{Operation, unused_clients};

use super::notes::Notes;
use super::value::{BILLION, Value};

/// The unit of the times in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Nanoseconds,
    /// Positions in the file, because the file has no times or they do not ascend.
    Positions,
}

/// The operations of a file, for one model.
#[derive(Clone, Debug)]
pub struct History<I, O> {
    /// The operations, in the order of their calls in the file.
    pub operations: Vec<Operation<I, O>>,
    /// For each operation, the line of its call, from 1.
    pub lines: Vec<u32>,
    pub unit: Unit,
}

/// The operations of a file about many objects, each with a key.
pub type KeyedHistory<I, O> = History<keyed::Input<I>, O>;

/// One call, and its outcome as the client saw it.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The client. It keeps this number even after a call that timed out.
    pub process: i64,
    /// The name of the called function, such as `read`.
    pub function: Arc<str>,
    /// The key of the object, if the format has a field for it.
    pub key: Option<Value>,
    /// The argument. It is an empty [`Value::Other`] if a JSON line has unknown fields but neither
    /// an argument nor an answer.
    pub value: Value,
    pub call: u64,
    /// The line of the call, from 1.
    pub line: u32,
    pub outcome: Outcome,
    /// A note for pictures.
    pub meta: Option<Box<str>>,
}

impl Record {
    /// The line of the answer if the operation happened, and otherwise the line of the call.
    pub(super) fn answer_line(&self) -> u32 {
        match self.outcome {
            Outcome::Ok { line: line @ 1.., .. } => line,
            _ => self.line,
        }
    }

    /// Whether the call and its answer are one object, and not two events as in Jepsen's files.
    pub(super) fn is_single_object(&self) -> bool {
        matches!(self.outcome, Outcome::Ok { line, .. } if line == self.line)
    }
}

/// The outcome of a call, as the client saw it.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The operation happened. If the file has no answer, `value` is an empty [`Value::Other`].
    /// `line` is 0 if the answer is a separate event on the same line as its call.
    Ok { time: u64, value: Value, line: u32 },
    /// The operation happened, and its answer has a name, such as `Differs` for a compare-and-set.
    Named { time: u64, name: Box<str> },
    /// The operation did not happen.
    Failed { time: u64 },
    /// The operation may have happened, at any time after the call.
    Unknown,
}

/// All calls of a file.
#[derive(Clone, Debug, PartialEq)]
pub struct Records {
    /// The records, in the order in which their calls appear in the file.
    pub records: Vec<Record>,
    pub unit: Unit,
}

/// Turns the times of a file, which are in billionths of an unknown unit, into whole numbers.
///
/// If all times are whole numbers, they stay as they are. If any has a fraction, all of them are
/// scaled up, because a program may write 13 after 12.5. Seconds thus become nanoseconds.
pub(super) struct Scale {
    divisor: i128,
}

impl Scale {
    pub(super) fn of(mut times: impl Iterator<Item = i128> + Clone) -> Scale {
        let latest = times.clone().max().unwrap_or(0);
        if times.all(|time| time % BILLION == 0) {
            return Scale { divisor: BILLION };
        }

        // Keep nine, six or three decimal places: as many as fit into 64 bits.
        let fits = |divisor: &i128| u64::try_from(latest / divisor).is_ok();
        Scale { divisor: [1, 1_000, 1_000_000].into_iter().find(fits).unwrap_or(BILLION) }
    }

    /// Converts a time, or returns `None` if it is negative.
    pub(super) fn convert(&self, time: i128) -> Option<u64> {
        u64::try_from(time.div_euclid(self.divisor)).ok()
    }
}

/// Other names for the functions of a file, such as `write` for `write-set`.
#[derive(Clone, Debug, Default)]
pub struct Renames(BTreeMap<String, Arc<str>>);

impl Renames {
    /// Makes the reader treat the file's function `name` as `function`. If `name` was already
    /// renamed, the new renaming replaces the old one.
    pub fn add(&mut self, name: &str, function: &str) {
        self.0.insert(name.into(), function.into());
    }

    pub(super) fn apply(&self, name: &str) -> Arc<str> {
        self.0.get(name).map_or_else(|| name.into(), Arc::clone)
    }
}

/// Assigns a number to each client. A client whose name is an integer keeps it, and all others get
/// unused numbers.
pub(super) fn client_numbers(clients: &[Value], notes: &mut Notes) -> Vec<i64> {
    let used: BTreeSet<i64> = clients.iter().filter_map(Value::as_int).collect();
    let mut unused = unused_clients(&used);
    let mut assigned: BTreeMap<&Value, i64> = BTreeMap::new();

    let mut numbers = Vec::with_capacity(clients.len());
    for client in clients {
        if let Some(number) = client.as_int().or_else(|| assigned.get(client).copied()) {
            numbers.push(number);
        } else {
            let number = unused.next().unwrap_or_default();
            assigned.insert(client, number);
            notes.add_client_name(number, client.to_string());
            numbers.push(number);
        }
    }
    numbers
}

/// Gives a client a new number after each of its calls with an unknown outcome, as Jepsen does. The
/// call with the unknown outcome keeps the old number, so it stays ordered after the client's
/// earlier calls.
pub(super) fn renumber<I, O>(operations: &mut [Operation<I, O>], notes: &mut Notes) {
    if operations.iter().all(|operation| operation.returned.is_some()) {
        return;
    }
    let used: BTreeSet<i64> = operations.iter().map(|operation| operation.client).collect();
    let mut unused = unused_clients(&used);

    let mut by_client: Vec<&mut Operation<I, O>> = operations.iter_mut().collect();
    by_client.sort_by_key(|operation| {
        (operation.client, operation.call, operation.return_time().unwrap_or(operation.call))
    });
    for of_client in by_client.chunk_by_mut(|one, other| one.client == other.client) {
        let client = of_client[0].client;
        let sessions = of_client.split_inclusive_mut(|operation| operation.returned.is_none());
        for session in sessions.skip(1) {
            let successor = unused.next().unwrap_or_default();
            notes.add_successor(successor, client);
            for operation in session {
                operation.client = successor;
            }
        }
    }
}
