//! Formats the results for a history as text. The module [`json`] does the same for `--json`.
//!
//! The checker identifies an operation by its index in the history, whereas the user needs its line
//! in the file. Text from the file passes through [`one_line`] or [`short_line`], which escape
//! control characters, so that it cannot forge a line of the output.

pub(crate) mod json;

use std::io::{ErrorKind, Write};
use std::path::Path;
use std::time::Duration;

use clap::ValueEnum;
use porcupine::details::{Limit, Stuck};
use porcupine::formats::{History, Notes};
use porcupine::{Explanation, Model, Report, Verdict, one_line, short_line};

use crate::arguments::ModelName;
use crate::weaker::Weaker;

/// All results about one history.
pub(crate) struct Summary<'a, I, O> {
    pub(crate) file: &'a Path,
    pub(crate) model: ModelName,
    pub(crate) history: &'a History<I, O>,
    pub(crate) report: &'a Report,
    pub(crate) elapsed: Duration,
    pub(crate) explanation: Option<&'a Explanation>,
    /// The verdicts on weaker guarantees, once they are known for an illegal history.
    pub(crate) weaker: Option<Weaker>,
    pub(crate) notes: &'a Notes,
    /// Lines that map numbers in the output back to names, apart from the numbers of clients.
    pub(crate) legend: &'a [String],
}

/// The name of a model as in `--model`.
fn model_name(model: ModelName) -> String {
    model.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}

/// Prints to standard output. The reader may close it early; the exit status still counts.
pub(crate) fn print(text: &str) -> std::io::Result<()> {
    match std::io::stdout().lock().write_all(text.as_bytes()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// Formats the verdict, the point at which the history fails, and anything in the file that the
/// check ignored.
pub(crate) fn verdict_text<M: Model>(
    model: &M,
    summary: &Summary<'_, M::Input, M::Output>,
) -> String {
    let mut text = headline(summary);
    for partition in summary.report.partitions() {
        let Some(stuck) = partition.stuck else { continue };
        let name = short_line(&partition.name);
        let label = if name.is_empty() { String::new() } else { format!("{name}: ") };
        let event = describe_stuck(model, summary.history, stuck);
        text += &format!("  {label}no order up to {event}\n");
    }

    for (client, name) in summary.notes.clients() {
        text += &format!("  client {client} is {}\n", short_line(name));
    }
    for line in summary.legend {
        text += &format!("  {}\n", short_line(line));
    }
    if summary.notes.kinds().next().is_some() {
        text += &format!("  not used: {}\n", one_line(&summary.notes.to_string()));
    }
    text
}

/// A line such as `history.edn: linearizable (40 operations of register, 0.3 ms)`.
fn headline<I, O>(summary: &Summary<'_, I, O>) -> String {
    let Summary { file, history, report, elapsed, .. } = summary;
    let file = file.display().to_string();
    let file = one_line(&file);
    let size = format!(
        "{} operations of {}, {:.1} ms",
        history.operations.len(),
        model_name(summary.model),
        elapsed.as_secs_f64() * 1e3
    );
    let reason = report.limit().map_or(String::new(), |limit| limit.to_string());
    let verdict = match report.verdict() {
        Verdict::Ok => "linearizable",
        Verdict::Unknown => &format!("unknown: {reason}"),
        Verdict::Illegal => "NOT linearizable",
    };
    format!("{file}: {verdict} ({size})\n")
}

/// Indents the details that follow a verdict.
pub(crate) fn indented(text: &str) -> String {
    text.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

/// Formats the result for a file whose check was prevented or cut short by a limit.
pub(crate) fn unknown_text(file: &Path, limit: Limit) -> String {
    format!("{}: unknown: {limit}\n", one_line(&file.display().to_string()))
}

/// Describes the call or return at which the history stops being linearizable.
fn describe_stuck<M: Model>(
    model: &M,
    history: &History<M::Input, M::Output>,
    stuck: Stuck,
) -> String {
    let operation = &history.operations[stuck.operation];
    format!(
        "the {} at {} of client {}'s {} (line {})",
        if stuck.at_return { "return" } else { "call" },
        stuck.time,
        operation.client,
        short_line(&model.describe_operation(&operation.input, operation.output())),
        history.lines[stuck.operation],
    )
}
