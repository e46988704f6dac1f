//! One server of a random run, and the points at which it can crash while it carries out a step.
//!
//! The effects of a step happen in this order: the snapshot is written, then the header and the
//! log, and only then do committed entries and messages leave the server.

use raft_core::consensus::{Effects, Node, Save};
use raft_core::types::Index;

use crate::disk::Disk;

/// The stage at which a crash interrupts the effects of a step.
#[derive(Clone, Copy, PartialEq)]
pub enum CrashPoint {
    BeforeSaving,
    BetweenSnapshotAndLog,
    BeforeSending,
}

pub const CRASH_POINTS: [CrashPoint; 3] =
    [CrashPoint::BeforeSaving, CrashPoint::BetweenSnapshotAndLog, CrashPoint::BeforeSending];

/// A consensus core with its disk and its service.
pub struct Server {
    pub node: Node,
    pub disk: Disk,
    /// The last index that this server's service has received.
    pub delivered: Index,
}

impl Server {
    /// Executes the writes of a save that come before the crash, or all if there is none.
    pub fn save(&mut self, save: &Save, crash: Option<CrashPoint>) {
        if crash == Some(CrashPoint::BeforeSaving) {
            return;
        }
        self.disk.write_snapshot(&self.node, save);

        if crash == Some(CrashPoint::BetweenSnapshotAndLog) {
            return;
        }
        self.disk.write_header_and_log(&self.node, save);
        self.disk.assert_matches(&self.node);
    }

    /// Checks that the service receives everything exactly once, and in order.
    pub fn deliver_to_service(&mut self, effects: &Effects) {
        if let Some(snapshot) = &effects.install {
            assert!(snapshot.last.index > self.delivered, "a snapshot leads the service back");
            self.delivered = snapshot.last.index;
        }
        if let Some(committed) = effects.committed {
            let expected = self.delivered.next();
            assert_eq!(committed.first, expected, "entries are handed out in order, each once");
            self.delivered = committed.last;
        }
        assert_eq!(self.delivered, self.node.applied());
    }
}
