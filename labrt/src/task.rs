//! Starting tasks and waiting for them.
//!
//! A task is an OS thread from a pool, or a coroutine if the caller is simulated. Either way it
//! belongs to a [`Node`], and sends its result to its [`JoinHandle`] through a oneshot channel. It
//! also has a name and the source line that spawned it (`at`), by which reports identify it.

mod on_threads;

use std::panic::Location;

use crate::fine;
use crate::line::Line;
use crate::node::Node;
use crate::oneshot::{self, Receiver};
use crate::sim::{self, Context, NodeId, TaskId};
use crate::threads;
use crate::wait::Wait;
use on_threads::{StartThread, ThreadTask};

/// Starts a task on the caller's node.
///
/// On threads a task is an OS thread from a pool, in a simulation a coroutine.
///
/// If the system refuses a thread, the task waits until there is one. Up to 100,000 tasks can wait
/// like this. A further one is dropped with an error in the log ([`JoinError::NotStarted`]).
#[track_caller]
pub fn spawn<F, T>(body: F) -> JoinHandle<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    spawn_named("task", body)
}

/// Starts a task on the caller's node. Reports show `name`.
#[track_caller]
pub fn spawn_named<F, T>(name: &'static str, body: F) -> JoinHandle<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    spawn_at(name, Location::caller(), body)
}

/// Like [`spawn_named`], but reports say that the task was spawned `at` this line. Use it to spawn
/// a task on behalf of a caller that has already returned.
#[doc(hidden)] // for the test framework
pub fn spawn_at<F, T>(name: &'static str, at: &'static Location<'static>, body: F) -> JoinHandle<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    let body: BoxedFn<T> = Box::new(body);
    match sim::context() {
        Context::Threads => {
            ThreadTask { node: &Node::current(), name, at }.spawn(threads::start, body)
        }
        _ => spawn_simulated(sim::with_world(|world| world.current_node()), name, at, body),
    }
}

/// Lets other tasks run.
#[track_caller]
pub fn yield_now() {
    match sim::context() {
        Context::Threads => threads::yield_now(),
        _ => sim::yield_now(Location::caller()),
    }
}

impl Node {
    /// Starts a task on this node. If the node has crashed or the run is ending, the task never
    /// runs.
    #[track_caller]
    pub fn spawn<F, T>(&self, name: &'static str, body: F) -> JoinHandle<T>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let at = Location::caller();
        let body: BoxedFn<T> = Box::new(body);
        self.check_thread(at);
        match sim::context() {
            Context::Threads => ThreadTask { node: self, name, at }.spawn(threads::start, body),
            _ => spawn_simulated(self.sim_id(), name, at, body),
        }
    }

    /// [`spawn`](Node::spawn) without a handle. Saves an allocation.
    #[track_caller]
    pub fn spawn_detached(&self, name: &'static str, body: impl FnOnce() + Send + 'static) {
        spawn_without_handle(self, name, Location::caller(), threads::start, Box::new(body));
    }

    /// [`spawn_detached`](Node::spawn_detached) for tasks that rarely wait. On threads they share a
    /// few OS threads, in the order of their starts. A task that waits does not delay the others,
    /// but a task that computes for a long time does.
    #[track_caller]
    pub fn spawn_brief(&self, name: &'static str, body: impl FnOnce() + Send + 'static) {
        spawn_without_handle(self, name, Location::caller(), threads::start_brief, Box::new(body));
    }
}

/// A task's body is boxed first, so that the functions below are not compiled again for each one.
type BoxedFn<T> = Box<dyn FnOnce() -> T + Send>;

/// Starts a joinable task in the simulation. A panic is not caught here, because it fails the run.
fn spawn_simulated<T: Send + 'static>(
    node: NodeId,
    name: &'static str,
    at: Line,
    body: BoxedFn<T>,
) -> JoinHandle<T> {
    let (sender, result) = oneshot::channel();
    let body = move || {
        let value = body();
        let _ = sender.send(Ok(value));
    };
    let simulated = sim::spawn_task(node, name, at, Box::new(body));
    fine::point(at);
    JoinHandle { result, simulated }
}

/// Starts a task without a handle. On threads, `start` is the function that gives it a thread.
fn spawn_without_handle(
    node: &Node,
    name: &'static str,
    at: Line,
    start: StartThread,
    body: BoxedFn<()>,
) {
    node.check_thread(at);
    match sim::context() {
        Context::Threads => ThreadTask { node, name, at }.spawn_detached(start, body),
        _ => {
            sim::spawn_task(node.sim_id(), name, at, body);
            fine::point(at);
        }
    }
}

// ---- joining ------------------------------------------------------------------------------------

/// The reason why a task has no result.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The task panicked with this message. (In a simulation this ends the whole run.)
    #[error("the task panicked: {0}")]
    Panicked(String),
    /// The node was crashed, or the run ended, before the task returned.
    #[error("the task was killed before it returned")]
    Killed,
    /// The task never ran, because the operating system refuses threads, and either too many tasks
    /// are [waiting](spawn) for one or the process has never got any. Contains the cause.
    #[error("the task could not be started: {0}")]
    NotStarted(String),
}

/// A handle to a task. Dropping it does not affect the task.
#[derive(Debug)]
pub struct JoinHandle<T> {
    result: Receiver<Result<T, JoinError>>,
    /// `None` on threads, and for a simulated task that never started.
    simulated: Option<TaskId>,
}

impl<T> JoinHandle<T> {
    /// Waits for the end of the task and returns its result.
    ///
    /// # Errors
    /// [`JoinError`] if the task did not return.
    #[track_caller]
    pub fn join(self) -> Result<T, JoinError> {
        let at = Location::caller();
        if self.is_on_thread() {
            let wait = Wait::Join { task: None };
            return self.result.wait(wait, None, at).unwrap_or(Err(JoinError::Killed));
        }

        // Wait for a simulated task to end, rather than for its result, because the sender of the
        // result is never dropped if the task's stack is leaked.
        if let Some(task) = self.live_simulated_task() {
            if !sim::may_block() {
                return Err(JoinError::Killed);
            }
            let waiter = sim::with_world(|world| {
                let waiter = world.begin_wait();
                world.add_joiner(task, waiter);
                waiter
            });
            sim::block(waiter, Wait::Join { task: Some(task.number) }, at, None);
        }
        self.result.try_recv().unwrap_or(Err(JoinError::Killed))
    }

    /// Whether the task has ended, whatever the reason.
    #[track_caller]
    pub fn is_finished(&self) -> bool {
        fine::point(Location::caller());
        if self.is_on_thread() {
            self.result.is_settled()
        } else {
            self.live_simulated_task().is_none()
        }
    }

    /// Whether neither the task nor the caller is simulated.
    fn is_on_thread(&self) -> bool {
        self.simulated.is_none() && sim::context() == Context::Threads
    }

    /// The task, if it belongs to the running simulation and has not ended.
    fn live_simulated_task(&self) -> Option<TaskId> {
        self.simulated.filter(|&task| sim::if_simulated(|world| world.is_live(task)) == Some(true))
    }
}
