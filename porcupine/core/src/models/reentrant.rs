//! A lock that its owner may acquire several times, and must release as often.
//!
//! After "acquire, acquire, release" by one owner, the lock is still held, and other owners are
//! refused. The requests and answers are those of the plain [`Lock`].

use super::lock::Lock;
pub use super::lock::{Input, Output};
use super::mutex::Effect;
use crate::model::{Model, Step};

/// The model of a reentrant lock.
///
/// The lock is initially free. It refuses an acquire if another owner holds it or if the
/// caller has reached the limit, and a release by anybody but its holder.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReentrantLock {
    /// How often the owner may hold the lock at once, if that is limited.
    max_times: Option<u32>,
}

impl ReentrantLock {
    /// A lock that may be acquired any number of times.
    pub fn new() -> Self {
        ReentrantLock::default()
    }

    /// A lock that its owner may hold at most `max_times` times at once.
    pub fn at_most(max_times: u32) -> Self {
        ReentrantLock { max_times: Some(max_times) }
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
        // Find out how often the caller holds the lock. If another owner does, it is refused.
        let (Input::Acquire(owner) | Input::Release(owner)) = *input;
        let times = match held {
            None => 0,
            Some(held) if held.owner == owner => held.times,
            Some(_) => return Effect::Refused.check_answer(output),
        };

        let effect = match input {
            Input::Acquire(_) if times < self.max_times.unwrap_or(u32::MAX) => {
                Effect::Granted(Some(Held { owner, times: times + 1 }))
            }
            Input::Release(_) if times > 1 => {
                Effect::Granted(Some(Held { owner, times: times - 1 }))
            }
            // The last release frees the lock.
            Input::Release(_) if held.is_some() => Effect::Granted(None),
            _ => Effect::Refused,
        };
        effect.check_answer(output)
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
