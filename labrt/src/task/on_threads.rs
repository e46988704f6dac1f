//! Runs a task on an OS thread, outside of any simulation.
//!
//! Threads come from a pool and serve many tasks in turn. So each task brings its context along,
//! and installs it for as long as it runs: its node, the sink for its events, and the test run in
//! whose report it appears if that run hangs.

use std::io;
use std::panic::{self, AssertUnwindSafe};

use super::{BoxedFn, JoinError, JoinHandle};
use crate::line::Line;
use crate::node::Node;
use crate::sink::InheritedSink;
use crate::{oneshot, sim, threads};

/// Gives a job a thread: one of its own, or one that short tasks share.
pub(super) type StartThread = fn(BoxedFn<()>) -> io::Result<()>;

/// Sends the result of a task to its [`JoinHandle`].
type DeliverResult = BoxedFn<()>;

/// The code of a task.
enum Body {
    Detached(BoxedFn<()>),
    /// The result is delivered in a second step, once the task no longer counts as running.
    /// Otherwise a caller could join the task, and still find it in [`Node::live_tasks`].
    Joinable(BoxedFn<DeliverResult>),
}

/// A task that is about to be started.
pub(super) struct ThreadTask<'a> {
    pub(super) node: &'a Node,
    pub(super) name: &'static str,
    /// The source line that spawns the task, for reports.
    pub(super) at: Line,
}

impl ThreadTask<'_> {
    /// Starts the task. If that fails, the handle already holds the error.
    pub(super) fn spawn<T: Send + 'static>(
        self,
        start: StartThread,
        body: BoxedFn<T>,
    ) -> JoinHandle<T> {
        let (sender, result) = oneshot::channel();
        let body = move || -> DeliverResult {
            let outcome = panic::catch_unwind(AssertUnwindSafe(body)).map_err(panic_to_error);
            Box::new(move || drop(sender.send(outcome)))
        };

        match self.launch(start, Body::Joinable(Box::new(body))) {
            Ok(()) => JoinHandle { result, simulated: None },
            // `sender` has been dropped along with the body, so it cannot carry the error.
            Err(error) => failed_handle(JoinError::NotStarted(error.to_string())),
        }
    }

    /// Starts the task without a handle. If that fails, the error is only logged.
    pub(super) fn spawn_detached(self, start: StartThread, body: BoxedFn<()>) {
        let _ = self.launch(start, Body::Detached(body));
    }

    /// Hands `body` and the task's context to a thread. Logs any error before it returns it.
    fn launch(self, start: StartThread, body: Body) -> io::Result<()> {
        let ThreadTask { node, name, at } = self;

        // Capture what the task inherits from the spawning thread.
        let node = node.clone();
        let live_task = node.count_thread_task();
        let run = threads::current_run();
        let sink = InheritedSink::capture();

        let started = start(Box::new(move || {
            let _listening = sink.enter();
            let _running = threads::Running::task(name, node.shared_name(), at, run);
            match body {
                Body::Detached(body) => node.run_thread_task(live_task, || survive_panic(body)),
                Body::Joinable(body) => {
                    let deliver_result = node.run_thread_task(live_task, body);
                    // This drops the result if nobody waits for it.
                    survive_panic(deliver_result);
                }
            }
        }));
        if let Err(error) = &started {
            log::error!(target: "labrt", "cannot start a thread for task {name}: {error}");
        }
        started
    }
}

/// Runs `body`, and keeps the thread for the pool if that panics. The panic hook prints the panic.
fn survive_panic(body: BoxedFn<()>) {
    panic::catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(sim::drop_payload);
}

/// A handle whose `join` immediately returns `error`.
fn failed_handle<T>(error: JoinError) -> JoinHandle<T> {
    let (sender, result) = oneshot::channel();
    let _ = sender.send(Err(error));
    JoinHandle { result, simulated: None }
}

fn panic_to_error(payload: Box<dyn std::any::Any + Send>) -> JoinError {
    let text = sim::panic_text(&*payload);
    sim::drop_payload(payload);
    JoinError::Panicked(text.unwrap_or_else(|| "a panic without a message".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_without_a_thread_was_not_started() {
        let node = Node::new("full");
        let task = ThreadTask { node: &node, name: "task", at: panic::Location::caller() };
        let handle = task.spawn(no_thread, Box::new(|| 1));
        assert!(handle.is_finished());
        let error = handle.join().unwrap_err();
        assert_eq!(error, JoinError::NotStarted("too many threads".into()));
        assert_eq!(node.live_tasks(), 0, "it is not counted");
    }

    fn no_thread(_job: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        Err(io::Error::other("too many threads"))
    }
}
