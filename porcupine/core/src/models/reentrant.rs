//! A lock that its owner may acquire several times, and must release as often.

use super::lock::Lock;
pub use super::lock::{Input, Output};
use super::mutex::locked;
use crate::model::{Model, Step};

/// The model. The lock is initially free. It refuses an acquire if another owner holds it or if the
/// caller has reached the limit, and a release by anybody but its holder.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReentrantLock {
    most: Option<u32>,
}

impl ReentrantLock {
    /// A lock that may be acquired any number of times.
    pub fn new() -> Self {
        ReentrantLock::default()
    }

    /// A lock that its owner may hold at most `most` times at once.
    pub fn at_most(most: u32) -> Self {
        ReentrantLock { most: Some(most) }
    }
}

/// The owner that holds the lock, and how often (at least once).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Held {
    pub owner: u64,
    pub times: u32,
}

impl Model for ReentrantLock {
    type State = Option<Held>;
    type Input = Input;
    type Output = Output;

    fn init(&self) -> Option<Held> {
        None
    }

    fn step(
        &self,
        held: &Option<Held>,
        input: &Input,
        output: Option<&Output>,
    ) -> Step<Option<Held>> {
        // The state after the operation, if the lock allows it.
        let after = match (*held, *input) {
            (None, Input::Acquire(owner)) if self.most != Some(0) => {
                Some(Some(Held { owner, times: 1 }))
            }
            (Some(held), Input::Acquire(owner)) if held.owner == owner => {
                let times = held.times.checked_add(1);
                times
                    .filter(|times| self.most.is_none_or(|most| *times <= most))
                    .map(|times| Some(Held { owner, times }))
            }
            (Some(held), Input::Release(owner)) if held.owner == owner => {
                Some((held.times > 1).then(|| Held { owner, times: held.times - 1 }))
            }
            _ => None,
        };
        locked(after, output)
    }

    fn read_only(&self, _input: &Input, output: Option<&Output>) -> bool {
        matches!(output, Some(Output::Refused))
    }

    fn describe_operation(&self, input: &Input, output: Option<&Output>) -> String {
        Lock.describe_operation(input, output)
    }

    fn describe_state(&self, held: &Option<Held>) -> String {
        match held {
            None => "free".into(),
            Some(Held { owner, times }) => format!("held by {owner}, {times} times"),
        }
    }
}
