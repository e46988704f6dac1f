//! The state machine of a group that stores shards. Each reply of `None` means "not here".
//!
//! Clients send [`Open`] and [`Append`]. A mover sends [`Freeze`] to the old group, [`Install`] to
//! the new one, and [`Discard`] to the old one again. These three carry the shard's `number`, and
//! the `epoch` that the controller has given to the move, so that late copies have no effect.
//!
//! A *session* is a shard's record of one client's appends, by which it recognises a retry.

use std::collections::BTreeMap;

use rsm::sessions::{Admission, RequestId, Sessions, Stamp};
use serde::{Deserialize, Serialize};

use super::{SHARDS, shard_of};

/// Everything that moves from one group to the next.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Shard {
    texts: BTreeMap<String, String>,
    /// Remembers which appends were executed, so that the next group recognises a retry.
    sessions: Sessions,
}

/// What a group knows about a shard.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
struct Slot {
    /// The epoch of the latest move to or from this group. It fences off earlier moves.
    epoch: u64,
    is_serving: bool,
    shard: Shard,
}

/// The state of one group, with a slot for each shard.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
pub struct Store {
    slots: [Slot; SHARDS],
}

impl Store {
    /// The initial state of the group with this number. All shards begin in group 0.
    pub fn new(group: u64) -> Store {
        let slot = |_| Slot { is_serving: group == 0, ..Slot::default() };
        Store { slots: std::array::from_fn(slot) }
    }

    /// The shard of this key, if the group serves it.
    fn serving(&mut self, key: &str) -> Option<&mut Shard> {
        let slot = &mut self.slots[shard_of(key)];
        slot.is_serving.then_some(&mut slot.shard)
    }
}

// Defines the enums `Request` and `Reply`, and a state machine that calls each request's `execute`.
rsm::requests! {
    pub enum Request for Store => #[derive(Serialize, Deserialize)] Reply {
        Open(Open),
        Append(Append),
        Freeze(Freeze),
        Install(Install),
        Discard(Discard),
    }
}

impl rsm::exactly_once::Service for Store {
    const NAME: &'static str = "Store";
}

impl rsm::queries::Queries for Store {
    type Query = String;
    type Answer = String;

    /// The text of a key, which is empty at first.
    fn query(&self, key: &String) -> Option<String> {
        let slot = &self.slots[shard_of(key)];
        if !slot.is_serving {
            return None;
        }
        Some(slot.shard.texts.get(key).cloned().unwrap_or_default())
    }
}

/// Asks for the time of the sessions in this key's shard, which a client needs to open one.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Open(pub String);

impl rsm::typed::Request<Store> for Open {
    type Reply = Option<Stamp>;

    fn execute(self, store: &mut Store) -> Option<Stamp> {
        let Open(key) = self;
        Some(store.serving(&key)?.sessions.now())
    }
}

/// Appends to a key's text once, however many groups get the request. The reply is:
///
/// * `Some(true)` if the text was appended, by this copy of the request or by an earlier one;
/// * `Some(false)` if the session has expired, so that an earlier copy may have been executed;
/// * `None` if this group does not serve the key.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Append {
    pub id: RequestId,
    pub key: String,
    pub text: String,
}

impl rsm::typed::Request<Store> for Append {
    type Reply = Option<bool>;

    fn execute(self, store: &mut Store) -> Option<bool> {
        let shard = store.serving(&self.key)?;
        match shard.sessions.admit(self.id) {
            Admission::Execute => *shard.texts.entry(self.key).or_default() += &self.text,
            Admission::Duplicate(_) => {}
            Admission::Ended { .. } => return Some(false),
        }
        Some(true)
    }
}

/// Stops serving a shard, and replies with it. A late copy of this request may get an empty or a
/// newer shard. That does no harm, because the new group ignores a second `Install` of this epoch.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Freeze {
    pub number: usize,
    pub epoch: u64,
}

impl rsm::typed::Request<Store> for Freeze {
    type Reply = Shard;

    fn execute(self, store: &mut Store) -> Shard {
        let Some(slot) = store.slots.get_mut(self.number) else { return Shard::default() };
        if slot.epoch < self.epoch {
            slot.epoch = self.epoch;
            slot.is_serving = false;
        }
        slot.shard.clone()
    }
}

/// Starts serving a shard, unless this group has already had it in this epoch or a later one.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Install {
    pub number: usize,
    pub epoch: u64,
    pub shard: Shard,
}

impl rsm::typed::Request<Store> for Install {
    type Reply = ();

    fn execute(self, store: &mut Store) {
        if let Some(slot) = store.slots.get_mut(self.number)
            && slot.epoch < self.epoch
        {
            *slot = Slot { epoch: self.epoch, is_serving: true, shard: self.shard };
        }
    }
}

/// Drops the copy that was frozen in this epoch.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Discard {
    pub number: usize,
    pub epoch: u64,
}

impl rsm::typed::Request<Store> for Discard {
    type Reply = ();

    fn execute(self, store: &mut Store) {
        if let Some(slot) = store.slots.get_mut(self.number)
            && slot.epoch == self.epoch
        {
            slot.shard = Shard::default();
        }
    }
}
