//! Builds `run.html`, the page that shows a run as a timeline with a lane for each node.
//!
//! The crate [`view`] draws the page from a [`view::Run`], which is filled in three steps:
//! [`page_header`] sets the verdict, [`add_artifact`] adds each file that the test has written, and
//! [`write_page`] adds the *story*, a few numbered steps that lead up to the failure. The page
//! opens at its *focus*, the time of the mistake.

use std::fs;
use std::io;
use std::path::Path;

use view::explain::{Evidence, Explanation};
use view::trace::{Extent, TRACE_FILE};
use view::{HistoryFile, Timeline};

use crate::audit::Audit;
use crate::evidence::evidence;
use crate::finding::nanos;
use crate::outcome::Outcome;
use crate::record::Highlight;
use crate::test_id::TestId;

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
pub(super) fn add_artifact(page: &mut view::Run, name: &str, path: &Path, highlight: &Highlight) {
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
/// `second_run` is the traced run, if it has taken the same path as the first, and `extent` says
/// which of its events the trace has.
pub(super) fn write_page(
    folder: &Path,
    page: &mut view::Run,
    second_run: Option<&Outcome>,
    extent: &Extent,
) -> io::Result<Explanation> {
    // A trace that ends before the mistake cannot explain it.
    let includes_mistake =
        extent.ends_at.is_none_or(|end| page.focus.is_some_and(|focus| focus < end));
    let run_to_explain = second_run.filter(|_| includes_mistake);

    page.read_files(folder)?;
    let mut timeline = Timeline::open(&folder.join(TRACE_FILE))?;
    timeline.add_histories(page);

    let mut explanation = match run_to_explain.and_then(evidence) {
        Some(evidence) => timeline.explain(page, &evidence),
        None => Explanation::default(),
    };
    if let Some(outcome) = run_to_explain {
        Audit::maybe_write(folder, page, outcome)?;
    }

    page.story.clone_from(&explanation.story);
    fs::write(folder.join(view::PAGE_FILE), timeline.into_page(page))?;

    // The clue, a fact for the report's first line, describes the end of the run. It is dropped if
    // the trace stops earlier.
    if extent.after > 0 {
        explanation.clue = None;
    }
    Ok(explanation)
}

/// Like [`write_page`], for the trace of a stuck run's [onset](super::onset). The page opens at the
/// end of that trace. It has no story if there is no `evidence` that fits the trace.
pub(super) fn write_page_of_onset(
    folder: &Path,
    page: &mut view::Run,
    evidence: Option<&Evidence>,
) -> io::Result<Explanation> {
    let mut timeline = Timeline::open(&folder.join(TRACE_FILE))?;
    timeline.add_histories(page);
    let explanation = match evidence {
        Some(evidence) => timeline.explain_onset(page, evidence),
        None => Explanation::default(),
    };

    page.focus = Some(timeline.end());
    page.since = None;
    page.story.clone_from(&explanation.story);
    fs::write(folder.join(view::PAGE_FILE), timeline.into_page(page))?;
    Ok(explanation)
}

/// The story of a run that is too long to trace. It has only the steps that the check has given.
pub(super) fn explain_without_trace(page: &view::Run, outcome: &Outcome) -> Explanation {
    match evidence(outcome) {
        Some(evidence) if !evidence.steps.is_empty() => {
            Timeline::default().explain(page, &evidence)
        }
        _ => Explanation::default(),
    }
}
