//! Executes the runs of `lab play` ([`Mode::Play`](crate::Mode::Play)), in which a user injects
//! faults from a web page. Each line on standard input is the input of one run as JSON, and the
//! answer is one line with the data from which the page draws that run.
//!
//! Each input is run once, in this process, and its events stay in memory. Of the files of a run,
//! only histories are written: the page marks the operations in them that contradict each other.

use std::io::{self, Write as _};
use std::sync::Arc;

use labrt::events::{Record, Sink};
use labrt::sim::FailureKind;
use parking_lot::Mutex;

use crate::finding::nanos;
use crate::input::InputHead;
use crate::judgement::Judgement;
use crate::outcome::Outcome;
use crate::protocol::PAGE;
use crate::report::page_header;
use crate::run::{Case, RunConfig, run_with};
use crate::settings::Backend;
use crate::test_id::TestId;
use crate::watched::WatchedRun;

/// The events of a run, in memory.
#[derive(Default)]
struct EventBuffer {
    records: Mutex<Vec<Record>>,
}

impl Sink for EventBuffer {
    fn record(&self, record: &Record) {
        self.records.lock().push(record.clone());
    }
}

/// Runs the test once for each line, until standard input ends.
pub(crate) fn serve(case: Case<'_>) -> Judgement {
    let key = case.settings.report.as_deref().unwrap_or_default();
    let mut judgement = Judgement { passed: true, ..Judgement::default() };
    for input in io::stdin().lines().map_while(Result::ok) {
        // If the input is invalid, run the test anyway, because the test reports what is wrong with
        // its input.
        let head = serde_json::from_str(&input);
        let seed = head.map_or(case.options.seed, |head: InputHead| head.seed);
        let options = &case.options.clone().input(seed, input);
        let watched = WatchedRun::begin(case.test, case.settings, seed);
        let (outcome, records) = run_and_collect_events(Case { options, ..case });
        watched.end(&outcome);
        judgement.count(&outcome);

        let sent = send_page(key, &page_data(case.test, &outcome, records));
        // A task that never yields would take the processor from later runs.
        if sent.is_err() || outcome.kind == Some(FailureKind::Runaway) {
            break;
        }
    }
    judgement
}

/// Executes one run. It continues after a broken invariant, so that the user sees the consequences.
fn run_and_collect_events(case: Case<'_>) -> (Outcome, Vec<Record>) {
    let buffer = Arc::new(EventBuffer::default());
    let config = RunConfig {
        listener: Some(Arc::clone(&buffer) as _),
        continues_after_breach: true,
        polls_nodes: true,
        ..RunConfig::default()
    };
    let outcome = run_with(Backend::Sim, case.options.seed, case.options, config, case.body);
    let records = std::mem::take(&mut *buffer.records.lock());
    (outcome, records)
}

/// Everything that the page shows of a run, as one line.
fn page_data(test: &TestId, outcome: &Outcome, records: Vec<Record>) -> String {
    let mut page = page_header(test, outcome);
    page.schedule_start = outcome.run.record.lock().schedule_start.map(nanos);
    add_histories(&mut page, test, outcome);

    let missing_events = 0;
    view::page::data(&page, records.into_iter(), missing_events, view::page::LIMIT)
}

/// Writes the histories of the clients' operations, and adds their content to the page.
fn add_histories(page: &mut view::Run, test: &TestId, outcome: &Outcome) {
    let folder = crate::target::folder_of(test.name(), "play");
    let path_of_history = |name, file| {
        if name != "history" {
            return None;
        }
        std::fs::create_dir_all(&folder).ok()?;
        Some(folder.join(file))
    };

    for written in outcome.run.write_artifacts(!outcome.verdict.is_pass(), path_of_history) {
        let Ok(highlight) = written.result else { continue };
        // The page has one list of operations for all histories.
        let offset = page.ops.len();
        page.marked.extend(highlight.marked.iter().map(|line| offset + line));
        page.ops.extend(view::history::read(&written.path).unwrap_or_default());
        page.focus = page.focus.or(highlight.focus);
        page.report = format!("{}\n\n{}", page.report, highlight.text).trim_end().to_owned();
    }
}

/// Writes the data on a line of its own, after the `key` by which `lab play` recognises it.
fn send_page(key: &str, data: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(["\n", key, PAGE, data, "\n"].concat().as_bytes())?;
    stdout.flush()
}
