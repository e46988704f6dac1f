//! The capacity of the disks, as the module `disk_space` measures it, and the writes that it
//! allows.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;

use labrpc::Method;
use labrt::Mutex;
use rsm::Rsm;

use crate::store::{MAX_STORE_BYTES, Op, Store, Txn};

/// The latest measurements of the disks.
#[derive(Debug, Default)]
pub(crate) struct Space {
    /// This server's answer to [`AskCapacity`], or 0 before the first measurement.
    pub(crate) capacity: AtomicU64,
    /// `None` before the first measurement.
    pub(crate) limit: Mutex<Option<Limit>>,
}

/// The RPC `Store.Room`. The reply is the size of the store, in bytes, at which the disk of the
/// called server counts as full.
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
    /// The ids of the servers whose disks set the limit.
    pub(crate) servers: BTreeSet<u32>,
    /// An entry is waiting for space on a majority of the disks, and all later ones wait behind it.
    pub(crate) is_stuck: bool,
}

impl Limit {
    /// The error message for a transaction that there is no disk space for, or `None` if it may
    /// proceed. Deletes usually may.
    pub(crate) fn obstacle(&self, txn: &Txn, rsm: &Rsm<Store>) -> Option<String> {
        if self.servers.is_empty() {
            return None;
        }

        let remedy = if self.is_stuck {
            "free disk space there; even deletes cannot be logged"
        } else if self.allows(txn, rsm) {
            return None;
        } else {
            "delete something first, or free disk space there"
        };
        let servers: Vec<String> = self.servers.iter().map(u32::to_string).collect();
        Some(format!("the disk is full on server {}: {remedy}", servers.join(", ")))
    }

    /// Whether the store is below the limit, or the transaction cannot make it grow. The store is
    /// consulted last, because that takes its lock.
    fn allows(&self, txn: &Txn, rsm: &Rsm<Store>) -> bool {
        let adds_data = |op: &Op| !matches!(op, Op::Delete(_) | Op::Range(_));
        self.bytes > MAX_STORE_BYTES
            || !txn.then.iter().chain(&txn.otherwise).any(adds_data)
            || rsm.with_machine(Store::bytes) < self.bytes
    }
}
