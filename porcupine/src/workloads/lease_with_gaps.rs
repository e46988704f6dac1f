//! A [lease](crate::models::lease) whose fencing tokens rise by any amount, as the revisions of a
//! store do. Requests and answers are those of that model.
//!
//! An acquire that never returned may have got any higher token. So the state knows only a lower
//! bound, until an answer shows the token.

use std::collections::BTreeSet;

use porcupine_core::models::lease::{Input, Lease, Output};
use porcupine_core::{Model, Outlook, Step};

/// The model. The lock is initially free, and the first token may be any number.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct LeaseWithGaps;

impl LeaseWithGaps {
    /// The model of a lease that is free.
    pub fn new() -> Self {
        LeaseWithGaps
    }
}

/// What the answers so far reveal about the last lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum State {
    /// No lease was granted.
    Unused,
    /// The lease's token is known. `runs` says whether the lease may still be valid.
    Known { token: u64, runs: bool },
    /// Nobody has seen the lease's token. If the lease is still valid, its token is not in
    /// `refused`.
    Unseen { at_least: u64, refused: BTreeSet<u64> },
}

impl State {
    /// The least token that the last lease can have.
    fn least(&self) -> Option<u64> {
        match self {
            State::Unused => None,
            State::Known { token, .. } | State::Unseen { at_least: token, .. } => Some(*token),
        }
    }

    /// Whether a lease with this token may be valid.
    fn accepts(&self, given: u64) -> bool {
        match self {
            State::Unused => false,
            State::Known { token, runs } => *runs && *token == given,
            State::Unseen { at_least, refused } => given >= *at_least && !refused.contains(&given),
        }
    }

    /// The state after an operation, or `None` if the answer is illegal.
    fn after(&self, input: Input, output: Option<Output>) -> Option<State> {
        use Input::{Acquire, Release, Renew};
        Some(match (input, output, self) {
            (Acquire, None, _) => {
                let at_least = self.least().map_or(Some(0), |least| least.checked_add(1));
                at_least.map_or(self.clone(), |at_least| State::Unseen {
                    at_least,
                    refused: BTreeSet::new(),
                })
            }
            (Acquire, Some(Output::Granted(token)), _) if Some(token) > self.least() => {
                State::Known { token, runs: true }
            }
            (Acquire, Some(Output::Refused), State::Known { runs: true, .. }) => self.clone(),
            (Acquire, Some(Output::Refused), State::Unseen { at_least, refused }) => {
                let at_least = (*at_least..=u64::MAX).find(|token| self.accepts(*token))?;
                State::Unseen { at_least, refused: refused.clone() }
            }
            // A lease may expire at any time, so a release that never returned is never needed to
            // explain an answer.
            (Renew(_) | Release(_), None, _) => self.clone(),
            (Renew(token) | Release(token), Some(Output::Done), _) if self.accepts(token) => {
                State::Known { token, runs: matches!(input, Renew(_)) }
            }
            (Renew(token) | Release(token), Some(Output::Refused), _) => match self {
                _ if !self.accepts(token) => self.clone(),
                State::Unseen { at_least, refused } => {
                    let refused = refused.iter().copied().chain([token]).collect();
                    State::Unseen { at_least: *at_least, refused }
                }
                _ => State::Known { token, runs: false },
            },
            _ => return None,
        })
    }
}

impl Model for LeaseWithGaps {
    type State = State;
    type Input = Input;
    type Output = Output;

    fn init(&self) -> State {
        State::Unused
    }

    fn step(&self, state: &State, input: &Input, output: Option<&Output>) -> Step<State> {
        match state.after(*input, output.copied()) {
            None => Step::Illegal,
            Some(after) if after == *state => Step::Unchanged,
            Some(after) => Step::To(after),
        }
    }

    fn read_only(&self, input: &Input, output: Option<&Output>) -> bool {
        output.is_none() && *input != Input::Acquire
    }

    /// Relies on the fact that tokens never decrease.
    fn outlook(&self, state: &State, input: &Input, output: Option<&Output>) -> Outlook {
        let is_old = |token: &u64| Some(*token) < state.least();
        match (input, output) {
            (Input::Acquire, Some(Output::Granted(token))) if Some(*token) <= state.least() => {
                Outlook::Never
            }
            (Input::Renew(token) | Input::Release(token), Some(Output::Done)) if is_old(token) => {
                Outlook::Never
            }
            (Input::Renew(token) | Input::Release(token), Some(Output::Refused))
                if is_old(token) =>
            {
                Outlook::Spent
            }
            _ => Outlook::Unsure,
        }
    }

    fn reads_and_writes(&self, input: &Self::Input, output: &Self::Output) -> bool {
        Lease.reads_and_writes(input, output)
    }

    fn describe_operation(&self, input: &Input, output: Option<&Output>) -> String {
        Lease.describe_operation(input, output)
    }

    fn describe_state(&self, state: &State) -> String {
        match state {
            State::Unused => "free".into(),
            State::Known { token, runs: true } => {
                format!("token {token} is valid or silently expired")
            }
            State::Known { token, runs: false } => format!("free after token {token}"),
            State::Unseen { at_least, .. } => format!("an unseen token of at least {at_least}"),
        }
    }
}
