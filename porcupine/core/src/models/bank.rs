//! Accounts, transfers between them, and reads of all balances.
//!
//! A transfer changes two accounts atomically, so no read may see money that has left one account
//! and not yet reached the other. `A` is the type that identifies an account.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;

use crate::model::{Model, Step};

/// The model: the initial balances, and whether an account may be overdrawn.
#[derive(Clone, Debug, Default)]
pub struct Bank<A = i64> {
    initial: BTreeMap<A, i64>,
    overdraft: bool,
}

impl<A> Bank<A> {
    /// A bank with these initial balances, none of which may fall below 0.
    pub fn new(initial: BTreeMap<A, i64>) -> Self {
        Bank { initial, overdraft: false }
    }

    /// Allows balances below 0.
    #[must_use]
    pub fn with_overdraft(mut self) -> Self {
        self.overdraft = true;
        self
    }
}

/// A request. Amounts are never negative.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input<A = i64> {
    Transfer { from: A, to: A, amount: i64 },
    Read,
}

impl<A: PartialEq> Input<A> {
    /// Whether the request reads or changes the balance of `account`.
    fn uses(&self, account: &A) -> bool {
        match self {
            Input::Transfer { from, to, .. } => from == account || to == account,
            Input::Read => true,
        }
    }
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<A = i64> {
    /// The transfer took effect.
    Done,
    /// The balance was too low, or an account does not exist. Nothing happened.
    Refused,
    /// A read found these balances.
    Balances(BTreeMap<A, i64>),
}

impl<A: Clone + Ord + Hash + Debug + Send + Sync> Bank<A> {
    /// The balances after a transfer, or `None` if the bank refuses it.
    fn balances_after_transfer(
        &self,
        state: &BTreeMap<A, i64>,
        from: &A,
        to: &A,
        amount: i64,
    ) -> Option<BTreeMap<A, i64>> {
        let remaining = state.get(from)?.checked_sub(amount)?;
        let is_covered = remaining >= 0 || self.overdraft;
        if amount < 0 || !is_covered || !state.contains_key(to) {
            return None;
        }

        let mut next_state = state.clone();
        next_state.insert(from.clone(), remaining);
        let balance = next_state.get_mut(to)?;
        *balance = balance.checked_add(amount)?;
        Some(next_state)
    }
}

impl<A: Clone + Ord + Hash + Debug + Send + Sync> Model for Bank<A> {
    type State = BTreeMap<A, i64>;
    type Input = Input<A>;
    type Output = Output<A>;

    fn init(&self) -> BTreeMap<A, i64> {
        self.initial.clone()
    }

    fn step(
        &self,
        state: &BTreeMap<A, i64>,
        input: &Input<A>,
        output: Option<&Output<A>>,
    ) -> Step<BTreeMap<A, i64>> {
        match (input, output) {
            (Input::Read, None) => Step::Unchanged,
            (Input::Read, Some(Output::Balances(seen))) if seen == state => Step::Unchanged,
            (Input::Transfer { from, to, amount }, _) => {
                let next_state = self.balances_after_transfer(state, from, to, *amount);
                let expected = if next_state.is_some() { Output::Done } else { Output::Refused };
                if output.is_some_and(|output| *output != expected) {
                    return Step::Illegal;
                }
                match next_state {
                    Some(next_state) if next_state != *state => Step::To(next_state),
                    _ => Step::Unchanged,
                }
            }
            _ => Step::Illegal,
        }
    }

    fn read_only(&self, input: &Input<A>, output: Option<&Output<A>>) -> bool {
        matches!(input, Input::Read) || matches!(output, Some(Output::Refused))
    }

    /// Two reads commute, and so do two transfers that have no account in common.
    fn independent(&self, one: &Input<A>, other: &Input<A>) -> bool {
        match (one, other) {
            (Input::Read, Input::Read) => true,
            (Input::Transfer { from, to, .. }, _) => !other.uses(from) && !other.uses(to),
            (Input::Read, Input::Transfer { .. }) => false,
        }
    }

    /// Allows one word for each element as the overhead of the B-tree.
    fn state_bytes(&self, state: &BTreeMap<A, i64>) -> usize {
        state.len() * (size_of::<(A, i64)>() + size_of::<usize>())
    }

    fn describe_operation(&self, input: &Input<A>, output: Option<&Output<A>>) -> String {
        let call = match input {
            Input::Transfer { from, to, amount } => {
                format!("move {amount} from {from:?} to {to:?}")
            }
            Input::Read => "read".into(),
        };
        match output {
            None => format!("{call}: no answer"),
            Some(Output::Done) => format!("{call}: ok"),
            Some(Output::Refused) => format!("{call}: refused"),
            Some(Output::Balances(seen)) => format!("{call}: {seen:?}"),
        }
    }
}
