//! Chooses the operations whose texts the page has in full.
//!
//! A bar has room only for a short text, but its details must show all of it, because two long
//! values may differ anywhere. A history in which thousands of reads return a long value would then
//! make a page that no browser can open. So the operations nearest to the violation come first.

use crate::check::Report;
use crate::history::Operation;

/// No further operation gets its whole text once the earlier ones have this many bytes together.
pub(super) const MAX_WHOLE_BYTES: usize = 4_000_000;

/// The positions of all operations, in the order in which a reader is likely to need them: those of
/// the violated partition first, and among equals those that are nearer in time to the violation.
pub(super) fn by_relevance<I, O>(
    history: &[Operation<I, O>],
    report: &Report,
    marked: &[usize],
) -> Vec<usize> {
    let mut positions: Vec<usize> = (0..history.len()).collect();
    let violated = report.partitions().iter().filter_map(|part| Some((part, part.stuck?)));
    let explained = violated.min_by_key(|(_, stuck)| !marked.contains(&stuck.operation));
    let Some((partition, stuck)) = explained else { return positions };

    let mut is_elsewhere = vec![true; history.len()];
    for position in &partition.operations {
        is_elsewhere[*position] = false;
    }
    positions.sort_by_key(|&position| {
        (is_elsewhere[position], history[position].call.abs_diff(stuck.time))
    });
    positions
}
