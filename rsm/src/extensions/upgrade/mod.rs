//! Servers of different builds side by side, while a group is upgraded.
//!
//! An old server stops at an entry that it cannot read: if it skipped the entry, its state would
//! differ. So a new server writes entries and snapshots with the definitions that the group knows,
//! until every member knows the newer ones. Then one entry announces the new release to all
//! servers:
//!
//! ```text
//!   servers   ooo → noo → nno → nnn          o: old build, n: new build
//!   log       old requests, in old definitions          │ A │ old and new requests
//!                                                         ▲ announced for the first new request
//! ```
//! At the announcement, every server resets new fields of the state to their defaults and calls
//! [`StateMachine::upgraded`]. So new behaviour begins at the same entry on all servers.
//!
//! The first entry of a new group announces its first release. Groups that were created before
//! releases existed have no announcement. There, the newest entry shows the definition of requests,
//! and the snapshot on the disk that of the state.
//!
//! Servers execute every announcement in the log in the same way as earlier builds do. So the
//! leader sees to it that a release begins once: if the log or the snapshot has it already, the
//! entry has no `before`. Such a copy changes nothing, and also serves as an empty entry.
//!
//! | file | content |
//! |---|---|
//! | [`release`] | what is announced |
//! | [`group`] | every server: executes announcements, writes and reads snapshots |
//! | [`announce`] | the leader: asks the members, and writes announcements |
//! | [`waiting`] | the leader: requests that wait for an announcement |
//!
//! The rest of the crate calls only methods of [`Format`], `Shared` and [`Rsm`](crate::Rsm).

mod announce;
mod group;
mod release;
mod replay;
mod waiting;

use labrpc::Service;
use labrt::Persister;
use raft::{Command, Index};

use crate::format::Format;
use crate::reader::guarded;
use crate::shared::Shared;
use crate::{Error, RestoreError, StateMachine};
pub(crate) use group::Releases;
use release::Announcement;

impl<M: StateMachine> Format<M> {
    /// Whether this command is an announcement, and no operation.
    pub(crate) fn is_announcement(&self, command: &[u8]) -> bool {
        M::ANNOUNCES && Announcement::is_in(command)
    }

    /// Whether the group may have another release than this server, or requests wait for one.
    pub(crate) fn is_upgrading(&self) -> bool {
        self.releases().is_some_and(|it| !it.is_current() || !it.waiting.is_empty())
    }

    /// Adds the RPC method with which other members ask this server.
    pub(crate) fn serve(&self, service: Service) -> Service {
        match self.releases() {
            Some(releases) => releases.serve(service),
            None => service,
        }
    }

    /// Returns a function that writes the snapshot of a copy as it would be written now.
    pub(crate) fn snapshot_later(&self) -> impl FnOnce(&M) -> Vec<u8> + Send + use<M> {
        let layout = self.releases().map(|releases| releases.layout()).unwrap_or_default();
        move |copy| layout.snapshot(copy)
    }

    /// Keeps the error of the snapshot on the disk for [`check`](Format::check). An announcement in
    /// the log may name the change that has caused it.
    pub(crate) fn postpone_error(
        &self,
        restored: Result<(), RestoreError>,
    ) -> Result<(), RestoreError> {
        let Some(releases) = self.releases() else { return restored };
        releases.group.lock().unreadable = restored.err();
        Ok(())
    }

    /// Checks that this build can execute the log of a server that is about to start.
    pub(crate) fn check(&self, log: &mut dyn Iterator<Item = &Command>) -> Result<(), String> {
        let Some(releases) = self.releases() else { return Ok(()) };
        let unreadable = releases.group.lock().unreadable.take();
        releases.check_log::<M>(log, unreadable)
    }
}

impl<M: StateMachine> Shared<M> {
    /// Executes the announcement at `index`.
    pub(crate) fn execute_announcement(&self, index: Index, command: &[u8]) -> Result<(), String> {
        if let Some(releases) = self.format.releases() {
            releases.execute(&mut *self.machine.lock(), Announcement::decode(command)?)?;
        }
        let ended = self.pending.lock().covered(index);
        ended.call();
        Ok(())
    }
}

/// Checks that a server of `machine` can start from this disk of a stopped server: that the disk is
/// undamaged, and that this build can read the snapshot and the log. Takes the records of the disk,
/// and leaves the state of the snapshot in `machine`.
///
/// # Errors
/// Those of [`Rsm::start`](crate::Rsm::start).
pub fn check<M: StateMachine>(persister: &Persister, machine: &mut M) -> Result<(), Error> {
    let releases = Releases::new::<M>();
    let snapshot = raft::read_snapshot(persister).map_err(raft::Error::from)?;
    let unreadable = snapshot.and_then(|snapshot| {
        let restored = guarded(|| releases.restore(machine, &snapshot));
        restored.unwrap_or_else(|panic| Err(RestoreError { reason: panic })).err()
    });
    let log = raft::read_log(persister).map_err(raft::Error::from)?;
    let checked = releases.check_log::<M>(&mut log.iter(), unreadable);
    Ok(checked.map_err(raft::Error::Unreadable)?)
}
