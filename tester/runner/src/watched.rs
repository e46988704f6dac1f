//! Keeps track of the runs in progress, so that an [alarm](crate::alarms) can name them, and ends
//! the process if they exceed their [`MemoryLimit`].

use std::fmt;
use std::thread::{self, ThreadId};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::alarms::Alarms;
use crate::commands::repeat_command;
use crate::memory::{MemoryLimit, OutOfMemory, peak_mb};
use crate::outcome::Outcome;
use crate::protocol::Line;
use crate::settings::{Backend, Mode, Settings};
use crate::test_id::TestId;

/// How often the memory is measured. One core fills 10 to 20 MB in this time.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The exit code of libtest after a failed test. An abort could leave a core dump of a gigabyte.
const FAILURE_EXIT_CODE: i32 = 101;

static PROCESS: Mutex<Process> = Mutex::new(Process { runs: Vec::new(), budget: None });

struct Process {
    /// The runs in progress, the oldest first.
    runs: Vec<Entry>,
    /// Set by the first run that has a limit.
    budget: Option<Budget>,
}

struct Entry {
    label: RunLabel,
    alarms: Alarms,
    /// The thread that waits for the run, unless it has given up on it.
    waiter: Option<ThreadId>,
    peak_at_start_mb: u64,
}

struct Budget {
    limit: MemoryLimit,
    /// The part of the peak that is not the doing of the runs in progress. It starts above zero,
    /// because on Linux a process inherits the peak of its parent.
    excused_mb: u64,
    /// The most runs that were ever in progress at a time. Like the peak, it never decreases.
    most_runs: usize,
}

/// What an alarm says about a run. It displays as `basic_4a (seed 1)`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct RunLabel {
    pub(crate) test: String,
    /// `None` on threads.
    pub(crate) seed: Option<u64>,
    /// The command that repeats the run.
    pub(crate) repeat: String,
}

impl fmt::Display for RunLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.seed {
            Some(seed) => write!(f, "{} (seed {seed})", self.test),
            None => write!(f, "{} (on threads)", self.test),
        }
    }
}

/// Counts the calling thread's run as in progress, until it is dropped.
pub(crate) struct WatchedRun {
    mode: Mode,
    has_passed: bool,
    is_left_running: bool,
}

impl WatchedRun {
    pub(crate) fn begin(test: &TestId, settings: &Settings, seed: u64) -> WatchedRun {
        let label = RunLabel {
            test: test.name().to_owned(),
            seed: (settings.backend == Backend::Sim).then_some(seed),
            repeat: repeat_command(test, settings, &seed.to_string()),
        };
        let alarms = Alarms::new(settings);
        let waiter = Some(thread::current().id());

        let Process { runs, budget } = &mut *PROCESS.lock();
        let peak_at_start_mb = peak_mb();
        runs.push(Entry { label, alarms, waiter, peak_at_start_mb });
        if let Some(limit) = settings.memory_limit {
            let budget = budget.get_or_insert_with(|| {
                start_memory_checks();
                Budget { limit, excused_mb: peak_at_start_mb, most_runs: 0 }
            });
            budget.most_runs = budget.most_runs.max(runs.len());
        }
        WatchedRun { mode: settings.mode, has_passed: false, is_left_running: false }
    }

    /// Ends the run. If it has left a thread behind, which may still allocate, it stays listed.
    pub(crate) fn end(mut self, outcome: &Outcome) {
        self.has_passed = outcome.verdict.is_pass();
        self.is_left_running = outcome.may_still_be_running();
    }
}

impl Drop for WatchedRun {
    fn drop(&mut self) {
        let mut process = PROCESS.lock();
        // Check now, so that a later run is not blamed for the last moments of this one.
        process.exit_if_out_of_memory();
        // A worker is excused nothing, because `lab` can continue its seeds in a new process.
        if self.has_passed && !matches!(self.mode, Mode::Worker { .. }) {
            process.excuse_earlier_runs();
        }

        let Some(position) = process.position_of_own_run() else { return };
        if self.is_left_running {
            process.runs[position].waiter = None;
        } else {
            process.runs.remove(position);
        }
    }
}

impl Process {
    fn position_of_own_run(&self) -> Option<usize> {
        self.runs.iter().rposition(|run| run.waiter == Some(thread::current().id()))
    }

    /// Stops counting what the process had before the runs in progress began. A correct solution
    /// may leak a little in each run, as through a cycle of `Arc`s, and must pass under any number
    /// of seeds.
    fn excuse_earlier_runs(&mut self) {
        if let (Some(budget), Some(oldest)) = (&mut self.budget, self.runs.first()) {
            budget.excused_mb = budget.excused_mb.max(oldest.peak_at_start_mb);
        }
    }

    fn exit_if_out_of_memory(&self) {
        let (Some(budget), Some(oldest)) = (&self.budget, self.runs.first()) else { return };
        let allowed_mb = budget.limit.total_mb(budget.most_runs);
        if peak_mb().saturating_sub(budget.excused_mb) <= allowed_mb {
            return;
        }

        let report = OutOfMemory {
            limit: budget.limit,
            exceeded_mb: allowed_mb,
            runs: self.runs.iter().map(|run| run.label.clone()).collect(),
            task: labrt::sim::only_running_task(),
        };
        let text = format!("FAIL {report}");
        oldest.alarms.raise(&Line::OutOfMemory(report), &text);
        std::process::exit(FAILURE_EXIT_CODE);
    }
}

#[expect(clippy::disallowed_methods, reason = "this thread belongs to no run")]
fn start_memory_checks() {
    let check_for_ever = || {
        loop {
            thread::sleep(CHECK_INTERVAL);
            PROCESS.lock().exit_if_out_of_memory();
        }
    };
    // If no thread can be started, the run will fail for the same reason, and say so.
    let _ = thread::Builder::new().name("memory limit".to_owned()).spawn(check_for_ever);
}

/// Passes on the watchdog's warning about the calling thread's run, if that run is watched.
pub(crate) fn warn_of_hang(warning: &str) {
    let process = PROCESS.lock();
    let Some(position) = process.position_of_own_run() else { return };
    let text = format!("warning: {}: {warning}", process.runs[position].label);
    let alarms = process.runs[position].alarms.clone();
    drop(process);

    alarms.raise(&Line::HangWarning(text.clone()), &text);
}
