//! Finds weaker conditions that a history satisfies if it is not linearizable.
//!
//! They hint at the kind of bug. For example, a history that is still sequentially consistent
//! suggests reads from a replica that lags behind.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use porcupine::{
    Budget, Model, Operation, Options, Verdict, check_monotonic_reads, check_read_your_writes,
    check_sequential,
};

use crate::file_model::FileModel;

/// The maximum number of steps for all conditions together. These verdicts are optional extras, so
/// they must not take longer than the check itself.
const MAX_STEPS: u64 = 150_000;
/// The limit, for each condition, on both the memory in use and the total size of the states that
/// its check creates.
const MAX_BYTES: usize = 32 << 20;

/// The number of conditions, which share the steps equally.
const CONDITION_COUNT: u64 = 3;

/// The verdict on each weaker condition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Weaker {
    pub(crate) sequential: Verdict,
    pub(crate) read_your_writes: Verdict,
    pub(crate) monotonic_reads: Verdict,
}

/// Checks all conditions, within the user's budget.
pub(crate) fn check<M: Model<Input: Clone, Output: Clone> + Clone>(
    model: &FileModel<'_, M>,
    history: &[Operation<M::Input, M::Output>],
    budget: &Budget<'_>,
) -> Result<Weaker> {
    let copied_bytes = AtomicUsize::new(0);
    let model = &model.counting(&copied_bytes);
    let stop = || {
        copied_bytes.load(Ordering::Relaxed) > MAX_BYTES || budget.stop.is_some_and(|stop| stop())
    };
    let budget = Budget {
        steps: Some(budget.steps.unwrap_or(MAX_STEPS).min(MAX_STEPS) / CONDITION_COUNT),
        memory: Some(budget.memory.unwrap_or(MAX_BYTES).min(MAX_BYTES)),
        stop: Some(&stop),
    };
    let options = Options { budget, ..Options::default() };

    // Each condition may copy `MAX_BYTES`, so the count is reset between them.
    let sequential = check_sequential(model, history, &options)?;
    copied_bytes.store(0, Ordering::Relaxed);
    let read_your_writes = check_read_your_writes(model, history, &options)?;
    copied_bytes.store(0, Ordering::Relaxed);
    let monotonic_reads = check_monotonic_reads(model, history, &options)?;
    Ok(Weaker { sequential, read_your_writes, monotonic_reads })
}

impl Weaker {
    /// The verdicts as one line of text, which is empty if there is nothing to report.
    ///
    /// The two session guarantees are reported only if they are violated, because passing them
    /// means little: their checks let the writes of other clients come in any order, so they pass
    /// even for a client that reads 2 and then the older 1.
    pub(crate) fn text(self) -> String {
        let conditions = [
            ("sequential consistency", self.sequential),
            ("read your writes", self.read_your_writes),
            ("monotonic reads", self.monotonic_reads),
        ];
        let violated: Vec<&str> = conditions
            .into_iter()
            .filter(|(_, verdict)| *verdict == Verdict::Illegal)
            .map(|(name, _)| name)
            .collect();

        let mut clauses = Vec::new();
        if self.sequential == Verdict::Ok {
            clauses.push("still holds: sequential consistency".to_owned());
        }
        if !violated.is_empty() {
            clauses.push(format!("violated: {}", violated.join(", ")));
        }
        if clauses.is_empty() { String::new() } else { clauses.join("; ") + "\n" }
    }
}
