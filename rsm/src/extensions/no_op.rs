//! The no-op, a log entry that the machine never sees (§8 of the Raft paper).
//!
//! A new leader learns what is committed only by committing an entry of its own term. Until then,
//! its machine may lack acknowledged writes, so it cannot answer reads. The paper appends a no-op
//! after every election, but the labs expect the first request at index 1 and count the RPCs of an
//! idle group. So a leader writes one only when something waits for it, such as a read.
//!
//! To Raft, a no-op is a command like any other. The reader passes over it, and counts its bytes
//! towards the next snapshot, so a group that only reads keeps its log short too.

use crate::entry::NO_OP;
use crate::shared::Shared;
use crate::{Rsm, StateMachine};

impl<M: StateMachine> Rsm<M> {
    /// Appends an entry that changes nothing, if this server leads and has no entry of its term
    /// yet. Once that is committed, all servers execute the entries of earlier terms (§8).
    ///
    /// [`read`](Rsm::read) does this by itself. Call it only if you need
    /// [`read_machine`](Rsm::read_machine) to catch up in an idle group. It returns immediately,
    /// and writes nothing while the leader is busy with a handover or a snapshot, so repeat it.
    pub fn write_first_entry_of_term(&self) {
        if !self.raft().inspect(|node| node.is_leader() && node.last().term != node.term()) {
            return;
        }
        // The announcement of a new group's release serves as that entry.
        if !(M::ANNOUNCES && self.announce_if_group_is_new()) {
            self.shared.write_no_op();
        }
    }
}

impl<M: StateMachine> Shared<M> {
    /// Appends a no-op if this server leads.
    pub(crate) fn write_no_op(&self) {
        let status = self.raft.state();
        if status.is_leader() {
            // Whoever needs the entry asks again if Raft has refused it.
            let _ = self.append_own_entry(status.term, NO_OP.to_vec());
        }
    }
}
