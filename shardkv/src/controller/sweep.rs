//! The last stage of a change: former owners delete the shards that they have given away.
//!
//! When a configuration becomes current, the controllers' [`Record`] gets a [`Garbage`] entry for
//! each group that may still hold such a copy. Nobody is served from these copies, so a controller
//! does not wait long for a group that is down. Its entry stays in the record, and the *sweep*
//! after the next change tries again.
//!
//! A group that has left may never answer, so its entry is eventually dropped. If that group joins
//! again, [`Record::advance`] adds a new entry for it.

use std::time::Duration;

use super::clerks::Clerks;
use super::record::{Garbage, Record};
use super::{ControllerError, ShardController};

/// The longest time for which the controller asks a group to delete a shard. After that, the next
/// change tries again.
const DELETE_LIMIT: Duration = Duration::from_secs(2);

/// The same limit for a group that has left, because such a group is usually shut down.
const DEPARTED_DELETE_LIMIT: Duration = Duration::from_millis(500);

/// A group that has left may be shut down, and so never confirm that it has deleted its shards. The
/// controller stops asking such a group after this many further configuration changes.
const SWEEPS_AFTER_LEAVING: u64 = 4;

impl ShardController {
    /// Sends the Deletes for all garbage in `record`, and removes the entries that are settled,
    /// because their group has answered or has been given up.
    pub(super) fn sweep(
        &self,
        clerks: &mut Clerks<'_>,
        record: Record,
    ) -> Result<(), ControllerError> {
        let mut settled = Vec::new();
        let mut silent_groups = Vec::new();
        for garbage in record.garbage {
            // The servers are part of a group's identity, because the gid of a group that has left
            // may join again with other servers.
            let group = (garbage.gid, garbage.servers.clone());
            let has_left = record.current.groups().get(&garbage.gid) != Some(&garbage.servers);
            let timeout = if has_left { DEPARTED_DELETE_LIMIT } else { DELETE_LIMIT };

            // A silent group costs only one timeout, however many entries it has.
            let is_deleted = !silent_groups.contains(&group) && delete(clerks, &garbage, timeout);
            if !is_deleted {
                silent_groups.push(group);
            }

            let later_changes = record.current.num().get().saturating_sub(garbage.num.get());
            let is_given_up = has_left && later_changes >= SWEEPS_AFTER_LEAVING;
            if is_deleted || is_given_up {
                settled.push(garbage);
            }
        }

        if !settled.is_empty() {
            self.update(|record| record.remove_garbage(&settled))?;
        }
        Ok(())
    }
}

/// Asks a group to delete the shards of `garbage`. Returns whether all requests were answered. A
/// rejection counts, too: the group has a later configuration and has no data of this one.
fn delete(clerks: &mut Clerks<'_>, garbage: &Garbage, timeout: Duration) -> bool {
    let clerk = clerks.for_group(garbage.gid, &garbage.servers);
    garbage.shards.iter().all(|shard| clerk.delete_shard(timeout, *shard, garbage.num).is_ok())
}
