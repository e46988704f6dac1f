//! The first snapshot of a real server, which holds the state from which its group began.
//!
//! Without it, a later build would replay the log on its own initial state. But restoring a
//! snapshot resets the fields that are not stored, and a service with a short log may keep its
//! settings in those. So a machine that already has the saved initial state is left as it is.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use labgob::{Decoder, NO_LIMIT};
use raft::Index;

use crate::shared::Shared;
use crate::{RestoreError, Rsm, Snapshot, StateMachine};

/// From this size on, the log explains why a restart needs more memory than the state does.
const LARGE_STATE_MIB: usize = 64;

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
        *self.shared.hooks.first_snapshot.lock() = Some(Box::new(approve));
    }
}

/// Requests the first snapshot, if the program has asked for it and the server has none yet. Called
/// before each announcement, the log entry that activates a release, is executed.
pub(super) fn maybe_request_snapshot<M: StateMachine>(shared: &Arc<Shared<M>>) {
    let Some(approve) = shared.hooks.first_snapshot.lock().take() else { return };
    let has_snapshot = shared.raft.inspect(|node| node.base().index) > Index::ZERO;
    let rsm = Rsm { shared: Arc::clone(shared), raft: shared.raft.clone() };
    if !has_snapshot && approve(&rsm) {
        shared.hooks.read_back.is_initial.store(true, Ordering::Relaxed);
        rsm.take_snapshot();
    }
}

/// The point in a server's life at which it restores a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Occasion {
    /// The machine is still the one that the program has passed.
    Start,
    /// The leader has sent the snapshot to a running server.
    Install,
    /// [`check`](crate::check) has already restored the same snapshot into this machine.
    AfterCheck,
}

/// How a server restores one snapshot. See [`StateMachine::restore_saved`].
#[derive(Clone, Copy, Debug)]
pub struct Restoration {
    pub(crate) occasion: Occasion,
    /// The version that is active in the snapshot, if the machine has not been upgraded to it.
    pub(crate) missed_version: Option<u32>,
}

impl Restoration {
    /// Replaces the state of the machine.
    pub(crate) fn replace(
        self,
        machine: &mut impl StateMachine,
        snapshot: &[u8],
    ) -> Result<(), RestoreError> {
        if self.occasion == Occasion::Install {
            machine.discard();
        }
        machine.restore(snapshot)
    }

    /// Gives the machine the state in the snapshot, when neither has seen a request.
    pub(crate) fn replace_if_different(
        self,
        machine: &mut impl StateMachine,
        snapshot: &[u8],
    ) -> Result<(), RestoreError> {
        if machine.stored_values().is_empty() {
            return self.replace(machine, snapshot);
        }

        let mib = snapshot.len() >> 20;
        if mib >= LARGE_STATE_MIB {
            log::info!(
                target: "rsm",
                "the saved initial state takes {mib} MiB of memory at each start, besides the one \
                 that the program passes. To avoid that, keep large constant data outside the state"
            );
        }

        // The snapshot covers the group's first announcement, so execute that before comparing.
        if let Some(version) = self.missed_version {
            machine.upgraded(version);
        }
        // A hand-written snapshot may consist of more than its stored values.
        if has_stored_values(machine, snapshot)
            || machine.try_snapshot(None).is_ok_and(|own| own == snapshot)
        {
            return Ok(());
        }

        self.replace(machine, snapshot)?;
        log::warn!(
            target: "rsm",
            "this program passes another initial state than the saved one. The saved state \
             applies, and fields that are not stored are reset: if requests depend on those, pass \
             the earlier state again. If only this server began with a wrong state, replace its \
             disk (see docs/services/stored-types.md)"
        );
        Ok(())
    }
}

/// Whether the snapshot consists of the values that the machine has now.
fn has_stored_values(machine: &dyn Snapshot, snapshot: &[u8]) -> bool {
    let mut frames = Decoder::with_limit(snapshot, NO_LIMIT);
    for value in machine.stored_values() {
        let start = frames.position();
        if frames.skip().is_err() || !value.is_stored_in(&snapshot[start..frames.position()]) {
            return false;
        }
    }
    frames.is_empty()
}
