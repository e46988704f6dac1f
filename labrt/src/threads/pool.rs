//! A pool of OS threads: a task starts on an idle thread if there is one, otherwise on a new
//! thread.
//!
//! The pool has no upper bound: a task may block for any time, so another task must never wait for
//! its thread. Without the pool, every RPC would start a thread.
//!
//! The system can refuse a thread, for example while other processes use up a limit that they share
//! with this one. Dropping the job would do lasting harm, because its caller may have set a flag
//! that only the job clears. So the job stays in a queue, until a thread of the pool has finished
//! its own job or a later attempt to start one succeeds.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::timer;

pub(super) type Job = Box<dyn FnOnce() + Send>;

/// The maximum number of jobs that wait for a thread. [`crate::spawn`] documents it.
pub(super) const MAX_QUEUED: usize = 100_000;

/// The interval at which the pool asks the system again for the threads that it has refused.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// An idle thread ends after this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

static POOL: Pool = Pool::new(|body| super::start_os_thread("labrt".into(), body));

/// Runs `job` on a thread of the pool, as soon as there is one.
///
/// # Errors
/// If [`MAX_QUEUED`] jobs are waiting, or if the process has not even got the timer thread, which
/// makes the later attempts. `job` has then been dropped.
pub(crate) fn start(job: Job) -> io::Result<()> {
    POOL.start(job)
}

/// Whether the system has refused a thread, and jobs are still waiting because of that.
pub(super) fn lacks_threads() -> bool {
    POOL.state.lock().is_retrying
}

/// The error for a job that does not fit into a queue.
pub(super) fn queue_is_full() -> io::Error {
    io::Error::other(format!("{MAX_QUEUED} tasks are already waiting for a thread"))
}

struct Pool {
    state: Mutex<State>,
    /// Starts an OS thread. Tests replace it by a function that fails.
    start_thread: fn(Job) -> io::Result<()>,
}

/// At least one of `idle` and `queued` is empty.
struct State {
    /// The idle threads. The last one is used first, because its stack is still in the cache.
    idle: Vec<Arc<Mailbox>>,
    /// The jobs that have no thread yet, oldest first. For each of them, either a thread is
    /// starting or a retry is planned.
    queued: VecDeque<Job>,
    /// Whether a retry is planned or in progress.
    is_retrying: bool,
}

/// The place where an idle thread waits for the pool to hand it its next job.
#[derive(Default)]
struct Mailbox {
    job: Mutex<Option<Job>>,
    filled: Condvar,
}

impl Pool {
    const fn new(start_thread: fn(Job) -> io::Result<()>) -> Pool {
        let state = State { idle: Vec::new(), queued: VecDeque::new(), is_retrying: false };
        Pool { state: Mutex::new(state), start_thread }
    }

    /// Gives `job` to an idle thread, or queues it and adds a thread. See [`start`] for the errors.
    fn start(&'static self, job: Job) -> io::Result<()> {
        let mut state = self.state.lock();
        if let Some(mailbox) = state.idle.pop() {
            drop(state);
            *mailbox.job.lock() = Some(job);
            mailbox.filled.notify_one();
            return Ok(());
        }

        if state.queued.len() >= MAX_QUEUED {
            return Err(queue_is_full());
        }
        // Retries run on the timer thread. Start it now, because once a retry is needed, the system
        // would refuse that thread too.
        timer::start_thread()?;
        state.queued.push_back(job);
        drop(state);

        if let Err(error) = self.add_thread() {
            self.begin_retrying(&error);
        }
        Ok(())
    }

    /// Plans a retry and logs a warning, unless the pool is already retrying.
    fn begin_retrying(&'static self, error: &io::Error) {
        let was_retrying = std::mem::replace(&mut self.state.lock().is_retrying, true);
        if was_retrying {
            return;
        }

        timer::after(RETRY_INTERVAL, Box::new(|| self.retry()));
        log::warn!(
            target: "labrt",
            "cannot start a thread: {error}. Tasks are delayed until there is one. Raise the \
             limit for threads (ulimit -u, or TasksMax in a systemd unit)"
        );
    }

    fn add_thread(&'static self) -> io::Result<()> {
        (self.start_thread)(Box::new(|| self.work()))
    }

    /// Starts threads for the queued jobs, and repeats that until the queue is empty.
    fn retry(&'static self) {
        // The flag is cleared under the same lock that shows the queue to be empty, so that a job
        // that is refused a thread afterwards plans a new retry.
        let mut state = self.state.lock();
        let queued = state.queued.len();
        state.is_retrying = queued > 0;
        drop(state);
        if queued == 0 {
            return;
        }

        for _ in 0..queued {
            // The queue can empty early, because a thread whose job was short takes the next one.
            if self.state.lock().queued.is_empty() || self.add_thread().is_err() {
                break;
            }
        }
        timer::after(RETRY_INTERVAL, Box::new(|| self.retry()));
    }

    /// The main loop of a thread of the pool.
    fn work(&self) {
        let mailbox = Arc::new(Mailbox::default());
        while let Some(job) = self.next_job(&mailbox) {
            job();
        }
    }

    /// The next job for the thread with this mailbox, or `None` if none came for a long time.
    fn next_job(&self, mailbox: &Arc<Mailbox>) -> Option<Job> {
        let mut state = self.state.lock();
        if let Some(job) = state.queued.pop_front() {
            return Some(job);
        }
        state.idle.push(Arc::clone(mailbox));
        drop(state);

        loop {
            if let Some(job) = mailbox.wait_for_job() {
                return Some(job);
            }

            // Leave the pool. If the mailbox is no longer in the list, though, another thread is
            // about to put a job into it, so wait again.
            let mut state = self.state.lock();
            if let Some(position) = state.idle.iter().position(|other| Arc::ptr_eq(other, mailbox))
            {
                state.idle.swap_remove(position);
                return None;
            }
        }
    }
}

impl Mailbox {
    /// Takes the job out of the mailbox, or returns `None` if none comes within [`IDLE_TIMEOUT`].
    fn wait_for_job(&self) -> Option<Job> {
        let mut job = self.job.lock();
        while job.is_none() {
            if self.filled.wait_for(&mut job, IDLE_TIMEOUT).timed_out() {
                break;
            }
        }
        job.take()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::channel;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// Starts a thread, unless the system's remaining `allowance` is used up.
    fn start_within(allowance: &AtomicUsize, body: Job) -> io::Result<()> {
        let take_one = |left: usize| left.checked_sub(1);
        let taken = allowance.try_update(Ordering::SeqCst, Ordering::SeqCst, take_one);
        taken.map_err(|_| io::ErrorKind::WouldBlock)?;
        crate::threads::start_os_thread("test".into(), body)
    }

    /// The jobs block, so each needs a thread of its own, and no further job arrives.
    #[test]
    fn refused_jobs_start_when_the_system_has_threads_again() {
        static ALLOWANCE: AtomicUsize = AtomicUsize::new(0);
        static POOL: Pool = Pool::new(|body| start_within(&ALLOWANCE, body));
        const JOBS: usize = 3;

        let (started, starts) = channel::unbounded();
        let (release, released) = channel::unbounded();
        for _ in 0..JOBS {
            let started = started.clone();
            let released = released.clone();
            let job = move || {
                started.send(()).unwrap();
                let _: Result<(), _> = released.recv();
            };
            POOL.start(Box::new(job)).unwrap();
        }
        assert!(starts.recv_timeout(3 * RETRY_INTERVAL).is_err(), "there is no thread");

        ALLOWANCE.store(usize::MAX, Ordering::SeqCst);
        for _ in 0..JOBS {
            starts.recv_timeout(TIMEOUT).unwrap();
        }
        drop(release);
    }

    #[test]
    fn a_full_queue_refuses_jobs_and_a_single_thread_runs_the_others_in_order() {
        static ALLOWANCE: AtomicUsize = AtomicUsize::new(0);
        static POOL: Pool = Pool::new(|body| start_within(&ALLOWANCE, body));
        let (ran, numbers) = channel::unbounded();
        let start = |number| {
            let ran = ran.clone();
            POOL.start(Box::new(move || ran.send(number).unwrap()))
        };

        for number in 0..MAX_QUEUED {
            start(number).unwrap();
        }
        let error = start(MAX_QUEUED).unwrap_err();
        assert_eq!(error.to_string(), "100000 tasks are already waiting for a thread");

        ALLOWANCE.store(1, Ordering::SeqCst);
        for number in 0..MAX_QUEUED {
            assert_eq!(numbers.recv_timeout(TIMEOUT), Ok(number));
        }
    }
}
