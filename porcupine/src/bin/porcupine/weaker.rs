//! Finds weaker conditions that a history satisfies if it is not linearizable.

use std::fmt::Write;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use porcupine::{
    Budget, Model, Operation, Options, Verdict, check_monotonic_reads, check_read_your_writes,
    check_sequential,
};

use crate::as_read::AsRead;

/// The maximum number of steps for all conditions together. These verdicts are optional extras, so
/// they must not take longer than the check itself.
const STEPS: u64 = 150_000;
/// The limit, for each condition, on both the memory in use and the total size of the states that
/// its check creates.
const BYTES: usize = 32 << 20;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Weaker {
    pub(crate) sequential: Verdict,
    pub(crate) read_your_writes: Verdict,
    pub(crate) monotonic_reads: Verdict,
}

/// Checks all conditions, within the user's budget.
pub(crate) fn check<M: Model<Input: Clone, Output: Clone> + Clone>(
    model: &AsRead<'_, M>,
    history: &[Operation<M::Input, M::Output>],
    budget: &Budget<'_>,
) -> Result<Weaker> {
    let copied = AtomicUsize::new(0);
    let model = &model.counting(&copied);
    let stop = || copied.load(Ordering::Relaxed) > BYTES || budget.stop.is_some_and(|stop| stop());
    let budget = Budget {
        steps: Some(budget.steps.unwrap_or(STEPS).min(STEPS) / 3),
        memory: Some(budget.memory.unwrap_or(BYTES).min(BYTES)),
        stop: Some(&stop),
    };
    let options = Options { budget, ..Options::default() };
    let each = |check: fn(_, _, _) -> _| {
        copied.store(0, Ordering::Relaxed);
        check(model, history, &options)
    };
    Ok(Weaker {
        sequential: each(check_sequential)?,
        read_your_writes: each(check_read_your_writes)?,
        monotonic_reads: each(check_monotonic_reads)?,
    })
}

impl Weaker {
    /// The conditions to report. The two session guarantees are reported only if they are violated,
    /// because passing them means little: their checks let the writes of other clients come in any
    /// order, so they pass even for a client that reads 2 and then the older 1.
    fn named(self) -> Vec<(Verdict, &'static str)> {
        let mut named = vec![
            (self.read_your_writes, "read your writes"),
            (self.monotonic_reads, "monotonic reads"),
        ];
        named.retain(|(verdict, _)| *verdict == Verdict::Illegal);
        named.insert(0, (self.sequential, "sequential consistency"));
        named
    }

    /// One line of text; empty if there is no result.
    pub(crate) fn text(self) -> String {
        let mut text = String::new();
        for (verdict, what) in [(Verdict::Ok, "still holds"), (Verdict::Illegal, "violated")] {
            let found = self.named().into_iter().filter(|(found, _)| *found == verdict);
            let names: Vec<&str> = found.map(|(_, name)| name).collect();
            if !names.is_empty() {
                let separator = if text.is_empty() { "" } else { "; " };
                let _ = write!(text, "{separator}{what}: {}", names.join(", "));
            }
        }
        if !text.is_empty() {
            text.push('\n');
        }
        text
    }
}
