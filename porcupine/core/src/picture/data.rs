//! The data of a page as JSON, without a JSON library.
//!
//! The data is kept small, because histories are long: operations are arrays, times are relative to
//! the first call, orders refer to their common part with the first one, and long texts are cut.
//! The script in `page.html` reads this format:
//!
//! ```text
//! title, text, verdict
//! base       the time of the first call or annotation, as a string, since it may exceed 2^53
//! clients    the client of each row; `names` has their labels
//! ops        [row, call, return or null, description, optional note]
//! parts      {name, verdict, count, optional stuck: [operation, at return], orders}
//! part_of    the partition of each operation
//! marked     the operations to highlight
//! notes      [tag, start, end or null, text, details, colour, spans all rows]
//! ```

use std::fmt::{self, Write};

use crate::check::{PartitionReport, Report, Verdict};
use crate::model::{Model, OperationOf, Step};
use crate::picture::options::{Annotation, PictureOptions};
use crate::text::one_line;

// The lengths, in characters, beyond which texts are cut.
const MAX_TEXT: usize = 20_000;
const MAX_DETAILS: usize = 4000;
const MAX_DESCRIPTION: usize = 160;
const MAX_LABEL: usize = 80;
const MAX_COLOR: usize = 40;

/// The maximum number of orders for one partition.
const MAX_ORDERS: usize = 32;
/// An estimate of the JSON for one operation, by which the buffer is allocated.
const BYTES_PER_OPERATION: usize = 128;

/// Returns the data for the page of a history. `name_of` gives the name of a client, if it has one.
pub(super) fn json<M: Model>(
    model: &M,
    history: &[OperationOf<M>],
    report: &Report,
    options: &PictureOptions<'_>,
    name_of: &dyn Fn(i64) -> Option<String>,
) -> String {
    let starts = options.annotations.iter().map(|annotation| annotation.start);
    let base = history.iter().map(|operation| operation.call).chain(starts).min().unwrap_or(0);
    let mut clients: Vec<i64> = history.iter().map(|operation| operation.client).collect();
    clients.sort_unstable();
    clients.dedup();

    let mut out = String::with_capacity(BYTES_PER_OPERATION * history.len());
    let page = Page { model, history, base, clients };
    page.write(&mut out, report, options, name_of).expect("writing to a String cannot fail");
    out
}

/// A history, with the origin of its time axis and its rows.
struct Page<'a, M: Model> {
    model: &'a M,
    history: &'a [OperationOf<M>],
    /// The time to which all others are relative.
    base: u64,
    /// The client of each row, sorted.
    clients: Vec<i64>,
}

impl<M: Model> Page<'_, M> {
    fn write(
        &self,
        out: &mut String,
        report: &Report,
        options: &PictureOptions<'_>,
        name_of: &dyn Fn(i64) -> Option<String>,
    ) -> fmt::Result {
        out.push_str(r#"{"title":"#);
        write_string(out, &one_line(options.title), usize::MAX)?;
        out.push_str(r#","text":"#);
        write_string(out, options.text, MAX_TEXT)?;
        write!(out, r#","verdict":"{}","base":"{}""#, verdict_name(report.verdict()), self.base)?;

        write!(out, r#","clients":{:?},"names":"#, self.clients)?;
        write_array(out, &self.clients, |out, client| {
            let name = name_of(*client).unwrap_or_else(|| format!("client {client}"));
            write_string(out, &one_line(&name), MAX_LABEL)
        })?;

        out.push_str(r#","ops":"#);
        write_array(out, self.history, |out, operation| self.write_operation(out, operation))?;
        out.push_str(r#","parts":"#);
        write_array(out, report.partitions(), |out, part| self.write_partition(out, part))?;

        let mut partition_of = vec![0; self.history.len()];
        for (index, partition) in report.partitions().iter().enumerate() {
            for operation in &partition.operations {
                partition_of[*operation] = index;
            }
        }
        write!(out, r#","part_of":{partition_of:?},"marked":{:?}"#, options.marked)?;

        out.push_str(r#","notes":"#);
        write_array(out, options.annotations, |out, note| self.write_annotation(out, note))?;
        out.write_char('}')
    }

    fn write_operation(&self, out: &mut String, operation: &OperationOf<M>) -> fmt::Result {
        let row = self.clients.binary_search(&operation.client).unwrap_or(0);
        write!(out, "[{row}")?;
        self.write_times(out, operation.call, operation.return_time())?;

        let description = self.model.describe_operation(&operation.input, operation.output());
        write_string(out, &one_line(&description), MAX_DESCRIPTION)?;
        if let Some(meta) = &operation.meta {
            out.push(',');
            write_string(out, &one_line(meta), MAX_DESCRIPTION)?;
        }
        out.write_char(']')
    }

    fn write_annotation(&self, out: &mut String, annotation: &Annotation) -> fmt::Result {
        let Annotation { tag, start, end, span, text, details, color } = annotation;
        out.push('[');
        write_string(out, tag, MAX_DESCRIPTION)?;
        self.write_times(out, *start, *end)?;
        for (text, limit) in [(text, MAX_DESCRIPTION), (details, MAX_DETAILS), (color, MAX_COLOR)] {
            write_string(out, text, limit)?;
            out.push(',');
        }
        write!(out, "{}]", u8::from(*span))
    }

    /// Writes two times in the middle of an array, with the commas on both sides.
    fn write_times(&self, out: &mut String, start: u64, end: Option<u64>) -> fmt::Result {
        let start = start - self.base;
        match end {
            Some(end) => write!(out, ",{start},{},", end.saturating_sub(self.base)),
            None => write!(out, ",{start},null,"),
        }
    }

    fn write_partition(&self, out: &mut String, partition: &PartitionReport) -> fmt::Result {
        out.push_str(r#"{"name":"#);
        write_string(out, &one_line(&partition.name), MAX_DESCRIPTION)?;
        let verdict = verdict_name(partition.verdict);
        write!(out, r#","verdict":"{verdict}","count":{}"#, partition.operations.len())?;
        if let Some(stuck) = partition.stuck {
            write!(out, r#","stuck":[{},{}]"#, stuck.operation, u8::from(stuck.at_return))?;
        }

        out.push_str(r#","orders":"#);
        let orders = &partition.linearizations;
        write_array(out, orders.iter().take(MAX_ORDERS).enumerate(), |out, (index, order)| {
            let common_prefix = order.iter().zip(&orders[0]).take_while(|(a, b)| a == b);
            let shared_len = if index == 0 { 0 } else { common_prefix.count() };
            self.write_order(out, order, shared_len)
        })?;
        out.write_char('}')
    }

    /// Writes an order, without the `shared_len` operations with which the first order begins too.
    /// Each operation comes with the state after it, or with 0 if that is unchanged.
    fn write_order(&self, out: &mut String, order: &[usize], shared_len: usize) -> fmt::Result {
        let (shared, own) = order.split_at(shared_len);
        let mut state = self.model.init();
        for entry in shared {
            if let Step::To(next_state) = self.step(&state, *entry) {
                state = next_state;
            }
        }

        write!(out, r#"{{"same":{shared_len},"ops":{own:?},"states":"#)?;
        write_array(out, own, |out, entry| {
            let Step::To(next_state) = self.step(&state, *entry) else {
                return out.write_char('0');
            };
            state = next_state;
            write_string(out, &one_line(&self.model.describe_state(&state)), MAX_LABEL)
        })?;
        out.write_char('}')
    }

    fn step(&self, state: &M::State, entry: usize) -> Step<M::State> {
        let operation = &self.history[entry];
        self.model.step(state, &operation.input, operation.output())
    }
}

fn verdict_name(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Ok => "ok",
        Verdict::Illegal => "illegal",
        Verdict::Unknown => "unknown",
    }
}

fn write_array<T>(
    out: &mut String,
    items: impl IntoIterator<Item = T>,
    mut write_item: impl FnMut(&mut String, T) -> fmt::Result,
) -> fmt::Result {
    out.push('[');
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        write_item(out, item)?;
    }
    out.write_char(']')
}

/// Writes a string literal that is safe inside a script element, cut to `max_chars` characters.
fn write_string(out: &mut String, text: &str, max_chars: usize) -> fmt::Result {
    out.push('"');
    for (index, character) in text.chars().enumerate() {
        if index == max_chars {
            write!(out, "… ({} more)", text.chars().count() - max_chars)?;
            break;
        }
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            // A literal </script> or <!-- would end the script.
            '<' => out.push_str("\\u003c"),
            '\u{2028}' | '\u{2029}' | '\0'..='\u{1f}' | '\u{7f}' => {
                write!(out, "\\u{:04x}", u32::from(character))?;
            }
            character => out.push(character),
        }
    }
    out.write_char('"')
}
