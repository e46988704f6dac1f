//! The encoding of log entries and snapshots, which depends on the release that the group runs. For
//! a machine that announces no releases, every method falls back to the plain encoding.
//!
//! A *release* is the version of a machine together with the definitions of its data, and an
//! *announcement* is the log entry that activates one (see the [parent module](super)).
//!
//! A starting server calls [`Format::restore`] and then [`Format::check_log`]. Afterwards it calls
//! [`Format::record_request`] for each committed request, and [`Format::layout`] for each snapshot
//! that it takes.

use std::any::type_name;
use std::marker::PhantomData;
use std::sync::Arc;

use labrpc::Service;
use raft::Command;

use super::announce::Announcer;
use super::group::Releases;
use super::release::{Announcement, CanExecute, Incompatible};
use super::snapshot::Layout;
use crate::entry::{Entry, Operation};
use crate::extensions::stored::restoration::{Occasion, Restoration};
use crate::panics::guarded;
use crate::state_machine::{RestoreError, StateMachine};

/// Encodes and decodes what one server of the machine `M` gives to Raft.
pub(crate) struct Format<M> {
    machine: PhantomData<fn(M)>,
    /// `None` if the machine announces no releases.
    releases: Option<Arc<Releases>>,
    pub(super) announcer: Announcer,
}

impl<M: StateMachine> Format<M> {
    pub(crate) fn new() -> Format<M> {
        let releases = M::ANNOUNCES.then(|| Arc::new(Releases::new::<M>()));
        Format { machine: PhantomData, releases, announcer: Announcer::default() }
    }

    /// The releases of the group, if the machine announces any. Testing the constant lets the
    /// compiler remove the code for upgrades from all other machines.
    pub(super) fn releases(&self) -> Option<&Arc<Releases>> {
        if M::ANNOUNCES { self.releases.as_ref() } else { None }
    }

    /// Records the definition of the request in the next committed command.
    #[inline]
    pub(crate) fn record_request(&self, command: &[u8]) {
        if let Some(releases) = self.releases() {
            releases.record_request(command);
        }
    }

    /// How to write a snapshot of the machine's present state, now or later from a copy.
    pub(crate) fn layout(&self) -> Layout {
        self.releases().map(|releases| releases.layout()).unwrap_or_default()
    }

    /// Replaces the machine's state with the one in a snapshot.
    pub(crate) fn restore(
        &self,
        machine: &mut M,
        snapshot: &[u8],
        occasion: Occasion,
    ) -> Result<(), RestoreError> {
        if let Some(releases) = self.releases() {
            return releases.restore(machine, snapshot, occasion);
        }
        Restoration { occasion, missed_versions: None }.restore(machine, snapshot)
    }

    /// Executes an encoded announcement.
    pub(crate) fn activate(&self, machine: &mut M, announcement: &[u8]) -> Result<(), String> {
        self.releases().map_or(Ok(()), |releases| releases.activate(machine, announcement))
    }

    /// The announcement with which a new group begins, if the machine has releases.
    pub(crate) fn first_announcement(&self) -> Result<Option<Vec<u8>>, labgob::Error> {
        let Some(releases) = self.releases() else { return Ok(None) };
        let announcement = Announcement { release: releases.own.clone(), before: Vec::new() };
        labgob::encode_with_limit(&announcement, labgob::NO_LIMIT).map(Some)
    }

    /// Whether the group's release may differ from this server's, or requests are waiting for an
    /// announcement.
    pub(crate) fn is_upgrading(&self) -> bool {
        self.releases().is_some_and(|releases| !releases.is_current()) || self.awaits_announcement()
    }

    /// Whether the group is known to run this server's release, as of the last executed entry.
    pub(crate) fn is_own_release_active(&self) -> bool {
        self.releases().is_none_or(|releases| releases.is_current())
    }

    /// Whether requests are waiting for an announcement.
    pub(crate) fn awaits_announcement(&self) -> bool {
        M::ANNOUNCES && self.announcer.queue.is_occupied()
    }

    /// Adds the RPC method with which other members ask whether this server can execute a release.
    pub(crate) fn serve(&self, service: Service) -> Service {
        let Some(releases) = self.releases().cloned() else { return service };
        service.method::<CanExecute>(move |release| match releases.own.check(&release) {
            Ok(()) => Ok(releases.lock_group().state_fingerprints()),
            Err(Incompatible::Newer(reason) | Incompatible::Changed(reason)) => {
                Err(format!("its build has version {}: {reason}", releases.own.version))
            }
        })
    }

    /// Checks that this build can execute the log of a server that is about to start.
    /// `snapshot_error` is the error from restoring the snapshot of a machine that has releases.
    pub(crate) fn check_log(
        &self,
        log: &mut dyn Iterator<Item = &Command>,
        snapshot_error: Option<RestoreError>,
    ) -> Result<(), String> {
        if let Some(releases) = self.releases() {
            return releases.check_log::<M>(log, snapshot_error);
        }

        for command in log {
            let Entry::Request(encoded) = Entry::of::<M>(command) else { continue };

            // Decoding runs the user's code, so `guarded` turns a panic into an error.
            let decoded = guarded(|| Operation::<M::Request>::decode(encoded).map(drop));
            decoded.flatten().map_err(|why| {
                format!(
                    "this build cannot read a request in the log as {}: {why}. The data is \
                     intact: run the build that wrote it",
                    type_name::<M::Request>()
                )
            })?;
        }
        Ok(())
    }
}
