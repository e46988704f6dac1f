//! The replicated store: keys with values, revisions and versions, and one operation, [`Txn`].
//!
//! ```text
//!   key ─▶ value, create revision, mod revision, version
//! ```
//! The store has one revision, which increases by one with each transaction that changes something.
//! Each key has the revisions at which it was created and last changed. A version counts the writes
//! of one key. These numbers mean the same as in etcd, so etcd's clients can use the store.
//!
//! The machine is deterministic. It has no clock, so keys do not expire. Its limits cannot be
//! configured, because all servers must decide in the same way.
//!
//! The fields and operations under `#[cfg(test)]` let the unit tests play a later release of kvd,
//! for the rolling upgrade in `tests/next_release.rs`.

mod bytes;
mod entries;
mod query;
mod txn;
mod write;

use std::ops::Bound;

use rsm::StateMachine;
use serde::{Deserialize, Serialize};

pub use bytes::Bytes;
use entries::Entries;
pub(crate) use query::{Choice, Choices, Order, Query};
pub use txn::{
    Compare, Entry, Found, Keys, Op, OpResult, Operand, Range, Rejected, Relation, Reply, Txn,
};

/// The longest key, in bytes. The shortest has one byte.
pub const MAX_KEY_BYTES: usize = 64 << 10;

/// The longest value, in bytes.
pub const MAX_VALUE_BYTES: usize = 1 << 20;

/// The largest number of comparisons and steps in a transaction that can change something,
/// including both branches. Reads are limited by the size of their answer, and a transaction that
/// only deletes by the size of a request.
pub const MAX_STEPS: usize = 128;

/// The largest size of the whole store, in bytes: keys, values, and [`ENTRY_BYTES`] for each entry.
pub const MAX_STORE_BYTES: u64 = 2 << 30;

/// The overhead in bytes that is counted for each entry, in addition to its key and value.
pub const ENTRY_BYTES: u64 = 64;

/// The largest number of bytes, in keys and values, that all ranges of a transaction return
/// together. A range that would exceed it is truncated, and has [`Found::more`] set.
pub const MAX_RANGE_BYTES: usize = 8 << 20;

/// The state machine.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Store {
    /// Never decreases. An empty store has revision 1, as in etcd.
    revision: u64,
    entries: Entries,
    /// Bytes of all entries, as [`MAX_STORE_BYTES`] counts them.
    bytes: u64,
    /// [`MAX_STORE_BYTES`], except in tests.
    max_bytes: u64,
    /// The number of transactions that have changed something.
    #[cfg(test)]
    #[serde(default)]
    writes: i64,
}

impl Default for Store {
    fn default() -> Store {
        Store::with_limit(MAX_STORE_BYTES)
    }
}

impl Store {
    /// An empty store with another size limit. The limit must be the same on all servers.
    pub fn with_limit(max_bytes: u64) -> Store {
        Store {
            revision: 1,
            entries: Entries::default(),
            bytes: 0,
            max_bytes,
            #[cfg(test)]
            writes: 0,
        }
    }

    /// The revision of the last transaction that has changed something.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Skips `count` revisions, for a restore.
    pub(crate) fn skip_revisions(&mut self, count: u64) {
        self.revision = self.revision.saturating_add(count);
    }

    /// Bytes of all entries, as [`MAX_STORE_BYTES`] counts them.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Number of keys.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the store has no key.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The value of a key, with its revisions.
    pub(crate) fn entry(&self, key: &Bytes) -> Option<&Entry> {
        self.entries.get(key.as_slice())
    }

    /// Executes a transaction.
    ///
    /// # Errors
    /// If it exceeds a limit, or adds to a value that is not a number. Nothing has changed then.
    pub fn execute(&mut self, txn: Txn) -> Result<Reply, Rejected> {
        check(&txn)?;
        if txn.is_read() { Ok(self.read(&txn)) } else { self.write(txn) }
    }

    /// Executes a [read-only](Txn::is_read) transaction. Other steps are skipped.
    pub fn read(&self, txn: &Txn) -> Reply {
        self.query(txn, &Choices::default(), usize::MAX)
            .expect("no reply exceeds a weight of usize::MAX")
    }

    /// Whether a comparison is true. All numbers of an absent key are 0.
    fn holds(&self, compare: &Compare) -> bool {
        let entry = self.entry(&compare.key);
        let number = |field: fn(&Entry) -> u64| entry.map_or(0, field);
        let order = match &compare.to {
            Operand::Version(to) => number(|entry| entry.version).cmp(to),
            Operand::CreateRevision(to) => number(|entry| entry.create_revision).cmp(to),
            Operand::ModRevision(to) => number(|entry| entry.mod_revision).cmp(to),
            Operand::Value(to) => match entry {
                Some(entry) => entry.value.cmp(to),
                None => return false,
            },
        };
        match compare.is {
            Relation::Equal => order.is_eq(),
            Relation::NotEqual => order.is_ne(),
            Relation::Greater => order.is_gt(),
            Relation::Less => order.is_lt(),
        }
    }
}

/// Checks everything that does not depend on the state.
///
/// # Errors
/// If a key is empty or too long, a value is too long, or a write has too many steps.
pub fn check(txn: &Txn) -> Result<(), Rejected> {
    let steps = txn.compares.len() + txn.then.len() + txn.otherwise.len();
    if steps > MAX_STEPS && !txn.is_read() && !txn.is_long_delete() {
        return Err(Rejected::Steps(steps as u64));
    }

    for compare in &txn.compares {
        check_key(&compare.key)?;
    }
    for op in txn.then.iter().chain(&txn.otherwise) {
        match op {
            Op::Put { key, value } | Op::Append { key, value } => {
                check_key(key)?;
                if value.len() > MAX_VALUE_BYTES {
                    return Err(Rejected::Value(value.len() as u64));
                }
            }
            Op::Add { key, .. }
            | Op::Delete(Keys::One(key))
            | Op::Range(Range { keys: Keys::One(key), .. }) => check_key(key)?,
            Op::Delete(_) | Op::Range(_) => {}
            #[cfg(test)]
            Op::Lease { .. } | Op::Writes => {}
        }
    }
    Ok(())
}

fn check_key(key: &Bytes) -> Result<(), Rejected> {
    match key.len() {
        1..=MAX_KEY_BYTES => Ok(()),
        bytes => Err(Rejected::Key(bytes as u64)),
    }
}

/// Parses a decimal number like Redis: no sign except `-`, no spaces, no leading zeros.
pub(crate) fn parse_integer(bytes: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(bytes).ok()?;
    let number: i64 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}

/// The lower and the upper bound of a set of keys.
fn bounds(keys: &Keys) -> (Bound<&[u8]>, Bound<&[u8]>) {
    match keys {
        Keys::One(key) => (Bound::Included(key.as_slice()), Bound::Included(key.as_slice())),
        // An empty range, where BTreeMap would panic.
        Keys::Span(from, to) if from >= to => (Bound::Included(&[]), Bound::Excluded(&[])),
        Keys::Span(from, to) => (Bound::Included(from.as_slice()), Bound::Excluded(to.as_slice())),
        Keys::From(from) => (Bound::Included(from.as_slice()), Bound::Unbounded),
    }
}

impl StateMachine for Store {
    type Request = Txn;
    type Reply = Result<Reply, Rejected>;

    /// Makes the log record the definitions of `Txn` and `Store`, which rolling upgrades need.
    const ANNOUNCES: bool = true;

    /// Version 1 exempts deletions from [`MAX_STEPS`]. `do_op` needs no branch for version 0,
    /// because its leaders refused a long deletion before it reached the log. So an old log has no
    /// such entry that was rejected, and replays alike.
    const VERSION: u32 = 1;

    fn do_op(&mut self, txn: Txn) -> Self::Reply {
        self.execute(txn)
    }

    fn discard(&mut self) {
        *self = Store::with_limit(self.max_bytes);
    }

    fn copy_to_save(&self) -> Option<Store> {
        Some(self.clone()) // the entries are shared
    }
}

#[cfg(test)]
mod tests;
