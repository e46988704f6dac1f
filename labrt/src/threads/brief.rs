//! A queue of short tasks, run by a few threads in the order in which they were started.
//!
//! Waking a thread costs more than running a short task. With a shared queue, a thread that is
//! already awake runs most tasks.
//!
//! Before a task blocks in labrt (lock, channel, sleep), another thread takes over the queue. So a
//! task that waits never delays the tasks behind it.
//!
//! ```text
//!   a job arrives and workers are few  ──▶  active  ──▶  the queue is empty: back to the pool
//!                                            │  ▲
//!                             its job blocks ▼  │ the job has ended, and workers are still few
//!                                          inactive ──▶  otherwise: back to the pool
//! ```

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::OnceLock;

use parking_lot::Mutex;

use super::pool::{self, Job};

struct Queue {
    jobs: VecDeque<Job>,
    /// The number of threads that are serving the queue. Blocked threads do not count, but a
    /// worker that still waits for its thread does.
    active_workers: usize,
}

impl Queue {
    /// Counts one more active worker, unless there are enough. Returns whether it did.
    fn try_add_worker(&mut self) -> bool {
        let has_vacancy = self.active_workers < max_workers();
        if has_vacancy {
            self.active_workers += 1;
        }
        has_vacancy
    }
}

static QUEUE: Mutex<Queue> = Mutex::new(Queue { jobs: VecDeque::new(), active_workers: 0 });

thread_local! {
    /// Whether this thread counts as serving the queue.
    static IS_ACTIVE_WORKER: Cell<bool> = const { Cell::new(false) };
}

/// The maximum number of threads that serve the queue: one for each processor.
fn max_workers() -> usize {
    static MAX_WORKERS: OnceLock<usize> = OnceLock::new();
    *MAX_WORKERS.get_or_init(|| std::thread::available_parallelism().map_or(1, usize::from))
}

/// Runs `job` soon.
///
/// # Errors
/// Both errors occur only if the system refuses to start threads:
/// - The queue already has [`pool::MAX_QUEUED`] jobs. `job` has then been dropped.
/// - The pool refuses a worker, and no other is active. All queued jobs have then been dropped.
pub(crate) fn start_brief(job: Job) -> std::io::Result<()> {
    let mut queue = QUEUE.lock();
    if queue.jobs.len() >= pool::MAX_QUEUED && pool::lacks_threads() {
        return Err(pool::queue_is_full());
    }
    queue.jobs.push_back(job);

    if !queue.try_add_worker() {
        return Ok(());
    }
    drop(queue);
    start_worker()
}

/// Starts a worker thread, which the caller has already counted in `Queue::active_workers`.
fn start_worker() -> std::io::Result<()> {
    let Err(error) = pool::start(Box::new(work)) else { return Ok(()) };

    let mut queue = QUEUE.lock();
    queue.active_workers -= 1;
    if queue.active_workers > 0 {
        return Ok(()); // another worker will get to the jobs
    }

    let dropped = std::mem::take(&mut queue.jobs);
    drop(queue);
    drop(dropped); // outside the lock: destructors are user code
    Err(error)
}

/// Runs jobs until the queue is empty, or until this worker is no longer needed.
fn work() {
    IS_ACTIVE_WORKER.set(true);
    loop {
        let mut queue = QUEUE.lock();
        if !IS_ACTIVE_WORKER.get() {
            // The last job has blocked, so another thread may have replaced this one.
            if !queue.try_add_worker() {
                return;
            }
            IS_ACTIVE_WORKER.set(true);
        }

        let Some(job) = queue.jobs.pop_front() else {
            queue.active_workers -= 1;
            IS_ACTIVE_WORKER.set(false);
            return;
        };
        drop(queue);
        job();
    }
}

/// Called before the calling thread blocks. If this thread serves the queue, another one replaces
/// it.
pub(super) fn hand_over_queue() {
    let was_working = IS_ACTIVE_WORKER.try_with(|cell| cell.replace(false)).unwrap_or(false);
    if !was_working {
        return;
    }

    let mut queue = QUEUE.lock();
    if queue.jobs.is_empty() {
        queue.active_workers -= 1;
        return;
    }

    // The new worker takes this thread's place in the count.
    drop(queue);
    if let Err(error) = start_worker() {
        log::error!(target: "labrt", "cannot start a thread for short tasks: {error}");
    }
}
