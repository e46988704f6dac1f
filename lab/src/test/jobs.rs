//! Runs the test processes of crates: one after the other, or two crates at a time.
//!
//! Tests of real servers mostly wait, and simulated tests only compute. So two crates at a time use
//! the processors that one crate leaves idle. More would disturb the tests that measure real time.

use std::io::{self, Write};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use labrt::{Mutex, oneshot};

use super::{Output, Sums};

const CRATES_AT_A_TIME: usize = 2;

/// The test processes of one crate, or of the documentation. They run one after the other.
pub struct Job {
    pub name: String,
    pub processes: Vec<Process>,
}

pub struct Process {
    /// For messages.
    pub name: String,
    pub command: Command,
    /// The paths of the selected tests; empty for documentation.
    pub tests: Vec<String>,
}

impl Job {
    /// Runs the processes. If `is_brief`, `out` gets the output only of processes that fail, and a
    /// line with the sums.
    pub(super) fn run(self, is_brief: bool, out: &mut dyn Write) -> Result<Sums> {
        let mut sums = Sums::default();
        for Process { name, mut command, tests } in self.processes {
            let mut output = Output::new(tests.iter().map(String::as_str).collect());
            output.brief = is_brief.then_some(&self.name);
            output.run(&mut command, out)?;
            output.add_to(&mut sums, &name);
        }
        if is_brief && sums.passed + sums.failed > 0 {
            writeln!(out, "{}: {} passed, {} failed", self.name, sums.passed, sums.failed)?;
        }
        Ok(sums)
    }
}

/// Runs the jobs with brief output, which is printed in their order. With `one_at_a_time`, no job
/// runs beside another one.
pub(super) fn run_briefly(jobs: Vec<Job>, one_at_a_time: bool, sums: &mut Sums) -> Result<()> {
    let (mut waiting, mut results) = (Vec::new(), Vec::new());
    for job in jobs {
        let (done, result) = oneshot::channel();
        results.push((job.name.clone(), result));
        waiting.push((job, done));
    }
    let waiting = Arc::new(Mutex::new(waiting.into_iter()));
    for _ in 0..if one_at_a_time { 1 } else { CRATES_AT_A_TIME } {
        let waiting = Arc::clone(&waiting);
        labrt::spawn(move || {
            let next = || waiting.lock().next();
            while let Some((job, done)) = next() {
                let mut text = Vec::new();
                let _ = done.send(job.run(true, &mut text).map(|sums| (sums, text)));
            }
        });
    }
    drop(waiting); // if all tasks panic, the senders go with them, and the waits below end
    for (name, result) in results {
        let progress = lab_start::Ticking::start();
        progress.show(&format!("testing {name}"));
        let (more, text) = result.recv().with_context(|| format!("{name} has no result"))??;
        drop(progress);
        io::stdout().write_all(&text)?;
        sums.add(more);
    }
    Ok(())
}
