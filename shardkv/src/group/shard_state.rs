//! The state of one shard in one group, and the effect of each request on it.
//!
//! A controller moves a shard in three steps: it *freezes* it in the old group, *installs* its data
//! chunk by chunk in the new group, and *deletes* the old copy. A *Thaw* undoes a Freeze. Each
//! request carries `n`, the number of the configuration that it belongs to.
//!
//! ```text
//!                      Freeze(n > num)                   Delete(n ≥ num)
//!   ┌────────┐    num := n                     ┌──────┐    data dropped     ┌──────┐
//!   │Serving │ ──────────────────────────────▶ │Frozen│ ──────────────────▶ │Absent│
//!   │        │ ◀────────────────────────────── │      │                     │      │
//!   └────────┘   Thaw(n > num): num := n       └──────┘                     └──────┘
//!       ▲                                          │ Install(n > num), chunk 0   │
//!       │   last chunk    ┌───────────┐            │ num := n                    │
//!       └──────────────── │Receiving n│ ◀──────────┴─────────────────────────────┘
//!                         └───────────┘
//! ```
//! `num` is the configuration of the last Freeze, Thaw or Install. Requests may arrive twice, late,
//! and from controllers that have been overtaken:
//!
//! | repeated request with the same number | answer |
//! |---|---|
//! | Freeze of a frozen shard | done |
//! | Freeze after the Delete of the same number | `WrongGroup`: an empty shard must not be mistaken for the data |
//! | Install of a chunk that has arrived, or of a shard that serves | done; later writes are kept |
//! | Install of a chunk before its turn | `WrongGroup` |
//! | Install of [`Chunk::lost`] | done; the shard serves the chunks that have arrived |
//! | Thaw of a shard that serves | done |
//! | Delete of an absent shard | done |
//!
//! A request with a lower number than `num` changes nothing. The answer is `WrongGroup`.
//!
//! The data of a frozen shard does not change. So every server that has frozen it can send it, and
//! two controllers that copy it get the same chunks.

use kvapi::{Error, VersionedStore};
use serde::{Deserialize, Serialize};

use crate::messages::{Chunk, CopyArgs};
use crate::shard::ConfigNum;

/// The state of one shard in one group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ShardState {
    /// The configuration of the last Freeze, Thaw or Install. It never decreases, and it outlives
    /// the data, so that a late Install cannot bring a deleted shard back.
    num: ConfigNum,
    phase: Phase,
}

/// What the group has of the shard. Clerks are served only in the phase `Serving`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
enum Phase {
    /// The group has never had the shard, or has deleted it.
    #[default]
    Absent,
    /// The group owns the shard.
    Serving(VersionedStore),
    /// The shard is moving away, and its data is kept for controllers to copy.
    Frozen(VersionedStore),
    /// The shard is moving here. `store` has the chunks with numbers below `next`.
    Receiving { store: VersionedStore, next: u64 },
}

impl ShardState {
    /// The data of the shard, if this group serves it now.
    pub(crate) fn serving(&mut self) -> Result<&mut VersionedStore, Error> {
        match &mut self.phase {
            Phase::Serving(store) => Ok(store),
            _ => Err(Error::WrongGroup),
        }
    }

    /// Stops serving the shard, because configuration `num` gives it to another group.
    pub(crate) fn freeze(&mut self, num: ConfigNum) -> Result<(), Error> {
        match &mut self.phase {
            Phase::Serving(store) if num > self.num => {
                let store = std::mem::take(store);
                *self = ShardState { num, phase: Phase::Frozen(store) };
                Ok(())
            }
            Phase::Frozen(_) if num == self.num => Ok(()),
            _ => Err(Error::WrongGroup),
        }
    }

    /// Serves the shard again, because the change that froze it was withdrawn. `num` is higher than
    /// the number of that change, so that a late Freeze is rejected.
    pub(crate) fn thaw(&mut self, num: ConfigNum) -> Result<(), Error> {
        match &mut self.phase {
            Phase::Serving(store) | Phase::Frozen(store) if num > self.num => {
                let store = std::mem::take(store);
                *self = ShardState { num, phase: Phase::Serving(store) };
                Ok(())
            }
            Phase::Serving(_) if num == self.num => Ok(()),
            _ => Err(Error::WrongGroup),
        }
    }

    /// The requested chunk of the shard. `None` if the shard is not frozen for the request's
    /// configuration, or not yet.
    pub(crate) fn chunk(&self, args: &CopyArgs) -> Option<Chunk> {
        let store = match &self.phase {
            Phase::Frozen(store) if args.num == self.num => store,
            _ => return None,
        };
        Some(Chunk::from_store(store, args.number, args.after.as_deref()))
    }

    /// Adds a chunk of the move in configuration `num`, and serves the shard after the last one.
    /// Returns the bytes of old data that were dropped.
    pub(crate) fn install(&mut self, num: ConfigNum, chunk: Chunk) -> Result<usize, Error> {
        let is_same_move = num == self.num;
        // The first configuration of a service may have the number 0, like an untouched shard.
        let is_new_move = num > self.num || self.num == ConfigNum::ZERO;

        let freed_bytes = match self.phase {
            // A repeated chunk changes nothing.
            Phase::Serving(_) if is_same_move => return Ok(0),
            Phase::Receiving { next, .. } if is_same_move && chunk.number < next => return Ok(0),

            // The expected chunk continues the move.
            Phase::Receiving { next, .. } if is_same_move && chunk.fits_at(next) => 0,

            // The first chunk of a new move replaces whatever an earlier move has left behind.
            Phase::Absent | Phase::Frozen(_) | Phase::Receiving { .. }
                if is_new_move && chunk.fits_at(0) =>
            {
                self.begin_receiving(num)
            }

            // The chunk belongs to another move, or has arrived before its predecessor.
            _ => return Err(Error::WrongGroup),
        };

        self.append(chunk);
        Ok(freed_bytes)
    }

    /// Empties the shard for the move in configuration `num`. Returns the bytes of data dropped.
    fn begin_receiving(&mut self, num: ConfigNum) -> usize {
        let freed_bytes = self.bytes();
        let phase = Phase::Receiving { store: VersionedStore::new(), next: 0 };
        *self = ShardState { num, phase };
        freed_bytes
    }

    /// Adds the next chunk to a shard that is being received.
    fn append(&mut self, chunk: Chunk) {
        let Phase::Receiving { store, next } = &mut self.phase else {
            unreachable!("install has returned in every other phase");
        };
        store.extend(chunk.entries);
        *next += 1;
        if chunk.is_last {
            self.phase = Phase::Serving(std::mem::take(store));
        }
    }

    /// Drops the data, because another group owns the shard in configuration `num`, which is
    /// complete. Returns the bytes of data dropped.
    pub(crate) fn delete(&mut self, num: ConfigNum) -> Result<usize, Error> {
        let is_obsolete = match self.phase {
            Phase::Absent | Phase::Frozen(_) => num >= self.num,
            // Configuration `self.num` brings the shard here, so only a later one can take it away.
            Phase::Receiving { .. } => num > self.num,
            Phase::Serving(_) => false,
        };
        if !is_obsolete {
            return Err(Error::WrongGroup);
        }

        let freed_bytes = self.bytes();
        self.phase = Phase::Absent;
        Ok(freed_bytes)
    }

    /// Bytes of all keys and values, whether they are served or not.
    pub(crate) fn bytes(&self) -> usize {
        let Some(store) = self.store() else { return 0 };
        store.iter().map(|(key, value, _)| key.len() + value.len()).sum()
    }

    /// The data that the group has of the shard, whether it is served or not.
    pub(crate) fn store(&self) -> Option<&VersionedStore> {
        match &self.phase {
            Phase::Absent => None,
            Phase::Serving(store) | Phase::Frozen(store) | Phase::Receiving { store, .. } => {
                Some(store)
            }
        }
    }
}
