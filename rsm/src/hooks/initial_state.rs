//! The first snapshot of a real server, which holds the state from which its group began.
//!
//! Without a snapshot, a restarted server replays its log on the machine that its program passes.
//! If a later build passed a different initial state, the same log would lead to a different state.

use std::sync::Arc;

use raft::Index;

use crate::shared::Shared;
use crate::{Rsm, StateMachine};

/// Decides whether to take the first snapshot. See [`Rsm::save_initial_state_if`].
pub(super) type Approval<M> = Box<dyn FnOnce(&Rsm<M>) -> bool + Send>;

impl<M: StateMachine> Rsm<M> {
    /// Takes a snapshot after the next announcement of a release, unless this server has one by
    /// then. Call it at the start: a group's first entry is an announcement, so the snapshot holds
    /// the initial state, and the log keeps every request. Any other entry would not do, because
    /// only an announcement tells in which format all members can read a snapshot.
    #[doc(hidden)] // for the server framework
    pub fn save_initial_state(&self) {
        self.save_initial_state_if(|_| true);
    }

    /// Like [`save_initial_state`](Rsm::save_initial_state), if `approve` returns true just before
    /// the announcement is executed. It may block, but no entry is executed meanwhile.
    #[doc(hidden)] // for the server framework
    pub fn save_initial_state_if(&self, approve: impl FnOnce(&Rsm<M>) -> bool + Send + 'static) {
        *self.shared.hooks.first_snapshot.lock_briefly() = Some(Box::new(approve));
    }
}

/// Requests the first snapshot, if the program has asked for it and the server has none yet. Called
/// before each announcement, the log entry that activates a release, is executed.
pub(super) fn maybe_request_snapshot<M: StateMachine>(shared: &Arc<Shared<M>>) {
    let Some(approve) = shared.hooks.first_snapshot.lock_briefly().take() else { return };
    let has_snapshot = shared.raft.inspect(|node| node.base().index) > Index::ZERO;
    let rsm = Rsm { shared: Arc::clone(shared), raft: shared.raft.clone() };
    if !has_snapshot && approve(&rsm) {
        shared.hooks.read_back.expect_initial_state();
        rsm.take_snapshot();
    }
}
