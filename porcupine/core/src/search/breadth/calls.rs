//! What the search does when an operation is called.
//!
//! The search keeps a *frontier* of configurations, each of which is the result of a legal order
//! of the past. A call creates no new ones, because no orders are tried until something returns.
//! The operation only gets a *slot*, its number in the bit sets, and joins these sets in each
//! configuration:
//!
//! - `needs`, the operations that must still be linearized, unless it never returns;
//! - `live`, the operations that can still change the state, unless it is read-only.

use super::{Prospect, Search};
use crate::budget::Limit;
use crate::search::Ending;
use crate::search::configurations::Configuration;
use crate::search::space::StateSpace;
use crate::timeline::NONE;

/// The number of comparisons in [`Search::find_twins`] that are not charged to the budget.
const FREE_COMPARISONS: u32 = 64;
/// Beyond those, this many comparisons take about as long as a step.
const COMPARISONS_PER_STEP: u32 = 8;

impl<S: StateSpace + ?Sized, const N: usize> Search<'_, S, N> {
    /// Gives the operation a slot and adds it to every configuration.
    pub(super) fn on_call(&mut self, operation: usize) -> Result<(), Ending> {
        let is_read_only = self.space.read_only(operation as u32);
        let is_pending = self.return_positions[operation] == NONE;
        if is_pending && is_read_only {
            // A read without an answer makes no difference, whether it happens or not.
            return Ok(());
        }

        let slot = self.slots.allocate(operation, self.timeline)?;
        if is_pending {
            self.slots.pending.insert(slot);
        }
        if is_read_only {
            self.slots.read_only.insert(slot);
        } else if !self.slots.linked.contains(slot) {
            self.find_twins(slot)?;
        }
        self.add_to_frontier(slot)
    }

    /// Adds a new operation to each configuration, and drops those in which it is needed but can
    /// never be legal. The search is stuck if none remains.
    #[inline]
    fn add_to_frontier(&mut self, slot: usize) -> Result<(), Ending> {
        let is_pending = self.slots.pending.contains(slot);
        let is_read_only = self.slots.read_only.contains(slot);

        let mut frontier = std::mem::take(&mut self.frontier);
        for configuration in &mut frontier {
            if !self.states.get(configuration.state).known.contains(slot) {
                self.count(1)?;
                self.learn_outlook(configuration.state, slot)?;
            }
            if !is_pending {
                configuration.needs.insert(slot);
            }
            if !is_read_only {
                configuration.live.insert(slot);
            }
            if self.simplify(configuration) == Prospect::Hopeless {
                configuration.mark_dropped();
            }
        }

        if frontier.iter().all(Configuration::is_dropped) {
            // Keep the paths to this point for the report, because they are the longest ones.
            self.unfinished.list = frontier;
            return Err(self.stuck());
        }
        frontier.retain(|configuration| !configuration.is_dropped());
        self.frontier = frontier;
        Ok(())
    }

    /// Finds the *twins* of the operation in `slot`: the open writes with the same input and
    /// output. Twins are interchangeable, so they are tried only in the order of their returns, or
    /// of their calls if they never return.
    ///
    /// Linked operations are exempt, because they must also keep the order of their client.
    fn find_twins(&mut self, slot: usize) -> Result<(), Limit> {
        let operation = self.slots.operation_in(slot);
        let mut others = self.slots.used.without(&self.slots.read_only).without(&self.slots.linked);
        others.remove(slot);
        let charged_comparisons = others.len().saturating_sub(FREE_COMPARISONS);
        self.count(u64::from(charged_comparisons / COMPARISONS_PER_STEP))?;

        for other in others.iter() {
            let other_operation = self.slots.operation_in(other);
            if !self.space.are_equal(other_operation, operation) {
                continue;
            }
            let own_return = self.return_positions[operation as usize];
            let other_return = self.return_positions[other_operation as usize];
            if other_return <= own_return {
                self.slots.order_twins(other, slot);
            } else {
                self.slots.order_twins(slot, other);
            }
        }
        Ok(())
    }
}
