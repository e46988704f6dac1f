//! Puts an [`Explanation`] into words.
//!
//! The text has up to three sections: the contradiction, the writers of the values in it, and the
//! *dead ends*, which are the states in which the longest legal orders stop. For example:
//!
//! ```text
//! One operation cannot be explained, whatever the others did:
//!   [20, 30] client 2: read: 2
//! The values in question are written by:
//!   [40, 50] client 1: write 2: ok
//! No order gets past [20, 30] client 2: read: 2, which is
//!   illegal in state 1, after 1 of 3 operations, the last write 1: ok
//! ```
//!
//! Keys and values may contain anything, so all of the model's texts pass through [`short_line`],
//! or through [`short_line_among`] if the reader has to tell them apart.

use std::fmt;

use super::Explanation;
use crate::check::PartitionReport;
use crate::history::Operation;
use crate::model::{Model, OperationOf, Step};
use crate::text::{short_line, short_line_among};

/// The maximum number of dead ends that the text lists.
const MAX_DEAD_ENDS: usize = 4;
/// The maximum number of operations with which a long text is compared before it is shortened.
const MAX_COMPARED: usize = 4;

/// Displays an explanation. Its operations are *entries*, which are indexes into `history`.
pub(super) struct Description<'a, M: Model> {
    pub(super) model: &'a M,
    pub(super) history: &'a [OperationOf<M>],
    /// The verbose report on the illegal partition.
    pub(super) partition: &'a PartitionReport,
    pub(super) explanation: &'a Explanation,
    /// Operations that were reported as failed, but whose values were read.
    pub(super) failed_writers: Vec<&'a OperationOf<M>>,
}

/// A legal order of some operations that cannot be continued.
struct DeadEnd<'a, S> {
    order: &'a [usize],
    last_entry: usize,
    /// The state after the last operation.
    state: S,
}

impl<M: Model> fmt::Display for Description<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_contradiction(f)?;
        self.write_writers(f)?;
        self.write_dead_ends(f)
    }
}

impl<M: Model> Description<'_, M> {
    /// Lists the operations that contradict each other, and says whether all of them are needed.
    fn write_contradiction(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let culprits = &self.explanation.operations;
        if let Some(time) = self.explanation.given_before {
            writeln!(f, "Given all answers before {time}:")?;
        }
        match culprits.len() {
            1 => write!(f, "One operation cannot be explained")?,
            count => write!(f, "These {count} operations contradict each other")?,
        }
        writeln!(f, ", whatever the others did:")?;
        for culprit in culprits {
            writeln!(f, "  {}", self.describe_entry(*culprit))?;
        }

        if let Some(difference) = self.describe_difference() {
            writeln!(f, "The difference: {}.", short_line(&difference))?;
        }
        if culprits.len() > 1 {
            let minimality = if self.explanation.smallest {
                "Without the answer of any one of them there would be an order."
            } else {
                "There may be a smaller set, but the budget ran out before one was found."
            };
            writeln!(f, "{minimality}")?;
        }
        Ok(())
    }

    /// Lists the operations that wrote the values in the contradiction, if any are known.
    fn write_writers(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.explanation.writers.is_empty() && self.failed_writers.is_empty() {
            return Ok(());
        }

        writeln!(f, "The values in question are written by:")?;
        for writer in &self.explanation.writers {
            writeln!(f, "  {}", self.describe_entry(*writer))?;
        }
        for Operation { call, client, input, .. } in &self.failed_writers {
            writeln!(f, "  [{call}, failed] client {client}: {}", self.describe_request(input))?;
        }
        Ok(())
    }

    /// Names the operation at which the search got stuck, and the states in which it was tried.
    fn write_dead_ends(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dead_ends = self.dead_ends();
        if dead_ends.is_empty() {
            return Ok(());
        }

        write!(f, "No order")?;
        if !self.partition.name.is_empty() {
            write!(f, " of {}", short_line(&self.partition.name))?;
        }
        let stuck = self.describe_entry(self.explanation.stuck.operation);
        writeln!(f, " gets past {stuck}, which is")?;

        for dead_end in dead_ends {
            let last = &self.history[dead_end.last_entry];
            writeln!(
                f,
                "  {} in state {}, after {} of {} operations, the last {}",
                self.legality_at(&dead_end),
                self.shorten(&self.model.describe_state(&dead_end.state)),
                dead_end.order.len(),
                self.partition.operations.len(),
                self.shorten(&self.model.describe_operation(&last.input, last.output())),
            )?;
        }
        Ok(())
    }

    /// Describes an operation with its times and its client.
    fn describe_entry(&self, entry: usize) -> String {
        let operation = &self.history[entry];
        let end = operation.return_time().map_or("never".into(), |time| time.to_string());
        let text = self.model.describe_operation(&operation.input, operation.output());
        format!("[{}, {end}] client {}: {}", operation.call, operation.client, self.shorten(&text))
    }

    /// Describes a request alone, as in "write 2".
    ///
    /// A model can only describe whole operations, and ends one without an output in ": no answer"
    /// or " -> no answer". That is untrue of a call that failed, so the ending is removed.
    fn describe_request(&self, input: &M::Input) -> String {
        let text = self.model.describe_operation(input, None);
        let request = text.trim_end_matches("no answer").trim_end_matches([' ', ':', '-', '>']);
        self.shorten(request)
    }

    /// Shortens a long text, but not where it differs from those of the culprits and the writers.
    fn shorten(&self, text: &str) -> String {
        let Explanation { operations, writers, .. } = self.explanation;
        let entries = operations.iter().rev().chain(writers.iter().rev()).take(MAX_COMPARED);
        let compared: Vec<String> = entries
            .map(|entry| &self.history[*entry])
            .map(|operation| self.model.describe_operation(&operation.input, operation.output()))
            .collect();
        short_line_among(text, &compared)
    }

    /// The model's own summary of what is wrong with the answers, if it has one.
    fn describe_difference(&self) -> Option<String> {
        let culprits = self.explanation.operations.iter().map(|entry| &self.history[*entry]);
        let answers: Vec<_> = culprits.map(|culprit| (&culprit.input, culprit.output())).collect();
        let all_inputs: Vec<_> =
            self.partition.operations.iter().map(|entry| &self.history[*entry].input).collect();
        self.model.describe_difference(&answers, &all_inputs)
    }

    /// The first few partial linearizations that end in different states.
    fn dead_ends(&self) -> Vec<DeadEnd<'_, M::State>> {
        let mut dead_ends: Vec<DeadEnd<'_, M::State>> = Vec::new();
        for order in &self.partition.linearizations {
            let Some(&last_entry) = order.last() else { continue };
            let Some(state) = self.replay(order) else { continue };
            let is_new = dead_ends.iter().all(|known| known.state != state);
            if is_new && dead_ends.len() < MAX_DEAD_ENDS {
                dead_ends.push(DeadEnd { order, last_entry, state });
            }
        }
        dead_ends
    }

    /// Says whether the operation at which the search got stuck is itself the obstacle here.
    fn legality_at(&self, dead_end: &DeadEnd<'_, M::State>) -> &'static str {
        let entry = self.explanation.stuck.operation;
        let stuck = &self.history[entry];
        if dead_end.order.contains(&entry) {
            "legal before, but another operation is illegal"
        } else if self.model.step(&dead_end.state, &stuck.input, stuck.output()) == Step::Illegal {
            "illegal"
        } else {
            "legal, but then another operation is illegal"
        }
    }

    /// The state after `order`, or `None` if the model does not get through it.
    fn replay(&self, order: &[usize]) -> Option<M::State> {
        let mut state = self.model.init();
        for entry in order {
            let operation = &self.history[*entry];
            match self.model.step(&state, &operation.input, operation.output()) {
                Step::To(next_state) => state = next_state,
                Step::Unchanged => {}
                Step::Illegal | Step::Interrupted => return None,
            }
        }
        Some(state)
    }
}
