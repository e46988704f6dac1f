//! The output of `--json`, which is one object on one line for each file.
//!
//! A file gets its [`results`] if it was checked, [`unknown`] if a limit prevented that, and an
//! [`error`] if it is invalid. Operations are identified by their lines in the file.

use std::path::Path;

use porcupine::details::{Limit, PartitionReport};
use porcupine::formats::{History, Unit};
use porcupine::{Explanation, Model, Verdict, short_line};
use serde_json::{Value, json};

use super::{Summary, model_name};

/// The results about a history, as one line of JSON.
pub(crate) fn results<M: Model>(model: &M, summary: &Summary<'_, M::Input, M::Output>) -> String {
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

/// The verdict on one independent part of the history, such as a key. For an illegal one, `stuck`
/// is the call or return at which it stops being linearizable.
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

/// An explanation refers to operations by index, which `lines` translates.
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

/// The result for a file whose check was prevented or cut short by a limit.
pub(crate) fn unknown(file: &Path, limit: Limit) -> String {
    let json = json!({
        "file": file.display().to_string(),
        "verdict": "unknown",
        "limit": limit.to_string(),
        "partitions": [],
    });
    format!("{json}\n")
}

/// The error for a file that cannot be checked, as one line of JSON.
pub(crate) fn error(file: &Path, error: &str) -> String {
    format!("{}\n", json!({ "file": file.display().to_string(), "error": error }))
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
