//! A [lease](crate::models::lease) whose fencing tokens rise by any amount, as the revisions of a
//! store do. Requests and answers are those of that model.
//!
//! A lease is a lock that may expire at any time. Each acquire that is granted returns a *fencing
//! token*, which is higher than all earlier ones. Its holder passes it to renew or release the
//! lease.
//!
//! An acquire that never returned may have got any higher token. So the state knows only a lower
//! bound, until an answer shows the token. For example, after the token 17 and such an acquire, the
//! token is at least 18, and a successful `Renew(23)` then reveals it.

use std::collections::BTreeSet;

use porcupine_core::modelling::Outlook;
use porcupine_core::models::lease::{Input, Lease, Output};
use porcupine_core::{Model, Step};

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
    /// The least token that the last lease can have. Before the first lease, this is `None`, which
    /// compares as less than every token.
    fn min_token(&self) -> Option<u64> {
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
        match (input, output) {
            (Acquire, None) => Some(self.after_unanswered_acquire()),
            (Acquire, Some(Output::Granted(token))) if Some(token) > self.min_token() => {
                Some(State::Known { token, runs: true })
            }
            // An acquire is refused only while somebody holds the lease.
            (Acquire, Some(Output::Refused)) => self.assuming_valid(),

            // A lease may expire at any time, so a release that never returned is never needed to
            // explain an answer.
            (Renew(_) | Release(_), None) => Some(self.clone()),
            (Renew(token) | Release(token), Some(Output::Done)) if self.accepts(token) => {
                Some(State::Known { token, runs: matches!(input, Renew(_)) })
            }
            (Renew(token) | Release(token), Some(Output::Refused)) => {
                Some(self.after_refusal(token))
            }
            _ => None,
        }
    }

    /// The state in which somebody holds a higher token, unless the tokens are used up.
    fn after_unanswered_acquire(&self) -> State {
        let at_least = match self.min_token() {
            None => 0,
            Some(u64::MAX) => return self.clone(),
            Some(token) => token + 1,
        };
        State::Unseen { at_least, refused: BTreeSet::new() }
    }

    /// The state given that the last lease is still valid, or `None` if it cannot be.
    fn assuming_valid(&self) -> Option<State> {
        match self {
            State::Unused | State::Known { runs: false, .. } => None,
            State::Known { runs: true, .. } => Some(self.clone()),
            State::Unseen { at_least, refused } => {
                let at_least = (*at_least..=u64::MAX).find(|token| self.accepts(*token))?;
                Some(State::Unseen { at_least, refused: refused.clone() })
            }
        }
    }

    /// The state after `token` was refused: either the lease has another token, or it has ended.
    fn after_refusal(&self, token: u64) -> State {
        if !self.accepts(token) {
            return self.clone();
        }
        match self {
            State::Unseen { at_least, refused } => {
                let refused = refused.iter().copied().chain([token]).collect();
                State::Unseen { at_least: *at_least, refused }
            }
            _ => State::Known { token, runs: false },
        }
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

    /// Prunes the search, using the fact that tokens never decrease. Once the lease has passed a
    /// token, no operation can succeed with it ([`Outlook::Never`]), and its refusal is always
    /// legal and has no effect ([`Outlook::Spent`]).
    fn outlook(&self, state: &State, input: &Input, output: Option<&Output>) -> Outlook {
        let is_superseded = |token: &u64| Some(*token) < state.min_token();
        match (input, output) {
            (Input::Acquire, Some(Output::Granted(token))) if Some(*token) <= state.min_token() => {
                Outlook::Never
            }
            (Input::Renew(token) | Input::Release(token), Some(Output::Done))
                if is_superseded(token) =>
            {
                Outlook::Never
            }
            (Input::Renew(token) | Input::Release(token), Some(Output::Refused))
                if is_superseded(token) =>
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
