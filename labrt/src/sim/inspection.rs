//! Inspects the state of a node between two steps of a run, without changing the run.
//!
//! A task that asks a server for its state changes the run, because it takes locks, and other tasks
//! may be scheduled at each of them. An *inspection callback* (a `look` in the API) avoids this.
//! The executor calls it whenever a task of the node has yielded and none of the node's tasks holds
//! a lock. Taking a lock inside the callback never switches tasks, and releasing the lock wakes
//! nobody.
//!
//! A callback that tries to block or to send is aborted, and tried again after the next step. Other
//! side effects, such as notifying a task or drawing a random number, do change the run. You can
//! detect that by comparing the trace hashes of runs with and without the callbacks.

use std::panic::{self, AssertUnwindSafe};

use super::context::{Context, context};
use super::ids::NodeId;
use super::panics::{drop_payload, take_panic};
use super::world::{if_simulated, with_world};
use crate::events::{self, Level, Log};

/// A callback that has been aborted this many times in a row is removed, because it evidently
/// always blocks.
const MAX_ABORTS_IN_A_ROW: u32 = 200;

/// The panic payload with which an inspection callback is aborted.
struct Aborted;

/// The point in a run at which an inspection callback is called.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Moment {
    /// A task of the node has taken a step.
    AfterStep,
    /// The run is over. A task that has failed may have left a change unfinished.
    AtEnd,
}

/// The inspection callbacks of a run.
#[derive(Default)]
pub(super) struct Inspections {
    pub(super) inspectors: Vec<Inspector>,
    /// Whether the run has had a callback, even if it has been removed since.
    pub(super) was_any_registered: bool,
    /// Whether a callback is running now.
    pub(super) is_running: bool,
}

/// A registered inspection callback.
pub(super) struct Inspector {
    node: NodeId,
    aborts_in_a_row: u32,
    /// Returns whether it wants to be called again.
    callback: Box<dyn FnMut(Moment) -> bool + Send>,
}

/// Whether an inspection callback stays registered after its turn.
#[derive(PartialEq, Eq)]
enum Registration {
    Keep,
    Remove,
}

/// Whether [inspection callbacks are enabled](super::Config::looks) in this run. Always false on
/// threads.
pub fn takes_looks() -> bool {
    if_simulated(|world| world.config.looks).unwrap_or(false)
}

/// Registers the callback `look`, which is called between the steps of the current node until it
/// returns false or panics, or the node crashes. It may take locks and emit events, but it must
/// change nothing. Has no effect unless [inspection callbacks are enabled](takes_looks).
pub fn look_between_steps(look: impl FnMut(Moment) -> bool + Send + 'static) {
    if takes_looks() {
        with_world(|world| {
            let node = world.current_node();
            world.inspections.was_any_registered = true;
            world.inspections.inspectors.push(Inspector {
                node,
                aborts_in_a_row: 0,
                callback: Box::new(look),
            });
        });
    }
}

/// Runs the inspection callbacks of `node` after one of its steps.
pub(super) fn inspect_after_step(node: NodeId) {
    retain_inspectors(|inspector| {
        if inspector.node == node {
            inspector.inspect(Moment::AfterStep)
        } else {
            Registration::Keep
        }
    });
}

/// Runs the inspection callbacks of all nodes at the end of the run.
pub(super) fn inspect_at_end() {
    retain_inspectors(|inspector| inspector.inspect(Moment::AtEnd));
}

/// Visits all inspectors, and keeps or removes each as `visit` says. They are taken out of the
/// simulation's state meanwhile, because user code must not run while that state is borrowed.
fn retain_inspectors(mut visit: impl FnMut(&mut Inspector) -> Registration) {
    let mut inspectors = with_world(|world| std::mem::take(&mut world.inspections.inspectors));
    inspectors.retain_mut(|inspector| visit(inspector) == Registration::Keep);
    with_world(|world| world.inspections.inspectors.append(&mut inspectors));
}

impl Inspector {
    /// Runs the callback on its node, unless the node may be in the middle of a change.
    fn inspect(&mut self, moment: Moment) -> Registration {
        let node = self.node;
        if with_world(|world| world.nodes.is_crashed(node)) {
            return Registration::Remove;
        }

        // A task that has failed, or that holds a lock, may have left the state inconsistent.
        let is_after_failed_step =
            moment != Moment::AtEnd && with_world(|world| world.failure.is_some());
        if is_after_failed_step || with_world(|world| world.tasks.node_holds_lock(node)) {
            return Registration::Keep;
        }

        let previous_node = with_world(|world| {
            world.inspections.is_running = true;
            world.set_current_node(node)
        });
        let registration = self.invoke(moment);
        with_world(|world| {
            world.inspections.is_running = false;
            world.set_current_node(previous_node);
        });
        registration
    }

    /// Calls the callback, and catches an abort or a panic.
    fn invoke(&mut self, moment: Moment) -> Registration {
        match panic::catch_unwind(AssertUnwindSafe(|| (self.callback)(moment))) {
            Ok(wants_more) => {
                self.aborts_in_a_row = 0;
                if wants_more { Registration::Keep } else { Registration::Remove }
            }
            Err(payload) if payload.is::<Aborted>() => {
                self.aborts_in_a_row += 1;
                let may_retry = self.aborts_in_a_row < MAX_ABORTS_IN_A_ROW;
                if may_retry { Registration::Keep } else { Registration::Remove }
            }
            Err(payload) => {
                log_panic(&take_panic(&*payload).to_string());
                drop_payload(payload);
                Registration::Remove
            }
        }
    }
}

fn log_panic(text: &str) {
    events::emit(|| Log {
        level: Level::Warn,
        target: "look".into(),
        text: format!("a callback that inspects this node panicked and was removed: {text}"),
        fields: Default::default(),
    });
}

/// Whether the calling code runs inside an inspection callback.
#[inline]
pub(crate) fn is_inspecting() -> bool {
    context() == Context::Scheduler && with_world(|world| world.inspections.is_running)
}

/// Aborts the inspection callback that is running, if there is one and it is not already unwinding.
#[inline]
pub(super) fn abort_if_running() {
    if is_inspecting() && !std::thread::panicking() {
        panic::resume_unwind(Box::new(Aborted));
    }
}
