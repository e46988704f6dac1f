//! The apply loop: the reader task of each server, which executes what Raft delivers.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use labrt::channel::Receiver;
use log::{debug, error};
use raft::{ApplyMsg, Index};

use crate::compaction::Compaction;
use crate::hooks;
use crate::marks::Mark;
use crate::operation::Operation;
use crate::shared::Shared;
use crate::state_machine::{RestoreError, StateMachine};

/// Executes commands and installs snapshots until Raft closes the channel. If an entry cannot be
/// executed, the server stops, so that it cannot lead with a stale state.
pub(crate) fn run<M: StateMachine>(
    shared: &Arc<Shared<M>>,
    applied: &Receiver<ApplyMsg>,
    mut compaction: Compaction,
) {
    let mut last = Index::ZERO;
    while let Some(message) =
        shared.hooks.next_message(applied, &mut || compact(shared, last, &mut compaction))
    {
        let (what, index) = match &message {
            ApplyMsg::Command { index, .. } => ("entry", *index),
            ApplyMsg::Snapshot { index, .. } => ("the snapshot up to", *index),
        };
        let outcome = guarded(|| follow(shared, message, &mut compaction));
        if let Err(problem) = outcome.and_then(|outcome| outcome) {
            error!(target: "rsm", "this server stops at {what} {index}: {problem}");
            break;
        }
        last = index;
    }
    shared.stop();
}

fn follow<M: StateMachine>(
    shared: &Arc<Shared<M>>,
    message: ApplyMsg,
    compaction: &mut Compaction,
) -> Result<(), String> {
    match message {
        ApplyMsg::Command { index, command, .. } => execute(shared, index, &command, compaction),
        ApplyMsg::Snapshot { index, data, .. } => {
            let mut machine = shared.machine.lock();
            let restored = shared.hooks.restore(&mut machine, &data);
            drop(machine);
            restored.map_err(|problem| problem.to_string())?;
            let ended = shared.pending.lock().covered(index);
            ended.call();
            compaction.done();
            Ok(())
        }
    }
}

fn execute<M: StateMachine>(
    shared: &Arc<Shared<M>>,
    index: Index,
    command: &[u8],
    compaction: &mut Compaction,
) -> Result<(), String> {
    let operation = hooks::operation_in(shared, index, command)?;
    let freed = operation.map_or(0, |operation| apply(shared, index, operation));
    hooks::executed(shared);
    compaction.executed(command.len(), freed);
    compact(shared, index, compaction);
    Ok(())
}

/// Passes the request to the machine, and the reply to the caller that waits for the operation's
/// id, if there is one. Returns the number of bytes of state that the machine has dropped.
fn apply<M: StateMachine>(
    shared: &Shared<M>,
    index: Index,
    operation: Operation<M::Request>,
) -> usize {
    let (reply, freed) = {
        let mut machine = shared.machine.lock();
        (machine.do_op(operation.request), machine.take_freed_bytes())
    };
    let ended = shared.pending.lock().executed(index, operation.id, reply);
    ended.call();
    freed
}

/// Takes a snapshot of the machine, which has executed `index`, if one is due (§7).
fn compact<M: StateMachine>(shared: &Arc<Shared<M>>, index: Index, compaction: &mut Compaction) {
    let is_due = compaction.is_due(|| shared.raft.persist_bytes());
    if shared.hooks.should_snapshot(is_due, &shared.raft) {
        compaction.done();
        let Some(snapshot) = hooks::snapshot(shared, index) else { return };
        debug!(target: "rsm", "snapshot of {} bytes up to {index}", snapshot.len());
        shared.raft.snapshot(index, snapshot);
    }
}

/// Calls into the machine. On threads, the message of a panic is returned as an error. In a
/// simulation, a panic fails the run immediately.
pub(crate) fn guarded<R>(body: impl FnOnce() -> R) -> Result<R, String> {
    if labrt::is_simulated() {
        return Ok(body());
    }
    catch_unwind(AssertUnwindSafe(body)).map_err(|payload| {
        Mark::MachinePanicked.reach();
        let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let text = text.or_else(|| payload.downcast_ref::<String>().cloned());
        format!("the machine panicked: {}", text.unwrap_or_else(|| "no message".to_owned()))
    })
}

/// Like [`guarded`], for restoring a snapshot. A panic counts as an unreadable snapshot.
pub(crate) fn guarded_restore(
    restore: impl FnOnce() -> Result<(), RestoreError>,
) -> Result<(), RestoreError> {
    guarded(restore).unwrap_or_else(|panic| Err(RestoreError { reason: panic }))
}
