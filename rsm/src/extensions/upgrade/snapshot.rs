//! Writes and restores the snapshots of a machine that supports rolling upgrades.
//!
//! A *release* is the version of a machine together with the definitions of its types, each of
//! which a [`Fingerprint`] identifies. A snapshot replaces the log entries that have announced
//! releases, so it begins with the last of those releases:
//!
//! ```text
//!   │ Release, if one was announced │ fingerprint, value │ fingerprint, value │ …
//!   └─────────── header ────────────┴────────── the machine's own snapshot ─────
//! ```

use labgob::{Decoder, Fingerprint, NO_LIMIT};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::group::Releases;
use super::release::Release;
use crate::extensions::stored::restoration::{Occasion, Restoration};
use crate::{RestoreError, Snapshot, StateMachine};

/// How to write a snapshot that all members can read.
#[derive(Default)]
pub(crate) struct Layout {
    /// The bytes that precede the state in the snapshot. They record which release the group has
    /// activated, and are empty if there is none.
    header: Vec<u8>,
    /// The fingerprints of the values, if they differ from those of this build.
    older_fingerprints: Option<Vec<Fingerprint>>,
}

impl Layout {
    /// Encodes the machine's state in this layout.
    pub(crate) fn snapshot(self, machine: &dyn Snapshot) -> Result<Vec<u8>, labgob::Error> {
        let mut snapshot = machine.try_snapshot(self.older_fingerprints.as_deref())?;
        // Insert the header in place, because a second copy of the state could be large.
        snapshot.splice(0..0, self.header);
        Ok(snapshot)
    }
}

/// Encodes a serde type as a snapshot, with the `older` definition if there is one.
pub(crate) fn encode_state<S: Serialize + DeserializeOwned + 'static>(
    state: &S,
    older: Option<&[Fingerprint]>,
) -> Result<Vec<u8>, labgob::Error> {
    let encode_current = || labgob::encode_with_limit(state, NO_LIMIT);
    // The snapshot has one value, so only a list of exactly one definition can describe it.
    let Some([definition]) = older else { return encode_current() };

    match labgob::encode_as(state, *definition, labgob::NewFields::Drop, NO_LIMIT) {
        Ok(snapshot) => Ok(snapshot),
        // The machine has stored a new variant in an old field before the upgrade, which it
        // must not do. Fall back to a snapshot that at least this build can read.
        Err(error) => {
            let snapshot = encode_current()?;
            log::error!(target: "rsm", "older builds cannot read the state: {error}");
            Ok(snapshot)
        }
    }
}

impl Releases {
    /// The layout of a snapshot at the last executed entry.
    pub(crate) fn layout(&self) -> Layout {
        let group = self.lock_group();
        let mut header = Vec::new();
        if let Some(release) = group.announced() {
            labgob::encode_into(release, NO_LIMIT, &mut header).expect("names can be encoded");
        }
        let fingerprints = self.full_fingerprints(group.state_fingerprints());
        let is_older = self.differs_from_own_state(&fingerprints);
        Layout { header, older_fingerprints: is_older.then_some(fingerprints) }
    }

    /// Restores the machine from a snapshot, which begins with the group's release, if there is
    /// one.
    pub(crate) fn restore(
        &self,
        machine: &mut impl StateMachine,
        snapshot: &[u8],
        occasion: Occasion,
    ) -> Result<(), RestoreError> {
        let mut decoder = Decoder::with_limit(snapshot, NO_LIMIT);
        let has_header = Fingerprint::of_value(snapshot) == Some(Fingerprint::of::<Release>());
        let release: Option<Release> = if has_header { Some(decoder.decode()?) } else { None };
        if let Some(saved) = &release {
            self.own.check(saved).map_err(|why| RestoreError { reason: why.to_string() })?;
        }

        // After a check, the machine has been given this snapshot before.
        let missed_versions = match &release {
            Some(saved) if occasion != Occasion::AfterCheck => self.versions_up_to(saved),
            _ => None,
        };
        let state = &snapshot[decoder.position()..];
        Restoration { occasion, missed_versions }.restore(machine, state)?;

        // Each stored value begins with the fingerprint of its definition, which `skip` returns.
        let fingerprints = self.own.state.iter().map_while(|_| decoder.skip().ok()).collect();
        self.record_snapshot(release, fingerprints);
        Ok(())
    }
}
