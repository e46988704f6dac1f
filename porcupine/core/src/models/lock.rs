//! A lock that only its owner can release.

pub use super::mutex::Output;
use super::mutex::{Effect, describe_with_answer};
use crate::model::{Model, Step};

/// The model of a lock with an owner.
///
/// The lock is initially free. It refuses an acquire while it is held, even by the same
/// owner, and a release by anybody but its holder.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lock;

/// A request, with the owner on whose behalf it is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    Acquire(u64),
    Release(u64),
}

impl Model for Lock {
    /// The owner that holds the lock.
    type State = Option<u64>;
    type Input = Input;
    type Output = Output;

    fn init(&self) -> Option<u64> {
        None
    }

    fn step(
        &self,
        holder: &Option<u64>,
        input: &Input,
        output: Option<&Output>,
    ) -> Step<Option<u64>> {
        let effect = match *input {
            Input::Acquire(owner) if holder.is_none() => Effect::Granted(Some(owner)),
            Input::Release(owner) if *holder == Some(owner) => Effect::Granted(None),
            _ => Effect::Refused,
        };
        effect.check_answer(output)
    }

    fn read_only(&self, _input: &Input, output: Option<&Output>) -> bool {
        matches!(output, Some(Output::Refused))
    }

    fn describe_operation(&self, input: &Input, output: Option<&Output>) -> String {
        match input {
            Input::Acquire(owner) => describe_with_answer(format!("acquire for {owner}"), output),
            Input::Release(owner) => describe_with_answer(format!("release for {owner}"), output),
        }
    }

    fn describe_state(&self, holder: &Option<u64>) -> String {
        holder.map_or("free".into(), |owner| format!("held by {owner}"))
    }
}
