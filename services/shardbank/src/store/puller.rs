//! An alternative to a mover: each group's leader pulls the shards that are on their way to it.
//!
//! The leader polls the controller, and takes the steps of a move itself. Each step carries the
//! move's epoch and is safe to repeat, so it does no harm if a deposed leader is still at work.

use std::ops::Deref;
use std::time::Duration;

use rsm::exactly_once::{CallError, Clerk, Server};

use super::SHARDS;
use super::controller::{Controller, Finish, Place};
use super::group::{Discard, Freeze, Install, Store};

/// Limits each call, so that the task notices when its server has stopped.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between the polls for one shard and for the next.
const PAUSE: Duration = Duration::from_millis(20);

/// The task of each server in the group `me`. It returns when the server has stopped.
pub fn pull_shards(
    server: &Server<Store>,
    me: usize,
    controller: &Clerk<Controller>,
    groups: &[impl Deref<Target = Clerk<Store>>],
) {
    for number in (0..SHARDS).cycle() {
        let status = server.rsm().raft().state();
        if status.is_stopped() {
            return;
        }
        if status.is_leader() {
            // After an error, the next round starts over.
            let _ = pull_one(number, me, controller, groups);
        }
        labrt::sleep(PAUSE);
    }
}

/// Completes the move of the shard with this number, if it is on its way to the group `me`.
fn pull_one(
    number: usize,
    me: usize,
    controller: &Clerk<Controller>,
    groups: &[impl Deref<Target = Clerk<Store>>],
) -> Result<(), CallError> {
    let place = controller.query_within(TIMEOUT, number)?;
    let Some(Place { owner, epoch, next }) = place else { return Ok(()) };
    if next != Some(me) {
        return Ok(());
    }

    let unknown = |group| CallError::Rejected(format!("there is no group {group}"));
    let old_group = groups.get(owner).ok_or_else(|| unknown(owner))?;
    let own_group = groups.get(me).ok_or_else(|| unknown(me))?;

    let shard = old_group.request_within(TIMEOUT, Freeze { number, epoch })?;
    own_group.request_within(TIMEOUT, Install { number, epoch, shard })?;
    old_group.request_within(TIMEOUT, Discard { number, epoch })?;
    controller.request_within(TIMEOUT, Finish { shard: number, epoch })
}
