//! Gives the student a picture of what went wrong in each failed test.
//!
//! A run is determined by its seed, so we can repeat a failed one with recording switched on. The
//! test then writes a web page with its timeline, which we copy next to the student's report. The
//! replay executes the submission's code, so it runs in the sandbox too.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::binaries::Test;

use super::grade_file::MEMORY_TEST;
use super::sandbox::Limits;
use super::session::{self, RunSpec};
use super::stage::Stage;
use crate::grade::Grader;
use crate::grade::output::report::Report;

/// A replay also records and draws a timeline, so it gets this many times the CPU time of a run.
const REPLAY_CPU_FACTOR: u64 = 5;

impl Grader {
    /// Replays the first failing run of each test to draw its timeline for the student. A run with
    /// a public seed is preferred, and a secret seed is removed from the page.
    pub fn draw_timelines(&self, stage: &Stage, report: &mut Report, folder: &Path) -> Result<()> {
        // The timeline of the memory test would show thousands of calls, and not the memory.
        for scored in report.tests.iter().filter(|scored| scored.test != MEMORY_TEST) {
            let failed = || scored.runs.iter().filter(|run| !run.is_pass());
            let run = failed().find(|run| run.spec.public).or_else(|| failed().next());
            let test = stage.tests.iter().find(|test| test.name() == scored.test);
            let Some((run, test)) = run.zip(test) else { continue };
            let Some(text) = self.timeline_page(test, run.spec, stage)? else { continue };

            let name = format!("pictures/{}.html", test.name());
            fs::create_dir_all(folder.join("pictures"))?;
            fs::write(folder.join(&name), text).with_context(|| name.clone())?;
            report.pictures.insert(scored.test.clone(), name);
        }
        Ok(())
    }

    /// The text of a run's page, or `None` if its replay has not written one.
    fn timeline_page(&self, test: &Test, spec: RunSpec, stage: &Stage) -> Result<Option<String>> {
        let seed = spec.seed.to_string();
        self.replay(test, &seed, &stage.replay_folder)?;

        let run_folder = stage.replay_folder.join(format!("{}-{seed}", test.name()));
        let Some(text) = read_regular_file(&run_folder.join(view::PAGE_FILE)) else {
            return Ok(None);
        };
        Ok(Some(if spec.public { text } else { text.replace(&seed, "secret") }))
    }

    /// Repeats a run, which writes its page below `replay_folder`.
    fn replay(&self, test: &Test, seed: &str, replay_folder: &Path) -> Result<()> {
        let limits = Limits {
            cpu_s: REPLAY_CPU_FACTOR * self.grade_file.limits.cpu_s,
            ..self.grade_file.limits.clone()
        };
        let mut command = self.sandbox.test_command(test, Some(replay_folder), &limits);
        command.env("LAB_SEED", seed).env("LAB_REPLAY", "1").env("LAB_SHRINK", "0");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = command.spawn().context("cannot start a test")?;
        session::wait(&mut child, Duration::from_secs(self.grade_file.limits.silent_s))?;
        Ok(())
    }
}

/// Reads a file that a test has written, unless the submission has put a link in its place.
fn read_regular_file(path: &Path) -> Option<String> {
    if !fs::symlink_metadata(path).ok()?.is_file() {
        return None;
    }
    fs::read_to_string(path).ok()
}
