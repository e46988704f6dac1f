//! The controller's state machine, which knows the owner of each shard and the moves in progress.
//!
//! A mover sends [`Begin`], carries the shard from one group to the other, and sends [`Finish`].
//! The controller records the destination in between, so that any mover can complete the move.

use serde::{Deserialize, Serialize};

use super::SHARDS;

/// The place of each shard, by its number. All shards begin in group 0.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Controller {
    shards: [Place; SHARDS],
}

/// Where a shard is.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Place {
    /// The group that clients ask. It changes only when a move is finished.
    pub owner: usize,
    /// The number of its moves, including one that is in progress.
    pub epoch: u64,
    /// The group to which it is moving. That is never the owner.
    pub next: Option<usize>,
}

// Defines the enums `Request` and `Reply`, and a state machine that calls each request's `execute`.
rsm::requests! {
    pub enum Request for Controller => #[derive(Serialize, Deserialize)] Reply {
        Begin(Begin),
        Finish(Finish),
    }
}

impl rsm::exactly_once::Service for Controller {
    const NAME: &'static str = "Controller";
}

impl rsm::queries::Queries for Controller {
    type Query = usize;
    type Answer = Place;

    fn query(&self, shard: &usize) -> Option<Place> {
        self.shards.get(*shard).copied()
    }
}

/// Begins a move, unless one is in progress. Replies with `None` if there is no such shard.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Begin {
    pub shard: usize,
    pub to: usize,
}

impl rsm::typed::Request<Controller> for Begin {
    type Reply = Option<Place>;

    fn execute(self, controller: &mut Controller) -> Option<Place> {
        let place = controller.shards.get_mut(self.shard)?;
        if place.next.is_none() && place.owner != self.to {
            place.epoch += 1;
            place.next = Some(self.to);
        }
        Some(*place)
    }
}

/// Records that the move of this epoch is complete. A late copy must not end a later move.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Finish {
    pub shard: usize,
    pub epoch: u64,
}

impl rsm::typed::Request<Controller> for Finish {
    type Reply = ();

    fn execute(self, controller: &mut Controller) {
        let Some(place) = controller.shards.get_mut(self.shard) else { return };
        if place.epoch == self.epoch
            && let Some(next) = place.next.take()
        {
            place.owner = next;
        }
    }
}
