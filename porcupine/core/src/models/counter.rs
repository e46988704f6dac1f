//! A number that can be added to and read.

use crate::model::{Model, Step};

/// The model of a counter.
///
/// A counter starts at 0, or at [`Counter::starting_at`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter {
    initial: i64,
}

impl Counter {
    /// A counter that starts at 0.
    pub fn new() -> Self {
        Counter::default()
    }

    /// A counter that starts at `initial`.
    pub fn starting_at(initial: i64) -> Self {
        Counter { initial }
    }
}

/// A request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// Adds a number, which may be negative. A sum outside 64 bits wraps around.
    Add(i64),
    /// Adds a number, and returns the new sum.
    AddAndGet(i64),
    Read,
}

/// An answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    Done,
    Value(i64),
}

impl Model for Counter {
    type State = i64;
    type Input = Input;
    type Output = Output;

    fn init(&self) -> i64 {
        self.initial
    }

    fn step(&self, sum: &i64, input: &Input, output: Option<&Output>) -> Step<i64> {
        let added = match *input {
            Input::Add(amount) | Input::AddAndGet(amount) => amount,
            Input::Read => 0,
        };
        let new_sum = sum.wrapping_add(added);
        let is_legal = match (input, output) {
            (_, None) | (Input::Add(_), Some(Output::Done)) => true,
            (Input::Read | Input::AddAndGet(_), Some(Output::Value(seen))) => *seen == new_sum,
            _ => false,
        };

        if !is_legal {
            Step::Illegal
        } else if added == 0 {
            Step::Unchanged
        } else {
            Step::To(new_sum)
        }
    }

    fn read_only(&self, input: &Input, _output: Option<&Output>) -> bool {
        matches!(input, Input::Read | Input::Add(0) | Input::AddAndGet(0))
    }

    /// The result of additions does not depend on their order.
    fn independent(&self, one: &Input, other: &Input) -> bool {
        matches!((one, other), (Input::Add(_), Input::Add(_)) | (Input::Read, Input::Read))
    }

    fn reads_and_writes(&self, input: &Self::Input, _output: &Self::Output) -> bool {
        matches!(input, Input::AddAndGet(_))
    }

    fn describe_operation(&self, input: &Input, output: Option<&Output>) -> String {
        let call = match input {
            Input::Add(amount) => format!("add {amount}"),
            Input::AddAndGet(amount) => format!("add {amount} and get"),
            Input::Read => "read".into(),
        };
        match output {
            None => format!("{call}: no answer"),
            Some(Output::Done) => format!("{call}: ok"),
            Some(Output::Value(sum)) => format!("{call}: {sum}"),
        }
    }
}
