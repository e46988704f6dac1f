//! Detects a server that runs on a stale copy of its data directory, such as an old disk image.
//!
//! Such a server has forgotten votes and log entries on which others rely, but cannot know that. So
//! each directory has a version, its [`Epoch`], which advances as the server runs. Peers learn it
//! from handshakes and remember it:
//!
//! ```text
//!   the directory   epoch 4 ──▶ epoch 5 ──▶ epoch 6      peers remember epoch 6
//!                      └─ a copy is made                 the copy is stale
//! ```
//! An epoch advances only after a peer has accepted it. Otherwise, the copy could catch up by being
//! started again and again. [`Stored`] is the file `identity.json`, which holds the epochs.

use serde::{Deserialize, Serialize};

use super::stored::Stored;

/// A version of a data directory. Peers remember the latest one, in order to detect stale copies.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub(super) struct Epoch {
    /// The random id that the directory got when it was created.
    #[serde(rename = "folder")]
    pub(super) dir: u64,
    /// Counts the epochs that peers have seen. It keeps growing when the directory is replaced.
    number: u64,
    /// Tells apart two epochs with the same number, which two copies of a directory may begin.
    random: u64,
}

impl Epoch {
    /// An epoch of a new directory.
    pub(super) fn new(number: u64) -> Epoch {
        Epoch { dir: labrt::random_u64(), number, random: labrt::random_u64() }
    }

    /// An epoch that carries only a directory id, and has no random part.
    pub(super) fn of_dir(dir: u64) -> Epoch {
        Epoch { dir, ..Epoch::default() }
    }

    /// The entry that records the origin of a cluster which `init` has begun. The mark is in the
    /// number, because servers of all releases keep that and pass it on.
    pub(super) fn of_initial_state(digest: u64) -> Epoch {
        Epoch { dir: digest, number: 1, random: 0 }
    }

    /// Whether this entry was made by [`of_initial_state`](Epoch::of_initial_state).
    pub(super) fn is_of_initial_state(&self) -> bool {
        *self == Epoch::of_initial_state(self.dir)
    }

    /// Whether both are the same epoch. `number` is not compared, because
    /// [`continuing_from`](Epoch::continuing_from) may have raised it in one of the two copies.
    fn is_same_as(&self, other: &Epoch) -> bool {
        (self.dir, self.random) == (other.dir, other.random)
    }

    /// Whether this is the later of two epochs of the same process.
    pub(super) fn is_after(&self, other: &Epoch) -> bool {
        self.number > other.number
    }

    /// Returns this epoch with its number raised, if necessary, so that it continues from the one
    /// that a peer remembers. Both servers compute the same number.
    ///
    /// `has_data` describes this epoch's directory. Only an empty one may overtake a different
    /// epoch, because it replaces a lost directory, whereas one with data could be stale.
    pub(super) fn continuing_from(self, remembered: Option<Epoch>, has_data: bool) -> Epoch {
        let min_number = match remembered {
            Some(last) if last.is_same_as(&self) => last.number,
            Some(last) if !has_data => last.number + 1,
            _ => 0,
        };
        Epoch { number: self.number.max(min_number), ..self }
    }
}

impl Stored {
    /// Begins a new epoch, unless no peer has seen the current one yet. Returns whether it did.
    pub(super) fn advance_epoch(&mut self) -> bool {
        let Epoch { dir, number, .. } = self.epoch;
        let is_seen = self.epoch == self.accepted;
        if is_seen {
            self.epoch = Epoch { dir, ..Epoch::new(number + 1) };
        }
        is_seen
    }

    /// Whether this directory has reached the epoch that a peer remembers. A directory without data
    /// always passes, because its server recovers from the leader before it votes.
    pub(super) fn is_up_to_date(&self, has_data: bool, remembered: Option<&Epoch>) -> bool {
        let Some(remembered) = remembered else { return true };
        let is_recent = remembered.is_same_as(&self.epoch) || remembered.is_same_as(&self.accepted);
        let has_peer_missed_epochs = self.accepted.number > remembered.number;
        !has_data || is_recent || has_peer_missed_epochs
    }
}
