//! Executes an [`Announcement`], the log entry that moves every server to a new release.
//!
//! The entry lists the [`Fingerprint`]s that identify the old definitions of the state. Each server
//! resets the fields that those lack, and then calls [`StateMachine::upgraded`]. The
//! [parent module](super) explains the whole protocol.

use labgob::Fingerprint;
use log::info;

use super::group::Releases;
use super::release::Announcement;
use crate::{Snapshot, StateMachine};

impl Releases {
    /// Executes an announcement, even one that repeats or undoes a release. Earlier builds have
    /// written such entries, and servers of all builds must reach the same state.
    pub(super) fn activate(
        &self,
        machine: &mut impl StateMachine,
        command: &[u8],
    ) -> Result<(), String> {
        let Announcement { release, before } = Announcement::decode(command)?;
        self.own.check(&release).map_err(|problem| problem.to_string())?;

        let old_fingerprints = self.full_fingerprints(before);
        if self.differs_from_own_state(&old_fingerprints) {
            // Servers have executed old requests with different builds, so the values of new fields
            // may differ between them.
            reset_new_fields(machine, &old_fingerprints)?;
        }
        if let Some(versions) = self.versions_up_to(&release) {
            machine.upgraded(versions);
            info!(
                target: "rsm",
                "version {} of the service is active. A restart replays the log with the build \
                 that runs then, so later builds must keep the behaviour of earlier versions (see \
                 docs/services/upgrade.md)",
                release.version
            );
        } else {
            info!(target: "rsm", "version {} of the service is active", release.version);
        }

        self.record_announcement(release);
        Ok(())
    }
}

/// Resets the fields that the old definitions lack, by restoring a snapshot without them.
///
/// The snapshot is never stored, so it may exceed labgob's depth limit. It has to, because an
/// upgrade is how a service repairs a state that has become too deep.
fn reset_new_fields(
    machine: &mut dyn Snapshot,
    old_fingerprints: &[Fingerprint],
) -> Result<(), String> {
    let mut max_depth = labgob::MAX_DEPTH;
    loop {
        let reset =
            || machine.try_snapshot(Some(old_fingerprints)).map(|old| machine.restore(&old));
        match labgob::with_max_depth(max_depth, reset) {
            Ok(restored) => return restored.map_err(|problem| problem.to_string()),
            Err(labgob::Error::TooDeep { .. }) => max_depth *= 2,
            Err(problem) => {
                return Err(format!(
                    "the upgrade cannot reset the new fields of the state: {problem}. Start a \
                     build that can encode the state (see docs/services/stored-types.md)"
                ));
            }
        }
    }
}
