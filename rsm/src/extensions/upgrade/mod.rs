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
//! | [`format`](mod@format) | every server: chooses the encoding of entries and snapshots |
//! | [`group`] | every server: executes announcements, writes and reads snapshots |
//! | [`announce`] | the leader: asks the members, and writes announcements |
//! | [`waiting`] | the leader: requests that wait for an announcement |
//! | [`replay`] | a stopped server: executes its log for a restore |
//!
//! The core reaches this module only through [`hooks`](crate::hooks).

mod announce;
mod format;
mod group;
mod release;
mod replay;
mod waiting;

use labrt::Persister;
use raft::Index;

use crate::reader::guarded_restore;
use crate::shared::Shared;
use crate::{Error, StateMachine};
pub(crate) use format::Format;
use group::Releases;
use release::Announcement;

impl<M: StateMachine> Shared<M> {
    /// Executes the announcement at `index`.
    pub(crate) fn execute_announcement(&self, index: Index, command: &[u8]) -> Result<(), String> {
        if let Some(releases) = self.hooks.format.releases() {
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
    let unreadable =
        snapshot.and_then(|it| guarded_restore(|| releases.restore(machine, &it)).err());
    let log = raft::read_log(persister).map_err(raft::Error::from)?;
    let checked = releases.check_log::<M>(&mut log.iter(), unreadable);
    Ok(checked.map_err(raft::Error::Unreadable)?)
}
