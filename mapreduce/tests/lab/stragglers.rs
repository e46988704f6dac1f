//! Two slow tasks, timed so that one is reported twice while the other is still running.
//!
//! ```text
//!   first task    ├─ stalls ──────────────────────────┤ second report
//!                                          ├┤ first report
//!   second task   ├─ stalls ───────────────────────────────────────┤
//!                                          ├─ slow ─────────────┤
//!                 0 s                      10 s       13 s     14.8 s
//! ```
//!
//! Both tasks are handed out again after 10 s. A coordinator that counts reports instead of tasks
//! ends the phase at 13 s, before either execution of the second task has finished.

use std::time::Duration;

use labrt::Mutex;

/// How long each execution of the two tasks is delayed, in ms. Later ones run at full speed. The
/// guide allows a stall of 16 s, and 5 s for a healthy worker.
const FIRST_TASK_DELAYS_MS: &[u64] = &[13_000];
const SECOND_TASK_DELAYS_MS: &[u64] = &[15_500, 4_800];

/// The stragglers of one phase. The tests do not see task numbers, so a task is identified by the
/// input of its first call: a file for `map`, and a key for `reduce`.
#[derive(Default)]
pub struct Stragglers {
    /// The tasks with the first two inputs of the phase. These belong to different tasks, because
    /// the worker with the first one is stalled.
    tasks: Mutex<Vec<SlowTask>>,
}

struct SlowTask {
    input: String,
    /// The delays of the executions that have not begun yet.
    delays_ms: &'static [u64],
}

impl Stragglers {
    /// Counts a call with this input, and returns its delay, if it has one.
    pub fn next_delay(&self, input: &str) -> Option<Duration> {
        let mut tasks = self.tasks.lock();

        let is_new = tasks.iter().all(|task| task.input != input);
        if is_new {
            let delays_ms = match tasks.len() {
                0 => FIRST_TASK_DELAYS_MS,
                1 => SECOND_TASK_DELAYS_MS,
                _ => return None,
            };
            tasks.push(SlowTask { input: input.to_owned(), delays_ms });
        }

        let task = tasks.iter_mut().find(|task| task.input == input)?;
        let (&delay_ms, later_delays) = task.delays_ms.split_first()?;
        task.delays_ms = later_delays;
        Some(Duration::from_millis(delay_ms))
    }
}
