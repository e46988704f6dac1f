//! Builds the artificial histories by which [`super::sessions`] checks a session guarantee.
//!
//! A *trial* is linearizable if some required operations can have happened in their order, with
//! any of the other writes in between. Its clients and times are made up to express just that:
//!
//! ```text
//!   time           0     10     15    20     25
//!   client 0             ├──────┤     ├──────┤       the required operations
//!   clients > 0    ├─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─    one for each other write
//!   clients < 0                  ├─ ─ ─ ─ ─ ─ ─ ─    one for each write that `relax` splits off
//! ```

use crate::history::Operation;
use crate::relaxed::Demand;

/// The client that runs the required operations.
const SESSION_CLIENT: i64 = 0;
/// The time between the calls of two required operations.
const PERIOD: u64 = 10;
/// The duration of each of them. It leaves a gap before the next one, for a separate write half.
const DURATION: u64 = 5;

/// Builds a trial that begins with the `required` operations, followed by the rest of `writes` as
/// calls that never return. Both lists hold indexes into `history`.
pub(super) fn build<I: Clone, O: Clone>(
    history: &[Operation<I, O>],
    required: &[usize],
    writes: &[usize],
) -> Vec<Operation<I, O>> {
    let mut trial = Vec::new();
    for (rank, &entry) in (1..).zip(required) {
        let Some(output) = history[entry].output().cloned() else { continue };
        let input = history[entry].input.clone();
        let call = rank * PERIOD;
        trial.push(Operation::new(SESSION_CLIENT, call, input, call + DURATION, output));
    }

    let mut sorted_required = required.to_vec();
    sorted_required.sort_unstable();
    for &entry in writes {
        let is_required = sorted_required.binary_search(&entry).is_ok();
        if !is_required {
            let own_client = SESSION_CLIENT + 1 + entry as i64;
            trial.push(Operation::pending(own_client, 0, history[entry].input.clone()));
        }
    }
    trial
}

/// Converts a trial for the [`Relaxed`](crate::relaxed::Relaxed) model. `demands` says, for each
/// required operation, whether its answer counts, or its effect, or both.
///
/// If only the answer counts, the operation's write becomes a call of its own, which may take
/// effect at any time after the read, or never.
pub(super) fn relax<I: Clone, O>(
    trial: Vec<Operation<I, O>>,
    mut demands: impl Iterator<Item = Demand>,
) -> Vec<Operation<(Demand, I), O>> {
    let mut relaxed = Vec::new();
    let mut write_halves = Vec::new();
    for (index, operation) in trial.into_iter().enumerate() {
        let Operation { client, call, input, returned, meta } = operation;
        let demand = demands.next().unwrap_or(Demand::Both);
        if demand == Demand::Answer {
            let own_client = SESSION_CLIENT - 1 - index as i64;
            let after_read = call + DURATION + 1;
            let write = (Demand::Effect, input.clone());
            write_halves.push(Operation::pending(own_client, after_read, write));
        }
        relaxed.push(Operation { client, call, input: (demand, input), returned, meta });
    }
    relaxed.append(&mut write_halves);
    relaxed
}
