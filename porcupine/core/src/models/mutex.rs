//! A lock without an owner: any client can release it.
//!
//! [`Lock`](super::Lock) has an owner; [`ReentrantLock`](super::ReentrantLock) also counts how
//! often its owner has acquired it.

use crate::model::{Model, Step};

/// The model. The mutex is initially free, unless you create it with [`Mutex::held`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Mutex {
    held: bool,
}

impl Mutex {
    /// A mutex that is free.
    pub fn new() -> Self {
        Mutex::default()
    }

    /// A mutex that is held before the first operation.
    pub fn held() -> Self {
        Mutex { held: true }
    }
}

/// A request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    Acquire,
    Release,
}

/// An answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// The mutex was free and was acquired, or was held and was released.
    Done,
    /// The mutex was already held, or there was nothing to release.
    Refused,
}

impl Model for Mutex {
    type State = bool;
    type Input = Input;
    type Output = Output;

    fn init(&self) -> bool {
        self.held
    }

    fn step(&self, held: &bool, input: &Input, output: Option<&Output>) -> Step<bool> {
        let after = *input == Input::Acquire;
        locked((*held != after).then_some(after), output)
    }

    fn read_only(&self, _input: &Input, output: Option<&Output>) -> bool {
        matches!(output, Some(Output::Refused))
    }

    fn describe_operation(&self, input: &Input, output: Option<&Output>) -> String {
        let call = if *input == Input::Acquire { "acquire" } else { "release" };
        answered(call.into(), output)
    }

    fn describe_state(&self, held: &bool) -> String {
        if *held { "held".into() } else { "free".into() }
    }
}

/// The step of an operation that leads to `after`, or that the lock refuses (`None`).
pub(super) fn locked<S>(after: Option<S>, output: Option<&Output>) -> Step<S> {
    match (after, output) {
        (Some(after), None | Some(Output::Done)) => Step::To(after),
        (None, None | Some(Output::Refused)) => Step::Unchanged,
        _ => Step::Illegal,
    }
}

pub(super) fn answered(call: String, output: Option<&Output>) -> String {
    let answer = match output {
        None => "no answer",
        Some(Output::Done) => "ok",
        Some(Output::Refused) => "refused",
    };
    format!("{call}: {answer}")
}
