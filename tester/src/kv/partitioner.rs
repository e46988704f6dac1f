//! Random partitions, as in the key/value tests of the course.

use std::time::Duration;

use labrt::channel::{self, Sender, TryRecvError};

use super::ELECTION_TIMEOUT;
use crate::cluster::group::Group;
use crate::fatal;

/// A task that partitions a group at random. About once per election timeout, it assigns each
/// server to a random side.
pub struct Partitioner {
    stop: Sender<()>,
    task: labrt::JoinHandle<()>,
}

impl Partitioner {
    /// Starts the task that partitions `group` again and again.
    pub fn start(group: Group) -> Partitioner {
        let (stop, stopped) = channel::bounded::<()>(0);
        let task = crate::spawn(move || {
            labrt::sim::exempt_from_stalls();
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                partition_at_random(&group);
                let jitter = Duration::from_millis(labrt::random_range(0..200));
                labrt::sleep(ELECTION_TIMEOUT + jitter);
            }
        });
        Partitioner { stop, task }
    }

    /// Stops the task and waits for it to exit. The last partition stays in force.
    #[track_caller]
    pub fn stop(self) {
        // The task can have exited already only if it has failed, and `join` reports that.
        let _ = self.stop.send(());
        if let Err(error) = self.task.join() {
            fatal!("the partitioner has failed: {error}");
        }
    }
}

/// Puts each server on a random side. One side may stay empty, which heals the group.
fn partition_at_random(group: &Group) {
    let mut one = Vec::new();
    let mut other = Vec::new();
    for server in 0..group.n() {
        let side = if labrt::random_bool(0.5) { &mut one } else { &mut other };
        side.push(server);
    }
    group.partition(&one, &other);
}
