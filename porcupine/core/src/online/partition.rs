//! The online check of one partition, such as one key of a store.
//!
//! The check keeps a [`Configuration`] for each legal order of the past: the model's state, and
//! the open operations that the order already includes. When an operation returns, it extends each
//! configuration by every sequence of open operations that ends with that one. If there is no such
//! sequence, the history is not linearizable.
//!
//! A call waits in a buffer until its outcome is known, and then takes one of two paths:
//!
//! ```text
//!   buffer ──┬─► answered   must take effect before its return, and is forgotten then
//!            └─► pending    never returns, and is kept for as long as it may take effect
//! ```

use std::collections::BTreeMap;

use super::Violation;
use super::buffer::{Buffer, Buffered, Call, Outcome, Position};
use super::frontier::{Configuration, Frontier};
use crate::model::{Model, Outlook, Step};

/// The reason why the check of a partition ends.
pub(super) enum Stop {
    Illegal(Violation),
    /// There are too many configurations, or the model was interrupted or contradicts its hint.
    GaveUp,
}

/// The check of one partition.
#[derive(Debug)]
pub(super) struct Partition<M: Model> {
    /// The events that have not been checked yet.
    pub(super) buffer: Buffer<M::Input, M::Output>,
    /// The operations whose call has left `buffer`, and whose return is still in it.
    answered: BTreeMap<Position, Answered<M::Input, M::Output>>,
    /// The calls that never return, and may still take effect.
    pending: BTreeMap<Position, Pending<M::Input>>,
    /// The results of the legal orders of the events that have left `buffer`.
    configurations: Vec<Configuration<M::State>>,
}

/// An open operation whose response is known.
#[derive(Debug)]
struct Answered<I, O> {
    call: Call<I>,
    output: O,
    is_read_only: bool,
}

/// A call that never returns.
#[derive(Debug)]
struct Pending<I> {
    input: I,
    /// The previous pending call with the same input. The two are interchangeable, so this one is
    /// tried only after its twin has taken effect.
    twin: Option<Position>,
}

impl<M: Model> Partition<M> {
    pub(super) fn new(model: &M) -> Self {
        Partition {
            buffer: Buffer::new(),
            answered: BTreeMap::new(),
            pending: BTreeMap::new(),
            configurations: vec![Configuration::initial(model.init())],
        }
    }

    /// The number of stored configurations and buffered events.
    pub(super) fn size(&self) -> usize {
        self.configurations.len() + self.buffer.len()
    }

    /// Checks the buffered events, up to the first call whose outcome is worth waiting for.
    pub(super) fn check_buffer(
        &mut self,
        model: &M,
        window: usize,
        max_configurations: usize,
    ) -> Result<(), Stop> {
        while let Some(event) = self.buffer.pop_ready(window) {
            match event {
                Buffered::Call(position, call) => self.on_call(model, position, call),
                Buffered::Return(position) => {
                    self.on_return(model, position, max_configurations)?
                }
            }
        }
        Ok(())
    }

    /// Files a call that has left the buffer as answered or as pending.
    fn on_call(&mut self, model: &M, position: Position, call: Call<M::Input>) {
        match self.buffer.take_outcome(position) {
            Outcome::Returned(output) => {
                let is_read_only = model.read_only(&call.input, Some(&output));
                self.answered.insert(position, Answered { call, output, is_read_only });
            }
            // A read without an answer makes no difference, whether it happens or not.
            Outcome::Pending if model.read_only(&call.input, None) => {}
            Outcome::Pending => {
                let twin = self.pending.iter().rfind(|(_, earlier)| earlier.input == call.input);
                let twin = twin.map(|(position, _)| *position);
                self.pending.insert(position, Pending { input: call.input, twin });
            }
            Outcome::DidNotHappen => {}
        }
    }

    /// Replaces the configurations by the results of all orders that end with the returning
    /// operation.
    fn on_return(
        &mut self,
        model: &M,
        returning: Position,
        max_configurations: usize,
    ) -> Result<(), Stop> {
        let frontier = Frontier::new(std::mem::take(&mut self.configurations));
        let mut results = self.extend_until_done(model, frontier, returning, max_configurations)?;

        let Answered { call, output, .. } =
            self.answered.remove(&returning).expect("a call is checked before its return");
        if results.is_empty() {
            return Err(Stop::Illegal(Violation {
                partition: model.partition(&call.input).into_owned(),
                id: call.id,
                client: call.client,
                operation: model.describe_operation(&call.input, Some(&output)),
            }));
        }

        self.forget_spent_calls(model, &mut results);
        self.configurations = Frontier::remove_redundant(results);
        Ok(())
    }

    /// Extends the configurations breadth first, and returns those that come to include the
    /// returning operation. As it is then no longer open, it is removed from their sets.
    fn extend_until_done(
        &self,
        model: &M,
        mut frontier: Frontier<M::State>,
        returning: Position,
        max_configurations: usize,
    ) -> Result<Vec<Configuration<M::State>>, Stop> {
        let mut results = Vec::new();
        while let Some(mut configuration) = frontier.pop() {
            self.linearize_reads(model, &mut configuration)?;
            let is_done = configuration.answered_done.remove(&returning);
            if is_done {
                results.push(configuration);
                continue;
            }

            self.try_answered_writes(model, &configuration, &mut frontier)?;
            self.try_pending_calls(model, &configuration, &mut frontier)?;
            if frontier.seen_count() > max_configurations {
                return Err(Stop::GaveUp);
            }
        }
        Ok(results)
    }

    /// Marks the read-only operations that are legal in this configuration as done. No later
    /// position needs to be tried for them (see [`Model::read_only`]).
    fn linearize_reads(
        &self,
        model: &M,
        configuration: &mut Configuration<M::State>,
    ) -> Result<(), Stop> {
        for (position, read) in &self.answered {
            if !read.is_read_only || configuration.answered_done.contains(position) {
                continue;
            }
            match model.step(&configuration.state, &read.call.input, Some(&read.output)) {
                Step::Illegal => continue,
                Step::Unchanged => {}
                Step::To(state) if state == configuration.state => {}
                Step::To(_) | Step::Interrupted => return Err(Stop::GaveUp),
            }
            configuration.answered_done.insert(*position);
        }
        Ok(())
    }

    /// Adds the configurations that follow from `before` by one more answered operation.
    fn try_answered_writes(
        &self,
        model: &M,
        before: &Configuration<M::State>,
        frontier: &mut Frontier<M::State>,
    ) -> Result<(), Stop> {
        for (position, write) in &self.answered {
            if write.is_read_only || before.answered_done.contains(position) {
                continue;
            }
            let step = model.step(&before.state, &write.call.input, Some(&write.output));
            let mut after = match step {
                Step::Illegal => continue,
                Step::Unchanged => before.clone(),
                Step::To(state) => before.with_state(state),
                Step::Interrupted => return Err(Stop::GaveUp),
            };
            after.answered_done.insert(*position);
            frontier.add(after);
        }
        Ok(())
    }

    /// Adds the configurations that follow from `before` if one more pending call takes effect.
    fn try_pending_calls(
        &self,
        model: &M,
        before: &Configuration<M::State>,
        frontier: &mut Frontier<M::State>,
    ) -> Result<(), Stop> {
        let is_still_possible = |position| {
            self.pending.contains_key(&position) && !before.pending_done.contains(&position)
        };
        for (position, call) in &self.pending {
            if before.pending_done.contains(position) || call.twin.is_some_and(is_still_possible) {
                continue;
            }
            let mut after = match model.step(&before.state, &call.input, None) {
                // The call need not happen at all, so it is tried only where it has an effect.
                Step::Illegal | Step::Unchanged => continue,
                Step::To(state) => before.with_state(state),
                Step::Interrupted => return Err(Stop::GaveUp),
            };
            after.pending_done.insert(*position);
            frontier.add(after);
        }
        Ok(())
    }

    /// Forgets the pending calls that can no longer take effect in any of the configurations.
    fn forget_spent_calls(&mut self, model: &M, configurations: &mut [Configuration<M::State>]) {
        self.pending.retain(|position, call| {
            configurations.iter().any(|configuration| {
                let outlook = model.outlook(&configuration.state, &call.input, None);
                let is_too_late = matches!(outlook, Outlook::Spent | Outlook::Never);
                !is_too_late && !configuration.pending_done.contains(position)
            })
        });
        for configuration in configurations {
            configuration.pending_done.retain(|position| self.pending.contains_key(position));
        }
    }
}
