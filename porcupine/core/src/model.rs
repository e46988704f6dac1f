//! The [`Model`] trait, which tells the checker how a correct object behaves.
//!
//! The checker searches for an order of a history's operations that the model accepts. To
//! *linearize* an operation is to give it the next place in such an order, and an operation is
//! *open* from its call to its return. The trait's methods fall into these groups:
//!
//! | Purpose | Methods |
//! |---|---|
//! | specify the object and its clients | `init`, `step`, `reads_and_writes`, `clients_go_on` |
//! | prune the search | `partition`, `read_only`, `outlook`, `independent`, `informed` |
//! | avoid the search | `decide`, `decides_with_links` |
//! | account for memory | `state_bytes` |
//! | write reports | `describe_operation`, `describe_state`, `describe_difference`, `written` |

use std::borrow::Cow;
use std::convert::identity;
use std::fmt::Debug;
use std::hash::Hash;

use crate::decide::Partition;
use crate::history::Operation;

/// A sequential specification: how the object behaves when one operation runs at a time.
///
/// Only [`init`](Model::init) and [`step`](Model::step) are required. The other methods are hints
/// that speed up the search, or describe operations for reports. If the search notices that `step`
/// contradicts a hint, the check fails with
/// [`HistoryError::WrongHint`](crate::HistoryError::WrongHint). With debug assertions enabled, it
/// verifies every hint that it relies on.
///
/// # Example
///
/// A counter whose `add` returns nothing and whose `read` returns the sum.
///
/// ```
/// # extern crate porcupine_core as porcupine;
/// use porcupine::{Model, Operation, Options, Step, Verdict, check_operations};
///
/// #[derive(Debug, PartialEq)]
/// enum Call {
///     Add(i64),
///     Read,
/// }
///
/// struct Counter;
///
/// impl Model for Counter {
///     type State = i64;
///     type Input = Call;
///     type Output = i64; // what a read gave; ignored for an add
///
///     fn init(&self) -> i64 {
///         0
///     }
///
///     fn step(&self, sum: &i64, input: &Call, output: Option<&i64>) -> Step<i64> {
///         match (input, output) {
///             (Call::Add(n), _) => Step::To(sum + n),
///             (Call::Read, Some(seen)) if seen != sum => Step::Illegal,
///             (Call::Read, _) => Step::Unchanged,
///         }
///     }
///
///     fn read_only(&self, input: &Call, _output: Option<&i64>) -> bool {
///         matches!(input, Call::Read)
///     }
/// }
///
/// let history = [
///     Operation::new(1, 0, Call::Add(5), 10, 0),
///     Operation::new(2, 5, Call::Read, 15, 0), // may come before the add: they overlap
///     Operation::new(2, 20, Call::Read, 25, 5), // must come after it
/// ];
/// let report = check_operations(&Counter, &history, &Options::default())?;
/// assert_eq!(report.verdict(), Verdict::Ok);
/// # Ok::<(), porcupine::HistoryError>(())
/// ```
#[expect(unused_variables, reason = "most defaults ignore their arguments")]
pub trait Model: Sync {
    /// The object's state. It must contain everything that later responses depend on, because the
    /// search treats equal states as interchangeable.
    type State: Clone + Eq + Hash + Debug + Send;
    /// The request of a caller. Two operations with equal input and equal output are treated as
    /// interchangeable.
    type Input: PartialEq + Debug + Sync;
    /// The answer to the caller.
    type Output: PartialEq + Debug + Sync;

    /// The state before the first operation.
    fn init(&self) -> Self::State;

    /// Executes one operation in `state`.
    ///
    /// Returns [`Step::Illegal`] if the object could not have returned `output`. If `output` is
    /// `None`, the call never returned, so there is nothing to compare and only the effect matters.
    ///
    /// This must be a pure function of its arguments.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Step<Self::State>;

    /// Whether this operation, with this response, changes nothing in *any* state in which it is
    /// legal.
    ///
    /// The search linearizes such an operation as soon as it is legal, and tries no later position.
    /// This loses no solution, because in any solution that has the operation later, it can be
    /// moved here: it has already been called, and the operations in between see the same states.
    ///
    /// A put with an unknown effect (`ErrMaybe`) does **not** qualify, even if it would change
    /// nothing now: in a later state, it may be the put that took effect. Use
    /// [`outlook`](Model::outlook) for such operations.
    fn read_only(&self, input: &Self::Input, output: Option<&Self::Output>) -> bool {
        false
    }

    /// Whether this operation is a read as well as a write: it may change the state, and its answer
    /// returns data. Examples are a dequeue, and a transaction that reads one key and writes
    /// another. A mere acknowledgement, even that of a compare-and-set, returns no data.
    ///
    /// Only the session guarantees (`check_read_your_writes` and `check_monotonic_reads`) use this
    /// method. The default is `false`, so that only [read-only](Model::read_only) operations count
    /// as reads.
    fn reads_and_writes(&self, input: &Self::Input, output: &Self::Output) -> bool {
        false
    }

    /// Predicts how an open operation behaves in `state` and all later states, without executing
    /// it.
    ///
    /// The default, [`Outlook::Unsure`], is always correct. The search relies on any other result
    /// to prune orders, so a wrong one can change the verdict.
    fn outlook(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Outlook {
        Outlook::Unsure
    }

    /// Whether two operations commute: in every state and with any responses, either both orders
    /// are legal or neither is, and both lead to the same state.
    ///
    /// Before an operation returns, the search then orders only the operations on which it depends,
    /// directly or through others. This is useful if [`partition`](Model::partition) cannot be used
    /// because some operations read the whole object. By default, all operations depend on each
    /// other.
    fn independent(&self, one: &Self::Input, other: &Self::Input) -> bool {
        false
    }

    /// Returns a copy of this model that is specialised to `history`, using what its responses
    /// reveal. The default, `None`, uses the model as it is.
    ///
    /// It is called before the history is split and searched. The copy may reject a step that
    /// [`step`](Model::step) allows if no linearization *of this history* can contain it, or if
    /// none needs it (an operation that never returned may be left out). It may thus get
    /// [`Stuck`](crate::details::Stuck) earlier than the plain model, but must never reject a
    /// linearizable history.
    ///
    /// [`AppendKv`](crate::models::AppendKv) is an example: if all values differ, a get that
    /// returns two of them shows in which order they were appended.
    fn informed(&self, history: &[Operation<Self::Input, Self::Output>]) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// Decides whether a partition is linearizable without searching, if the model has an algorithm
    /// for that (a *decision procedure*). The default, `None`, leaves it to the search.
    ///
    /// This is useful if a search would try all orders of operations that no answer distinguishes.
    /// It is called before each search of a partition, so it should return quickly if it does not
    /// apply. See `Queue`, `Register` and `Set` in [`models`](crate::models).
    fn decide(&self, partition: &Partition<'_, Self::Input, Self::Output>) -> Option<bool> {
        None
    }

    /// Whether [`decide`](Model::decide) is also called for a partition with
    /// [links](Partition::linked_intervals). By default, the search decides such a partition.
    fn decides_with_links(&self) -> bool {
        false
    }

    /// The name of the independent part of the object that an operation uses, such as its key.
    ///
    /// A history is linearizable if its restriction to each part is (Herlihy and Wing's locality;
    /// Horn and Kroening's P-compositionality). So each part is checked separately, starting from
    /// [`init`](Model::init). By default there is one part.
    ///
    /// Only real time orders the operations of different parts. If a client calls one at the
    /// instant at which another returns, the two overlap, unless they use the same part.
    fn partition<'a>(&self, input: &'a Self::Input) -> Cow<'a, str> {
        Cow::Borrowed("")
    }

    /// Whether a client may continue after a call that never returned, as it does after a timeout.
    /// By default, that is an error ([`HistoryError::Overlap`](crate::HistoryError::Overlap)).
    ///
    /// The call that never returned comes after the earlier operations of its client. It may take
    /// effect before or after the later ones, or not at all.
    fn clients_go_on(&self) -> bool {
        false
    }

    /// The approximate number of bytes that a state owns on the heap, for
    /// [`Budget::memory`](crate::Budget::memory). Called once for each new state. The default is 0.
    fn state_bytes(&self, state: &Self::State) -> usize {
        0
    }

    /// Describes an operation in one short line, for explanations and pages.
    fn describe_operation(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        match output {
            Some(output) => format!("{input:?} -> {output:?}"),
            None => format!("{input:?} -> no answer"),
        }
    }

    /// Describes a state in one short line, for explanations and pages.
    fn describe_state(&self, state: &Self::State) -> String {
        format!("{state:?}")
    }

    /// Summarises in one short line what is wrong with the contradicting responses, such as the
    /// element that is missing from a large set. The default is `None`.
    ///
    /// `found` holds the operations of an [`Explanation`](crate::Explanation), in the order of
    /// their calls, and `all` holds every input of their partition.
    fn describe_difference(
        &self,
        found: &[(&Self::Input, Option<&Self::Output>)],
        all: &[&Self::Input],
    ) -> Option<String> {
        None
    }

    /// Whether the answers in `found` contain a value that `input` writes. An explanation lists
    /// such operations, because a contradiction between reads makes no sense without them.
    #[doc(hidden)]
    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        Written::Unseen
    }
}

/// An operation with the input and output types of the model `M`.
pub(crate) type OperationOf<M> = Operation<<M as Model>::Input, <M as Model>::Output>;

/// How the answers of an explanation relate to a write. See `Model::written`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Written {
    /// No answer contains its value.
    Unseen,
    /// Its value is in a collection that was read, like many others.
    Seen,
    /// Its value is the answer of a read, or the reads disagree about it.
    InQuestion,
}

impl Written {
    /// Classifies a write for answers that consist of a single value.
    pub fn if_returned(is_returned: bool) -> Written {
        if is_returned { Written::InQuestion } else { Written::Unseen }
    }

    /// Classifies a write for answers that are collections. `contained` says, for each collection
    /// that should contain the value, whether it does.
    pub(crate) fn if_contained(contained: impl Iterator<Item = bool> + Clone) -> Written {
        if !contained.clone().any(identity) {
            Written::Unseen
        } else if contained.clone().all(identity) {
            Written::Seen
        } else {
            Written::InQuestion
        }
    }
}

/// The result of executing one operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step<S> {
    /// The object could not have given this response in this state.
    Illegal,
    /// The response is correct, and the state does not change.
    Unchanged,
    /// The response is correct, and this is the new state.
    To(S),
    /// The model has stopped early (see [`Budget::stop`](crate::Budget::stop)), so the verdict
    /// becomes unknown. For models with long steps.
    Interrupted,
}

/// What is known about an operation in a state and all later states. See [`Model::outlook`].
///
/// "From here on" means: in this state, and in every state that any operations can reach from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// Nothing is known. The search calls [`Model::step`].
    Unsure,
    /// The operation is legal and changes nothing here. From here on, it changes nothing wherever
    /// it is legal.
    ///
    /// The search linearizes it immediately, like a [read-only](Model::read_only) operation and for
    /// the same reason. An example is an `ErrMaybe` put whose version has passed.
    Spent,
    /// The operation is illegal from here on. The search abandons any configuration that still
    /// needs it.
    Never,
    /// The operation is illegal here, but may become legal later.
    NotYet,
    /// The operation is legal here and changes nothing, but may change something later.
    ///
    /// The search records that it *may* be done, and that it may still take effect.
    Idle,
    /// The operation is legal here and changes the state. The search calls [`Model::step`] only
    /// when it needs the new state.
    Moves,
}

impl Outlook {
    /// The result of [`Model::step`], for models whose outlook is never [`Outlook::Unsure`].
    /// `next_state` is called only if the operation changes the state.
    pub(crate) fn into_step<S>(self, next_state: impl FnOnce() -> S) -> Step<S> {
        match self {
            Outlook::Spent | Outlook::Idle => Step::Unchanged,
            Outlook::Moves => Step::To(next_state()),
            Outlook::Never | Outlook::NotYet | Outlook::Unsure => Step::Illegal,
        }
    }
}
