//! Decides linearizability for one key without a search, if no written value is a prefix of
//! another.
//!
//! The text that a get returns can then be split into written values in only one way, which reveals
//! the *predecessor* of each of these writes:
//!
//! ```text
//!   written "a", "b", "c"     get → "ba"     "b" follows the empty value, and "a" follows "b"
//! ```
//!
//! A write happens once, so all texts must agree on its predecessor. An append thus acts like a
//! compare-and-set on its predecessor, and a get like a read of its last piece. That is the history
//! of a register with distinct values, which [`Clusters`] decides (Gibbons and Korach 1997). A
//! *cluster* is a write together with the reads of its value, so a [`ClusterId`] names a write.

use std::sync::Arc;

use super::{Input, Output};
use crate::decide::{Interval, NotAccepted, Partition};
use crate::models::clusters::{ClusterId, Clusters, INITIAL, Span};

/// Succeeds if the partition is linearizable. `texts` is sorted, and every value that a get
/// returned is a prefix of one of them.
pub(super) fn decide(
    partition: &Partition<'_, Input, Output>,
    texts: &[Arc<str>],
) -> Result<(), NotAccepted> {
    let mut writes = Writes::collect(partition)?;
    let mut pieces_by_text = Vec::new();
    for text in texts {
        pieces_by_text.push(writes.split_text(partition, text)?);
    }

    let mut clusters = Clusters::new(writes.predecessors.len());
    for interval in &partition.intervals().ok_or(NotAccepted::Undecided)? {
        partition.charge(1)?;
        match (interval.input, interval.output) {
            (Input::Get { .. }, None) => {}
            (Input::Get { .. }, Some(Output::Value(seen))) => {
                let index = texts.partition_point(|text| **text < **seen);
                let pieces = pieces_by_text.get(index).ok_or(NotAccepted::Undecided)?;
                clusters.add_read(write_ending_at(pieces, seen.len())?, Span::of(interval));
            }
            (Input::Put { value, .. } | Input::Append { value, .. }, None | Some(Output::Done)) => {
                let write = writes.last_up_to(value);
                add_write(&mut clusters, interval, write, writes.predecessors[write])?;
            }
            _ => return Err(NotAccepted::Illegal),
        }
    }
    clusters.decide(partition)
}

/// The last write that a get saw, if it returned the first `len` bytes of a text. The get is
/// illegal unless a piece ends there.
fn write_ending_at(pieces: &[Piece], len: usize) -> Result<ClusterId, NotAccepted> {
    match pieces.binary_search_by_key(&len, |piece| piece.end) {
        Ok(index) => Ok(pieces[index].write),
        Err(_) => Err(NotAccepted::Illegal),
    }
}

/// Adds a put or an append to the clusters. It has a `predecessor` if some get has shown its value.
fn add_write(
    clusters: &mut Clusters,
    interval: &Interval<'_, Input, Output>,
    write: ClusterId,
    predecessor: Option<ClusterId>,
) -> Result<(), NotAccepted> {
    let span = Span::of(interval);
    let Some(predecessor) = predecessor else {
        // A write that was never seen need not have happened, unless it returned.
        if interval.output.is_some() {
            clusters.add_unread_write(span);
        }
        return Ok(());
    };

    match interval.input {
        // A put may follow any write, but its value must be the first piece of a text.
        Input::Put { .. } if predecessor == INITIAL => clusters.add_write(write, span),
        Input::Put { .. } => return Err(NotAccepted::Illegal),
        _ => clusters.add_replacement(write, Some(predecessor), span),
    }
    Ok(())
}

/// The part of a text that one write contributed.
struct Piece {
    write: ClusterId,
    /// The byte offset in the text at which the piece ends.
    end: usize,
}

/// The writes of a key. Write `n` has the value `values[n - 1]`, because 0 is [`INITIAL`].
struct Writes<'a> {
    /// The written values, sorted.
    values: Vec<&'a str>,
    /// The predecessor of each write, if a text has shown it.
    predecessors: Vec<Option<ClusterId>>,
}

impl<'a> Writes<'a> {
    /// Collects the written values. Gives up if a text could be split into them in several ways.
    fn collect(partition: &Partition<'a, Input, Output>) -> Result<Self, NotAccepted> {
        let mut values: Vec<&str> =
            partition.answers().filter_map(|(input, _)| input.written_value()).collect();
        partition.charge(values.len())?;
        values.sort_unstable();

        let has_empty_value = values.first() == Some(&"");
        if has_empty_value || values.array_windows().any(|&[value, next]| next.starts_with(value)) {
            return Err(NotAccepted::Undecided);
        }
        Ok(Writes { predecessors: vec![None; values.len() + 1], values })
    }

    /// The write with the last value that does not sort after `text`, or [`INITIAL`] if there is
    /// none. For a written value, this is its own write.
    fn last_up_to(&self, text: &str) -> ClusterId {
        self.values.partition_point(|value| *value <= text)
    }

    /// The write with whose value `text` begins, if there is one, and the rest of the text.
    fn strip_first_piece<'t>(&self, text: &'t str) -> Option<(ClusterId, &'t str)> {
        // No value is a prefix of another, so there is only one candidate.
        let write = self.last_up_to(text);
        if write == INITIAL {
            return None;
        }
        Some((write, text.strip_prefix(self.values[write - 1])?))
    }

    /// Splits a text into pieces, and records their predecessors. Stops early if no order of the
    /// writes can produce the rest of the text, so that a get which shows that rest is rejected.
    fn split_text(
        &mut self,
        partition: &Partition<'_, Input, Output>,
        text: &str,
    ) -> Result<Vec<Piece>, NotAccepted> {
        let mut pieces = vec![Piece { write: INITIAL, end: 0 }];
        let mut previous = INITIAL;
        let mut rest = text;
        while !rest.is_empty() {
            partition.charge(1)?;
            let Some((write, after_piece)) = self.strip_first_piece(rest) else { break };
            let predecessor = *self.predecessors[write].get_or_insert(previous);
            if predecessor != previous {
                // The same write has already been seen after a different one.
                break;
            }

            rest = after_piece;
            previous = write;
            pieces.push(Piece { write, end: text.len() - rest.len() });
        }
        Ok(pieces)
    }
}
