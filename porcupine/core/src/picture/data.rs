//! The data of a page as JSON, without a JSON library.
//!
//! The data is kept small, because histories are long: operations are arrays, times are relative to
//! the first call, orders refer to their common part with the first one, and long texts are cut.

use std::fmt::Write;

use crate::check::{PartitionReport, Report, Verdict};
use crate::history::Operation;
use crate::model::{Model, Step};
use crate::picture::options::PictureOptions;
use crate::text::one_line;

/// The maximum length of an operation's description, in characters.
const LONG: usize = 160;
const LONG_STATE: usize = 80;
/// The maximum number of orders for one partition.
const ORDERS: usize = 32;

pub(super) fn json<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    report: &Report,
    options: &PictureOptions<'_>,
    name_of: &dyn Fn(i64) -> Option<String>,
) -> String {
    let starts = options.annotations.iter().map(|annotation| annotation.start);
    let base = history.iter().map(|operation| operation.call).chain(starts).min().unwrap_or(0);
    let mut clients: Vec<i64> = history.iter().map(|operation| operation.client).collect();
    clients.sort_unstable();
    clients.dedup();

    let mut out = String::with_capacity(128 * history.len() + 1024);
    out.push_str("{\"title\":");
    string(&mut out, &one_line(options.title), usize::MAX);
    out.push_str(",\"text\":");
    string(&mut out, options.text, 20_000);
    let verdict = word(report.verdict());
    let _ = write!(out, ",\"verdict\":\"{verdict}\",\"base\":\"{base}\",\"clients\":{clients:?}");

    out.push_str(",\"names\":[");
    for (at, client) in clients.iter().enumerate() {
        comma(&mut out, at);
        let name = name_of(*client).unwrap_or_else(|| format!("client {client}"));
        string(&mut out, &one_line(&name), LONG_STATE);
    }

    out.push_str("],\"ops\":[");
    for (at, operation) in history.iter().enumerate() {
        comma(&mut out, at);
        let row = clients.binary_search(&operation.client).unwrap_or(0);
        let _ = write!(out, "[{row},{},", operation.call - base);
        end(&mut out, operation.return_time(), base);
        let text = model.describe_operation(&operation.input, operation.output());
        string(&mut out, &one_line(&text), LONG);
        if let Some(meta) = &operation.meta {
            out.push(',');
            string(&mut out, &one_line(meta), LONG);
        }
        out.push(']');
    }

    out.push_str("],\"parts\":[");
    let mut part_of = vec![0; history.len()];
    for (at, part) in report.partitions().iter().enumerate() {
        for operation in &part.operations {
            part_of[*operation] = at;
        }
        comma(&mut out, at);
        partition(&mut out, model, history, part);
    }
    let _ = write!(out, "],\"part_of\":{part_of:?},\"marked\":{:?}", options.marked);

    out.push_str(",\"notes\":[");
    for (at, note) in options.annotations.iter().enumerate() {
        comma(&mut out, at);
        out.push('[');
        string(&mut out, &note.tag, LONG);
        let _ = write!(out, ",{},", note.start - base);
        end(&mut out, note.end, base);
        for (text, most) in [(&note.text, LONG), (&note.details, 4000), (&note.color, 40)] {
            string(&mut out, text, most);
            out.push(',');
        }
        let _ = write!(out, "{}]", u8::from(note.span));
    }
    out.push_str("]}");
    out
}

fn partition<M: Model>(
    out: &mut String,
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    part: &PartitionReport,
) {
    out.push_str("{\"name\":");
    string(out, &one_line(&part.name), LONG);
    let verdict = word(part.verdict);
    let _ = write!(out, ",\"verdict\":\"{verdict}\",\"count\":{}", part.operations.len());
    if let Some(stuck) = part.stuck {
        let kind = u8::from(stuck.at_return);
        let _ = write!(out, ",\"stuck\":[{},{kind}]", stuck.operation);
    }
    out.push_str(",\"orders\":[");
    let mut first: &[usize] = &[];
    for (at, order) in part.linearizations.iter().take(ORDERS).enumerate() {
        comma(out, at);
        let same = order.iter().zip(first).take_while(|(a, b)| a == b).count();
        let _ = write!(out, "{{\"same\":{same},\"ops\":{:?},\"states\":[", &order[same..]);
        let mut state = model.init();
        for (place, operation) in order.iter().enumerate() {
            let operation = &history[*operation];
            let moved = match model.step(&state, &operation.input, operation.output()) {
                Step::To(after) => {
                    state = after;
                    true
                }
                _ => false,
            };
            if place >= same {
                comma(out, place - same);
                if moved {
                    string(out, &one_line(&model.describe_state(&state)), LONG_STATE);
                } else {
                    out.push('0');
                }
            }
        }
        out.push_str("]}");
        if at == 0 {
            first = order;
        }
    }
    out.push_str("]}");
}

fn word(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Ok => "ok",
        Verdict::Illegal => "illegal",
        Verdict::Unknown => "unknown",
    }
}

fn end(out: &mut String, time: Option<u64>, base: u64) {
    let _ = match time {
        Some(time) => write!(out, "{},", time.saturating_sub(base)),
        None => write!(out, "null,"),
    };
}

fn comma(out: &mut String, at: usize) {
    if at > 0 {
        out.push(',');
    }
}

/// A string literal that is safe inside a script element, cut to `most` characters.
fn string(out: &mut String, text: &str, most: usize) {
    out.push('"');
    for (at, c) in text.chars().enumerate() {
        if at == most {
            let _ = write!(out, "… ({} more)", text.chars().count() - most);
            break;
        }
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            // A literal </script> or <!-- would end the script.
            '<' => out.push_str("\\u003c"),
            '\u{2028}' | '\u{2029}' | '\0'..='\u{1f}' | '\u{7f}' => {
                let _ = write!(out, "\\u{:04x}", u32::from(c));
            }
            c => out.push(c),
        }
    }
    out.push('"');
}
