//! Starting tasks and waiting for them.

use std::panic::{self, AssertUnwindSafe};

use crate::line::Line;
use crate::node::Node;
use crate::oneshot::{self, Receiver};
use crate::sim::{self, Context};
use crate::sink::Inherited;
use crate::threads;
use crate::wait::Wait;
use std::panic::Location;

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
    let body: Boxed<T> = Box::new(body);
    match sim::context() {
        Context::Threads => spawn_thread(&Node::current(), name, at, threads::start, body),
        _ => spawn_simulated(sim::with(|world| world.node_of_running()), name, at, body),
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
        let (at, body): (_, Boxed<T>) = (Location::caller(), Box::new(body));
        self.check_thread(at);
        match sim::context() {
            Context::Threads => spawn_thread(self, name, at, threads::start, body),
            _ => spawn_simulated(self.number(), name, at, body),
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
    /// Slot and number of a simulated task; `None` on threads, and for a task that never started.
    simulated: Option<(u32, u64)>,
}

impl<T> JoinHandle<T> {
    /// Waits for the end of the task and returns its result.
    ///
    /// # Errors
    /// [`JoinError`] if the task did not return.
    #[track_caller]
    pub fn join(self) -> Result<T, JoinError> {
        let at = Location::caller();
        match self.simulated {
            None if sim::context() == Context::Threads => {
                let wait = Wait::Join { task: None };
                return self.result.wait(wait, None, at).unwrap_or(Err(JoinError::Killed));
            }
            Some((slot, number)) if self.is_live() => {
                // Wait for the task to end, rather than for its result, because the sender of the
                // result is never dropped if the task's stack is leaked.
                if !sim::may_block() {
                    return Err(JoinError::Killed);
                }
                let waiter = sim::with(|world| {
                    let waiter = world.prepare();
                    world.add_joiner(slot, waiter);
                    waiter
                });
                sim::block(waiter, Wait::Join { task: Some(number) }, at, None);
            }
            _ => {}
        }
        self.result.try_recv().unwrap_or(Err(JoinError::Killed))
    }

    /// Whether the task has ended, whatever the reason.
    pub fn is_finished(&self) -> bool {
        match self.simulated {
            None if sim::context() == Context::Threads => self.result.is_settled(),
            _ => !self.is_live(),
        }
    }

    /// Whether the task belongs to the running simulation and has not ended.
    fn is_live(&self) -> bool {
        sim::context() != Context::Threads
            && self
                .simulated
                .is_some_and(|(slot, number)| sim::with(|world| world.is_live(slot, number)))
    }
}

/// A task's body is boxed first, so that the functions below are not compiled again for each one.
type Boxed<T> = Box<dyn FnOnce() -> T + Send>;

fn spawn_simulated<T: Send + 'static>(
    node: u32,
    name: &'static str,
    at: Line,
    body: Boxed<T>,
) -> JoinHandle<T> {
    let (sender, result) = oneshot::channel();
    let body = move || {
        let value = body();
        let _ = sender.send(Ok(value));
    };
    let simulated = sim::spawn_task(node, name, at, Box::new(body));
    JoinHandle { result, simulated }
}

type Start = fn(Boxed<()>) -> std::io::Result<()>;

fn spawn_thread<T: Send + 'static>(
    node: &Node,
    name: &'static str,
    at: Line,
    start: Start,
    body: Boxed<T>,
) -> JoinHandle<T> {
    let (sender, result) = oneshot::channel();
    let body = move || -> Boxed<()> {
        let end = panic::catch_unwind(AssertUnwindSafe(body)).map_err(panicked);
        Box::new(move || drop(sender.send(end)))
    };
    let result = match run_on_thread(node, name, at, start, Body::Joinable(Box::new(body))) {
        Ok(()) => result,
        Err(error) => {
            let (sender, result) = oneshot::channel();
            let _ = sender.send(Err(JoinError::NotStarted(error.to_string())));
            result
        }
    };
    JoinHandle { result, simulated: None }
}

fn panicked(payload: Box<dyn std::any::Any + Send>) -> JoinError {
    let text = sim::panic_text(&*payload);
    JoinError::Panicked(text.unwrap_or_else(|| "a panic without a message".to_owned()))
}

/// Starts a task without a handle. On threads, `start` is the function that gives it a thread.
fn spawn_without_handle(node: &Node, name: &'static str, at: Line, start: Start, body: Boxed<()>) {
    node.check_thread(at);
    if sim::context() != Context::Threads {
        sim::spawn_task(node.number(), name, at, body);
        return;
    }
    // `run_on_thread` has already logged any error.
    let _ = run_on_thread(node, name, at, start, Body::Detached(body));
}

/// The body of a task on threads.
enum Body {
    Detached(Boxed<()>),
    /// Returns the function that delivers its result. That is called once the task no longer counts
    /// as a task of its node.
    Joinable(Boxed<Boxed<()>>),
}

/// Runs `body` as a task of `node` on a thread.
fn run_on_thread(
    node: &Node,
    name: &'static str,
    at: Line,
    start: Start,
    body: Body,
) -> std::io::Result<()> {
    let node = node.clone();
    let counted = node.count_thread_task();
    let run = threads::current_run();
    let inherited = Inherited::capture();
    let started = start(Box::new(move || {
        let listening = inherited.enter();
        let running = threads::Running::task(name, node.shared_name(), at, run);
        let mut deliver = None;
        node.run_thread_task(counted, || match body {
            // The panic hook has printed any panic. The thread returns to the pool.
            Body::Detached(body) => drop(panic::catch_unwind(AssertUnwindSafe(body))),
            Body::Joinable(body) => deliver = Some(body()),
        });
        if let Some(deliver) = deliver {
            deliver();
        }
        drop((running, listening));
    }));
    if let Err(error) = &started {
        log::error!(target: "labrt", "cannot start a thread for task {name}: {error}");
    }
    started
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_without_a_thread_was_not_started() {
        let node = Node::new("full");
        let handle = spawn_thread(&node, "task", Location::caller(), no_thread, Box::new(|| 1));
        assert!(handle.is_finished());
        let error = handle.join().unwrap_err();
        assert_eq!(error, JoinError::NotStarted("too many threads".into()));
        assert_eq!(node.live_tasks(), 0, "it is not counted");
    }

    fn no_thread(_job: Box<dyn FnOnce() + Send>) -> std::io::Result<()> {
        Err(std::io::Error::other("too many threads"))
    }
}
