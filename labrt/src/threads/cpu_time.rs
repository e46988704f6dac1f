//! Reads the CPU time and the state of an OS thread from another thread.
//!
//! The simulator's watchdog needs these to tell a task that loops forever from one that is blocked,
//! and both from one that is merely slow because the machine is busy.

use std::path::PathBuf;
use std::time::Duration;

/// The file in which the operating system counts the times of one thread.
pub(crate) struct ThreadTimes {
    stat: PathBuf,
}

/// The state of a thread at one moment.
#[derive(Clone, Copy)]
pub(crate) struct ThreadSample {
    /// The CPU time that the thread has used so far.
    pub(crate) cpu: Duration,
    /// Whether the thread is waiting for something other than a processor.
    pub(crate) is_asleep: bool,
}

// The positions of fields after the thread's name. In proc(5), they have the numbers 3, 14 and 15.
const STATE_FIELD: usize = 0;
const USER_TIME_FIELD: usize = 11;
const SYSTEM_TIME_FIELD: usize = 12;

/// The unit of the times in /proc: a hundredth of a second on every architecture.
const TICK: Duration = Duration::from_millis(10);

impl ThreadTimes {
    /// Finds the file of the calling thread. Returns `None` on systems without /proc/thread-self,
    /// that is, everywhere but Linux.
    pub(crate) fn of_this_thread() -> Option<ThreadTimes> {
        let thread = std::fs::read_link("/proc/thread-self").ok()?;
        Some(ThreadTimes { stat: PathBuf::from("/proc").join(thread).join("stat") })
    }

    /// Reads the file. Returns `None` if the thread has ended, or if the format is unknown.
    pub(crate) fn sample(&self) -> Option<ThreadSample> {
        let stat = std::fs::read_to_string(&self.stat).ok()?;
        // The name of the thread is in parentheses and may contain any character.
        let (_, fields) = stat.rsplit_once(')')?;
        let fields: Vec<&str> = fields.split_whitespace().collect();

        let user_ticks: u32 = fields.get(USER_TIME_FIELD)?.parse().ok()?;
        let system_ticks: u32 = fields.get(SYSTEM_TIME_FIELD)?.parse().ok()?;
        Some(ThreadSample {
            cpu: TICK * user_ticks.checked_add(system_ticks)?,
            is_asleep: *fields.get(STATE_FIELD)? == "S",
        })
    }
}
