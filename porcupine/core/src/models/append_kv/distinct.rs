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
//! of a register with distinct values, which [`Clusters`] decides (Gibbons and Korach 1997).

use std::sync::Arc;

use super::{Input, Output};
use crate::decide::{NotAccepted, Partition};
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
        let span = Span::of(interval);
        match (interval.input, interval.output) {
            (Input::Get { .. }, None) => {}
            (Input::Get { .. }, Some(Output::Value(seen))) => {
                let text = texts.partition_point(|text| **text < **seen);
                let pieces = pieces_by_text.get(text).ok_or(NotAccepted::Undecided)?;
                // The value must end where a piece ends.
                let Ok(last) = pieces.binary_search_by_key(&seen.len(), |piece| piece.end) else {
                    return Err(NotAccepted::Illegal);
                };
                clusters.add_read(pieces[last].write, span);
            }
            (Input::Put { value, .. } | Input::Append { value, .. }, None | Some(Output::Done)) => {
                let is_put = matches!(interval.input, Input::Put { .. });
                let write = writes.last_up_to(value);
                match writes.predecessors[write] {
                    None if interval.output.is_some() => clusters.add_unread_write(span),
                    // The write never returned and was never seen, so it need not have happened.
                    None => {}
                    // A put may follow any write, but its value must be the first piece of a text.
                    Some(INITIAL) if is_put => clusters.add_write(write, None, span),
                    Some(_) if is_put => return Err(NotAccepted::Illegal),
                    predecessor => clusters.add_write(write, predecessor, span),
                }
            }
            _ => return Err(NotAccepted::Illegal),
        }
    }
    clusters.decide(partition)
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
        if has_empty_value || values.windows(2).any(|pair| pair[1].starts_with(pair[0])) {
            return Err(NotAccepted::Undecided);
        }
        Ok(Writes { predecessors: vec![None; values.len() + 1], values })
    }

    /// The write with the last value that does not sort after `text`. It is the only one with which
    /// `text` can begin.
    fn last_up_to(&self, text: &str) -> ClusterId {
        self.values.partition_point(|value| *value <= text)
    }

    /// Splits a text into pieces, and records their predecessors. Stops early if no order of the
    /// writes can produce the rest of the text.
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
            let write = self.last_up_to(rest);
            if write == INITIAL {
                break;
            }
            let Some(after_piece) = rest.strip_prefix(self.values[write - 1]) else { break };
            let predecessor = *self.predecessors[write].get_or_insert(previous);
            if predecessor != previous {
                break;
            }

            rest = after_piece;
            previous = write;
            pieces.push(Piece { write, end: text.len() - rest.len() });
        }
        Ok(pieces)
    }
}
