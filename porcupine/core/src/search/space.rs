//! Connects the search to a model, and stores the model's states.
//!
//! A state can be large, and the search compares and copies states all the time. So each distinct
//! state is stored once (*interned*), and the search handles only its id. Operations have ids too.
//!
//! The trait [`StateSpace`] thus mentions none of the model's types. The rarely used variants of
//! the search take it as a trait object, so that they are compiled once, and not for each model.

use std::rc::Rc;

use crate::budget::Limit;
use crate::hash::Map;
use crate::history::Operation;
use crate::model::{Model, Outlook, Step};
use crate::timeline::Timeline;

/// The id of a state. Equal states have the same id, until it is freed.
pub(crate) type StateId = u32;
/// An index into [`Timeline::operations`].
type OperationId = u32;

/// The size of the two reference counts of an `Rc`, in bytes.
const RC_HEADER_BYTES: usize = 16;
/// The approximate size of an element of [`Space::ids`], with the hash table's overhead.
const MAP_ENTRY_BYTES: usize = 18;

/// A partition in the form that the search needs.
pub(crate) trait StateSpace {
    /// The id of the initial state.
    fn init(&mut self) -> StateId;

    /// See [`Model::read_only`].
    fn read_only(&self, operation: OperationId) -> bool;

    /// Whether two operations have the same input and the same output.
    fn are_equal(&self, one: OperationId, other: OperationId) -> bool;

    /// See [`Model::outlook`].
    fn outlook(&self, state: StateId, operation: OperationId) -> Outlook;

    /// [`Model::step`]: the next state, which may be the present one; `None` if it is illegal.
    fn step(&mut self, state: StateId, operation: OperationId) -> Result<Option<StateId>, Limit>;

    /// See [`Model::independent`].
    fn independent(&self, one: OperationId, other: OperationId) -> bool;

    /// Verifies the model's predictions for an operation by executing it. Returns the name of the
    /// method that was wrong, `read_only` or `outlook`, if one was.
    fn wrong_hint(
        &self,
        state: StateId,
        operation: OperationId,
        outlook: Outlook,
    ) -> Option<&'static str>;

    /// Whether two operations that the model declares independent really commute in this state.
    fn commute_in(&self, state: StateId, one: OperationId, other: OperationId) -> bool;

    /// Frees a state that the search no longer needs, so that its id can be reused.
    fn free(&mut self, state: StateId);

    /// The approximate memory of all stored states, in bytes.
    fn memory(&self) -> usize;
}

/// The [`StateSpace`] of a model and a history.
pub(crate) struct Space<'h, M: Model> {
    model: &'h M,
    history: &'h [Operation<M::Input, M::Output>],
    timeline: &'h Timeline,
    /// The states by id. A freed state stays here until its id is reused.
    states: Vec<Rc<M::State>>,
    /// The ids of the freed states.
    free_ids: Vec<StateId>,
    /// The ids of all states in use.
    ids: Map<Rc<M::State>, StateId>,
    /// The heap memory of all states in use, in bytes.
    heap_bytes: usize,
}

impl<'h, M: Model> Space<'h, M> {
    pub(crate) fn new(
        model: &'h M,
        history: &'h [Operation<M::Input, M::Output>],
        timeline: &'h Timeline,
    ) -> Self {
        Space {
            model,
            history,
            timeline,
            states: Vec::new(),
            free_ids: Vec::new(),
            ids: Map::default(),
            heap_bytes: 0,
        }
    }

    #[inline]
    fn operation(&self, id: OperationId) -> &'h Operation<M::Input, M::Output> {
        &self.history[self.timeline.operations[id as usize] as usize]
    }

    /// The id of `state`. A state that is not in the table gets a new id.
    fn intern(&mut self, state: M::State) -> StateId {
        if let Some(id) = self.ids.get(&state) {
            return *id;
        }

        self.heap_bytes += self.model.state_bytes(&state);
        let state = Rc::new(state);
        let id = self.free_ids.pop().unwrap_or(self.states.len() as StateId);
        match self.states.get_mut(id as usize) {
            Some(free) => *free = Rc::clone(&state),
            None => self.states.push(Rc::clone(&state)),
        }
        self.ids.insert(state, id);
        id
    }

    /// The state after an operation; `None` if it is not legal.
    fn state_after(&self, state: &M::State, operation: OperationId) -> Option<M::State> {
        let operation = self.operation(operation);
        match self.model.step(state, &operation.input, operation.output()) {
            Step::Illegal | Step::Interrupted => None,
            Step::Unchanged => Some(state.clone()),
            Step::To(after) => Some(after),
        }
    }
}

impl<M: Model> StateSpace for Space<'_, M> {
    fn init(&mut self) -> StateId {
        self.intern(self.model.init())
    }

    #[inline]
    fn read_only(&self, operation: OperationId) -> bool {
        let operation = self.operation(operation);
        self.model.read_only(&operation.input, operation.output())
    }

    #[inline(always)]
    fn are_equal(&self, one: OperationId, other: OperationId) -> bool {
        let (one, other) = (self.operation(one), self.operation(other));
        one.input == other.input && one.output() == other.output()
    }

    #[inline(always)]
    fn outlook(&self, state: StateId, operation: OperationId) -> Outlook {
        let operation = self.operation(operation);
        self.model.outlook(&self.states[state as usize], &operation.input, operation.output())
    }

    fn step(&mut self, state: StateId, operation: OperationId) -> Result<Option<StateId>, Limit> {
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
    fn independent(&self, one: OperationId, other: OperationId) -> bool {
        self.model.independent(&self.operation(one).input, &self.operation(other).input)
    }

    fn wrong_hint(
        &self,
        state: StateId,
        operation: OperationId,
        outlook: Outlook,
    ) -> Option<&'static str> {
        let read_only = self.read_only(operation);
        if outlook == Outlook::Unsure && !read_only {
            return None;
        }

        let operation = self.operation(operation);
        let state = &*self.states[state as usize];
        let step = self.model.step(state, &operation.input, operation.output());
        let changes_state = match &step {
            Step::Illegal | Step::Unchanged => false,
            Step::To(next_state) => next_state != state,
            Step::Interrupted => return None,
        };
        if read_only && changes_state {
            return Some("read_only");
        }

        let is_legal = !matches!(step, Step::Illegal);
        let outlook_holds = match outlook {
            Outlook::Unsure => true,
            Outlook::Spent | Outlook::Idle => is_legal && !changes_state,
            Outlook::Never | Outlook::NotYet => !is_legal,
            Outlook::Moves => changes_state,
        };
        if outlook_holds { None } else { Some("outlook") }
    }

    fn commute_in(&self, state: StateId, one: OperationId, other: OperationId) -> bool {
        let state = &self.states[state as usize];
        let run_in_order =
            |first, second| self.state_after(&self.state_after(state, first)?, second);
        run_in_order(one, other) == run_in_order(other, one)
    }

    fn free(&mut self, state: StateId) {
        let freed = &self.states[state as usize];
        self.heap_bytes = self.heap_bytes.saturating_sub(self.model.state_bytes(freed));
        self.ids.remove(freed);
        self.free_ids.push(state);
    }

    fn memory(&self) -> usize {
        let bytes_per_state = size_of::<Rc<M::State>>() + size_of::<M::State>() + RC_HEADER_BYTES;
        self.states.capacity() * bytes_per_state
            + self.ids.capacity() * MAP_ENTRY_BYTES
            + self.heap_bytes
    }
}
