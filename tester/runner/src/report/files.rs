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
//! The trace is read once. From it and from the [evidence](crate::evidence), [`view`] makes the
//! story of the failure, which the terminal and the page both show. If the [budget](crate::budget)
//! does not cover all events, only those that lead up to the *focus*, the time of the mistake, are
//! written.

use std::fs;
use std::io;
use std::path::Path;

use view::explain::Explanation;
use view::trace::{TEXT_FILE, TRACE_FILE};
use view::{HistoryFile, Timeline};

use super::repetition::{find_divergence, trace};
use crate::audit::Audit;
use crate::evidence::evidence;
use crate::finding::nanos;
use crate::outcome::Outcome;
use crate::record::{Highlight, Written};
use crate::run::Case;
use crate::test_id::TestId;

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

impl Files {
    /// Adds the line about one file.
    fn list(&mut self, name: &str, path: &Path, written: io::Result<()>) {
        self.lines.push(match written {
            Ok(()) => format!("{name}: {}", path.display()),
            Err(error) => format!("{name}: not written: {error}"),
        });
    }
}

/// Writes all files of a run. Errors become lines of the report, so that they never hide the
/// failure of the test.
pub(super) fn write_files(case: Case<'_>, outcome: &Outcome) -> Files {
    let mut files = Files::default();
    let folder = outcome.folder(case.test);
    if let Err(error) = prepare_folder(&folder) {
        files.lines.push(format!("cannot write {}: {error}", folder.display()));
        return files;
    }

    // The artifacts come first, because a contradiction in a history shows which events matter.
    let artifacts = write_artifacts(outcome, &folder);
    let focus = artifacts.iter().find_map(|written| written.result.as_ref().ok()?.focus);
    let trace_focus = if outcome.run.has_finding() { None } else { focus };
    let traced = trace(case, outcome, &folder, trace_focus);
    if let Ok(Some(traced)) = &traced
        && traced.outcome.trace_hash == outcome.trace_hash
    {
        files.second_run = Some(traced.outcome.clone());
    }

    let mut page = page_header(case.test, files.second_run.as_ref().unwrap_or(outcome));
    for Written { name, path, result } in artifacts {
        if let Ok(highlight) = &result {
            add_artifact(&mut page, name, &path, highlight);
        }
        files.list(name, &path, result.map(drop));
    }

    let mut page_written = Ok(());
    if let Ok(Some(traced)) = &traced {
        // A second run explains nothing if it has taken another path, or if its trace ends before
        // the mistake.
        let has_mistake =
            traced.extent.ends_at.is_none_or(|end| page.focus.is_some_and(|focus| focus < end));
        let run_to_explain = if has_mistake { files.second_run.as_ref() } else { None };
        match write_page(&folder, &mut page, run_to_explain) {
            Ok(explanation) => files.explanation = explanation,
            Err(error) => page_written = Err(error),
        }
        // A clue describes the end of the run, so drop it if the trace stops earlier.
        if traced.extent.after > 0 {
            files.explanation.clue = None;
        }
    }
    if let Err(error) = page.write(&folder) {
        files.list(view::RUN_FILE, &folder, Err(error));
    }

    match traced {
        Ok(Some(traced)) => {
            files.list("log", &folder.join(TEXT_FILE), traced.written);
            files.list("trace", &folder.join(TRACE_FILE), Ok(()));
            files.list("page", &folder.join(view::PAGE_FILE), page_written);
            files.divergence = find_divergence(case, outcome, &traced.outcome);
        }
        Ok(None) if outcome.is_hung() => {
            let line = "log: none, because repeating the run would take just as long";
            files.lines.push(line.to_owned());
        }
        Ok(None) => {}
        Err(error) => files.list("log", &folder.join(TEXT_FILE), Err(error)),
    }

    files.explanation.lines.extend(crate::sequel::run_sequel(case, outcome, &folder, focus));
    files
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

/// What the page says about a run before any file is read: its title, verdict and failure.
pub(crate) fn page_header(test: &TestId, outcome: &Outcome) -> view::Run {
    let mut page = view::Run::default();
    let notes = outcome.notes();
    if let Some(finding) = notes.first_finding() {
        page.focus = Some(nanos(finding.seen_at));
        page.since = finding.caused_at.map(nanos);
    }
    page.nodes = notes.facts().nodes;

    page.title = match outcome.seed {
        Some(seed) => format!("{}, seed {seed}", test.name()),
        None => test.name().to_owned(),
    };
    page.verdict = outcome.verdict.word().to_owned();
    page.report = outcome.verdict.report().to_owned();
    page.failure = outcome.failure.as_ref().map(|failure| view::Failure {
        t: nanos(failure.at),
        node: failure.node.clone().unwrap_or_default(),
        what: format!("{}: {}", failure.kind, failure.message),
    });
    page
}

/// Adds an artifact to the page, if it is of a kind that the page can show.
fn add_artifact(page: &mut view::Run, name: &str, path: &Path, highlight: &Highlight) {
    let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    match name {
        "history" | "timeline" => {
            page.histories.push(HistoryFile { file, marked: highlight.marked.clone() });
            page.focus = page.focus.or(highlight.focus);
            if !highlight.text.is_empty() {
                page.report = format!("{}\n\n{}", page.report, highlight.text);
            }
        }
        "annotations" => page.annotation_files.push(file),
        _ => {}
    }
}

/// Reads the trace in `folder`, adds the story of the failure to `page`, and writes it as HTML.
fn write_page(
    folder: &Path,
    page: &mut view::Run,
    run_to_explain: Option<&Outcome>,
) -> io::Result<Explanation> {
    page.read_files(folder)?;
    let mut timeline = Timeline::open(&folder.join(TRACE_FILE))?;
    timeline.add_histories(page);

    let explanation = match run_to_explain.and_then(evidence) {
        Some(evidence) => timeline.explain(page, &evidence),
        None => Explanation::default(),
    };
    if let Some(outcome) = run_to_explain {
        Audit::maybe_write(folder, page, outcome)?;
    }

    page.story.clone_from(&explanation.story);
    fs::write(folder.join(view::PAGE_FILE), timeline.into_page(page))?;
    Ok(explanation)
}
