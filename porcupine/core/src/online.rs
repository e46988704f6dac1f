//! Checks a history while it is recorded: calls and returns arrive one by one.
//!
//! This is a simplified form of the algorithm in `search`. It orders nothing until an operation
//! returns. It then tries every sequence of open operations that ends with that one, and keeps all
//! the resulting configurations. Older events are discarded, so memory use depends on the number of
//! open operations and not on the length of the history.

mod buffer;
mod frontier;
mod partition;

use std::collections::BTreeMap;

use crate::check::Verdict;
use crate::history::{Event, EventKind, HistoryError};
use crate::model::Model;
use buffer::{Buffer, Call, Outcome, Position};
use partition::{Partition, Stop};

const DEFAULT_MAX_CONFIGURATIONS: usize = 100_000;
const DEFAULT_WINDOW: usize = 10_000;

/// Checks a history while it is recorded.
///
/// You need not wait for the end of a long test. Let [`Recorder::listen`](crate::Recorder::listen)
/// pass every call and return to an [`Online`], which reports a violation as soon as it is certain.
///
/// The effect of a call may depend on its response, so events are buffered until the outcomes of
/// all earlier calls are known. A call that takes too long is treated as one that never returns
/// ([`Online::with_window`]). The check may then miss a violation, but never reports a false one.
///
/// A call that never returns is *pending*: it may take effect at any later time. It is kept until
/// it has certainly done so, or until [`Model::outlook`] says that it no longer can, as for a put
/// whose version has passed. Pending calls that remain possible slow the check down. If their
/// effects add up, as those of appends do, a few of them can make the verdict unknown.
///
/// ```
/// # extern crate porcupine_core as porcupine;
/// use porcupine::models::register::{Input, Output, Register};
/// use porcupine::{Online, Verdict};
///
/// let mut online = Online::new(Register::new());
/// // client, id of the call, what is asked
/// online.call(1, 10, Input::Write(5))?;
/// online.call(2, 11, Input::Read)?;
/// assert_eq!(online.returned(2, 11, Output::Value(Some(5)))?, Verdict::Ok);
/// assert_eq!(online.returned(1, 10, Output::Done)?, Verdict::Ok);
/// online.call(2, 12, Input::Read)?;
/// assert_eq!(online.returned(2, 12, Output::Value(None))?, Verdict::Illegal);
/// # Ok::<(), porcupine::HistoryError>(())
/// ```
#[derive(Debug)]
pub struct Online<M: Model> {
    model: M,
    /// The partitions by name. An entry is `None` once the check has given up on that partition.
    partitions: BTreeMap<String, Option<Partition<M>>>,
    /// Whether any partition is `None`.
    has_given_up: bool,
    /// The calls whose outcome has not been recorded yet, by id.
    open_calls: BTreeMap<u64, OpenCall>,
    event_count: usize,
    /// The limit that [`Online::with_configurations`] sets.
    max_configurations: usize,
    /// The limit that [`Online::with_window`] sets.
    window: usize,
    violation: Option<Violation>,
}

/// The point at which a history stopped being linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name from [`Model::partition`].
    pub partition: String,
    /// The id of the call whose response no order can explain.
    pub id: u64,
    pub client: i64,
    /// The call and its response, from [`Model::describe_operation`].
    pub operation: String,
}

/// What is needed to validate the outcome of a call, and to pass it to the right partition.
#[derive(Debug)]
struct OpenCall {
    partition: String,
    client: i64,
    position: Position,
}

impl<M: Model> Online<M> {
    /// Starts with an empty history. If a partition needs more than 100,000 configurations at the
    /// same time, its verdict becomes unknown.
    pub fn new(model: M) -> Self {
        Online {
            model,
            partitions: BTreeMap::new(),
            has_given_up: false,
            open_calls: BTreeMap::new(),
            event_count: 0,
            max_configurations: DEFAULT_MAX_CONFIGURATIONS,
            window: DEFAULT_WINDOW,
            violation: None,
        }
    }

    /// Sets the maximum number of configurations (a state and the open operations that have taken
    /// effect) per partition. Beyond it, the verdict becomes unknown. The default is 100,000.
    #[must_use]
    pub fn with_configurations(mut self, limit: usize) -> Self {
        self.max_configurations = limit.max(1);
        self
    }

    /// Sets how many events of a partition may be buffered behind a call that has not returned.
    /// Beyond that, the call is treated as one that never returns. The default is 10,000.
    #[must_use]
    pub fn with_window(mut self, events: usize) -> Self {
        self.window = events.max(2);
        self
    }

    /// Records a call. Its id may be used again once its outcome has been recorded.
    ///
    /// # Errors
    ///
    /// [`HistoryError`] if an open call has the same id, or if the client has another open call.
    pub fn call(&mut self, client: i64, id: u64, input: M::Input) -> Result<Verdict, HistoryError> {
        let position = self.count_event();
        if self.open_calls.contains_key(&id) {
            return Err(HistoryError::DuplicateId { entry: position, id });
        }
        if let Some(open) = self.open_calls.values().find(|open| open.client == client) {
            return Err(HistoryError::Overlap { entry: position, earlier: open.position, client });
        }

        let name = self.model.partition(&input).into_owned();
        self.open_calls.insert(id, OpenCall { partition: name.clone(), client, position });
        self.update_partition(name, |buffer| {
            buffer.add_call(position, Call { id, client, input });
        });
        Ok(self.verdict())
    }

    /// Records a return.
    ///
    /// # Errors
    ///
    /// [`HistoryError`] if there is no such call, or if it belongs to another client. The other
    /// methods that complete a call fail in the same cases.
    pub fn returned(
        &mut self,
        client: i64,
        id: u64,
        output: M::Output,
    ) -> Result<Verdict, HistoryError> {
        self.end_call(client, id, Outcome::Returned(output))
    }

    /// Records that a call certainly did not happen and never will.
    pub fn did_not_happen(&mut self, client: i64, id: u64) -> Result<Verdict, HistoryError> {
        self.end_call(client, id, Outcome::DidNotHappen)
    }

    /// Records that the outcome of a call will never be known, for example after a timeout. Its
    /// client may continue, but counts as a new client from then on.
    pub fn unknown(&mut self, client: i64, id: u64) -> Result<Verdict, HistoryError> {
        self.end_call(client, id, Outcome::Pending)
    }

    /// Records a call or a return.
    pub fn event(&mut self, event: Event<M::Input, M::Output>) -> Result<Verdict, HistoryError> {
        match event.kind {
            EventKind::Call(input) => self.call(event.client, event.id, input),
            EventKind::Return(output) => self.returned(event.client, event.id, output),
        }
    }

    /// [`Verdict::Illegal`] as soon as a violation is certain; [`Verdict::Unknown`] if a partition
    /// exceeded its limit; otherwise [`Verdict::Ok`], meaning no violation so far.
    pub fn verdict(&self) -> Verdict {
        if self.violation.is_some() {
            Verdict::Illegal
        } else if self.has_given_up {
            Verdict::Unknown
        } else {
            Verdict::Ok
        }
    }

    /// The first violation.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// The verdict if no more events follow. Open calls then count as calls that never returned.
    pub fn finish(mut self) -> Verdict {
        for call in std::mem::take(&mut self.open_calls).into_values() {
            self.update_partition(call.partition, |buffer| {
                buffer.add_outcome(call.position, Outcome::Pending);
            });
        }
        self.verdict()
    }

    /// The number of stored configurations and waiting events in all partitions.
    pub fn size(&self) -> usize {
        self.partitions.values().flatten().map(Partition::size).sum()
    }

    /// Returns the position of a new event.
    fn count_event(&mut self) -> Position {
        self.event_count += 1;
        self.event_count - 1
    }

    /// Records the outcome of an open call, and returns the verdict so far.
    fn end_call(
        &mut self,
        client: i64,
        id: u64,
        outcome: Outcome<M::Output>,
    ) -> Result<Verdict, HistoryError> {
        let entry = self.count_event();
        if let Some(call) = self.open_calls.get(&id)
            && call.client != client
        {
            return Err(HistoryError::OtherClient { entry, client, caller: call.client });
        }
        let Some(call) = self.open_calls.remove(&id) else {
            return Err(HistoryError::UnmatchedReturn { entry, id });
        };

        self.update_partition(call.partition, |buffer| {
            buffer.add_outcome(call.position, outcome);
        });
        Ok(self.verdict())
    }

    /// Lets `add_event` add to a partition's buffer, and checks the events that are then ready.
    /// Does nothing if the event can no longer change the verdict.
    fn update_partition(
        &mut self,
        name: String,
        add_event: impl FnOnce(&mut Buffer<M::Input, M::Output>),
    ) {
        if self.violation.is_some() {
            return;
        }
        let entry =
            self.partitions.entry(name).or_insert_with(|| Some(Partition::new(&self.model)));
        let Some(partition) = entry else { return };

        add_event(&mut partition.buffer);
        match partition.check_buffer(&self.model, self.window, self.max_configurations) {
            Ok(()) => {}
            Err(Stop::Illegal(violation)) => self.violation = Some(violation),
            Err(Stop::GaveUp) => {
                *entry = None;
                self.has_given_up = true;
            }
        }
    }
}
