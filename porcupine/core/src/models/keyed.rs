//! Many objects of one kind, each with a key. Jepsen calls them independent keys.
//!
//! For example, `Keyed(Register::new())` is a key/value store. Each key is checked on its own, so
//! the state is that of a single object, and most methods drop the key and ask the inner model.

use std::borrow::Cow;
use std::sync::Arc;

use crate::decide::Partition;
use crate::model::{Model, Outlook, Step, Written};

/// One copy of a model for each key, all with the same initial state. Histories are checked key by
/// key.
///
/// All methods of the inner model are used, except [`Model::informed`], because what it learns from
/// a history may hold for only one object.
#[derive(Clone, Copy, Debug, Default)]
pub struct Keyed<M>(pub M);

/// An operation of one of the objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input<I> {
    pub key: Arc<str>,
    pub input: I,
}

impl<M: Model> Model for Keyed<M> {
    type State = M::State;
    type Input = Input<M::Input>;
    type Output = M::Output;

    fn init(&self) -> M::State {
        self.0.init()
    }

    fn step(
        &self,
        state: &M::State,
        keyed: &Input<M::Input>,
        output: Option<&M::Output>,
    ) -> Step<M::State> {
        self.0.step(state, &keyed.input, output)
    }

    fn read_only(&self, keyed: &Input<M::Input>, output: Option<&M::Output>) -> bool {
        self.0.read_only(&keyed.input, output)
    }

    fn outlook(
        &self,
        state: &M::State,
        keyed: &Input<M::Input>,
        output: Option<&M::Output>,
    ) -> Outlook {
        self.0.outlook(state, &keyed.input, output)
    }

    fn independent(&self, one: &Input<M::Input>, other: &Input<M::Input>) -> bool {
        one.key != other.key || self.0.independent(&one.input, &other.input)
    }

    fn decide(&self, partition: &Partition<'_, Input<M::Input>, M::Output>) -> Option<bool> {
        partition.with_part_of_input(|keyed| &keyed.input, |inner| self.0.decide(inner))
    }

    fn decides_with_links(&self) -> bool {
        self.0.decides_with_links()
    }

    /// The key, combined with the partition of the inner model.
    fn partition<'a>(&self, keyed: &'a Input<M::Input>) -> Cow<'a, str> {
        match self.0.partition(&keyed.input) {
            inner if inner.is_empty() => Cow::Borrowed(&keyed.key),
            inner if keyed.key.is_empty() => inner,
            inner => Cow::Owned(format!("{} {inner}", keyed.key)),
        }
    }

    fn clients_go_on(&self) -> bool {
        self.0.clients_go_on()
    }

    fn state_bytes(&self, state: &M::State) -> usize {
        self.0.state_bytes(state)
    }

    fn reads_and_writes(&self, keyed: &Self::Input, output: &Self::Output) -> bool {
        self.0.reads_and_writes(&keyed.input, output)
    }

    fn written(&self, keyed: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let same_key = found.iter().filter(|(other, _)| other.key == keyed.key);
        let found: Vec<_> = same_key.map(|(other, output)| (&other.input, *output)).collect();
        self.0.written(&keyed.input, &found)
    }

    fn describe_operation(&self, keyed: &Input<M::Input>, output: Option<&M::Output>) -> String {
        let inner = self.0.describe_operation(&keyed.input, output);
        if keyed.key.is_empty() { inner } else { format!("{}: {inner}", keyed.key) }
    }

    fn describe_state(&self, state: &M::State) -> String {
        self.0.describe_state(state)
    }

    fn describe_difference(
        &self,
        found: &[(&Input<M::Input>, Option<&M::Output>)],
        all: &[&Input<M::Input>],
    ) -> Option<String> {
        let found: Vec<_> = found.iter().map(|(keyed, output)| (&keyed.input, *output)).collect();
        let all: Vec<_> = all.iter().map(|keyed| &keyed.input).collect();
        self.0.describe_difference(&found, &all)
    }
}
