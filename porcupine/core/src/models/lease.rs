//! A lock with a time limit: a lease expires by the object's clock, and its holder gets no message.
//!
//! Each granted lease has a *token* (a fencing token), one higher than the last one. One property
//! must hold whatever the clock does: a token that was replaced by a newer one is never accepted
//! again. For tokens that rise by any amount, the crate `porcupine-checker` has `LeaseWithGaps`.
//!
//! ```text
//!   acquire   free or expired: a new token            granted, the token
//!             another lease is still valid            refused
//!   renew     the token is the last, not expired      ok
//!   release   the token is the last, not expired      ok, then free
//!             replaced, released or expired           refused
//! ```
//!
//! Expiry is not an operation, and the model needs none. If an acquire was granted, or if a renewal
//! of the last token was refused, the lease had expired by then.

use crate::model::{Model, Step};

/// The model of a lease with consecutive tokens.
///
/// The lock is initially free, and the first token is 1.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lease;

/// A request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    Acquire,
    /// Extends the lease with this token.
    Renew(u64),
    /// Ends the lease with this token.
    Release(u64),
}

/// An answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// An acquire succeeded, and this is the new token.
    Granted(u64),
    Done,
    Refused,
}

/// The last token, and whether its lease may still be valid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    /// The last token granted, or 0 before the first lease.
    pub token: u64,
    /// Whether that lease may still be running. This is `false` after a release, or if an answer
    /// has shown that the lease expired.
    pub runs: bool,
}

impl State {
    /// Whether `token` belongs to the latest lease, and that is not known to have ended.
    fn may_accept(self, token: u64) -> bool {
        self.runs && token == self.token
    }

    fn ended(self) -> State {
        State { runs: false, ..self }
    }

    /// The state after an acquire, or `None` if its answer is illegal. An acquire can always
    /// succeed, because the previous lease may have expired.
    fn after_acquire(self, output: Option<&Output>) -> Option<State> {
        let granted = State { token: self.token.saturating_add(1), runs: true };
        match output {
            None => Some(granted),
            Some(Output::Granted(token)) if *token == granted.token => Some(granted),
            Some(Output::Refused) if self.runs => Some(self),
            _ => None,
        }
    }

    /// The state after a request that presents `token`, or `None` if its answer is illegal.
    fn after_using(self, token: u64, if_accepted: State, output: Option<&Output>) -> Option<State> {
        match output {
            None | Some(Output::Done) if self.may_accept(token) => Some(if_accepted),
            // The refusal of a token that seemed valid shows that its lease has expired.
            Some(Output::Refused) if self.may_accept(token) => Some(self.ended()),
            None | Some(Output::Refused) => Some(self),
            _ => None,
        }
    }
}

impl Model for Lease {
    type State = State;
    type Input = Input;
    type Output = Output;

    fn init(&self) -> State {
        State::default()
    }

    fn step(&self, state: &State, input: &Input, output: Option<&Output>) -> Step<State> {
        let next_state = match *input {
            Input::Acquire => state.after_acquire(output),
            Input::Renew(token) => state.after_using(token, *state, output),
            Input::Release(token) => state.after_using(token, state.ended(), output),
        };
        match next_state {
            None => Step::Illegal,
            Some(next_state) if next_state == *state => Step::Unchanged,
            Some(next_state) => Step::To(next_state),
        }
    }

    fn read_only(&self, input: &Input, output: Option<&Output>) -> bool {
        matches!(
            (input, output),
            (Input::Acquire, Some(Output::Refused)) | (Input::Renew(_), None | Some(Output::Done))
        )
    }

    fn reads_and_writes(&self, _input: &Self::Input, output: &Self::Output) -> bool {
        matches!(output, Output::Granted(_))
    }

    fn describe_operation(&self, input: &Input, output: Option<&Output>) -> String {
        let call = match input {
            Input::Acquire => "acquire".into(),
            Input::Renew(token) => format!("renew {token}"),
            Input::Release(token) => format!("release {token}"),
        };
        match output {
            None => format!("{call}: no answer"),
            Some(Output::Granted(token)) => format!("{call}: token {token}"),
            Some(Output::Done) => format!("{call}: ok"),
            Some(Output::Refused) => format!("{call}: refused"),
        }
    }

    fn describe_state(&self, state: &State) -> String {
        match state {
            State { token, runs: true } => format!("token {token} is valid or silently expired"),
            State { token, runs: false } => format!("free after token {token}"),
        }
    }
}
