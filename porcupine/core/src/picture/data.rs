//! Converts a history and its report into the JSON that the HTML page displays.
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
//! whole      [operation, description, note], if `ops` has shortened either: see `whole_texts`
//! lines      the line of each operation in its file, or none
//! parts      {name, verdict, count, optional stuck: [operation, at return], orders}
//!   orders   {same: operations shared with the first order, ops: the rest, states: after each}
//! part_of    the partition of each operation
//! marked     the operations to highlight
//! notes      [tag, start, end or null, text, details, colour, spans all rows]
//! ```

use std::collections::BTreeSet;
use std::fmt::{self, Write};

use crate::check::{PartitionReport, Report, Verdict};
use crate::model::{Model, OperationOf, Step};
use crate::picture::json::{Array, Object, write_array, write_integers, write_line, write_string};
use crate::picture::options::{Annotation, PictureOptions, Source};
use crate::picture::whole_texts::{MAX_WHOLE_BYTES, by_relevance};
use crate::text::one_line;

// The lengths, in characters, beyond which texts are cut.
const MAX_TEXT: usize = 20_000;
const MAX_DETAILS: usize = 4000;
const MAX_DESCRIPTION: usize = 160;
const MAX_LABEL: usize = 80;
const MAX_COLOR: usize = 40;

/// The states of a page share this many characters equally, but each gets at least [`MAX_LABEL`].
const CHARS_OF_ALL_STATES: usize = 2_000_000;

/// In a description, the name of the partition is cut to this many characters, which leaves room
/// for the values. The page shows the whole name above the partition's lanes.
const MAX_NAME_IN_DESCRIPTION: usize = 16;

/// The maximum number of orders for one partition.
const MAX_ORDERS: usize = 32;
/// Takes the place of a state if an operation has not changed it.
const UNCHANGED_STATE: &str = "0";
/// An estimate of the JSON for one operation, by which the buffer is allocated.
const BYTES_PER_OPERATION: usize = 128;

/// Returns the data for the page of a history.
pub(super) fn json<M: Model>(
    model: &M,
    history: &[OperationOf<M>],
    report: &Report,
    options: &PictureOptions<'_>,
    source: &Source<'_>,
) -> String {
    let starts = options.annotations.iter().map(|annotation| annotation.start);
    let base = history.iter().map(|operation| operation.call).chain(starts).min().unwrap_or(0);
    let mut clients: Vec<i64> = history.iter().map(|operation| operation.client).collect();
    clients.sort_unstable();
    clients.dedup();

    let orders = report.partitions().iter().flat_map(|partition| &partition.linearizations);
    let states: usize = orders.map(Vec::len).sum();
    let max_state_chars = MAX_LABEL.max(CHARS_OF_ALL_STATES / states.max(1));

    let mut out = String::with_capacity(BYTES_PER_OPERATION * history.len());
    let page = Page { model, history, report, options, source, base, clients, max_state_chars };
    page.write(&mut out).expect("writing to a String cannot fail");
    out
}

/// Everything that a page shows.
struct Page<'a, M: Model> {
    model: &'a M,
    history: &'a [OperationOf<M>],
    report: &'a Report,
    options: &'a PictureOptions<'a>,
    source: &'a Source<'a>,
    /// The time to which all others are relative.
    base: u64,
    /// The client of each row, sorted.
    clients: Vec<i64>,
    /// The length beyond which the description of a state is cut.
    max_state_chars: usize,
}

impl<M: Model> Page<'_, M> {
    fn write(&self, out: &mut String) -> fmt::Result {
        let Page { history, report, options, clients, .. } = self;
        let mut page = Object::begin(out);
        write_line(page.field("title"), options.title, usize::MAX)?;
        write_string(page.field("text"), options.text, MAX_TEXT)?;
        write!(page.field("verdict"), r#""{}""#, verdict_name(report.verdict()))?;
        write!(page.field("base"), r#""{}""#, self.base)?;

        write_integers(page.field("clients"), clients)?;
        write_array(page.field("names"), clients, |out, client| self.write_name(out, *client))?;
        write_array(page.field("ops"), *history, |out, operation| {
            self.write_operation(out, operation)
        })?;
        self.write_whole_texts(page.field("whole"))?;
        write_integers(page.field("lines"), self.source.lines)?;

        write_array(page.field("parts"), report.partitions(), |out, partition| {
            self.write_partition(out, partition)
        })?;
        write_integers(page.field("part_of"), &self.partition_indexes())?;

        write_integers(page.field("marked"), options.marked)?;
        write_array(page.field("notes"), options.annotations, |out, annotation| {
            self.write_annotation(out, annotation)
        })?;
        page.end()
    }

    /// For each operation, the index of its partition in the report.
    fn partition_indexes(&self) -> Vec<usize> {
        let mut indexes = vec![0; self.history.len()];
        for (index, partition) in self.report.partitions().iter().enumerate() {
            for operation in &partition.operations {
                indexes[*operation] = index;
            }
        }
        indexes
    }

    fn write_name(&self, out: &mut String, client: i64) -> fmt::Result {
        let name = (self.source.name_of)(client).unwrap_or_else(|| format!("client {client}"));
        write_line(out, &name, MAX_LABEL)
    }

    fn write_operation(&self, out: &mut String, operation: &OperationOf<M>) -> fmt::Result {
        let row = self.clients.binary_search(&operation.client).unwrap_or(0);

        let mut array = Array::begin(out);
        write!(array.item(), "{row}")?;
        self.write_time(array.item(), Some(operation.call))?;
        self.write_time(array.item(), operation.return_time())?;
        write_line(array.item(), &self.describe(operation), MAX_DESCRIPTION)?;
        if let Some(meta) = &operation.meta {
            write_line(array.item(), meta, MAX_DESCRIPTION)?;
        }
        array.end()
    }

    /// Writes the texts that [`Page::write_operation`] has shortened. Those of a violation are
    /// always written, and the others for as long as [`MAX_WHOLE_BYTES`] allows.
    fn write_whole_texts(&self, out: &mut String) -> fmt::Result {
        let Page { history, report, options, .. } = self;
        let stuck = report.partitions().iter().filter_map(|partition| partition.stuck);
        let marked = options.marked.iter().copied().filter(|entry| *entry < history.len());
        let essential: BTreeSet<usize> = marked.chain(stuck.map(|stuck| stuck.operation)).collect();

        let mut array = Array::begin(out);
        for entry in &essential {
            self.write_whole_text(&mut array, *entry)?;
        }
        let mut bytes = 0;
        for entry in by_relevance(history, report, options.marked) {
            if bytes >= MAX_WHOLE_BYTES {
                break;
            }
            if !essential.contains(&entry) {
                bytes += self.write_whole_text(&mut array, entry)?;
            }
        }
        array.end()
    }

    /// Adds the texts of an operation if they were shortened, and returns the bytes that they take.
    fn write_whole_text(&self, array: &mut Array<'_>, entry: usize) -> Result<usize, fmt::Error> {
        let operation = &self.history[entry];
        let description = self.model.describe_operation(&operation.input, operation.output());
        let meta = operation.meta.as_deref().unwrap_or_default();
        let is_long = |text: &str| one_line(text).chars().count() > MAX_DESCRIPTION;
        if !is_long(&description) && !is_long(meta) && description == self.describe(operation) {
            return Ok(0);
        }

        let mut row = Array::begin(array.item());
        write!(row.item(), "{entry}")?;
        write_line(row.item(), &description, usize::MAX)?;
        write_line(row.item(), meta, usize::MAX)?;
        row.end()?;
        Ok(description.len() + meta.len())
    }

    /// The model's description of an operation, in which a long key is abbreviated.
    fn describe(&self, operation: &OperationOf<M>) -> String {
        let description = self.model.describe_operation(&operation.input, operation.output());
        let name = self.model.partition(&operation.input);
        let length = name.chars().count();
        if length <= MAX_NAME_IN_DESCRIPTION {
            return description;
        }

        let kept = MAX_NAME_IN_DESCRIPTION / 2;
        let head: String = name.chars().take(kept).collect();
        let tail: String = name.chars().skip(length - kept + 1).collect();
        description.replacen(&*name, &format!("{head}…{tail}"), 1)
    }

    fn write_annotation(&self, out: &mut String, annotation: &Annotation) -> fmt::Result {
        let mut array = Array::begin(out);
        write_string(array.item(), &annotation.tag, MAX_DESCRIPTION)?;
        self.write_time(array.item(), Some(annotation.start))?;
        self.write_time(array.item(), annotation.end)?;
        write_string(array.item(), &annotation.text, MAX_DESCRIPTION)?;
        write_string(array.item(), &annotation.details, MAX_DETAILS)?;
        write_string(array.item(), &annotation.color, MAX_COLOR)?;
        write!(array.item(), "{}", u8::from(annotation.span))?;
        array.end()
    }

    /// Writes a time relative to [`Page::base`].
    fn write_time(&self, out: &mut String, time: Option<u64>) -> fmt::Result {
        match time {
            Some(time) => write!(out, "{}", time.saturating_sub(self.base)),
            None => out.write_str("null"),
        }
    }

    fn write_partition(&self, out: &mut String, partition: &PartitionReport) -> fmt::Result {
        let mut object = Object::begin(out);
        write_line(object.field("name"), &partition.name, usize::MAX)?;
        write!(object.field("verdict"), r#""{}""#, verdict_name(partition.verdict))?;
        write!(object.field("count"), "{}", partition.operations.len())?;
        if let Some(stuck) = partition.stuck {
            write!(object.field("stuck"), "[{},{}]", stuck.operation, u8::from(stuck.at_return))?;
        }
        self.write_orders(object.field("orders"), &partition.linearizations)?;
        object.end()
    }

    /// Writes the first order in full, and each other one from where it departs from the first.
    fn write_orders(&self, out: &mut String, orders: &[Vec<usize>]) -> fmt::Result {
        write_array(out, orders.iter().take(MAX_ORDERS).enumerate(), |out, (index, order)| {
            let common_prefix = order.iter().zip(&orders[0]).take_while(|(a, b)| a == b);
            let shared_len = if index == 0 { 0 } else { common_prefix.count() };
            self.write_order(out, order, shared_len)
        })
    }

    /// Writes an order, without the `shared_len` operations with which the first order begins too.
    fn write_order(&self, out: &mut String, order: &[usize], shared_len: usize) -> fmt::Result {
        let (shared, own) = order.split_at(shared_len);
        let mut state = self.model.init();
        for entry in shared {
            if let Step::To(next_state) = self.step(&state, *entry) {
                state = next_state;
            }
        }

        let mut object = Object::begin(out);
        write!(object.field("same"), "{shared_len}")?;
        write_integers(object.field("ops"), own)?;
        self.write_states(object.field("states"), state, own)?;
        object.end()
    }

    /// Replays `order` from `state`, and writes the state after each operation.
    fn write_states(&self, out: &mut String, mut state: M::State, order: &[usize]) -> fmt::Result {
        let mut array = Array::begin(out);
        for entry in order {
            if let Step::To(next_state) = self.step(&state, *entry) {
                state = next_state;
                write_line(array.item(), &self.model.describe_state(&state), self.max_state_chars)?;
            } else {
                array.item().push_str(UNCHANGED_STATE);
            }
        }
        array.end()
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
