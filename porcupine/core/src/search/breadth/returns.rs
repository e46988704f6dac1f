//! What the search does when an operation returns.
//!
//! The search keeps a *frontier* of configurations, each of which is the result of a legal order
//! of the past. A configuration has a state and two sets of open operations, given by their
//! *slots*: it `needs` those that must still be linearized, and those that can still change the
//! state are `live`.
//!
//! An operation must have taken effect when it returns, but any other open operations may have
//! come before it. So each configuration is extended by one operation at a time, until the
//! returning one is done:
//!
//! ```text
//!   frontier ──► unfinished ── the returning operation ──► finished ──► new frontier
//!                 ▲      │
//!                 └──────┘ another open operation
//! ```
//!
//! The *width* of the search limits the size of the new frontier, and the effort to find it. The
//! numbered rules are the pruning rules that [`super`] justifies.

use std::cmp::Reverse;

use super::{Prospect, Search};
use crate::search::Ending;
use crate::search::bits::Bits;
use crate::search::configurations::Configuration;
use crate::search::space::StateSpace;

/// How many unfinished configurations are expanded at most, as a multiple of the width.
const TRIED_PER_KEPT: usize = 16;
/// How many finished configurations are enough to choose from, as a multiple of the width.
const CANDIDATES_PER_KEPT: usize = 4;

impl<S: StateSpace + ?Sized, const N: usize> Search<'_, S, N> {
    /// Makes sure that the operation is done in every configuration, and frees its slot.
    pub(super) fn on_return(&mut self, operation: usize) -> Result<(), Ending> {
        let slot = self.slots.slot_of(operation);
        if self.frontier.iter().any(|configuration| configuration.is_outstanding(slot)) {
            self.linearize_returning(slot)?;
        }
        self.release_slot(slot);
        Ok(())
    }

    /// Linearizes the operation in `slot`, after every relevant sequence of other open operations.
    fn linearize_returning(&mut self, slot: usize) -> Result<(), Ending> {
        self.unfinished.clear();
        self.finished.clear();
        self.involved = self.involved_with(slot)?;
        for configuration in std::mem::take(&mut self.frontier) {
            self.add_configuration(configuration, slot);
        }

        self.expand_unfinished(slot)?;
        self.choose_frontier()?;

        self.states.sweep(self.frontier.iter().map(|kept| kept.state), &mut *self.space);
        self.release_spent_pending();
        Ok(())
    }

    /// Expands the unfinished configurations breadth first, as far as the width allows. Their list
    /// grows meanwhile, and begins with those in which the fewest operations are linearized early.
    fn expand_unfinished(&mut self, returning: usize) -> Result<(), Ending> {
        let width = self.plan.width;
        let mut tried = 0;
        while let Some(configuration) = self.unfinished.list.get(tried).copied() {
            let has_tried_enough = tried / TRIED_PER_KEPT >= width;
            let has_found_enough = self.finished.list.len() / CANDIDATES_PER_KEPT >= width;
            if has_tried_enough || has_found_enough {
                self.has_discarded = true;
                break;
            }
            if !configuration.is_dropped() {
                self.expand(configuration, returning)?;
            }
            tried += 1;
        }
        self.unfinished.list.retain(|configuration| !configuration.is_dropped());
        Ok(())
    }

    /// Makes the finished configurations the new frontier, as far as the width allows.
    fn choose_frontier(&mut self) -> Result<(), Ending> {
        let width = self.plan.width;
        self.frontier.extend(self.finished.list.iter().filter(|result| !result.is_dropped()));
        if self.frontier.is_empty() {
            return Err(self.stuck());
        }
        if self.frontier.len() > width {
            self.has_discarded = true;
            // A call that never returned can help at any later time, so it is worth keeping.
            sort_by_live(&mut self.frontier, &self.slots.pending);
            self.frontier.truncate(width);
        }
        Ok(())
    }

    /// Rule 6: the open operations on which the one in `slot` depends, directly or through others.
    ///
    /// Operations that are done in every configuration are left out.
    fn involved_with(&self, slot: usize) -> Result<Bits<N>, Ending> {
        let mut uninvolved = Bits::EMPTY;
        for configuration in &self.frontier {
            uninvolved = uninvolved.or(&configuration.outstanding());
        }
        uninvolved.remove(slot);

        let mut involved = Bits::EMPTY;
        involved.insert(slot);
        let mut unvisited = involved;
        while let Some(one) = unvisited.iter().next()
            && !uninvolved.is_empty()
        {
            unvisited.remove(one);
            for other in uninvolved.iter() {
                if self.depends_on(one, other)? {
                    uninvolved.remove(other);
                    involved.insert(other);
                    unvisited.insert(other);
                }
            }
        }
        Ok(involved)
    }

    /// Whether the operation in slot `other` may have to come before the one in `slot`. With debug
    /// assertions, this tests the model's claim that the two commute.
    #[inline]
    fn depends_on(&self, slot: usize, other: usize) -> Result<bool, Ending> {
        let operation = self.slots.operation_in(slot);
        let other_operation = self.slots.operation_in(other);
        if self.slots.waits_for(slot, other) || !self.space.independent(operation, other_operation)
        {
            return Ok(true);
        }

        if cfg!(debug_assertions)
            && let Some(configuration) = self.frontier.first()
            && !self.space.commute_in(configuration.state, operation, other_operation)
        {
            return Err(Ending::WrongHint { operation, hint: "independent" });
        }
        Ok(false)
    }

    /// Tries every open operation that may come next after `configuration`.
    fn expand(
        &mut self,
        mut configuration: Configuration<N>,
        returning: usize,
    ) -> Result<(), Ending> {
        self.count(1)?;
        let state = configuration.state;
        let writes = configuration.live.and(&self.involved);
        for slot in writes.and(&self.states.get(state).unsure).iter() {
            self.resolve_unsure(state, slot)?;
        }

        // Some writes may have turned out to change nothing, either just now or while another
        // configuration with this state was expanded. The returning one may be among them.
        let was_needed = configuration.needs.contains(returning);
        self.simplify(&mut configuration);
        if was_needed && !configuration.needs.contains(returning) {
            self.add_finished(configuration, returning);
        }

        // Try the returning operation first, because that commits to the fewest others.
        let mut candidates = self.candidates(&configuration, writes);
        if candidates.contains(returning) {
            candidates.remove(returning);
            self.linearize_next(&configuration, returning, returning)?;
        }
        for next in candidates.iter() {
            self.linearize_next(&configuration, next, returning)?;
        }
        Ok(())
    }

    /// The operations that are worth trying next: those of `writes` that change the state.
    ///
    /// An operation that is *linked* to another one of its client is tried even if it changes
    /// nothing, because that may unblock its successor.
    #[inline]
    fn candidates(&self, configuration: &Configuration<N>, writes: Bits<N>) -> Bits<N> {
        let outlooks = self.states.get(configuration.state);
        let changing = writes.and(&outlooks.moves);
        if self.slots.linked.is_empty() {
            return changing;
        }
        let idle = configuration.needs.and(&outlooks.idle).and(&self.involved);
        changing.or(&idle).without(&self.slots.blocked(configuration))
    }

    /// Linearizes the operation in slot `next` after `configuration`, as a step towards the
    /// operation in slot `returning`.
    fn linearize_next(
        &mut self,
        configuration: &Configuration<N>,
        next: usize,
        returning: usize,
    ) -> Result<(), Ending> {
        self.count(1)?;

        // Rule 5: of two equal operations, the one that returns earlier goes first.
        if self.slots.yields_to_twin(next, configuration) {
            return Ok(());
        }

        let mut after = *configuration;
        after.state = self.state_after(configuration.state, next)?;
        after.needs.remove(next);
        after.live.remove(next);
        self.record_step(&mut after, next);

        // Ask the model how the remaining operations behave in the new state.
        let unknown = after.outstanding().without(&self.states.get(after.state).known);
        for other in unknown.iter() {
            self.count(1)?;
            self.learn_outlook(after.state, other)?;
        }
        self.add_configuration(after, returning);
        Ok(())
    }

    /// Files a configuration as finished or unfinished, unless it is hopeless. It is both if the
    /// returning operation may count as done, but may also still take effect (rule 2).
    ///
    /// The outlooks of all open operations in its state must be known.
    fn add_configuration(&mut self, mut after: Configuration<N>, returning: usize) {
        if self.simplify(&mut after) == Prospect::Hopeless {
            return;
        }
        if !after.needs.contains(returning) {
            self.add_finished(after, returning);
        }
        if after.is_outstanding(returning) {
            self.unfinished.insert(after);
        }
    }

    /// Adds a configuration in which the returning operation is done.
    fn add_finished(&mut self, mut configuration: Configuration<N>, returning: usize) {
        configuration.live.remove(returning);
        self.finished.insert(configuration);
    }

    /// Frees a slot and removes all references to it, so that another operation can use it.
    fn release_slot(&mut self, slot: usize) {
        self.slots.release(slot);
        self.states.forget_slot(slot);
    }

    /// Frees the slots of operations that never return and can no longer take effect in any
    /// configuration.
    fn release_spent_pending(&mut self) {
        if self.slots.pending.is_empty() {
            return;
        }
        let mut still_live = Bits::EMPTY;
        for configuration in &self.frontier {
            still_live = still_live.or(&configuration.live);
        }
        for slot in self.slots.pending.without(&still_live).iter() {
            self.release_slot(slot);
        }
    }
}

/// Sorts configurations so that those with the most live `slots` come first. This is a separate
/// function, so that the sort is not compiled again for each model.
#[inline(never)]
fn sort_by_live<const N: usize>(configurations: &mut [Configuration<N>], slots: &Bits<N>) {
    configurations.sort_by_key(|kept| Reverse(kept.live.and(slots).len()));
}
