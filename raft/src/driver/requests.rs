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

use super::saving::HeldMessages;
use super::shared::{Shared, State};
use crate::consensus::{Effects, Event};
use crate::messages::{AppendOutcome, Reply, Request};
use crate::types::Index;

/// Takes the step for a request, and calls `respond` with the reply once the state that it reveals
/// is durable, or with `None` if the request is dropped. `respond` must not block, and is never
/// called if the server stops while the reply waits.
pub(super) fn handle_request(
    shared: &Arc<Shared>,
    mut state: MutexGuard<'_, State>,
    request: Request,
    respond: impl FnOnce(Option<Reply>) + Send + 'static,
) {
    let last_in_request = last_entry_of(&request);
    let effects = step_unless_dropped(shared, &mut state, request);
    let Some(Effects { reply: Some(reply), save_number, .. }) = effects else {
        shared.unlock_without_blocking(state);
        respond(None);
        return;
    };

    let acknowledged = match &reply {
        Reply::Append(reply) if reply.outcome == AppendOutcome::Matched => last_in_request,
        _ => Index::ZERO,
    };
    if state.may_send(&reply, save_number, acknowledged) {
        shared.unlock_without_blocking(state);
        respond(Some(reply));
    } else {
        let held_reply = HeldMessages::Reply(Box::new(|| respond(Some(reply))));
        state.hold(save_number, acknowledged, held_reply);
        shared.unlock_without_blocking(state);
    }
}

/// The index up to which a successful AppendEntries makes the logs match, or 0 for other requests.
fn last_entry_of(request: &Request) -> Index {
    match request {
        Request::Append(args) => args.prev.index + args.entries.len(),
        _ => Index::ZERO,
    }
}

/// Lets the core handle the request. Returns `None` if this server cannot handle it now.
fn step_unless_dropped(
    shared: &Arc<Shared>,
    state: &mut State,
    request: Request,
) -> Option<Effects> {
    // Stop rather than let a leader overwrite what may be the last copy of a committed entry.
    if state.detect_contradiction(&request) {
        shared.stop(state);
    }
    if state.killed || state.save_queue.is_full() {
        return None;
    }

    // Snapshots must reach the disk in index order.
    let would_overtake_own_snapshot = matches!(request, Request::Snapshot(_))
        && shared.is_saving_snapshot.load(Ordering::Acquire);
    if would_overtake_own_snapshot || detect_full_disk(shared, state, &request) {
        return None;
    }

    shared.step(state, Event::Request(request))
}

/// Whether the disk has too little free space for the entries or the snapshot in a request. Such a
/// write would block, and hold up every vote and heartbeat reply queued behind it, so the request
/// must be dropped. Records the answer in `state`, and warns when the disk becomes full.
fn detect_full_disk(shared: &Shared, state: &mut State, request: &Request) -> bool {
    if shared.persister.is_instant() {
        return false;
    }

    let disk = &shared.persister;
    let queued_bytes = state.save_queue.log_bytes();
    let lacks_room = match request {
        Request::Append(args) if !args.entries.is_empty() => {
            let sizes = args.entries.iter().map(|entry| Record::HEAD + entry.command.len());
            !disk.has_room_in_log(sizes.sum::<usize>() + queued_bytes)
        }
        Request::Snapshot(args) => !disk.has_room(args.snapshot.data.len() + queued_bytes),
        _ => return false,
    };

    if lacks_room && !state.lacks_room {
        warn!(
            target: "raft::disk",
            "the disk is full: writes are paused until disk space is freed. This server still votes"
        );
    }
    state.lacks_room = lacks_room;
    lacks_room
}
