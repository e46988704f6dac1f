//! The only operation of the store, the transaction, and its parts.
//!
//! A [`Txn`] has [comparisons](Compare) and two lists of [steps](Op), and yields a [`Reply`] or is
//! [`Rejected`]. These types are stored in logs and snapshots, so their names and the order of
//! their fields must not change. The parts under `#[cfg(test)]` play a later release in a test.

use std::ops::RangeBounds;

use serde::{Deserialize, Serialize};

use super::{Bytes, MAX_STEPS};

// ---- Requests ----

/// A transaction. Executes `then` if all comparisons are true, otherwise `otherwise`. It is atomic:
/// if one step cannot be executed, nothing changes.
///
/// The versioned Put of the labs is a special case: `version(k) = n`, then put.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Txn {
    pub compares: Vec<Compare>,
    pub then: Vec<Op>,
    pub otherwise: Vec<Op>,
}

impl Txn {
    /// A transaction with one step and no conditions.
    pub fn of(op: Op) -> Txn {
        Txn { then: vec![op], ..Txn::default() }
    }

    /// Whether the transaction only reads, so that it needs no log entry.
    pub fn is_read(&self) -> bool {
        self.then.iter().chain(&self.otherwise).all(|op| matches!(op, Op::Range(_)))
    }

    /// Whether it only deletes, unconditionally, and has more than [`MAX_STEPS`] steps.
    pub(super) fn is_long_delete(&self) -> bool {
        self.then.len() > MAX_STEPS
            && self.compares.is_empty()
            && self.otherwise.is_empty()
            && self.then.iter().all(|op| matches!(op, Op::Delete(_)))
    }

    /// The size of the values that it may write.
    pub(crate) fn value_bytes(&self) -> usize {
        let bytes = |op: &Op| match op {
            Op::Put { value, .. } | Op::Append { value, .. } => value.len(),
            _ => 0,
        };
        self.then.iter().chain(&self.otherwise).map(bytes).sum()
    }
}

/// A comparison with the current state of a key. An absent key has no value, and all its numbers
/// are 0.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Compare {
    pub key: Bytes,
    pub is: Relation,
    pub to: Operand,
}

impl Compare {
    /// The key exists.
    pub fn exists(key: Bytes) -> Compare {
        Compare { key, is: Relation::NotEqual, to: Operand::Version(0) }
    }

    /// The key does not exist.
    pub fn is_absent(key: Bytes) -> Compare {
        Compare { key, is: Relation::Equal, to: Operand::Version(0) }
    }
}

/// How the key's property must relate to the operand.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Relation {
    Equal,
    NotEqual,
    Greater,
    Less,
}

/// The property of the key that is compared, and the value to compare it with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Operand {
    Version(u64),
    CreateRevision(u64),
    ModRevision(u64),
    /// Never holds for an absent key.
    Value(Bytes),
}

/// One step of a transaction. Each step sees the effects of the steps before it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Op {
    Put {
        key: Bytes,
        value: Bytes,
    },
    /// Appends to the value. An absent key counts as empty.
    Append {
        key: Bytes,
        value: Bytes,
    },
    /// Adds to a value that is a decimal number. An absent key counts as 0.
    Add {
        key: Bytes,
        by: i64,
    },
    Delete(Keys),
    Range(Range),
    #[cfg(test)] // crate::tests::next_release
    Lease {
        key: Bytes,
        lease: u64,
    },
    #[cfg(test)]
    Writes,
}

/// A set of keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Keys {
    One(Bytes),
    /// From the first, included, to the second, excluded.
    Span(Bytes, Bytes),
    /// All keys from this one on, including it.
    From(Bytes),
}

impl Keys {
    /// All keys that begin with `prefix`.
    pub fn prefix(prefix: &[u8]) -> Keys {
        // The first key after the range: the last byte that is not 0xff is increased by one.
        let Some(last) = prefix.iter().rposition(|byte| *byte < 0xff) else {
            return Keys::From(prefix.into());
        };
        let mut end = prefix[..=last].to_vec();
        end[last] += 1;
        Keys::Span(prefix.into(), end.into())
    }

    /// Whether the key belongs to the set.
    pub fn contains(&self, key: &[u8]) -> bool {
        RangeBounds::<[u8]>::contains(&super::bounds(self), key)
    }
}

/// A read of keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Range {
    pub keys: Keys,
    /// The largest number of entries to return; 0: no limit except
    /// [`MAX_RANGE_BYTES`](super::MAX_RANGE_BYTES).
    pub limit: u64,
    /// Return each key with its revisions and its version, but without its value.
    pub keys_only: bool,
    /// Return only the number of entries.
    pub count_only: bool,
}

impl Range {
    /// The keys with their values, without a limit.
    pub fn all(keys: Keys) -> Range {
        Range { keys, limit: 0, keys_only: false, count_only: false }
    }

    /// One key with its value.
    pub fn one(key: Bytes) -> Range {
        Range::all(Keys::One(key))
    }
}

// ---- Results ----

/// The value of a key, with its revisions and its version.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    pub value: Bytes,
    pub create_revision: u64,
    pub mod_revision: u64,
    /// The number of writes since the key was created. At least 1.
    pub version: u64,
    #[cfg(test)] // crate::tests::next_release
    #[serde(default)]
    pub lease: u64,
}

/// The outcome of a transaction.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reply {
    /// The revision of the store after the transaction.
    pub revision: u64,
    /// Whether all comparisons held.
    pub succeeded: bool,
    /// One result for each executed step.
    pub results: Vec<OpResult>,
}

impl Reply {
    /// Bytes of the keys and values that were read.
    pub fn bytes(&self) -> usize {
        let size = |result: &OpResult| match result {
            OpResult::Range(found) => {
                found.entries.iter().map(|(key, entry)| key.len() + entry.value.len()).sum()
            }
            _ => 0,
        };
        self.results.iter().map(size).sum()
    }
}

/// The result of one step.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OpResult {
    /// The previous entry.
    Put(Option<Entry>),
    /// The new length of the value.
    Appended(u64),
    /// The new number.
    Added(i64),
    /// The number of deleted keys.
    Deleted(u64),
    Range(Found),
}

/// The result of a [`Range`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Found {
    /// In the order of the keys.
    pub entries: Vec<(Bytes, Entry)>,
    /// The number of entries in the range, including those that were not returned.
    pub count: u64,
    /// Whether entries were left out because of a limit.
    pub more: bool,
}

/// The reason why a transaction was not executed. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum Rejected {
    #[error("a key has {0} bytes: 1 to {max} are allowed", max = super::MAX_KEY_BYTES)]
    Key(u64),
    #[error("a value would have {0} bytes, more than {max}", max = super::MAX_VALUE_BYTES)]
    Value(u64),
    #[error("{0} comparisons and steps: at most {max} are allowed", max = MAX_STEPS)]
    Steps(u64),
    #[error("the store is full: it would have {0} bytes, delete something first")]
    Full(u64),
    #[error("the value is not a decimal number of 64 bits, or would not be one")]
    NotANumber,
}
