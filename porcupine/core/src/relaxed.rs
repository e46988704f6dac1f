//! Separates what an operation reads from what it writes, for the session guarantees.
//!
//! A transaction may do both. If no order explains it as a whole, either its read or its write may
//! be at fault, so it is unclear which guarantee is violated. [`Relaxed`] lets a search require
//! just one of the two.

use crate::model::{Model, Step};

/// Which aspects of an operation the search must respect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Demand {
    /// Its answer must be legal, and it takes effect.
    Both,
    /// Its answer must be legal; the state stays as it is.
    Answer,
    /// It takes effect, whatever it answered.
    Effect,
}

impl Demand {
    /// The output that the model gets to see. Without one, it accepts any answer.
    fn visible_output<O>(self, output: Option<&O>) -> Option<&O> {
        if self == Demand::Effect { None } else { output }
    }
}

/// Wraps a model so that each operation carries a [`Demand`].
pub(crate) struct Relaxed<'a, M> {
    pub(crate) model: &'a M,
}

impl<M: Model> Model for Relaxed<'_, M> {
    type State = M::State;
    type Input = (Demand, M::Input);
    type Output = M::Output;

    fn init(&self) -> M::State {
        self.model.init()
    }

    fn step(
        &self,
        state: &M::State,
        (demand, input): &Self::Input,
        output: Option<&M::Output>,
    ) -> Step<M::State> {
        match self.model.step(state, input, demand.visible_output(output)) {
            Step::To(_) if *demand == Demand::Answer => Step::Unchanged,
            step => step,
        }
    }

    fn read_only(&self, (demand, input): &Self::Input, output: Option<&M::Output>) -> bool {
        *demand == Demand::Answer || self.model.read_only(input, demand.visible_output(output))
    }

    fn state_bytes(&self, state: &M::State) -> usize {
        self.model.state_bytes(state)
    }
}
