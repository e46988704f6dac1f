//! Failures of workers, at points that the seed chooses.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::{Mutex, Node};

use crate::story::{Event, Story};

/// How a worker fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// It exits without telling the coordinator.
    Crash,
    /// It does nothing for longer than ten seconds, and then continues.
    StandStill,
}

/// The failures of a job.
#[derive(Default)]
pub struct Failures {
    /// The failures that have not happened yet.
    left: Mutex<Vec<Failure>>,
    /// The nodes of crashed workers.
    crashed: Mutex<BTreeSet<String>>,
    stalls_in_next_write: AtomicBool,
    over: AtomicBool,
    pub story: Story,
}

impl Failures {
    /// Adds failures, the last one first.
    pub fn plan(&self, failures: &[Failure]) {
        self.left.lock().extend(failures);
    }

    /// Makes the next worker that writes a file stall in the middle of it.
    pub fn plan_stall_in_write(&self) {
        self.stalls_in_next_write.store(true, Ordering::SeqCst);
    }

    /// A [`point`](Failures::point) in the middle of a write.
    pub fn point_in_write(&self) {
        if self.stalls_in_next_write.swap(false, Ordering::SeqCst) {
            self.cause(Some(Failure::StandStill));
        } else {
            self.point();
        }
    }

    /// A point at which the calling worker may fail.
    pub fn point(&self) {
        if self.left.lock().is_empty() || !labrt::random_bool(0.1) {
            return;
        }
        let failure = self.left.lock().pop();
        self.cause(failure);
    }

    /// Lets the calling worker fail in this way.
    pub fn cause(&self, failure: Option<Failure>) {
        match failure {
            Some(Failure::StandStill) => {
                self.stall(Duration::from_millis(labrt::random_range(10_500..16_000)));
            }
            Some(Failure::Crash) => {
                self.story.record(Event::Crashes);
                let node = Node::current();
                self.crashed.lock().insert(node.name().to_owned());
                // On threads, a task cannot be killed from outside, so the worker waits until the
                // job is over.
                if node.crash().is_err() {
                    while !self.over.load(Ordering::SeqCst) {
                        labrt::sleep(Duration::from_millis(50));
                    }
                }
            }
            None => {}
        }
    }

    /// Lets the calling worker do nothing for this time.
    pub fn stall(&self, time: Duration) {
        self.story.record(Event::Stalls(time));
        labrt::sleep(time);
    }

    pub fn has_crashed(&self, worker: &str) -> bool {
        self.crashed.lock().contains(worker)
    }

    /// Ends the job: on threads, crashed workers return.
    pub fn end(&self) {
        self.over.store(true, Ordering::SeqCst);
    }
}
