//! Executes the transactions that may change the store.
//!
//! Each step changes the entries in place, so that later steps see its effect, and records what it
//! has replaced in an [`Undo`] log. If a step fails or the store ends up too large, that log is
//! applied in reverse, which makes the transaction atomic.
//!
//! The parts under `#[cfg(test)]` play a later release of kvd, for the test of rolling upgrades.

use std::collections::BTreeMap;

use super::query::ReplyBudget;
use super::{
    Bytes, ENTRY_BYTES, Entry, Keys, MAX_VALUE_BYTES, Op, OpResult, Rejected, Reply, Store, Txn,
    bounds, parse_integer,
};

/// The entries that a transaction has replaced, each with its key and previous value, for undoing
/// the transaction.
type Undo = Vec<(Bytes, Option<Entry>)>;

impl Store {
    /// Executes a transaction that has passed [`check`](super::check), entirely or not at all.
    pub(super) fn write(&mut self, txn: Txn) -> Result<Reply, Rejected> {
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
                self.append(&key, &value, revision, undo).map(OpResult::Appended)
            }
            Op::Add { key, by } => self.add(&key, by, revision, undo).map(OpResult::Added),
            Op::Delete(keys) => Ok(OpResult::Deleted(self.delete(&keys, undo))),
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

    /// Sets a value, and pushes the entry that it replaces onto `undo`.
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

    /// Appends to a value, and returns its new length.
    fn append(
        &mut self,
        key: &Bytes,
        value: &Bytes,
        revision: u64,
        undo: &mut Undo,
    ) -> Result<u64, Rejected> {
        let entry = self.entries.get(key.as_slice());
        let current = entry.map(|entry| entry.value.as_slice()).unwrap_or_default();
        let appended = [current, value.as_slice()].concat();
        let length = appended.len() as u64;
        self.put(key, appended.into(), revision, undo)?;
        Ok(length)
    }

    /// Adds to a decimal value, and returns the sum.
    fn add(
        &mut self,
        key: &Bytes,
        by: i64,
        revision: u64,
        undo: &mut Undo,
    ) -> Result<i64, Rejected> {
        let current = match self.entries.get(key.as_slice()) {
            Some(entry) => parse_integer(entry.value.as_slice()).ok_or(Rejected::NotANumber)?,
            None => 0,
        };
        let sum = current.checked_add(by).ok_or(Rejected::NotANumber)?;
        self.put(key, sum.to_string().as_str().into(), revision, undo)?;
        Ok(sum)
    }

    /// Deletes keys, and returns how many of them existed.
    fn delete(&mut self, keys: &Keys, undo: &mut Undo) -> u64 {
        let range = self.entries.range(bounds(keys));
        let deleted_keys: Vec<Bytes> = range.map(|(key, _)| key.clone()).collect();
        let count = deleted_keys.len() as u64;
        for key in deleted_keys {
            let entry = self.replace(&key, None);
            undo.push((key, entry));
        }
        count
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

fn size_without_key(entry: &Entry) -> usize {
    entry.value.len() + ENTRY_BYTES as usize
}
