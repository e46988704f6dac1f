//! A disk that executes saves as `raft_core::consensus::Save` describes, and that can crash between
//! two writes.

use raft_core::consensus::{Node, Save, Saved};
use raft_core::types::{ServerId, Term};

/// The content of the disk.
#[derive(Clone, Debug, Default)]
pub struct Disk(Saved);

impl From<Saved> for Disk {
    fn from(saved: Saved) -> Disk {
        Disk(saved)
    }
}

impl Disk {
    /// Executes the first of the two writes: the snapshot alone.
    pub fn write_snapshot(&mut self, node: &Node, save: &Save) {
        if save.snapshot {
            self.0.snapshot = node.snapshot().cloned();
        }
    }

    /// Executes the second write: the header and the log records.
    pub fn write_state(&mut self, node: &Node, save: &Save) {
        if save.header {
            self.0.term = node.term();
            self.0.voted_for = node.voted_for();
            self.0.past = node.past();
            self.0.base = node.base();
        }
        if let Some(write) = save.log {
            assert!(
                write.keep <= self.0.entries.len(),
                "{write:?} of {} records",
                self.0.entries.len()
            );
            self.0.entries.truncate(write.keep);
            self.0.entries.drain(..write.drop_front);
            let entry = |index| node.entry(index).expect("an entry to save").clone();
            self.0.entries.extend(write.append.into_iter().map(entry));
        }
    }

    /// The state that a restarted server reads.
    pub fn read(&self) -> Saved {
        self.0.clone()
    }

    /// Checks that after a save the disk holds exactly the server's state.
    pub fn check_holds(&self, node: &Node) {
        assert_eq!(self.0.term, node.term());
        assert_eq!(self.0.voted_for, node.voted_for());
        assert_eq!(self.0.base, node.base());
        assert_eq!(self.0.snapshot.as_ref(), node.snapshot());
        assert!(
            self.0.entries.iter().eq(node.entries().map(|(_, entry)| entry)),
            "the log on the disk differs"
        );
    }

    pub fn term(&self) -> Term {
        self.0.term
    }

    pub fn voted_for(&self) -> Option<ServerId> {
        self.0.voted_for
    }
}
