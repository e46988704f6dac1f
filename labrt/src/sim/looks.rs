//! Looks at the state of a node between two steps of a run, without changing the run.
//!
//! A task that asks a server for its state changes the run: it takes locks, and so it lets other
//! tasks go first. A *look* is no task. The executor calls it after a task of the node has given up
//! the processor, if no task of the node holds a lock. Its locks are no switch points and wake
//! nobody.
//!
//! A look that would wait or send is abandoned, and tried again after the next step. Other
//! actions, such as a notification or a random number, do change the run. Compare the hashes of the
//! traces to find that out.

use std::panic::{self, AssertUnwindSafe};

use super::context::{Context, context};
use super::panics::{drop_payload, take_panic};
use super::world::{if_simulated, with};

/// A look that was abandoned so often in a row is given up, because it always waits.
const ABANDONED_IN_A_ROW: u32 = 200;

/// The payload that unwinds a look.
struct Abandoned;

/// The moment of a look.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Moment {
    /// A task of the node has taken a step.
    AfterStep,
    /// The run is over. A task that has failed may have left a change unfinished.
    AtEnd,
}

pub(super) struct Look {
    node: u32,
    abandoned: u32,
    look: Box<dyn FnMut(Moment) -> bool + Send>,
}

/// Whether this run [takes looks](super::Config::looks). False on threads.
pub fn takes_looks() -> bool {
    if_simulated(|world| world.config.looks).unwrap_or(false)
}

/// Calls `look` between the steps of the current node, until it returns false, panics, or the node
/// crashes. It may take locks and emit events; it must change nothing. Has no effect unless the run
/// [takes looks](takes_looks).
pub fn look_between_steps(look: impl FnMut(Moment) -> bool + Send + 'static) {
    if takes_looks() {
        with(|world| {
            let node = world.node_of_running();
            world.has_looked = true;
            world.looks.push(Look { node, abandoned: 0, look: Box::new(look) });
        });
    }
}

/// Takes the looks at `node` after a step; `None`: at all nodes, at the end of the run.
pub(super) fn take(node: Option<u32>) {
    let mut looks = with(|world| std::mem::take(&mut world.looks));
    let moment = if node.is_some() { Moment::AfterStep } else { Moment::AtEnd };
    looks.retain_mut(|look| node.is_some_and(|node| node != look.node) || look.take(moment));
    with(|world| world.looks.append(&mut looks));
}

impl Look {
    /// Returns whether further looks are wanted.
    fn take(&mut self, moment: Moment) -> bool {
        let node = self.node;
        if with(|world| world.nodes.is_crashed(node)) {
            return false;
        }
        let has_failed = with(|world| world.failure.is_some());
        if with(|world| world.tasks.node_holds_lock(node)) || has_failed && moment != Moment::AtEnd
        {
            return true;
        }
        let before = with(|world| {
            world.is_looking = true;
            world.set_spawn_node(node)
        });
        let looked = panic::catch_unwind(AssertUnwindSafe(|| (self.look)(moment)));
        let goes_on = match looked {
            Ok(goes_on) => {
                self.abandoned = 0;
                goes_on
            }
            Err(payload) if payload.is::<Abandoned>() => {
                self.abandoned += 1;
                self.abandoned < ABANDONED_IN_A_ROW
            }
            Err(payload) => {
                log_panic(&take_panic(&*payload).text);
                drop_payload(payload);
                false
            }
        };
        with(|world| {
            world.is_looking = false;
            world.set_spawn_node(before);
        });
        goes_on
    }
}

fn log_panic(text: &str) {
    crate::events::emit(|| crate::events::Log {
        level: crate::events::Level::Warn,
        target: "look".into(),
        text: format!("no further looks at this node, because one has panicked: {text}"),
        fields: Default::default(),
    });
}

/// Whether the calling code is a look.
#[inline]
pub(crate) fn is_looking() -> bool {
    context() == Context::Scheduler && with(|world| world.is_looking)
}

/// Unwinds the calling code if it is a look that does not unwind yet.
#[inline]
pub(super) fn abandon() {
    if is_looking() && !std::thread::panicking() {
        panic::resume_unwind(Box::new(Abandoned));
    }
}
