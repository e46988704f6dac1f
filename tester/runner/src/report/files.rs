//! The files that a failed or replayed run leaves in `target/lab/<test>-<seed>/`.
//!
//! | file | content |
//! |---|---|
//! | `log.txt` | the events of the [second run](super::repetition), one a line |
//! | `trace.jsonl` | the same events as JSON objects, for tools |
//! | artifacts | what the run has [registered](crate::Run::artifact): histories, annotations |
//! | `run.json` | test, seed, verdict, report, and the point at which the run was stopped |
//! | `run.html` | the page of the run, which [`view`] makes from the other files |
//!
//! The first run records no events, so it is repeated under its seed with tracing. If the
//! [budget](crate::budget) does not cover all events, only those that lead up to the mistake are
//! written, which in a stuck run are those of its [onset](super::onset). The trace then yields the
//! *story* of the failure, a few numbered steps that the terminal and the page both show.

use std::fs;
use std::io;
use std::path::Path;

use view::explain::Explanation;
use view::trace::{TEXT_FILE, TRACE_FILE};

use super::onset::Onset;
use super::page::{
    add_artifact, explain_without_trace, page_header, write_page, write_page_of_onset,
};
use super::repetition::{NOT_DETERMINISTIC, Traced, find_divergence, trace};
use crate::outcome::Outcome;
use crate::record::Written;
use crate::run::Case;
use crate::sequel::run_sequel;

/// The result of writing the files of a run.
#[derive(Default)]
pub(super) struct Files {
    /// A line for each file, with its path or the reason why it is missing.
    pub(super) lines: Vec<String>,
    /// The first difference of the second run.
    pub(super) divergence: Option<String>,
    /// The second run, if it has taken the same path.
    pub(super) second_run: Option<Outcome>,
    /// The story of the failure.
    pub(super) explanation: Explanation,
}

/// Writes all files of a run. Errors become lines of the report, so that they never hide the
/// failure of the test.
pub(super) fn write_files(case: Case<'_>, outcome: &Outcome) -> Files {
    let folder = &outcome.folder(case.test);
    if let Err(error) = prepare_folder(folder) {
        let line = format!("cannot write {}: {error}", folder.display());
        return Files { lines: vec![line], ..Files::default() };
    }

    // The artifacts come first, because the time at which a history contradicts itself shows which
    // events matter. A broken rule that the test has recorded (a finding) takes precedence.
    let artifacts = write_artifacts(outcome, folder);
    let contradiction_at = artifacts.iter().find_map(|written| written.result.as_ref().ok()?.focus);
    let trace_until = if outcome.run.has_finding() { None } else { contradiction_at };

    let highlights = artifacts.iter().filter_map(|written| written.result.as_ref().ok());
    let conclusions: Vec<String> =
        highlights.flat_map(|highlight| highlight.conclusion.clone()).collect();

    let writer = FolderWriter { case, first_run: outcome, folder, lines: Vec::new() };
    let mut files = match trace(case, outcome, folder, trace_until) {
        Ok(Some(traced)) => writer.finish_with_trace(artifacts, traced),
        Ok(None) => writer.finish_without_trace(artifacts, None),
        Err(error) => writer.finish_without_trace(artifacts, Some(error)),
    };
    files.explanation.lines.extend(conclusions);

    // The test's harness may have more to tell, such as the calls of a service.
    files.explanation.lines.extend(run_sequel(case, outcome, folder, contradiction_at));
    files
}

/// The result of writing a log, and the page that is made from its trace.
struct TraceFiles {
    log: io::Result<()>,
    /// The story on the page.
    explanation: io::Result<Explanation>,
    /// How the traced run has differed from one without tracing.
    divergence: Option<String>,
}

/// Writes the files that depend on the artifacts and the trace, and lists all files for the report.
struct FolderWriter<'a> {
    case: Case<'a>,
    first_run: &'a Outcome,
    folder: &'a Path,
    lines: Vec<String>,
}

impl FolderWriter<'_> {
    /// Writes `run.html` and `run.json`, and compares the traced run with the first.
    fn finish_with_trace(mut self, artifacts: Vec<Written>, traced: Traced) -> Files {
        let folder = self.folder;
        let took_same_path = traced.outcome.trace_hash == self.first_run.trace_hash;
        let second_run = took_same_path.then_some(&traced.outcome);

        let mut page = page_header(self.case.test, second_run.unwrap_or(self.first_run));
        self.add_artifacts(&mut page, artifacts);
        let mut trace_files = TraceFiles {
            explanation: write_page(folder, &mut page, second_run, &traced.extent),
            log: traced.written,
            divergence: find_divergence(self.case, self.first_run, &traced.outcome),
        };

        if let Some(onset) = second_run.and_then(|run| Onset::find(run, &page))
            && onset.is_missing_from(&traced.extent)
            && let Some(onset_files) = self.write_onset(&onset, &mut page)
        {
            let ending = trace_files.explanation.unwrap_or_default();
            let explanation = onset_files.explanation.map(|story| onset.add_ending(story, ending));
            trace_files = TraceFiles { explanation, ..onset_files };
        }
        Files { second_run: second_run.cloned(), ..self.finish(&page, trace_files) }
    }

    /// Writes `run.json` for a run that was not repeated, or whose log could not be created. A run
    /// that is merely too long gets a trace of its onset, or else the steps that its check gives.
    fn finish_without_trace(
        mut self,
        artifacts: Vec<Written>,
        log_error: Option<io::Error>,
    ) -> Files {
        let first_run = self.first_run;
        let mut page = page_header(self.case.test, first_run);
        self.add_artifacts(&mut page, artifacts);

        let mut explanation = Explanation::default();
        if let Some(error) = log_error {
            self.list_error("log", &error);
        } else if first_run.is_hung() {
            let line = "log: none, because the run hangs; to see its events as they happen, put \
                        LAB_LOG=debug before the command that runs the test";
            self.lines.push(line.to_owned());
        } else if first_run.seed.is_some() {
            if let Err(error) = page.read_files(self.folder) {
                self.list_error("page", &error);
            } else if let Some(onset) = Onset::find(first_run, &page)
                && let Some(onset_files) = self.write_onset(&onset, &mut page)
            {
                return self.finish(&page, onset_files);
            }
            explanation = explain_without_trace(&page, first_run);
        }

        self.write_run_file(&page);
        Files { lines: self.lines, explanation, ..Files::default() }
    }

    /// Writes the log, the trace and the page for the onset of a stuck run, if that is affordable.
    fn write_onset(&mut self, onset: &Onset, page: &mut view::Run) -> Option<TraceFiles> {
        let traced = match onset.trace(self.case, self.first_run, self.folder) {
            Ok(traced) => traced?,
            Err(error) => {
                self.list_error("log", &error);
                return None;
            }
        };

        let evidence = traced.is_repeatable.then_some(&onset.evidence);
        Some(TraceFiles {
            log: traced.written,
            explanation: write_page_of_onset(self.folder, page, evidence),
            divergence: (!traced.is_repeatable).then(|| NOT_DETERMINISTIC.to_owned()),
        })
    }

    /// Writes `run.json`, and lists the files that come from a trace.
    fn finish(mut self, page: &view::Run, trace_files: TraceFiles) -> Files {
        let TraceFiles { log, explanation, divergence } = trace_files;
        let folder = self.folder;
        self.write_run_file(page);

        self.list("log", &folder.join(TEXT_FILE), &log);
        self.list("trace", &folder.join(TRACE_FILE), &Ok(()));
        self.list("page", &folder.join(view::PAGE_FILE), &explanation);
        let explanation = explanation.unwrap_or_default();
        Files { lines: self.lines, divergence, second_run: None, explanation }
    }

    /// Lists the artifacts, and adds those that were written to the page.
    fn add_artifacts(&mut self, page: &mut view::Run, artifacts: Vec<Written>) {
        for Written { name, path, result } in artifacts {
            if let Ok(highlight) = &result {
                add_artifact(page, name, &path, highlight);
            }
            self.list(name, &path, &result);
        }
    }

    /// Writes `run.json`. It is meant for tools, so the report mentions it only after an error.
    fn write_run_file(&mut self, page: &view::Run) {
        if let Err(error) = page.write(self.folder) {
            self.list_error(view::RUN_FILE, &error);
        }
    }

    /// Adds the line about one file, given the result of writing it.
    fn list<T>(&mut self, name: &str, path: &Path, written: &io::Result<T>) {
        match written {
            Ok(_) => self.lines.push(format!("{name}: {}", path.display())),
            Err(error) => self.list_error(name, error),
        }
    }

    fn list_error(&mut self, name: &str, error: &io::Error) {
        self.lines.push(format!("{name}: not written: {error}"));
    }
}

/// Creates the folder, or removes the files of an earlier run from it. A schedule is kept.
fn prepare_folder(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let extension = path.extension().unwrap_or_default();
        if extension == "jsonl" || extension == "html" || extension == "txt" {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Writes the artifacts within a quarter of the budget, so that most of it remains for the trace.
fn write_artifacts(outcome: &Outcome, folder: &Path) -> Vec<Written> {
    let budget = outcome.run.report_budget();
    let has_failed = !outcome.verdict.is_pass();
    budget.with_limit(budget.left() / 4, || {
        outcome.run.write_artifacts(has_failed, |_, file| Some(folder.join(file)))
    })
}
