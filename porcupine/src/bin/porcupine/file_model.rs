//! The model with which the command checks a file.
//!
//! The library expects that a call without a return is the last one of its client. In a file, the
//! client usually continues after such a timeout, so the command wraps every model in a
//! [`FileModel`], which allows that.

use std::borrow::Cow;
use std::sync::atomic::{AtomicUsize, Ordering};

use porcupine::modelling::{Outlook, Partition};
use porcupine::{Model, Step, Written};

/// Behaves like the model `M`, except that clients may continue after a timeout.
///
/// The checks of weaker guarantees also use the wrapper to limit their work. Each step copies a
/// state, so the number of steps alone does not reflect that work, and they count the copied bytes.
pub(crate) struct FileModel<'a, M> {
    model: M,
    /// The total size of the states that steps have created, in bytes, if it is being measured.
    copied_bytes: Option<&'a AtomicUsize>,
}

impl<M: Model + Clone> FileModel<'_, M> {
    pub(crate) fn new(model: M) -> Self {
        FileModel { model, copied_bytes: None }
    }

    /// The same model, which adds the size of each new state to `copied_bytes`.
    pub(crate) fn counting<'a>(&self, copied_bytes: &'a AtomicUsize) -> FileModel<'a, M> {
        FileModel { model: self.model.clone(), copied_bytes: Some(copied_bytes) }
    }
}

impl<M: Model> Model for FileModel<'_, M> {
    type State = M::State;
    type Input = M::Input;
    type Output = M::Output;

    fn clients_go_on(&self) -> bool {
        true
    }

    fn step(
        &self,
        state: &M::State,
        input: &M::Input,
        output: Option<&M::Output>,
    ) -> Step<M::State> {
        let step = self.model.step(state, input, output);
        if let (Some(copied_bytes), Step::To(after)) = (self.copied_bytes, &step) {
            copied_bytes.fetch_add(self.model.state_bytes(after), Ordering::Relaxed);
        }
        step
    }

    /// A model may return a copy of itself that is tuned to one history. That copy needs the same
    /// wrapper.
    fn informed(&self, history: &[porcupine::Operation<M::Input, M::Output>]) -> Option<Self> {
        self.model
            .informed(history)
            .map(|model| FileModel { model, copied_bytes: self.copied_bytes })
    }

    // The remaining methods only forward to the wrapped model.

    fn init(&self) -> M::State {
        self.model.init()
    }

    fn read_only(&self, input: &M::Input, output: Option<&M::Output>) -> bool {
        self.model.read_only(input, output)
    }

    fn outlook(&self, state: &M::State, input: &M::Input, output: Option<&M::Output>) -> Outlook {
        self.model.outlook(state, input, output)
    }

    fn independent(&self, one: &M::Input, other: &M::Input) -> bool {
        self.model.independent(one, other)
    }

    fn decide(&self, partition: &Partition<'_, M::Input, M::Output>) -> Option<bool> {
        self.model.decide(partition)
    }

    fn decides_with_links(&self) -> bool {
        self.model.decides_with_links()
    }

    fn partition<'a>(&self, input: &'a M::Input) -> Cow<'a, str> {
        self.model.partition(input)
    }

    fn state_bytes(&self, state: &M::State) -> usize {
        self.model.state_bytes(state)
    }

    fn reads_and_writes(&self, input: &Self::Input, output: &Self::Output) -> bool {
        self.model.reads_and_writes(input, output)
    }

    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        self.model.written(input, found)
    }

    fn describe_operation(&self, input: &M::Input, output: Option<&M::Output>) -> String {
        self.model.describe_operation(input, output)
    }

    fn describe_state(&self, state: &M::State) -> String {
        self.model.describe_state(state)
    }

    fn describe_difference(
        &self,
        found: &[(&M::Input, Option<&M::Output>)],
        all: &[&M::Input],
    ) -> Option<String> {
        self.model.describe_difference(found, all)
    }
}
