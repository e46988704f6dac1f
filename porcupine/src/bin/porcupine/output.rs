//! Formats the results for a history, as text and as JSON.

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
    pub(crate) read: &'a History<I, O>,
    pub(crate) report: &'a Report,
    pub(crate) took: Duration,
    pub(crate) explanation: Option<&'a Explanation>,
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
    let Summary { file, read, report, took, .. } = summary;
    let file = file.display().to_string();
    let file = one_line(&file);
    let size = format!(
        "{} operations of {}, {:.1} ms",
        read.operations.len(),
        model_name(summary.model),
        took.as_secs_f64() * 1e3
    );
    let why = report.limit().map_or(String::new(), |limit| limit.to_string());
    let verdict = match report.verdict() {
        Verdict::Ok => "linearizable",
        Verdict::Unknown => &format!("unknown: {why}"),
        Verdict::Illegal => "NOT linearizable",
    };
    let mut out = format!("{file}: {verdict} ({size})\n");
    for part in report.partitions() {
        if let Some(stuck) = part.stuck {
            let name = short_line(&part.name);
            let name = if name.is_empty() { String::new() } else { format!("{name}: ") };
            let _ = writeln!(out, "  {name}no order up to {}", event(model, read, stuck));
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
pub(crate) fn unknown(file: &Path, limit: Limit, json: bool) -> String {
    let (file, limit) = (file.display().to_string(), limit.to_string());
    if json {
        format!(
            "{}\n",
            json!({ "file": file, "verdict": "unknown", "limit": limit, "partitions": [] })
        )
    } else {
        format!("{}: unknown: {limit}\n", one_line(&file))
    }
}

fn event<M: Model>(model: &M, read: &History<M::Input, M::Output>, stuck: Stuck) -> String {
    let operation = &read.operations[stuck.operation];
    format!(
        "the {} at {} of client {}'s {} (line {})",
        if stuck.at_return { "return" } else { "call" },
        stuck.time,
        operation.client,
        short_line(&model.describe_operation(&operation.input, operation.output())),
        read.lines[stuck.operation],
    )
}

fn verdict_name(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Ok => "linearizable",
        Verdict::Illegal => "not linearizable",
        Verdict::Unknown => "unknown",
    }
}

fn holds(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Ok => "holds",
        Verdict::Illegal => "violated",
        Verdict::Unknown => "unknown",
    }
}

/// The results about a history, as one line of JSON.
pub(crate) fn json<M: Model>(model: &M, summary: &Summary<'_, M::Input, M::Output>) -> String {
    let Summary { file, read, report, took, .. } = summary;
    let partition = |part: &PartitionReport| {
        let stuck = part.stuck.map(|stuck| {
            let operation = &read.operations[stuck.operation];
            let text = model.describe_operation(&operation.input, operation.output());
            json!({
                "line": read.lines[stuck.operation],
                "client": operation.client,
                "time": stuck.time,
                "at_return": stuck.at_return,
                "operation": short_line(&text),
            })
        });
        let limit = part.limit.map(|limit| limit.to_string().into());
        let mut json = json!({
            "name": part.name,
            "verdict": verdict_name(part.verdict),
            "operations": part.operations.len(),
            "steps": part.steps,
        });
        add(&mut json, [("limit", limit), ("stuck", stuck)]);
        json
    };
    let weaker = summary.weaker.map(|weaker| {
        json!({
            "sequential": holds(weaker.sequential),
            "read_your_writes": holds(weaker.read_your_writes),
            "monotonic_reads": holds(weaker.monotonic_reads),
        })
    });
    let explanation = summary.explanation.map(|found| {
        json!({
            "partition": found.partition,
            "lines": found.operations.iter().map(|at| read.lines[*at]).collect::<Vec<_>>(),
            "writers": found.writers.iter().map(|at| read.lines[*at]).collect::<Vec<_>>(),
            "smallest": found.smallest,
            "text": found.text,
        })
    });
    let kinds = summary.notes.kinds();
    let not_used: Vec<Value> = kinds
        .map(|(what, count, line)| json!({ "what": what, "count": count, "line": line }))
        .collect();
    let not_used = (!not_used.is_empty()).then_some(Value::Array(not_used));
    let mut json = json!({
        "file": file.display().to_string(),
        "verdict": verdict_name(report.verdict()),
        "model": model_name(summary.model),
        "operations": read.operations.len(),
        "milliseconds": took.as_secs_f64() * 1e3,
        // The unit of the times.
        "unit": match read.unit {
            Unit::Nanoseconds => "ns",
            Unit::Positions => "positions",
        },
        "partitions": report.partitions().iter().map(partition).collect::<Vec<_>>(),
    });
    add(&mut json, [("weaker", weaker), ("explanation", explanation), ("not_used", not_used)]);
    format!("{json}\n")
}

fn add<const N: usize>(json: &mut Value, fields: [(&str, Option<Value>); N]) {
    for (name, value) in fields {
        if let Some(value) = value {
            json[name] = value;
        }
    }
}

/// The error for a file that cannot be checked, as one line of JSON.
pub(crate) fn error(file: &Path, error: &str) -> String {
    format!("{}\n", json!({ "file": file.display().to_string(), "error": error }))
}
