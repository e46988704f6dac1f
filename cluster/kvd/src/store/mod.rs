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

use std::collections::BTreeMap;
use std::ops::Bound;

use rsm::StateMachine;
use serde::{Deserialize, Serialize};

pub use bytes::Bytes;
use entries::Entries;
use query::ReplyBudget;
pub(crate) use query::{Choice, Choices, Order, Query};
pub use txn::{
    Compare, Entry, Found, Keys, Op, OpResult, Operand, Range, Rejected, Relation, Reply, Txn,
};

/// The longest key, in bytes. The shortest has one byte.
pub const MAX_KEY_BYTES: usize = 64 << 10;

/// The longest value, in bytes.
pub const MAX_VALUE_BYTES: usize = 1 << 20;

/// The largest number of comparisons and steps in a transaction that can change something,
/// including both branches. Reads are limited by the size of their answer.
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
    #[cfg(test)] // crate::tests::next_release
    #[serde(default)]
    writes: i64,
}

impl Default for Store {
    fn default() -> Store {
        Store::with_limit(MAX_STORE_BYTES)
    }
}

/// The entries that a transaction has replaced, each with its key and previous value, for undoing
/// the transaction.
type Undo = Vec<(Bytes, Option<Entry>)>;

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

    /// Executes a transaction.
    ///
    /// # Errors
    /// [`Rejected`]. Nothing has changed.
    pub fn execute(&mut self, txn: Txn) -> Result<Reply, Rejected> {
        check(&txn)?;
        if txn.is_read() {
            return Ok(self.read(&txn));
        }

        let succeeded = txn.compares.iter().all(|compare| self.holds(compare));
        let steps = if succeeded { txn.then } else { txn.otherwise };
        let mut results = Vec::with_capacity(steps.len());
        let mut undo = Undo::new();
        let mut budget = ReplyBudget::without_weight_limit();
        let revision = self.revision + 1;
        for step in steps {
            match self.execute_step(step, revision, &mut undo, &mut budget) {
                Ok(result) => results.push(result),
                Err(rejected) => {
                    self.roll_back(undo);
                    return Err(rejected);
                }
            }
        }

        // Only the result of the whole transaction counts, so a transaction that makes the store
        // smaller is accepted.
        if self.bytes > self.max_bytes && self.has_grown(&undo) {
            let bytes = self.bytes;
            self.roll_back(undo);
            return Err(Rejected::Full(bytes));
        }

        if !undo.is_empty() {
            self.revision = revision;
            #[cfg(test)]
            (self.writes += 1);
        }
        Ok(Reply { revision: self.revision, succeeded, results })
    }

    /// Executes a [read-only](Txn::is_read) transaction. Other steps are skipped.
    pub fn read(&self, txn: &Txn) -> Reply {
        self.query(txn, &Choices::default(), usize::MAX)
            .expect("no reply exceeds a weight of usize::MAX")
    }

    /// Whether a comparison is true. All numbers of an absent key are 0.
    fn holds(&self, compare: &Compare) -> bool {
        let entry = self.entries.get(compare.key.as_slice());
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

    /// Executes one step of the transaction with this revision, and records its changes in `undo`.
    fn execute_step(
        &mut self,
        step: Op,
        revision: u64,
        undo: &mut Undo,
        budget: &mut ReplyBudget,
    ) -> Result<OpResult, Rejected> {
        match step {
            Op::Put { key, value } => {
                self.put(&key, value, revision, undo)?;
                let before = undo.last().and_then(|(_, entry)| entry.clone());
                Ok(OpResult::Put(before))
            }
            Op::Append { key, value } => {
                let entry = self.entries.get(key.as_slice());
                let current = entry.map(|entry| entry.value.as_slice()).unwrap_or_default();
                let appended = [current, value.as_slice()].concat();
                let length = appended.len() as u64;
                self.put(&key, appended.into(), revision, undo)?;
                Ok(OpResult::Appended(length))
            }
            Op::Add { key, by } => {
                let current = match self.entries.get(key.as_slice()) {
                    Some(entry) => number(entry.value.as_slice()).ok_or(Rejected::NotANumber)?,
                    None => 0,
                };
                let sum = current.checked_add(by).ok_or(Rejected::NotANumber)?;
                self.put(&key, sum.to_string().as_str().into(), revision, undo)?;
                Ok(OpResult::Added(sum))
            }
            Op::Delete(keys) => {
                let range = self.entries.range(bounds(&keys));
                let deleted_keys: Vec<Bytes> = range.map(|(key, _)| key.clone()).collect();
                let count = deleted_keys.len() as u64;
                for key in deleted_keys {
                    let entry = self.replace(&key, None);
                    undo.push((key, entry));
                }
                Ok(OpResult::Deleted(count))
            }
            Op::Range(range) => Ok(OpResult::Range(self.range(&range, budget))),
            #[cfg(test)]
            Op::Lease { key, lease } => {
                let leased =
                    self.entries.get(key.as_slice()).map(|entry| Entry { lease, ..entry.clone() });
                let before = self.replace(&key, leased);
                undo.push((key, before.clone()));
                Ok(OpResult::Put(before))
            }
            #[cfg(test)]
            Op::Writes => Ok(OpResult::Added(self.writes)),
        }
    }

    fn put(
        &mut self,
        key: &Bytes,
        value: Bytes,
        revision: u64,
        undo: &mut Undo,
    ) -> Result<(), Rejected> {
        if value.len() > MAX_VALUE_BYTES {
            return Err(Rejected::Value(value.len() as u64));
        }

        let before = self.entries.get(key.as_slice());
        let (create_revision, version) = match before {
            Some(entry) => (entry.create_revision, entry.version + 1),
            None => (revision, 1),
        };
        let entry = Entry {
            value,
            create_revision,
            mod_revision: revision,
            version,
            #[cfg(test)]
            lease: 0,
        };

        let before = self.replace(key, Some(entry));
        undo.push((key.clone(), before));
        Ok(())
    }

    /// Sets or removes an entry and updates the size. Returns the previous entry.
    fn replace(&mut self, key: &Bytes, entry: Option<Entry>) -> Option<Entry> {
        let overhead = key.len() as u64 + ENTRY_BYTES;
        let size_with_key = |entry: &Entry| entry.value.len() as u64 + overhead;
        let added = entry.as_ref().map_or(0, size_with_key);
        let before = match entry {
            Some(entry) => self.entries.insert(key.clone(), entry),
            None => self.entries.remove(key.as_slice()),
        };
        self.bytes = self.bytes + added - before.as_ref().map_or(0, size_with_key);
        before
    }

    /// Whether the store is larger than before the changes in `undo`, ignoring the length of keys.
    fn has_grown(&self, undo: &Undo) -> bool {
        // The first change of each key records the entry as it was before the transaction.
        let mut before = BTreeMap::new();
        for (key, entry) in undo {
            before.entry(key).or_insert(entry.as_ref().map_or(0, size_without_key));
        }

        let size_now = |key: &Bytes| self.entries.get(key.as_slice()).map_or(0, size_without_key);
        let old_size: usize = before.values().sum();
        let new_size: usize = before.into_keys().map(size_now).sum();
        new_size > old_size
    }

    fn roll_back(&mut self, undo: Undo) {
        for (key, entry) in undo.into_iter().rev() {
            self.replace(&key, entry);
        }
    }
}

/// Checks everything that does not depend on the state.
///
/// # Errors
/// [`Rejected`].
pub fn check(txn: &Txn) -> Result<(), Rejected> {
    let steps = txn.compares.len() + txn.then.len() + txn.otherwise.len();
    if steps > MAX_STEPS && !txn.is_read() {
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

fn size_without_key(entry: &Entry) -> usize {
    entry.value.len() + ENTRY_BYTES as usize
}

/// Parses a decimal number like Redis: no sign except `-`, no spaces, no leading zeros.
pub(crate) fn number(bytes: &[u8]) -> Option<i64> {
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

    const ANNOUNCES: bool = true;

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
