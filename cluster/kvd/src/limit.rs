//! Decides whether the cluster has enough disk space for a write.
//!
//! The module `disk_space` measures the disks periodically, and publishes the results in [`Space`].
//! The router checks each write against the [`Limit`] there before it appends the write to the log.
//! A disk's *capacity* is the size of the store, in bytes, at which that disk counts as full.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use labrpc::Method;
use labrt::Mutex;

use crate::router::Router;
use crate::store::{MAX_STORE_BYTES, Op, Txn};

/// Stands in for a capacity that is not known, and so must not restrict writes.
pub(crate) const UNKNOWN_CAPACITY: u64 = u64::MAX;

/// The latest measurements of the disks.
#[derive(Debug, Default)]
pub(crate) struct Space {
    /// This server's answer to [`AskCapacity`], or 0 before the first measurement.
    capacity: AtomicU64,
    /// `None` before the first measurement.
    pub(crate) limit: Mutex<Option<Limit>>,
}

impl Space {
    /// The capacity of this server's disk, or [`UNKNOWN_CAPACITY`] before the first measurement.
    pub(crate) fn capacity(&self) -> u64 {
        match self.capacity.load(Ordering::Relaxed) {
            0 => UNKNOWN_CAPACITY,
            capacity => capacity,
        }
    }

    pub(crate) fn set_capacity(&self, bytes: u64) {
        self.capacity.store(bytes, Ordering::Relaxed);
    }
}

/// The RPC `Store.Room`, with which the leader asks another server for the capacity of its disk.
#[derive(Debug)]
pub(crate) struct AskCapacity;

impl Method for AskCapacity {
    const SERVICE: &'static str = "Store";
    const METHOD: &'static str = "Room";
    type Args = ();
    type Reply = u64;
}

/// The disk space limit that decides which writes this server accepts as the leader.
#[derive(Debug)]
pub(crate) struct Limit {
    /// The store may grow as long as it is smaller than this many bytes.
    pub(crate) bytes: u64,
    /// The ids of the servers whose disks set the limit. If it is empty, the limit comes only from
    /// servers that do not reply. That is no lack of space, so the limit is not enforced.
    pub(crate) servers: BTreeSet<u32>,
    /// An entry is waiting for space on a majority of the disks, and all later ones wait behind it.
    pub(crate) is_stuck: bool,
}

impl Limit {
    /// The error message for a transaction that there is no disk space for, or `None` if it may
    /// proceed. Deletes may proceed on a full disk, unless the log is stuck.
    pub(crate) fn reason_to_reject(&self, txn: &Txn, router: &Router) -> Option<String> {
        if self.servers.is_empty() {
            return None;
        }

        let remedy = if self.is_stuck {
            "free disk space there; even deletes cannot be logged"
        } else if self.allows(txn, router) {
            return None;
        } else {
            "delete something first, or free disk space there"
        };
        let servers: Vec<String> = self.servers.iter().map(u32::to_string).collect();
        Some(format!("the disk is full on server {}: {remedy}", servers.join(", ")))
    }

    /// Whether the store is below the limit, or the transaction cannot make it grow. The store is
    /// consulted last, because that takes its lock.
    fn allows(&self, txn: &Txn, router: &Router) -> bool {
        let adds_data = |op: &Op| !matches!(op, Op::Delete(_) | Op::Range(_));
        self.bytes > MAX_STORE_BYTES
            || !txn.then.iter().chain(&txn.otherwise).any(adds_data)
            || router.summary().bytes < self.bytes
    }
}
