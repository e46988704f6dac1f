//! A disk in memory, which executes saves exactly as [`Save`] describes them.
//!
//! It writes only what a save lists, so comparing it with the server afterwards exposes a change
//! that the core forgot to report. A save consists of two writes, each with its own method, so that
//! a test can simulate a crash between them by leaving out the second.

use raft_core::consensus::{Node, Save, Saved};
use raft_core::types::{ServerId, Term};

/// The content of the disk.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    saved: Saved,
}

impl From<Saved> for Disk {
    fn from(saved: Saved) -> Disk {
        Disk { saved }
    }
}

impl Disk {
    /// Executes the first of the two writes: the snapshot alone.
    pub fn write_snapshot(&mut self, node: &Node, save: &Save) {
        if save.snapshot {
            self.saved.snapshot = node.snapshot().cloned();
        }
    }

    /// Executes the second write: the header and the log records.
    pub fn write_header_and_log(&mut self, node: &Node, save: &Save) {
        if save.header {
            self.saved.term = node.term();
            self.saved.voted_for = node.voted_for();
            self.saved.past = node.past();
            self.saved.base = node.base();
        }

        if let Some(write) = save.log {
            let records = &mut self.saved.entries;
            assert!(write.keep <= records.len(), "{write:?} of {} records", records.len());
            records.truncate(write.keep);
            records.drain(..write.drop_front);
            for index in write.append {
                records.push(node.entry(index).expect("an entry to save is in the log").clone());
            }
        }
    }

    /// The state that a restarted server reads.
    pub fn read(&self) -> Saved {
        self.saved.clone()
    }

    /// Checks that after a save the disk holds exactly the server's state.
    pub fn assert_matches(&self, node: &Node) {
        assert_eq!(self.saved.term, node.term());
        assert_eq!(self.saved.voted_for, node.voted_for());
        assert_eq!(self.saved.base, node.base());
        assert_eq!(self.saved.snapshot.as_ref(), node.snapshot());
        assert!(
            self.saved.entries.iter().eq(node.entries().map(|(_, entry)| entry)),
            "the log on the disk differs"
        );
    }

    pub fn term(&self) -> Term {
        self.saved.term
    }

    pub fn voted_for(&self) -> Option<ServerId> {
        self.saved.voted_for
    }
}
