//! Asks the model what an open operation does in a state, and caches the answer.
//!
//! Executing a step is expensive, because it copies the state. So the search first asks only for
//! the operation's [`Outlook`], a cheap prediction of whether it is legal and changes anything, and
//! postpones the step until it needs the result:
//!
//! | When the search | it calls | which executes the step |
//! |---|---|---|
//! | first meets the operation in a state | `learn_outlook` | for a read without a prediction |
//! | lists what may come next | `resolve_unsure` | for a write without a prediction |
//! | linearizes the operation | `state_after` | if the result is still unknown |
//!
//! An operation is identified by the *slot* that it occupies while it is open. If a step
//! contradicts the model's own prediction, the search ends with [`Ending::WrongHint`].

use super::Search;
use crate::budget::Limit;
use crate::model::Outlook;
use crate::search::Ending;
use crate::search::space::{StateId, StateSpace};

impl<S: StateSpace + ?Sized, const N: usize> Search<'_, S, N> {
    /// Asks the model for the outlook of the operation in `slot` in a state.
    pub(super) fn learn_outlook(&mut self, state: StateId, slot: usize) -> Result<(), Ending> {
        let operation = self.slots.operation_in(slot);
        let mut outlook = self.space.outlook(state, operation);
        if cfg!(debug_assertions)
            && let Some(hint) = self.space.wrong_hint(state, operation, outlook)
        {
            return Err(Ending::WrongHint { operation, hint });
        }

        // A read is linearized as soon as it is legal, so its step cannot be postponed.
        if outlook == Outlook::Unsure && self.slots.read_only.contains(slot) {
            outlook = match self.step(state, slot)? {
                None => Outlook::NotYet,
                Some(after) if after == state => Outlook::Spent,
                Some(_) => return Err(Ending::WrongHint { operation, hint: "read_only" }),
            };
        }

        self.states.get_mut(state).set_outlook(slot, outlook);
        Ok(())
    }

    /// Computes the next state for an operation about which the model had no outlook.
    pub(super) fn resolve_unsure(&mut self, state: StateId, slot: usize) -> Result<(), Ending> {
        let target = self.step(state, slot)?;
        let outlooks = self.states.get_mut(state);
        outlooks.unsure.remove(slot);
        match target {
            None => {}
            Some(target) if target == state => outlooks.idle.insert(slot),
            Some(target) => {
                outlooks.moves.insert(slot);
                self.states.set_target(state, slot, target);
            }
        }
        Ok(())
    }

    /// The state after the operation in `slot`, whose outlook says that it is legal in `state`.
    #[inline]
    pub(super) fn state_after(&mut self, state: StateId, slot: usize) -> Result<StateId, Ending> {
        if let Some(target) = self.states.target(state, slot) {
            return Ok(target);
        }
        if self.states.get(state).idle.contains(slot) {
            return Ok(state);
        }

        let Some(target) = self.step(state, slot)? else {
            let operation = self.slots.operation_in(slot);
            return Err(Ending::WrongHint { operation, hint: "outlook" });
        };
        self.states.set_target(state, slot, target);
        Ok(target)
    }

    /// Executes the operation in `slot`, and charges the time and memory to the budget. Returns the
    /// next state, or `None` if the operation is illegal.
    fn step(&mut self, state: StateId, slot: usize) -> Result<Option<StateId>, Limit> {
        self.count(1)?;
        self.plan.meter.poll_stop()?;

        let bytes_before = self.space.memory();
        let target = self.space.step(state, self.slots.operation_in(slot))?;
        if let Some(target) = target {
            self.states.register(target);
            let bytes_after = self.space.memory();
            self.plan.meter.check_memory(bytes_after)?;
            self.plan.meter.count_state_bytes(bytes_after.saturating_sub(bytes_before))?;
        }
        Ok(target)
    }
}
