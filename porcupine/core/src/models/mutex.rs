//! A lock without an owner: any client can release it.
//!
//! [`Lock`](super::Lock) has an owner; [`ReentrantLock`](super::ReentrantLock) also counts how
//! often its owner has acquired it. None of the three blocks: a request that cannot be granted is
//! refused. So they share [`Output`], and the code at the end of this file that checks it.

use crate::model::{Model, Step};

/// The model of a lock without an owner.
///
/// The mutex is initially free, unless you create it with [`Mutex::held`].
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
    /// Whether the mutex is held.
    type State = bool;
    type Input = Input;
    type Output = Output;

    fn init(&self) -> bool {
        self.held
    }

    fn step(&self, held: &bool, input: &Input, output: Option<&Output>) -> Step<bool> {
        let effect = match input {
            Input::Acquire if !held => Effect::Granted(true),
            Input::Release if *held => Effect::Granted(false),
            _ => Effect::Refused,
        };
        effect.check_answer(output)
    }

    fn read_only(&self, _input: &Input, output: Option<&Output>) -> bool {
        matches!(output, Some(Output::Refused))
    }

    fn describe_operation(&self, input: &Input, output: Option<&Output>) -> String {
        let call = if *input == Input::Acquire { "acquire" } else { "release" };
        describe_with_answer(call.into(), output)
    }

    fn describe_state(&self, held: &bool) -> String {
        if *held { "held".into() } else { "free".into() }
    }
}

/// What a correct lock, of any of the three kinds, does with a request.
pub(super) enum Effect<S> {
    /// It executes the request, which leads to this state.
    Granted(S),
    Refused,
}

impl<S> Effect<S> {
    /// Returns the step with this effect, which is illegal if the recorded answer says otherwise.
    pub(super) fn check_answer(self, output: Option<&Output>) -> Step<S> {
        match (self, output) {
            (Effect::Granted(next_state), None | Some(Output::Done)) => Step::To(next_state),
            (Effect::Refused, None | Some(Output::Refused)) => Step::Unchanged,
            _ => Step::Illegal,
        }
    }
}

/// Appends the answer to the description of a call, as in "acquire: refused".
pub(super) fn describe_with_answer(call: String, output: Option<&Output>) -> String {
    let answer = match output {
        None => "no answer",
        Some(Output::Done) => "ok",
        Some(Output::Refused) => "refused",
    };
    format!("{call}: {answer}")
}
