//! Finds the trace that `lab log` should print, and creates it if necessary.
//!
//! A *trace* lists the events of one run, in `target/lab/<test>-<seed>/trace.jsonl`. Most runs
//! leave none, but a simulated run depends only on its test and its seed, so it can be repeated.

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};

use super::last_run::{self, LastRun, modified};
use super::replay::{self, Replay};
use crate::binaries::test_name;
use crate::cli::choice::TestChoice;
use crate::options::{POSITIONAL, typed, warn_unused};
use crate::parts;

/// The trace of the run that the options select. What they leave open is taken from the last run.
pub(super) fn find_or_create_trace(choice: &TestChoice, seed: Option<u64>) -> Result<PathBuf> {
    let mut run = match &choice.test {
        Some(test) => run_of_test(test, choice.parts.text()),
        None => last_run_of_any_test(&choice.parts.text())?,
    };
    if seed.is_some() && seed != run.seed {
        // A schedule of faults has a seed of its own, so it no longer applies.
        run.seed = seed;
        run.schedule = None;
    }
    if run.is_on_threads {
        eprintln!("warning: a run on threads has no log, so this is another run, in the simulator");
    }

    let search = Search {
        folder: runner::runs_folder(),
        seed: run.seed,
        not_before: last_run::command_start(),
    };
    match search.current_traces(&run.test).as_slice() {
        [] => create_trace(run, choice, &search),
        [path] => Ok(path.clone()),
        several => {
            let options: Vec<String> =
                several.iter().map(|path| typed("file", &path.display().to_string())).collect();
            bail!("there are traces of several runs:\n  {}", options.join("\n  "))
        }
    }
}

/// A run of `test`, with the seed and the schedule of the last run if that was of the same test.
/// `lab` holds the parts or crates that the user has named, if any.
fn run_of_test(test: &str, lab: String) -> LastRun {
    match last_run::read().filter(|last| last.test == test) {
        Some(last) if lab.is_empty() => last,
        Some(last) => LastRun { lab, ..last },
        None => LastRun::new(lab, test, None),
    }
}

/// The last run. Warns if the user has named a `lab` to which that run does not belong.
fn last_run_of_any_test(lab: &str) -> Result<LastRun> {
    let test_option = typed("test", "name");
    let Some(last) = last_run::read() else {
        let seed_option = typed("seed", "n");
        let file_option = typed("file", "path");
        bail!(
            "no test has run yet: select a run with {test_option} {seed_option}, or {file_option}"
        );
    };

    let parts = parts::parse(POSITIONAL, lab).unwrap_or_default();
    let is_in_lab = lab == last.lab || parts.iter().any(|part| last.test.contains(&part.filter));
    let reason = format!("the last run is shown unless you add {test_option}");
    warn_unused(&[("lab", !lab.is_empty() && !is_in_lab)], &reason);
    Ok(last)
}

/// Repeats `run`, and returns the trace that it has written.
fn create_trace(run: LastRun, choice: &TestChoice, search: &Search) -> Result<PathBuf> {
    let prepared = replay::prepare(&Replay::of(run, choice))?;
    // The report goes to stderr because it is not part of the log. The verdict is ignored, because
    // failing runs are the ones that people want to read.
    prepared.repeat(&mut io::stderr())?;

    let test = prepared.test.name();
    let newest = search.current_traces(test).into_iter().max_by_key(|path| modified(path));
    newest.with_context(|| {
        let folder = search.folder.display();
        format!("no trace of {test} in {folder}: a run that hangs or ends its process leaves none")
    })
}

/// Where to look for traces, and which ones count.
struct Search {
    folder: PathBuf,
    /// `None` accepts any seed.
    seed: Option<u64>,
    /// The start of the last command that ran tests. An older trace may belong to other code.
    not_before: Option<SystemTime>,
}

impl Search {
    fn current_traces(&self, test: &str) -> Vec<PathBuf> {
        let mut found = traces(&self.folder, test, self.seed);
        found.retain(|path| modified(path) >= self.not_before);
        found
    }
}

/// The traces of the tests with exactly this name or, if there are none, of those whose names
/// contain it.
fn traces(folder: &Path, test: &str, seed: Option<u64>) -> Vec<PathBuf> {
    let name = test_name(test);
    let Ok(entries) = std::fs::read_dir(folder) else { return Vec::new() };

    let mut exact = Vec::new();
    let mut partial = Vec::new();
    for entry in entries.flatten() {
        // The folder of a run is called `<test>-<seed>`.
        let run = entry.file_name().to_string_lossy().into_owned();
        let Some((run_test, run_seed)) = run.rsplit_once('-') else { continue };
        let path = entry.path().join("trace.jsonl");
        if seed.is_some_and(|seed| run_seed != seed.to_string()) || !path.is_file() {
            continue;
        }
        if run_test == name {
            exact.push(path);
        } else if run_test.contains(name) {
            partial.push(path);
        }
    }

    let mut paths = if exact.is_empty() { partial } else { exact };
    paths.sort();
    paths
}
