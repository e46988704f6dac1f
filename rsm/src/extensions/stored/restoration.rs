//! How a server puts the state of a snapshot into its machine.
//!
//! A snapshot replaces the state, which resets the fields that are not stored, such as those with
//! `#[serde(skip)]`. If a server that has never restored one kept their values, it would disagree
//! with the others. So each server resets them when it starts, either by restoring a snapshot,
//! such as the *initial* one that the command `init` has saved, or by [`reset_unstored_fields`].
//!
//! Clusters that `init` of release 0.2.0 or earlier has created executed their first requests with
//! those values, so a replay from their initial snapshots must keep them.

use std::ops::RangeInclusive;

use labgob::{Decoder, NO_LIMIT};

use crate::{RestoreError, Snapshot, StateMachine};

/// From this size on, the log explains why a restart needs more memory than the state does.
const LARGE_STATE_MIB: usize = 64;

/// The point in a server's life at which it restores a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Occasion {
    /// The machine is still the one that the program has passed.
    Start,
    /// The same, on a disk that the command `init` may have filled.
    StartAfterInit,
    /// The leader has sent the snapshot to a running server.
    Install,
    /// [`check`](crate::check) has already restored the same snapshot into this machine.
    AfterCheck,
}

/// What an initial snapshot does to the unstored fields of a machine that has its state already.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnstoredFields {
    Reset,
    Keep,
}

/// How a server restores one snapshot.
#[derive(Debug)]
pub struct Restoration {
    pub(crate) occasion: Occasion,
    /// The versions that are active in the snapshot, but to which the machine was not upgraded.
    pub(crate) missed_versions: Option<RangeInclusive<u32>>,
}

impl Restoration {
    /// Gives the machine the state in a snapshot from the disk or from the leader.
    pub(crate) fn restore<M: StateMachine>(
        self,
        machine: &mut M,
        snapshot: &[u8],
    ) -> Result<(), RestoreError> {
        match M::WRAPPER {
            Some(wrapper) => (wrapper.restore)(machine, snapshot, self),
            None => self.replace(machine, snapshot),
        }
    }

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

    /// Like [`replace`](Restoration::replace), but warns if the machine has another state. Call it
    /// only if both the machine and the snapshot are from before any request.
    pub(crate) fn restore_initial_state(
        self,
        machine: &mut impl StateMachine,
        snapshot: &[u8],
        unstored_fields: UnstoredFields,
    ) -> Result<(), RestoreError> {
        // A machine that does not list the values in its snapshot offers nothing to compare.
        if machine.stored_values().is_empty() {
            return self.replace(machine, snapshot);
        }
        log_if_large(snapshot);

        // The snapshot was taken after the group had activated its first version, which may have
        // changed the state. Give the machine the same upgrade before comparing them.
        if let Some(versions) = self.missed_versions {
            machine.upgraded(versions);
        }
        if !has_state(machine, snapshot) {
            log::warn!(
                target: "rsm",
                "this program passes another initial state than the saved one. The saved state \
                 applies, and fields that are not stored are reset (see \
                 docs/services/stored-types.md)"
            );
        } else if unstored_fields == UnstoredFields::Keep {
            return Ok(());
        }

        // Even at the start, the machine has a whole state here.
        machine.discard();
        machine.restore(snapshot)
    }
}

/// Gives the machine the state that a snapshot of it would restore. A state that cannot be read
/// back stays as it is, because no server will ever save it.
pub(crate) fn reset_unstored_fields(machine: &mut dyn Snapshot) -> Result<(), RestoreError> {
    let values = machine.stored_values();
    if values.iter().any(|value| value.check_value(NO_LIMIT).is_err()) {
        return Ok(());
    }

    let Ok(snapshot) = machine.try_snapshot(None) else { return Ok(()) };
    machine.restore(&snapshot)
}

fn log_if_large(initial_state: &[u8]) {
    let mib = initial_state.len() >> 20;
    if mib >= LARGE_STATE_MIB {
        log::info!(
            target: "rsm",
            "the saved initial state takes {mib} MiB of memory at each start, besides the one \
             that the program passes. To avoid that, keep large constant data outside the state"
        );
    }
}

/// Whether the machine already has the state in the snapshot.
fn has_state(machine: &dyn Snapshot, snapshot: &[u8]) -> bool {
    // A hand-written snapshot may consist of more than its stored values, so also try its bytes.
    has_stored_values(machine, snapshot)
        || machine.try_snapshot(None).is_ok_and(|own| own == snapshot)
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
