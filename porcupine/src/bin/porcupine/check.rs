//! Checks a parsed history and reports on it: the verdict first, then the details.
//!
//! Details such as an explanation can take much longer than the verdict, and the [`Watchdog`] ends
//! the process when a limit is exceeded. So each result is published as soon as it is known.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use porcupine::details::{
    Annotation, Source, check_operations_verbose, check_partitions, picture_of_file,
};
use porcupine::formats::{History, Notes};
use porcupine::{
    Budget, Explanation, HistoryError, Model, Operation, Options, PictureOptions, Report, Verdict,
    check_operations, explain_only, one_line,
};

use crate::arguments::{CheckArgs, ModelName};
use crate::exit::Exit;
use crate::file_model::FileModel;
use crate::output::{self, Summary};
use crate::progress_line::ProgressLine;
use crate::watchdog::Watchdog;
use crate::{initial, weaker};

const NO_EXPLANATION: &str =
    "No explanation was found in time; raise --timeout, --steps or --memory.";

/// Checks and reports on a history once its model is known.
pub(crate) struct Check<'a> {
    pub(crate) file: &'a Path,
    pub(crate) args: &'a CheckArgs,
    /// Where to write the page, if this file gets one.
    pub(crate) html: Option<&'a Path>,
    pub(crate) annotations: &'a [Annotation],
    pub(crate) progress: ProgressLine,
    pub(crate) watchdog: &'a Watchdog,
    /// Lines such as `owner 3 is "alice"`, which map numbers in the output to names in the file.
    pub(crate) legend: Vec<String>,
}

impl Check<'_> {
    /// Returns the verdict without printing anything.
    pub(crate) fn verdict<M: Model + Clone>(
        &self,
        model: M,
        history: &History<M::Input, M::Output>,
    ) -> Result<Verdict> {
        let stop = || self.watchdog.should_stop();
        let report =
            check_operations(&FileModel::new(model), &history.operations, &self.options(&stop));
        Ok(report.map_err(|error| with_line(error, &history.lines))?.verdict())
    }

    /// Whether the user has asked for an explanation of a violation, as text or on an HTML page.
    pub(crate) fn wants_explanation(&self) -> bool {
        self.args.explain || self.html.is_some()
    }

    /// Checks the history, and prints and draws everything that was requested. `failed` holds the
    /// operations that the file records as not having happened. They do not affect the verdict, but
    /// an explanation may refer to them.
    pub(crate) fn run<M: Model<Input: Clone, Output: Clone> + Clone>(
        &self,
        model: M,
        name: ModelName,
        history: &History<M::Input, M::Output>,
        failed: &[Operation<M::Input, M::Output>],
        notes: &Notes,
    ) -> Result<Exit> {
        let model = &FileModel::new(model);
        let operations = &history.operations;
        self.refuse_empty(operations)?;

        // Find the verdict.
        let search_progress = Arc::new(porcupine::details::Progress::new());
        self.progress.begin_check(operations.len(), &search_progress);
        self.watchdog.begin_check();
        let stop = || self.watchdog.should_stop();
        let options = Options { progress: Some(&search_progress), ..self.options(&stop) };
        let (report, elapsed) = self.timed_check(model, history, &options)?;

        let mut summary = Summary {
            file: self.file,
            model: name,
            history,
            report: &report,
            elapsed,
            explanation: None,
            weaker: None,
            notes,
            legend: &self.legend,
        };
        self.publish(model, &summary, &output::verdict_text(model, &summary))?;

        // Add the details of a violation, cheapest first.
        let is_illegal = report.verdict() == Verdict::Illegal;
        if is_illegal {
            self.publish_hints(model, &mut summary, &options.budget)?;
        }
        let explanation = match report.first_illegal() {
            Some(partition) if self.wants_explanation() => {
                explain_only(model, operations, &partition.name, failed, &options)?
            }
            _ => None,
        };
        if is_illegal && self.args.explain {
            summary.explanation = explanation.as_ref();
            let text = summary.explanation.map_or(NO_EXPLANATION, |found| &found.text);
            self.publish(model, &summary, &output::indented(text))?;
        }

        if let Some(path) = self.html {
            let page = self.render_page(model, &summary, explanation.as_ref(), &options)?;
            self.publish_page(model, &summary, path, page)?;
        }
        self.finish(model, &summary)
    }

    /// Publishes what hints at the cause of a violation: which weaker guarantees still hold, and
    /// whether the user may have forgotten `--init`.
    fn publish_hints<M: Model<Input: Clone, Output: Clone> + Clone>(
        &self,
        model: &FileModel<'_, M>,
        summary: &mut Summary<'_, M::Input, M::Output>,
        budget: &Budget<'_>,
    ) -> Result<()> {
        let weaker = weaker::check(model, &summary.history.operations, budget)?;
        summary.weaker = Some(weaker);
        self.publish(model, summary, &output::indented(&weaker.text()))?;

        if self.args.settings.init.is_none() {
            let hint = initial::hint(model, summary.model, summary.history, summary.report);
            self.publish(model, summary, &output::indented(&hint.unwrap_or_default()))?;
        }
        Ok(())
    }

    /// Writes the HTML page to `path`, and tells the user.
    fn publish_page<M: Model>(
        &self,
        model: &M,
        summary: &Summary<'_, M::Input, M::Output>,
        path: &Path,
        page: String,
    ) -> Result<()> {
        std::fs::write(path, page).with_context(|| format!("cannot write {}", path.display()))?;
        let message = format!("{}: wrote {}", self.file.display(), path.display());
        Ok(self.publish(model, summary, &format!("{}\n", one_line(&message)))?)
    }

    /// Prints the complete JSON object, if one was requested, and returns the file's exit status.
    fn finish<M: Model>(
        &self,
        model: &M,
        summary: &Summary<'_, M::Input, M::Output>,
    ) -> Result<Exit> {
        let exit = if self.args.show { Exit::Passed } else { self.exit_so_far(summary.report) };
        let json =
            if self.args.json { output::json::results(model, summary) } else { String::new() };
        self.watchdog.print(&json, exit)?;
        Ok(exit)
    }

    /// Publishes a new result, which `text` describes and `summary` includes.
    ///
    /// Text is printed immediately. JSON must be a single object, so it is only stored here, and
    /// printed at the end or when the watchdog stops the process.
    fn publish<M: Model>(
        &self,
        model: &M,
        summary: &Summary<'_, M::Input, M::Output>,
        text: &str,
    ) -> std::io::Result<()> {
        let exit = self.exit_so_far(summary.report);
        if self.args.json {
            self.watchdog.defer(output::json::results(model, summary), exit);
            Ok(())
        } else {
            self.watchdog.print(text, exit)
        }
    }

    /// The exit status if nothing but the verdict gets done.
    fn exit_so_far(&self, report: &Report) -> Exit {
        if self.args.show {
            // This command succeeds only once the page has been written.
            return Exit::Inconclusive;
        }
        match report.verdict() {
            Verdict::Ok => Exit::Passed,
            Verdict::Illegal => Exit::Failed,
            Verdict::Unknown => Exit::Inconclusive,
        }
    }

    /// Translates the command line into options for the checker, which polls `stop`.
    fn options<'a>(&self, stop: &'a (dyn Fn() -> bool + Sync)) -> Options<'a> {
        let settings = &self.args.settings;
        let cores = || std::thread::available_parallelism().map_or(1, |cores| cores.get());
        // The search gets three quarters of the memory. It thus stops before the watchdog would
        // kill the process, so that the other partitions and files still get their verdicts.
        let memory = settings.memory.map(|memory| memory / 4 * 3);
        let budget = Budget { steps: settings.steps, memory, stop: Some(stop) };
        Options { threads: settings.threads.unwrap_or_else(cores), budget, ..Options::default() }
    }

    /// Checks the history, and measures how long that takes.
    #[expect(clippy::disallowed_methods, reason = "a command says how long it took")]
    fn timed_check<M: Model>(
        &self,
        model: &M,
        history: &History<M::Input, M::Output>,
        options: &Options<'_>,
    ) -> Result<(Report, Duration)> {
        // The JSON output has a verdict for every partition, even after one has proved illegal.
        let check = if self.args.json { check_partitions } else { check_operations };
        let begin = Instant::now();
        let checked = check(model, &history.operations, options);
        let elapsed = begin.elapsed();
        self.progress.clear();
        Ok((checked.map_err(|error| with_line(error, &history.lines))?, elapsed))
    }

    /// Rejects a history without answers, which would pass although nothing was tested.
    fn refuse_empty<I, O>(&self, operations: &[Operation<I, O>]) -> Result<()> {
        if self.args.settings.allow_empty {
            return Ok(());
        }
        if operations.is_empty() {
            bail!("nothing to check: no operation happened; --allow-empty accepts that");
        }
        if !self.args.show && operations.iter().all(|operation| operation.returned.is_none()) {
            bail!(
                "nothing to check: none of {} operations was answered; --allow-empty accepts it",
                operations.len()
            );
        }
        Ok(())
    }

    /// Renders the history as an HTML page. To draw linearizations, this checks the history again
    /// and records them. If that second check runs out of budget, the page has none.
    fn render_page<M: Model>(
        &self,
        model: &M,
        summary: &Summary<'_, M::Input, M::Output>,
        explanation: Option<&Explanation>,
        options: &Options<'_>,
    ) -> Result<String> {
        let Summary { history, report, notes, .. } = *summary;
        let with_orders = check_operations_verbose(model, &history.operations, options)?;
        let report = if with_orders.verdict() == report.verdict() { &with_orders } else { report };

        // A client that goes on under a new number after a timeout keeps its name.
        let name_of = |client| {
            let name = notes.name_of(notes.client_of(client))?;
            Some(name.trim_matches('"').to_owned())
        };

        let mut text = String::new();
        for line in explanation.iter().flat_map(|found| found.text.lines()) {
            text += &with_client_name(line, &name_of).unwrap_or_else(|| line.to_owned());
            text.push('\n');
        }
        if let Some(weaker) = summary.weaker {
            text += &weaker.text();
        }
        for line in summary.legend {
            text += &format!("{}\n", one_line(line));
        }

        let style = PictureOptions {
            title: &self.file.display().to_string(),
            marked: explanation.map(|found| found.operations.as_slice()).unwrap_or_default(),
            text: &text,
            annotations: self.annotations,
        };
        let source = Source { name_of: &name_of, lines: &history.lines };
        Ok(picture_of_file(model, &history.operations, report, &style, &source))
    }
}

/// Rewrites a line of an explanation, such as `[20, 30] client 2: read: 1`, with the name that the
/// client's row has on the page. `None` if the line has no client, or the client has no name.
fn with_client_name(line: &str, name_of: &dyn Fn(i64) -> Option<String>) -> Option<String> {
    let (times, rest) = line.split_once("] client ")?;
    let (number, operation) = rest.split_once(": ")?;
    let name = name_of(number.parse().ok()?)?;
    Some(format!("{times}] client {}: {operation}", one_line(&name)))
}

/// Adds the line of the offending entry to an error. `lines` has the line of each entry.
fn with_line(error: HistoryError, lines: &[u32]) -> anyhow::Error {
    let Some(entry) = error.entry() else { return error.into() };
    anyhow::Error::new(error).context(format!("line {} (entry {entry})", lines[entry]))
}
