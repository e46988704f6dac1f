//! The room on the disks, as the module `room` finds it, and the writes that fit into it.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;

use labrpc::Method;
use labrt::Mutex;
use rsm::Rsm;

use crate::store::{MAX_STORE_BYTES, Op, Store, Txn};

/// The latest findings about the disks.
#[derive(Debug, Default)]
pub(crate) struct Space {
    /// The answer to [`AskRoom`]. 0: not known yet.
    pub(crate) room: AtomicU64,
    /// `None`: not known yet.
    pub(crate) limit: Mutex<Option<Limit>>,
}

/// The RPC `Store.Room`. The reply is the size of the store, in bytes, from which the disk of the
/// called server counts as full.
#[derive(Debug)]
pub(crate) struct AskRoom;

impl Method for AskRoom {
    const SERVICE: &'static str = "Store";
    const METHOD: &'static str = "Room";
    type Args = ();
    type Reply = u64;
}

/// The writes for which this server, as the leader, has room.
#[derive(Debug)]
pub(crate) struct Limit {
    /// The store may grow while it has fewer bytes.
    pub(crate) bytes: u64,
    /// The ids of the servers whose disks set the limit.
    pub(crate) servers: BTreeSet<u32>,
    /// An entry waits for room on most disks, and all later ones wait behind it.
    pub(crate) is_stuck: bool,
}

impl Limit {
    /// Why the disks have no room for a transaction, and the way out. Deleting is usually possible.
    pub(crate) fn obstacle(&self, txn: &Txn, rsm: &Rsm<Store>) -> Option<String> {
        let adds = |op: &Op| !matches!(op, Op::Delete(_) | Op::Range(_));
        let has_room = || {
            self.bytes > MAX_STORE_BYTES
                || !txn.then.iter().chain(&txn.otherwise).any(adds)
                || rsm.with_machine(Store::bytes) < self.bytes
        };
        let way_out = match self.is_stuck {
            _ if self.servers.is_empty() => return None,
            true => "make room there, deletes do not fit either",
            false if has_room() => return None,
            false => "delete something first, or make room there",
        };
        let servers: Vec<String> = self.servers.iter().map(u32::to_string).collect();
        Some(format!("the disk is full on server {}: {way_out}", servers.join(", ")))
    }
}
