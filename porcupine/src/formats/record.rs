//! The content of a file, independent of its format.
//!
//! Each parser produces [`Records`], whose values are still untyped. Once the model is known, they
//! become a [`History`] of its operations.
//!
//! A file gives an operation either as a *single object* with both call and answer, as JSON lines
//! do, or as two *events*, as Jepsen does. A value that the file leaves out is [`Value::missing`],
//! which differs from an explicit nil: a read that returns nil is an answer, and one without a
//! result is an error.

use std::sync::Arc;

use porcupine_core::Operation;
use porcupine_core::models::keyed;

use super::value::Value;

/// Replaces the line number of an answer that is a separate event on the same line as its call, as
/// in an EDN file without line breaks.
///
/// The public [`Record`] has no field for its layout, so [`Record::is_single_object`] compares the
/// two line numbers. Real lines count from 1, which makes this one differ from that of any call.
pub(super) const EVENT_ON_LINE_OF_CALL: u32 = 0;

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
    /// The time of the call, in the [`Unit`] of the file.
    pub call: u64,
    /// The line of the call, from 1.
    pub line: u32,
    pub outcome: Outcome,
    /// Free text that the HTML page shows with the operation.
    pub meta: Option<Box<str>>,
}

impl Record {
    /// The line of the answer if the operation happened, and otherwise the line of the call.
    pub(super) fn answer_line(&self) -> u32 {
        match self.outcome {
            Outcome::Ok { line, .. } if line != EVENT_ON_LINE_OF_CALL => line,
            _ => self.line,
        }
    }

    /// Whether the call and its answer are one object, and not two events as in Jepsen's files.
    pub(super) fn is_single_object(&self) -> bool {
        matches!(self.outcome, Outcome::Ok { line, .. } if line == self.line)
    }
}

/// The outcome of a call, as the client saw it. `time` is when the call returned.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The operation happened.
    Ok {
        time: u64,
        /// The answer, or an empty [`Value::Other`] if the file has none.
        value: Value,
        /// The line of the answer, or 0 if it is a separate event on the same line as its call.
        line: u32,
    },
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
