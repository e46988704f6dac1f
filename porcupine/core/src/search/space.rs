//! The states of one partition. Each state is stored once and has a number.
//!
//! The search uses only numbers, for operations and for states. It gets all information about the
//! model through [`StateSpace`]. So its wider forms are compiled once, and not for each model.

use std::rc::Rc;

use crate::budget::Limit;
use crate::hash::Map;
use crate::history::Operation;
use crate::model::{Model, Outlook, Step};
use crate::timeline::Timeline;

/// A partition in the form that the search needs. Operations are positions in
/// [`Timeline::operations`].
pub(crate) trait StateSpace {
    fn init(&mut self) -> u32;

    fn read_only(&self, operation: u32) -> bool;

    /// Whether two operations have the same input and the same output.
    fn are_equal(&self, one: u32, other: u32) -> bool;

    fn outlook(&self, state: u32, operation: u32) -> Outlook;

    /// [`Model::step`]: the next state, which may be the present one; `None` if it is illegal.
    fn step(&mut self, state: u32, operation: u32) -> Result<Option<u32>, Limit>;

    fn independent(&self, one: u32, other: u32) -> bool;

    /// The hint that [`Model::step`] contradicts in this state, if there is one.
    fn wrong_hint(&self, state: u32, operation: u32, outlook: Outlook) -> Option<&'static str>;

    /// Whether two operations that the model declares independent are independent in this state.
    fn independent_here(&self, state: u32, one: u32, other: u32) -> bool;

    /// Frees a state that the search no longer needs, so that its number can be reused.
    fn free(&mut self, state: u32);

    fn memory(&self) -> usize;
}

/// The [`StateSpace`] of a model and a history.
pub(crate) struct Space<'h, M: Model> {
    model: &'h M,
    history: &'h [Operation<M::Input, M::Output>],
    timeline: &'h Timeline,
    states: Vec<Rc<M::State>>,
    free: Vec<u32>,
    /// The numbers of all states in use.
    numbers: Map<Rc<M::State>, u32>,
    /// The heap memory of all states in use, in bytes.
    bytes: usize,
}

impl<'h, M: Model> Space<'h, M> {
    pub(crate) fn new(
        model: &'h M,
        history: &'h [Operation<M::Input, M::Output>],
        timeline: &'h Timeline,
    ) -> Self {
        let (states, free, numbers) = (Vec::new(), Vec::new(), Map::default());
        Space { model, history, timeline, states, free, numbers, bytes: 0 }
    }

    #[inline]
    fn operation(&self, at: u32) -> &'h Operation<M::Input, M::Output> {
        &self.history[self.timeline.operations[at as usize] as usize]
    }

    /// The number of `state`. A state that is not in the table gets a new number.
    fn intern(&mut self, state: M::State) -> u32 {
        if let Some(number) = self.numbers.get(&state) {
            return *number;
        }
        self.bytes += self.model.state_bytes(&state);
        let state = Rc::new(state);
        let number = self.free.pop().unwrap_or(self.states.len() as u32);
        match self.states.get_mut(number as usize) {
            Some(free) => *free = Rc::clone(&state),
            None => self.states.push(Rc::clone(&state)),
        }
        self.numbers.insert(state, number);
        number
    }

    /// The state after an operation; `None` if it is not legal.
    fn after(&self, state: &M::State, operation: u32) -> Option<M::State> {
        let operation = self.operation(operation);
        match self.model.step(state, &operation.input, operation.output()) {
            Step::Illegal | Step::Interrupted => None,
            Step::Unchanged => Some(state.clone()),
            Step::To(after) => Some(after),
        }
    }
}

impl<M: Model> StateSpace for Space<'_, M> {
    fn init(&mut self) -> u32 {
        self.intern(self.model.init())
    }

    #[inline]
    fn read_only(&self, operation: u32) -> bool {
        let operation = self.operation(operation);
        self.model.read_only(&operation.input, operation.output())
    }

    #[inline(always)]
    fn are_equal(&self, one: u32, other: u32) -> bool {
        let (one, other) = (self.operation(one), self.operation(other));
        one.input == other.input && one.output() == other.output()
    }

    #[inline(always)]
    fn outlook(&self, state: u32, operation: u32) -> Outlook {
        let operation = self.operation(operation);
        self.model.outlook(&self.states[state as usize], &operation.input, operation.output())
    }

    fn step(&mut self, state: u32, operation: u32) -> Result<Option<u32>, Limit> {
        let operation = self.operation(operation);
        let before = &self.states[state as usize];
        match self.model.step(before, &operation.input, operation.output()) {
            Step::Illegal => Ok(None),
            Step::Unchanged => Ok(Some(state)),
            Step::To(after) => Ok(Some(self.intern(after))),
            Step::Interrupted => Err(Limit::Interrupted),
        }
    }

    #[inline]
    fn independent(&self, one: u32, other: u32) -> bool {
        self.model.independent(&self.operation(one).input, &self.operation(other).input)
    }

    fn wrong_hint(&self, state: u32, operation: u32, outlook: Outlook) -> Option<&'static str> {
        let read_only = self.read_only(operation);
        if outlook == Outlook::Unsure && !read_only {
            return None;
        }
        let operation = self.operation(operation);
        let state = &*self.states[state as usize];
        let (legal, changes) = match self.model.step(state, &operation.input, operation.output()) {
            Step::Illegal => (false, false),
            Step::Unchanged => (true, false),
            Step::To(after) => (true, after != *state),
            Step::Interrupted => return None,
        };
        let right = match outlook {
            _ if read_only && changes => return Some("read_only"),
            Outlook::Unsure => true,
            Outlook::Spent | Outlook::Idle => legal && !changes,
            Outlook::Never | Outlook::NotYet => !legal,
            Outlook::Moves => changes,
        };
        (!right).then_some("outlook")
    }

    fn independent_here(&self, state: u32, one: u32, other: u32) -> bool {
        let state = &self.states[state as usize];
        let both = |first, second| self.after(&self.after(state, first)?, second);
        both(one, other) == both(other, one)
    }

    fn free(&mut self, state: u32) {
        let freed = &self.states[state as usize];
        self.bytes = self.bytes.saturating_sub(self.model.state_bytes(freed));
        self.numbers.remove(freed);
        self.free.push(state);
    }

    fn memory(&self) -> usize {
        let one = size_of::<Rc<M::State>>() + size_of::<M::State>() + 16;
        self.states.capacity() * one + self.numbers.capacity() * 18 + self.bytes
    }
}
