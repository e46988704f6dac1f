//! The bytes of log entries and of snapshots.
//!
//! [`upgrade`](crate::upgrade) adds the methods of [`Format`] that exist only for rolling upgrades.

use std::marker::PhantomData;
use std::sync::Arc;

use crate::operation::Operation;
use crate::state_machine::{RestoreError, StateMachine};
use crate::upgrade::Releases;

/// Encodes and decodes what one server of the machine `M` gives to Raft.
pub(crate) struct Format<M> {
    machine: PhantomData<fn(M)>,
    /// `None` if the machine announces no releases.
    releases: Option<Arc<Releases>>,
}

impl<M: StateMachine> Format<M> {
    pub(crate) fn new() -> Format<M> {
        let releases = M::ANNOUNCES.then(|| Arc::new(Releases::new::<M>()));
        Format { machine: PhantomData, releases }
    }

    /// The releases of the group, if the machine announces any. Otherwise, the callers' code for
    /// them is not compiled.
    pub(crate) fn releases(&self) -> Option<&Arc<Releases>> {
        if M::ANNOUNCES { self.releases.as_ref() } else { None }
    }

    /// The command for an operation. Its size is checked when it is proposed.
    pub(crate) fn encode(
        &self,
        operation: &Operation<M::Request>,
    ) -> Result<Vec<u8>, labgob::Error> {
        labgob::encode_with_limit(operation, labgob::NO_LIMIT)
    }

    /// The operation in the next committed command.
    pub(crate) fn decode(&self, command: &[u8]) -> Result<Operation<M::Request>, String> {
        if let Some(releases) = self.releases() {
            releases.note_request(command);
        }
        let decoded = labgob::Decoder::with_limit(command, labgob::NO_LIMIT).decode();
        decoded.map_err(|problem| format!("it is not an operation of this machine: {problem}"))
    }

    pub(crate) fn snapshot(&self, machine: &M) -> Vec<u8> {
        if let Some(releases) = self.releases() {
            return releases.layout().snapshot(machine);
        }
        machine.snapshot()
    }

    /// Replaces the state of the machine by that of a snapshot.
    pub(crate) fn restore(&self, machine: &mut M, snapshot: &[u8]) -> Result<(), RestoreError> {
        if let Some(releases) = self.releases() {
            return releases.restore(machine, snapshot);
        }
        machine.restore(snapshot)
    }
}
