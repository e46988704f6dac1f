//! Formats the results for a history, as text and as JSON.
//!
//! The checker identifies an operation by its index in the history, whereas the user needs its line
//! in the file. Text from the file passes through [`one_line`] or [`short_line`], which escape
//! control characters, so that it cannot forge a line of the output.

use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

use clap::ValueEnum;
use porcupine::formats::{History, Notes, Unit};
use porcupine::{
    Explanation, Limit, Model, PartitionReport, Report, Stuck, Verdict, one_line, short_line,
};
use serde_json::{Value, json};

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
    use std::io::{ErrorKind, Write};
    match std::io::stdout().lock().write_all(text.as_bytes()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// Formats the verdict, the point at which the history fails, and anything in the file that the
/// check ignored.
pub(crate) fn verdict<M: Model>(model: &M, summary: &Summary<'_, M::Input, M::Output>) -> String {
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
    let mut out = format!("{file}: {verdict} ({size})\n");

    for partition in report.partitions() {
        if let Some(stuck) = partition.stuck {
            let name = short_line(&partition.name);
            let name = if name.is_empty() { String::new() } else { format!("{name}: ") };
            let _ =
                writeln!(out, "  {name}no order up to {}", describe_stuck(model, history, stuck));
        }
    }

    for (client, name) in summary.notes.clients() {
        let _ = writeln!(out, "  client {client} is {}", short_line(name));
    }
    for line in summary.legend {
        let _ = writeln!(out, "  {}", short_line(line));
    }
    if summary.notes.kinds().next().is_some() {
        let _ = writeln!(out, "  not used: {}", one_line(&summary.notes.to_string()));
    }
    out
}

/// Indents the details that follow a verdict.
pub(crate) fn indented(text: &str) -> String {
    text.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

/// Formats the result for a file whose check was prevented or cut short by a limit.
pub(crate) fn unknown_text(file: &Path, limit: Limit) -> String {
    format!("{}: unknown: {limit}\n", one_line(&file.display().to_string()))
}

/// Like [`unknown_text`], as one line of JSON.
pub(crate) fn unknown_json(file: &Path, limit: Limit) -> String {
    let json = json!({
        "file": file.display().to_string(),
        "verdict": "unknown",
        "limit": limit.to_string(),
        "partitions": [],
    });
    format!("{json}\n")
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

fn verdict_name(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Ok => "linearizable",
        Verdict::Illegal => "not linearizable",
        Verdict::Unknown => "unknown",
    }
}

fn guarantee_status(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Ok => "holds",
        Verdict::Illegal => "violated",
        Verdict::Unknown => "unknown",
    }
}

/// The results about a history, as one line of JSON.
pub(crate) fn json<M: Model>(model: &M, summary: &Summary<'_, M::Input, M::Output>) -> String {
    let Summary { file, history, report, elapsed, .. } = summary;
    let partitions: Vec<Value> = report
        .partitions()
        .iter()
        .map(|partition| partition_json(model, history, partition))
        .collect();
    let time_unit = match history.unit {
        Unit::Nanoseconds => "ns",
        Unit::Positions => "positions",
    };
    let mut json = json!({
        "file": file.display().to_string(),
        "verdict": verdict_name(report.verdict()),
        "model": model_name(summary.model),
        "operations": history.operations.len(),
        "milliseconds": elapsed.as_secs_f64() * 1e3,
        "unit": time_unit,
        "partitions": partitions,
    });

    if let Some(weaker) = summary.weaker {
        json["weaker"] = json!({
            "sequential": guarantee_status(weaker.sequential),
            "read_your_writes": guarantee_status(weaker.read_your_writes),
            "monotonic_reads": guarantee_status(weaker.monotonic_reads),
        });
    }
    if let Some(explanation) = summary.explanation {
        json["explanation"] = explanation_json(explanation, &history.lines);
    }

    let not_used: Vec<Value> = summary
        .notes
        .kinds()
        .map(|(what, count, line)| json!({ "what": what, "count": count, "line": line }))
        .collect();
    if !not_used.is_empty() {
        json["not_used"] = not_used.into();
    }
    format!("{json}\n")
}

fn partition_json<M: Model>(
    model: &M,
    history: &History<M::Input, M::Output>,
    partition: &PartitionReport,
) -> Value {
    let mut json = json!({
        "name": partition.name,
        "verdict": verdict_name(partition.verdict),
        "operations": partition.operations.len(),
        "steps": partition.steps,
    });

    if let Some(limit) = partition.limit {
        json["limit"] = limit.to_string().into();
    }
    if let Some(stuck) = partition.stuck {
        let operation = &history.operations[stuck.operation];
        let text = model.describe_operation(&operation.input, operation.output());
        json["stuck"] = json!({
            "line": history.lines[stuck.operation],
            "client": operation.client,
            "time": stuck.time,
            "at_return": stuck.at_return,
            "operation": short_line(&text),
        });
    }
    json
}

fn explanation_json(explanation: &Explanation, lines: &[u32]) -> Value {
    let lines_of =
        |entries: &[usize]| entries.iter().map(|entry| lines[*entry]).collect::<Vec<_>>();
    json!({
        "partition": explanation.partition,
        "lines": lines_of(&explanation.operations),
        "writers": lines_of(&explanation.writers),
        "smallest": explanation.smallest,
        "text": explanation.text,
    })
}

/// The error for a file that cannot be checked, as one line of JSON.
pub(crate) fn error(file: &Path, error: &str) -> String {
    format!("{}\n", json!({ "file": file.display().to_string(), "error": error }))
}
