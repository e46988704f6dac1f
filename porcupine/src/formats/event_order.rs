//! Puts Jepsen's events, which are calls and returns, into chronological order.
//!
//! The lines of a file need not be in that order, for example if it was written client by client.
//! Events are ordered by `:index`, or by `:time` if there is no index. If only some of the events
//! have such a number, it must agree with the order of the lines.

use super::events::Event;
use super::value::BILLION;
use super::{Error, Notes, Problem, Unit};

/// Sorts the events. Returns whether their times or their positions are to serve as timestamps.
pub(super) fn put_in_order(events: &mut [Event], notes: &mut Notes) -> Result<Unit, Error> {
    let sorted_by = sort(events, notes)?;
    check_unique_indexes(events)?;
    Ok(choose_unit(events, sorted_by, notes))
}

/// A field by which events can be ordered.
#[derive(Clone, Copy, PartialEq)]
enum SortField {
    Index,
    Time,
}

impl SortField {
    fn name(self) -> &'static str {
        match self {
            SortField::Index => ":index",
            SortField::Time => ":time",
        }
    }

    /// The value of this field in billionths, if the event has it.
    fn of(self, event: &Event) -> Option<i128> {
        match self {
            SortField::Index => event.index,
            SortField::Time => event.time,
        }
    }
}

/// Puts the events into chronological order. Returns the field by which they had to be sorted, or
/// `None` if the lines were in order already.
fn sort(events: &mut [Event], notes: &mut Notes) -> Result<Option<SortField>, Error> {
    let Some(field) = choose_field(events)? else { return Ok(None) };
    let Some(line) = first_line_out_of_order(events, field) else { return Ok(None) };

    notes.add(&format!("lines in another order than their {}, which counts", field.name()), line);
    events.sort_by_key(|event| field.of(event));
    Ok(Some(field))
}

/// The first field that all events have. Fails if, before that, a field that only some of them have
/// contradicts the order of the lines.
fn choose_field(events: &[Event]) -> Result<Option<SortField>, Error> {
    for field in [SortField::Index, SortField::Time] {
        if events.iter().all(|event| field.of(event).is_some()) {
            return Ok(Some(field));
        }
        if let Some(line) = first_line_out_of_order(events, field) {
            let name = field.name();
            let text = format!("{name} is out of order, and some events have none to sort by");
            return Err(Error::at(line, Problem::Syntax(text)));
        }
    }
    Ok(None)
}

/// The line at which `field` first decreases, among the events that have it.
fn first_line_out_of_order(events: &[Event], field: SortField) -> Option<u32> {
    let numbered: Vec<&Event> = events.iter().filter(|event| field.of(event).is_some()).collect();
    let [_, misplaced] =
        numbered.array_windows().find(|[event, next]| field.of(event) > field.of(next))?;
    Some(misplaced.line)
}

/// Rejects a repeated `:index`, which suggests that several histories were concatenated.
fn check_unique_indexes(sorted: &[Event]) -> Result<(), Error> {
    for [first, second] in sorted.array_windows() {
        if let Some(index) = first.index
            && second.index == Some(index)
        {
            let text = format!(
                "the :index {} is also in line {}; use one file per history",
                index / BILLION,
                first.line
            );
            return Err(Error::at(second.line, Problem::Syntax(text)));
        }
    }
    Ok(())
}

/// Decides whether the times express the order of the events. If not, their positions are used.
fn choose_unit(events: &[Event], sorted_by: Option<SortField>, notes: &mut Notes) -> Unit {
    let all_have_times = events.iter().all(|event| event.time.is_some_and(|time| time >= 0));
    let times_give_order = sorted_by == Some(SortField::Time)
        || events.array_windows().all(|[event, next]| event.time < next.time);
    if all_have_times && times_give_order {
        return Unit::Nanoseconds;
    }

    if let Some(event) = events.iter().find(|event| event.time.is_some()) {
        notes.add("times, because not all are there and ascend", event.line);
    }
    Unit::Positions
}
