//! Passes a request from another server to the consensus core, and decides when its reply may
//! leave. The RPC handlers call [`handle_request`] with Raft's lock held.
//!
//! A request has one of three fates:
//!
//! - It is *dropped* without reaching the core, if the server has stopped or if its disk cannot
//!   take the request now. The sender retries later.
//! - It is answered immediately, if everything that the reply promises is already on the disk.
//! - Otherwise its reply is *held*, and the writer task sends it once the save is durable
//!   (Figure 2: "Updated on stable storage before responding to RPCs").

use std::sync::Arc;
use std::sync::atomic::Ordering;

use labrt::{MutexGuard, Record};
use log::warn;

use super::saving::{HeldMessages, SaveNumber};
use super::shared::{DiskSpace, Shared, State};
use crate::consensus::Event;
use crate::messages::{AppendOutcome, Reply, Request};
use crate::types::Index;

/// Takes the step for a request, and calls `respond` with the reply once the state that it reveals
/// is durable, or with `None` if the request is dropped. `respond` must not block, and is never
/// called if the server stops while the reply waits.
///
/// This may run in a callback of the network, so it must not block either, not even in the
/// service's callbacks that become due when it unlocks.
pub(super) fn handle_request(
    shared: &Arc<Shared>,
    mut state: MutexGuard<'_, State>,
    request: Request,
    respond: impl FnOnce(Option<Reply>) + Send + 'static,
) {
    match answer(shared, &mut state, request) {
        Some(answer) if !answer.is_durable(&state) => {
            let Answer { reply, save, acknowledged } = answer;
            let respond = Box::new(|| respond(Some(reply)));
            state.hold(save, HeldMessages::Reply { respond, acknowledged });
            shared.unlock_without_blocking(state);
        }
        durable_or_dropped => {
            shared.unlock_without_blocking(state);
            respond(durable_or_dropped.map(|answer| answer.reply));
        }
    }
}

/// The core's reply, together with what it promises about the disk.
struct Answer {
    reply: Reply,
    /// The latest save at the time of the reply.
    save: SaveNumber,
    /// The index up to which the logs match, if the reply accepts an AppendEntries.
    acknowledged: Option<Index>,
}

impl Answer {
    /// Whether all the state that the reply reveals is on the disk.
    fn is_durable(&self, state: &State) -> bool {
        if state.save_queue.has_saved(self.save) {
            return true;
        }
        if matches!(self.reply, Reply::Snapshot(_)) {
            return false;
        }

        // A reply need not wait for entries that it does not acknowledge. For example, a follower
        // can answer a heartbeat for entry 5 while it saves entry 6, if term and vote are durable.
        self.acknowledged.is_none_or(|index| index <= state.node.durable_last())
            && state.save_queue.has_saved_term_and_vote()
    }
}

/// Lets the core handle the request. Returns `None` if the request is dropped.
fn answer(shared: &Arc<Shared>, state: &mut State, request: Request) -> Option<Answer> {
    shared.stop_if_contradicted(state, &request);
    if !can_handle_now(shared, state, &request) {
        return None;
    }

    // A write to a full disk would block, and hold up every vote and heartbeat reply behind it.
    if let Some(space) = shared.stop_on_panic(|| disk_space_for(shared, state, &request)) {
        record_disk_space(state, space);
        if space == DiskSpace::Lacking {
            return None;
        }
    }

    let last_in_request = match &request {
        Request::Append(args) => Some(args.prev.index + args.entries.len()),
        _ => None,
    };
    let effects = shared.step(state, Event::Request(request))?;
    let reply = effects.reply?;
    let acknowledged = match &reply {
        Reply::Append(reply) if reply.outcome == AppendOutcome::Matched => last_in_request,
        _ => None,
    };
    Some(Answer { reply, save: effects.save_number, acknowledged })
}

/// Whether the server is running, and its unfinished writes allow it to take this request.
fn can_handle_now(shared: &Shared, state: &State, request: &Request) -> bool {
    if shared.has_stopped() || state.save_queue.is_full() {
        return false;
    }

    // Snapshots must reach the disk in index order.
    let would_overtake_own_snapshot = matches!(request, Request::Snapshot(_))
        && shared.is_saving_snapshot.load(Ordering::Acquire);
    !would_overtake_own_snapshot
}

/// Whether the request's entries or snapshot fit on the disk, after the writes that are queued.
/// `None` if the request carries neither, or if the disk's writes never block.
fn disk_space_for(shared: &Shared, state: &State, request: &Request) -> Option<DiskSpace> {
    let disk = &shared.persister;
    if disk.is_instant() {
        return None;
    }

    let queued_bytes = state.save_queue.log_bytes();
    let fits = match request {
        Request::Append(args) if !args.entries.is_empty() => {
            let sizes = args.entries.iter().map(|entry| Record::HEAD + entry.command.len());
            disk.has_room_in_log(sizes.sum::<usize>() + queued_bytes)
        }
        Request::Snapshot(args) => disk.has_room(args.snapshot.data.len() + queued_bytes),
        _ => return None,
    };
    Some(if fits { DiskSpace::Enough } else { DiskSpace::Lacking })
}

/// Remembers the result for `Raft::lacks_room`, and warns if the disk has just become full.
fn record_disk_space(state: &mut State, space: DiskSpace) {
    if space == DiskSpace::Lacking && state.space_for_requests == DiskSpace::Enough {
        warn!(
            target: "raft::disk",
            "the disk is full: writes are paused until disk space is freed. This server still votes"
        );
    }
    state.space_for_requests = space;
}
