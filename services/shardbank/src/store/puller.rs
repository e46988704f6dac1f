//! An alternative to a mover: each group's leader pulls the shards that are on their way to it.

use std::ops::Deref;
use std::time::Duration;

use rsm::exactly_once::{CallError, Clerk, Server};

use super::SHARDS;
use super::controller::{Controller, Finish, Place};
use super::group::{Discard, Freeze, Install, Store};

/// Limits each call, so that the task notices when its server has stopped.
const TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);

/// The task of each server in the group `me`. It returns when the server has stopped.
pub fn pull_shards(
    server: &Server<Store>,
    me: usize,
    controller: &Clerk<Controller>,
    groups: &[impl Deref<Target = Clerk<Store>>],
) {
    let pull = |number| -> Result<(), CallError> {
        let place = controller.query_within(TIMEOUT, number)?.filter(|it| it.next == Some(me));
        let Some(Place { owner, epoch, .. }) = place else { return Ok(()) };
        let unknown = |group| CallError::Rejected(format!("there is no group {group}"));
        let [from, own] = [owner, me].map(|it| groups.get(it).ok_or_else(|| unknown(it)));
        let (from, own) = (from?, own?);
        let shard = from.request_within(TIMEOUT, Freeze { number, epoch })?;
        own.request_within(TIMEOUT, Install { number, epoch, shard })?;
        from.request_within(TIMEOUT, Discard { number, epoch })?;
        controller.request_within(TIMEOUT, Finish { shard: number, epoch })
    };
    for number in (0..SHARDS).cycle() {
        match server.rsm().raft().state() {
            state if state.is_stopped() => return,
            state if state.is_leader() => _ = pull(number), // the next round starts over
            _ => {}
        }
        labrt::sleep(PAUSE);
    }
}
