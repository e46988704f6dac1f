//! The limit that keeps a loop which allocates from taking the machine's memory, and its report.
//!
//! The system counts memory only for a whole process, and a task in a loop cannot be stopped. So
//! the runs of a process share one limit, and [end together](crate::watched) when they exceed it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::watched::RunLabel;

/// Each further run at the same time adds the limit divided by this. At a handout's 1,024 MB, that
/// is more than a correct run usually needs, and 16 runs together stay below 2 GB.
const FURTHER_RUN_DIVISOR: u64 = 16;

/// How much memory the runs of a command may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemoryLimit {
    one_run_mb: u64,
}

impl MemoryLimit {
    /// The variable with the limit for a single run, in MB.
    pub const VARIABLE: &str = "LAB_MEMORY_MB";

    /// Returns `None` for 0, which means no limit.
    #[must_use]
    pub fn new(one_run_mb: u64) -> Option<MemoryLimit> {
        (one_run_mb > 0).then_some(MemoryLimit { one_run_mb })
    }

    /// The megabytes that this many runs at a time may take together.
    #[must_use]
    pub fn total_mb(self, runs: usize) -> u64 {
        let further_runs = runs.saturating_sub(1) as u64;
        let added_mb = self.one_run_mb.saturating_mul(further_runs) / FURTHER_RUN_DIVISOR;
        self.one_run_mb.saturating_add(added_mb)
    }
}

/// The report of a process that has exceeded its [`MemoryLimit`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OutOfMemory {
    pub(crate) limit: MemoryLimit,
    pub(crate) exceeded_mb: u64,
    /// The runs in progress, the oldest first.
    pub(crate) runs: Vec<RunLabel>,
    /// The task that was running, if there was only one simulation.
    pub(crate) task: Option<String>,
}

impl OutOfMemory {
    /// The [kind](crate::Cause::kind) of this failure.
    pub const KIND: &str = "out of memory";

    /// The test that is to blame, which is known only if no other one was running.
    #[must_use]
    pub fn culprit(&self) -> Option<&str> {
        let test = &self.runs.first()?.test;
        self.runs.iter().all(|run| run.test == *test).then_some(test)
    }

    /// The test and the seed of the run that had been in progress for longest.
    #[must_use]
    pub fn oldest_run(&self) -> Option<(&str, Option<u64>)> {
        self.runs.first().map(|run| (run.test.as_str(), run.seed))
    }

    /// What has happened, in one line.
    #[must_use]
    pub fn headline(&self) -> String {
        let subject = match self.runs.as_slice() {
            [run] => run.to_string(),
            runs => format!("{} runs together", runs.len()),
        };
        let mut line = format!("{}: {subject} took more than {} MB", Self::KIND, self.exceeded_mb);
        if let Some(task) = &self.task {
            line += &format!("; {task} was running");
        }
        line
    }

    /// The likely causes, and how to raise the limit.
    #[must_use]
    pub fn hint(&self) -> String {
        format!(
            "hint: does a loop, a queue, a log or a snapshot grow without end? If your code does \
             need more memory, put {}={} before the command",
            MemoryLimit::VARIABLE,
            self.limit.one_run_mb.saturating_mul(2)
        )
    }
}

/// The whole report, which ends with the commands that repeat the runs.
impl fmt::Display for OutOfMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n  {}", self.headline(), self.hint())?;
        if let [run] = self.runs.as_slice() {
            return write!(f, "  repeat with: {}", run.repeat);
        }

        write!(f, "  Some of them may only have been interrupted. Repeat each alone to find out:")?;
        for run in &self.runs {
            write!(f, "\n    {}", run.repeat)?;
        }
        Ok(())
    }
}

/// The most memory that this process has had resident so far. It allocates nothing, which matters
/// to the tests that measure the heap.
pub(crate) fn peak_mb() -> u64 {
    cfg_select! {
        unix => {
            use nix::sys::resource::{UsageWho, getrusage};

            // Apple's systems count bytes, and all others kilobytes.
            const UNITS_PER_MB: u64 = if cfg!(target_vendor = "apple") { 1 << 20 } else { 1 << 10 };
            let usage = getrusage(UsageWho::RUSAGE_SELF);
            usage.map_or(0, |usage| usage.max_rss() as u64 / UNITS_PER_MB)
        }
        // Without a measurement, no limit is ever reached.
        _ => 0,
    }
}
