//! The observations of clients: operations with the times of call and return.
//!
//! A *history* is a list of [`Operation`]s. If you have no times, but only the order in which calls
//! and returns happened, record [`Event`]s and convert them with [`operations_from_events`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// One operation, as its client observed it.
///
/// The interval from call to return is closed: if one client's operation returns at 10 and another
/// client calls at 10, the two overlap, and either may come first. A single client's operations on
/// one [partition](crate::Model::partition), such as a key, are ordered by their calls even if the
/// times are equal. If both their call and return times are equal, their order in the history
/// decides.
#[derive(Clone, Debug, PartialEq)]
pub struct Operation<I, O> {
    /// The client. Its operations do not overlap. A call that never returned is its last one,
    /// unless [`Model::clients_go_on`](crate::Model::clients_go_on).
    pub client: i64,
    /// The time of the call, in any unit that all operations share. The HTML page assumes
    /// nanoseconds.
    pub call: u64,
    pub input: I,
    /// The time of the return and the answer. `None` if the operation never returned: it may then
    /// have taken effect at any time after the call, or not at all.
    pub returned: Option<Returned<O>>,
    /// A note that the HTML page shows. It does not affect the verdict.
    pub meta: Option<Box<str>>,
}

/// The return of an operation.
#[derive(Clone, Debug, PartialEq)]
pub struct Returned<O> {
    /// The time of the return, which must not precede the call.
    pub time: u64,
    pub output: O,
}

impl<I, O> Operation<I, O> {
    /// An operation that returned.
    pub fn new(client: i64, call: u64, input: I, time: u64, output: O) -> Self {
        Operation { client, call, input, returned: Some(Returned { time, output }), meta: None }
    }

    /// An operation that was called and never returned.
    pub fn pending(client: i64, call: u64, input: I) -> Self {
        Operation { client, call, input, returned: None, meta: None }
    }

    /// Attaches a note for the HTML page.
    #[must_use]
    pub fn with_meta(mut self, meta: impl Into<Box<str>>) -> Self {
        self.meta = Some(meta.into());
        self
    }

    /// The answer, if there was one.
    pub fn output(&self) -> Option<&O> {
        self.returned.as_ref().map(|returned| &returned.output)
    }

    /// The time of return; `None` when it never returned.
    pub fn return_time(&self) -> Option<u64> {
        self.returned.as_ref().map(|returned| returned.time)
    }
}

/// Yields client numbers that are not in `used`, starting with those above the largest used one.
pub fn unused_clients(used: &BTreeSet<i64>) -> impl Iterator<Item = i64> {
    let next = used.last().map_or(0, |last| last.saturating_add(1).max(0));
    (next..=i64::MAX).chain(0..next).filter(|client| !used.contains(client))
}

/// A call or a return, for recorders that write events as they happen.
///
/// The order of the events is their order in time; see [`operations_from_events`].
#[derive(Clone, Debug, PartialEq)]
pub struct Event<I, O> {
    pub client: i64,
    /// Connects a return with its call. Each call has its own id.
    pub id: u64,
    pub kind: EventKind<I, O>,
}

/// The kind of an [`Event`].
#[derive(Clone, Debug, PartialEq)]
pub enum EventKind<I, O> {
    Call(I),
    Return(O),
}

/// Pairs calls with their returns. The position in `events` becomes the time.
///
/// A call without a return becomes a [pending](Operation::pending) operation. The result is in the
/// order of the calls.
///
/// # Errors
///
/// [`HistoryError`] for the first invalid event: a second call with the same id, a return without a
/// call, a second return, or a return of another client. Overlapping operations of one client are
/// found when the history is checked.
pub fn operations_from_events<I, O>(
    events: impl IntoIterator<Item = Event<I, O>>,
) -> Result<Vec<Operation<I, O>>, HistoryError> {
    let mut operations: Vec<Operation<I, O>> = Vec::new();
    let mut index_by_id = BTreeMap::new();
    for (entry, event) in events.into_iter().enumerate() {
        let time = entry as u64;
        match event.kind {
            EventKind::Call(input) => {
                if index_by_id.insert(event.id, operations.len()).is_some() {
                    return Err(HistoryError::DuplicateId { entry, id: event.id });
                }
                operations.push(Operation::pending(event.client, time, input));
            }
            EventKind::Return(output) => {
                let Some(&call) = index_by_id.get(&event.id) else {
                    return Err(HistoryError::UnmatchedReturn { entry, id: event.id });
                };
                let operation = &mut operations[call];
                if operation.client != event.client {
                    return Err(HistoryError::OtherClient {
                        entry,
                        client: event.client,
                        caller: operation.client,
                    });
                }
                if operation.returned.is_some() {
                    return Err(HistoryError::SecondReturn { entry, id: event.id });
                }
                operation.returned = Some(Returned { time, output });
            }
        }
    }
    Ok(operations)
}

/// Why a history is malformed. `entry` is an index into the input, counted from 0.
///
/// A history has at most 2^31 - 1 operations.
#[non_exhaustive]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryError {
    /// An operation returns earlier than it is called.
    ReturnBeforeCall { entry: usize, call: u64, returned: u64 },
    /// A client makes a call while its entry `earlier` is still open.
    Overlap { entry: usize, earlier: usize, client: i64 },
    /// A call has the id of an earlier call.
    DuplicateId { entry: usize, id: u64 },
    /// A return has an id that no earlier call has.
    UnmatchedReturn { entry: usize, id: u64 },
    /// A call returns twice.
    SecondReturn { entry: usize, id: u64 },
    /// A call that `caller` made returns to a different client.
    OtherClient { entry: usize, client: i64, caller: i64 },
    /// The fault is the model's: for this operation, its `step` contradicts its method `hint`.
    WrongHint { entry: usize, operation: String, model: &'static str, hint: &'static str },
    /// The history has more operations than the checker can number.
    TooLong { operations: usize },
}

impl HistoryError {
    /// The position of the invalid entry, if a single entry is invalid.
    pub fn entry(&self) -> Option<usize> {
        match *self {
            HistoryError::ReturnBeforeCall { entry, .. }
            | HistoryError::Overlap { entry, .. }
            | HistoryError::DuplicateId { entry, .. }
            | HistoryError::UnmatchedReturn { entry, .. }
            | HistoryError::SecondReturn { entry, .. }
            | HistoryError::OtherClient { entry, .. }
            | HistoryError::WrongHint { entry, .. } => Some(entry),
            HistoryError::TooLong { .. } => None,
        }
    }
}

impl fmt::Display for HistoryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HistoryError::ReturnBeforeCall { entry, call, returned } => {
                write!(f, "entry {entry} returns at {returned}, before its call at {call}")
            }
            HistoryError::Overlap { entry, earlier, client } => write!(
                f,
                "entry {entry} was called by client {client} while its entry {earlier} was open; \
                 give each concurrent caller its own client number"
            ),
            HistoryError::DuplicateId { entry, id } => {
                write!(
                    f,
                    "entry {entry} calls with id {id}, which an earlier call has; ids must differ"
                )
            }
            HistoryError::UnmatchedReturn { entry, id } => {
                write!(f, "entry {entry} returns id {id}, but no earlier call has that id")
            }
            HistoryError::SecondReturn { entry, id } => {
                write!(f, "entry {entry} returns id {id} a second time")
            }
            HistoryError::OtherClient { entry, client, caller } => {
                write!(f, "entry {entry} returns to client {client}, but client {caller} called")
            }
            HistoryError::WrongHint { entry, operation, model, hint } => write!(
                f,
                "the model {model} contradicts itself: its `step` does not do what its `{hint}` \
                 promised of entry {entry}, {operation}"
            ),
            HistoryError::TooLong { operations } => {
                write!(f, "{operations} operations are too many; split the history")
            }
        }
    }
}

impl std::error::Error for HistoryError {}
