//! Cuts a long run down to the part around its failure that fits on a page.
//!
//! Each item of the timeline costs an estimated number of bytes. The window starts empty at the
//! focus, and takes in its neighbours until the budget is spent. What came before a failure matters
//! more than what follows, so it grows twice as fast into the past:
//!
//! ```text
//! items    a b c d e f g h │ i j k l        with a budget of six items
//! window           e f g h │ i j
//!                        focus
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::rows::Window;
use crate::time::Nanos;
use crate::timeline::{Lane, MarkerKind, Sample, Timeline};

// The approximate sizes of rows in JSON.
const SAMPLE_BYTES: usize = 20;
/// A state, a marker or a stall.
const EVENT_BYTES: usize = 45;
const OPERATION_BYTES: usize = 80;
const LOG_LINE_BYTES: usize = 110;
/// A call without its texts.
const CALL_BYTES: usize = 50;
/// The least that is charged for a call, including its texts.
const MIN_CALL_BYTES: usize = 110;
/// A change of a Raft log, without its entries.
const LOG_CHANGE_BYTES: usize = 25;
/// Each entry in such a change.
const ENTRY_REFERENCE_BYTES: usize = 6;
/// The definition of an entry, without its command.
const NEW_ENTRY_BYTES: usize = 12;

/// The window takes this many earlier items for each later one.
const EARLIER_PER_LATER: usize = 2;

/// The space that an item of the timeline needs on the page.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    time: Nanos,
    bytes: usize,
}

/// Removes what does not fit into `max_bytes` around the time `focus`. Returns the part that is
/// left, or `None` if everything fits. The logs stay whole, because `entries.rs` needs their past.
pub(super) fn cut_to_fit(
    timeline: &mut Timeline,
    focus: Nanos,
    max_bytes: usize,
) -> Option<Window> {
    let mut costs = estimate_costs(timeline);
    if costs.iter().map(|cost| cost.bytes).sum::<usize>() <= max_bytes {
        return None;
    }

    costs.sort_unstable();
    let window = grow_window(&costs, focus, max_bytes);
    retain_span(timeline, &(window.start..=window.end));
    Some(window)
}

/// The cost of each item, in no particular order.
fn estimate_costs(timeline: &Timeline) -> Vec<Cost> {
    let cost = |time, bytes| Cost { time, bytes };
    let samples = timeline.applied_indexes.iter().chain(&timeline.applied_counts);

    let mut costs: Vec<Cost> = samples.map(|sample| cost(sample.time, SAMPLE_BYTES)).collect();
    costs.extend(timeline.states.iter().map(|state| cost(state.time, EVENT_BYTES)));
    costs.extend(timeline.markers.iter().map(|marker| cost(marker.time, EVENT_BYTES)));
    costs.extend(timeline.stalls.iter().map(|stall| cost(stall.start, EVENT_BYTES)));
    costs.extend(timeline.log_lines.iter().map(|line| cost(line.time, LOG_LINE_BYTES)));
    costs.extend(timeline.operations.iter().map(|op| cost(op.called, OPERATION_BYTES)));

    for call in &timeline.calls {
        let texts = call.request.into_iter().chain(call.reply);
        let text_bytes: usize = texts.map(|text| timeline.texts[text].len()).sum();
        costs.push(cost(call.sent, (CALL_BYTES + text_bytes).max(MIN_CALL_BYTES)));
    }

    add_costs_of_logs(timeline, &mut costs);
    costs
}

/// Adds the cost of each change of a Raft log. The page stores an entry only once, so its command
/// is charged to the first change that has it.
fn add_costs_of_logs(timeline: &Timeline, costs: &mut Vec<Cost>) {
    let mut newest_entry = None;
    for change in &timeline.logs.changes {
        let mut bytes = LOG_CHANGE_BYTES + ENTRY_REFERENCE_BYTES * change.suffix.entries.len();
        for &entry in &change.suffix.entries {
            // Entries get their ids in the order of their first appearance.
            let is_new = newest_entry.is_none_or(|newest| entry > newest);
            if is_new {
                newest_entry = Some(entry);
                bytes += NEW_ENTRY_BYTES + timeline.logs[entry].command.len();
            }
        }
        costs.push(Cost { time: change.time, bytes });
    }
}

/// Grows a window from `focus` until neither neighbour fits. `costs` must be sorted, and not empty.
fn grow_window(costs: &[Cost], focus: Nanos, mut budget: usize) -> Window {
    let after_focus = costs.partition_point(|cost| cost.time <= focus);
    let mut kept = after_focus..after_focus;
    loop {
        let count_before = kept.len();
        for _ in 0..EARLIER_PER_LATER {
            if let Some(earlier) = costs[..kept.start].last().filter(|cost| cost.bytes <= budget) {
                budget -= earlier.bytes;
                kept.start -= 1;
            }
        }
        if let Some(later) = costs.get(kept.end).filter(|cost| cost.bytes <= budget) {
            budget -= later.bytes;
            kept.end += 1;
        }
        if kept.len() == count_before {
            break;
        }
    }

    Window {
        start: costs.get(kept.start).map_or(0, |first| first.time),
        end: costs[kept.end.saturating_sub(1)].time,
        omitted_events: (costs.len() - kept.len()) as u64,
    }
}

/// Removes everything outside of a span, except for the operations that contradict each other and
/// for facts that still hold within it: roles, terms, indexes, and whether a server is up.
fn retain_span(timeline: &mut Timeline, span: &RangeInclusive<Nanos>) {
    use MarkerKind::{Crash, Partition, ShutDown, Start};

    timeline.calls.retain(|call| span.contains(&call.sent));
    timeline.log_lines.retain(|line| span.contains(&line.time));
    timeline.stalls.retain(|stall| stall.start <= *span.end() && *span.start() <= stall.end);
    timeline.operations.retain(|op| op.is_contradictory || span.contains(&op.called));
    timeline.markers.retain(|marker| {
        span.contains(&marker.time) || matches!(marker.kind, Start | ShutDown | Crash | Partition)
    });

    retain_samples(&mut timeline.applied_indexes, span);
    retain_samples(&mut timeline.applied_counts, span);
    retain_samples(&mut timeline.snapshot_sizes, span);

    // Also keep every change of role or term. Unlike changes of indexes, those have a text.
    let earlier = timeline.states.iter().take_while(|state| state.time < *span.start());
    let initial = last_position_of_each(earlier.map(|state| state.lane));
    retain_by_position(&mut timeline.states, |position, state| {
        initial.contains(&position) || span.contains(&state.time) || state.text.is_some()
    });
}

/// Keeps the samples within a span, and the one with which each lane enters it.
fn retain_samples(samples: &mut Vec<Sample>, span: &RangeInclusive<Nanos>) {
    let earlier = samples.iter().take_while(|sample| sample.time < *span.start());
    let initial = last_position_of_each(earlier.map(|sample| sample.lane));
    retain_by_position(samples, |position, sample| {
        initial.contains(&position) || span.contains(&sample.time)
    });
}

/// The position at which each lane occurs last in a sequence.
fn last_position_of_each(lanes: impl Iterator<Item = Lane>) -> BTreeSet<usize> {
    let last_positions: BTreeMap<Lane, usize> = lanes.zip(0..).collect();
    last_positions.into_values().collect()
}

/// Like [`Vec::retain`], but `keep` also gets the original position of the item.
fn retain_by_position<T>(items: &mut Vec<T>, keep: impl Fn(usize, &T) -> bool) {
    let all = std::mem::take(items).into_iter().enumerate();
    *items = all.filter(|(position, item)| keep(*position, item)).map(|(_, item)| item).collect();
}
