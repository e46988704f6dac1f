//! The only operation of the store, the transaction, and its parts.
//!
//! A [`Txn`] has [comparisons](Compare) and two lists of [steps](Op), and yields a [`Reply`] or is
//! [`Rejected`]. These types are stored in logs and snapshots, so their names and the order of
//! their fields must not change. The parts under `#[cfg(test)]` play a later release in a test.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::RangeBounds;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A key or a value, which may contain any bytes. Clones of a long one share its memory.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Bytes(#[serde(with = "held_bytes")] Storage);

/// Up to this many bytes are stored inline. A longer array would make `Storage` larger.
const MAX_INLINE_BYTES: usize = 22;

/// The memory of [`Bytes`]. Most keys are short, and need no allocation.
#[derive(Clone)]
enum Storage {
    /// The length, and a buffer that begins with the bytes.
    Inline(u8, [u8; MAX_INLINE_BYTES]),
    Shared(Arc<[u8]>),
}

/// Serialises both variants alike, as a plain byte string.
mod held_bytes {
    use serde::{Deserializer, Serializer};

    use super::Storage;

    pub(super) fn serialize<S: Serializer>(bytes: &Storage, to: S) -> Result<S::Ok, S::Error> {
        serde_bytes::serialize(bytes.as_slice(), to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Storage, D::Error> {
        serde_bytes::deserialize::<Vec<u8>, D>(from).map(|bytes| bytes.as_slice().into())
    }
}

impl Storage {
    fn as_slice(&self) -> &[u8] {
        match self {
            Storage::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Storage::Shared(bytes) => bytes,
        }
    }
}

impl Default for Storage {
    fn default() -> Storage {
        Storage::Inline(0, [0; MAX_INLINE_BYTES])
    }
}

impl From<&[u8]> for Storage {
    fn from(bytes: &[u8]) -> Storage {
        let mut buffer = [0; MAX_INLINE_BYTES];
        match buffer.get_mut(..bytes.len()) {
            Some(start) => {
                start.copy_from_slice(bytes);
                Storage::Inline(bytes.len() as u8, buffer)
            }
            None => Storage::Shared(bytes.into()),
        }
    }
}

impl Bytes {
    pub fn as_slice(&self) -> &[u8] {
        self.0.as_slice()
    }

    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl PartialEq for Bytes {
    fn eq(&self, other: &Bytes) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for Bytes {}

impl Hash for Bytes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_slice().hash(state);
    }
}

impl PartialOrd for Bytes {
    fn partial_cmp(&self, other: &Bytes) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Bytes {
    fn cmp(&self, other: &Bytes) -> Ordering {
        self.as_slice().cmp(other.as_slice())
    }
}

impl<T: AsRef<[u8]>> From<T> for Bytes {
    fn from(bytes: T) -> Bytes {
        Bytes(bytes.as_ref().into())
    }
}

impl Borrow<[u8]> for Bytes {
    fn borrow(&self) -> &[u8] {
        self.as_slice()
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", String::from_utf8_lossy(self.as_slice()))
    }
}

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
    #[error("{0} comparisons and steps: at most {max} are allowed", max = super::MAX_STEPS)]
    Steps(u64),
    #[error("the store is full: it would have {0} bytes, delete something first")]
    Full(u64),
    #[error("the value is not a decimal number of 64 bits, or would not be one")]
    NotANumber,
}
