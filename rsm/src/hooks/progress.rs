//! Tells a server's monitoring how far the machine has got.
//!
//! Raft cannot know that. It counts an entry as applied once it is in the reader's channel, which
//! holds the whole log after a restart.

use std::time::Duration;

use raft::Index;

use crate::{Rsm, StateMachine};

impl<M: StateMachine> Rsm<M> {
    /// The index up to which the machine has executed the log. It includes committed changes of the
    /// members that follow, because the machine never sees those.
    #[doc(hidden)] // for the server framework
    pub fn executed_index(&self) -> Index {
        let mut executed = self.shared.pending.lock().applied;
        self.raft().inspect(|node| {
            while executed < node.commit() && node.is_change(executed.next()) {
                executed = executed.next();
            }
        });
        executed
    }

    /// Like [`with_machine`](Rsm::with_machine), but returns `None` if the machine is in use, or if
    /// the server has withdrawn, or has stopped and may have left it half changed.
    #[doc(hidden)] // for a server's event loop
    pub fn try_with_machine<R>(&self, look: impl FnOnce(&M) -> R) -> Option<R> {
        let machine = self.shared.machine.try_lock()?;
        let is_unusable = self.raft().state().is_stopped() || self.has_withdrawn();
        if is_unusable { None } else { Some(look(&machine)) }
    }

    /// How long a machine that keeps up usually needs for the entries that are committed now.
    /// Admission control aims at less than one timeout of work, plus one request, which may take
    /// another. But it judges requests by earlier ones, so a burst of costly ones can leave every
    /// server with a longer backlog.
    #[doc(hidden)] // for the server framework
    pub fn longest_backlog(&self) -> Duration {
        2 * self.shared.timeout()
    }
}
