//! Checks a history while it is recorded: calls and returns arrive one by one.
//!
//! You need not wait for the end of a long test. Let [`Recorder::listen`](crate::Recorder::listen)
//! pass every call and return to an [`Online`], which reports a violation as soon as it is certain.
//!
//! This is a simplified form of the algorithm in `search`. It orders nothing until an operation
//! returns. It then tries every sequence of open operations that ends with that one, and keeps all
//! the resulting configurations. Older events are discarded, so memory use depends on the number of
//! open operations and not on the length of the history.
//!
//! The effect of a call may depend on its response, so events are buffered until the outcomes of
//! all earlier calls are known. A call that takes too long is treated as one that never returns
//! ([`Online::with_window`]). The check may then miss a violation, but never reports a false one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::check::Verdict;
use crate::hash::Set;
use crate::history::{Event, EventKind, HistoryError};
use crate::model::{Model, Step};

/// Checks a history while it is recorded.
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
    /// The state of each partition. It is `None` once a partition has had too many configurations,
    /// after which nothing is known about it.
    parts: BTreeMap<String, Option<Part<M>>>,
    /// The partition of each open call.
    calls: BTreeMap<u64, Called>,
    events: usize,
    most_configurations: usize,
    window: usize,
    illegal: Option<Violation>,
}

/// The point at which a history stopped being linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name from [`Model::partition`].
    pub partition: String,
    /// The id of the call whose response no order can explain.
    pub id: u64,
    pub client: i64,
    pub operation: String,
}

#[derive(Debug)]
struct Called {
    part: String,
    client: i64,
    /// The position of the call among all events.
    entry: usize,
}

#[derive(Debug)]
enum CallEnd<O> {
    Known(O),
    /// The call may take effect at any later time, or never.
    Pending,
    DidNotHappen,
}

/// An open operation that the configurations refer to.
#[derive(Debug)]
struct Open<I, O> {
    client: i64,
    input: I,
    output: Option<O>,
    read_only: bool,
}

/// The result of one order of the past operations.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Configuration<S> {
    /// The ids of open operations that are done.
    done: BTreeSet<u64>,
    state: S,
}

/// A buffered event: the id of a call with its client and input, or just the id for a return.
type Waiting<I> = (u64, Option<(i64, I)>);

#[derive(Debug)]
struct Part<M: Model> {
    /// Events that wait to be checked.
    waiting: VecDeque<Waiting<M::Input>>,
    /// The outcome of each buffered call, or `None` while it is not known.
    outcomes: BTreeMap<u64, Option<CallEnd<M::Output>>>,
    open: BTreeMap<u64, Open<M::Input, M::Output>>,
    configurations: Vec<Configuration<M::State>>,
}

impl<M: Model> Online<M> {
    /// Starts with an empty history. If a partition needs more than 100,000 configurations at the
    /// same time, its verdict becomes unknown.
    pub fn new(model: M) -> Self {
        Online {
            model,
            parts: BTreeMap::new(),
            calls: BTreeMap::new(),
            events: 0,
            most_configurations: 100_000,
            window: 10_000,
            illegal: None,
        }
    }

    /// Sets the maximum number of configurations (a state and the open operations that have taken
    /// effect) per partition. Beyond it, the verdict becomes unknown. The default is 100,000.
    #[must_use]
    pub fn with_configurations(mut self, most: usize) -> Self {
        self.most_configurations = most.max(1);
        self
    }

    /// Sets how many events of a partition may be buffered behind a call that has not returned.
    /// Beyond that, the call is treated as one that never returns. The default is 10,000.
    #[must_use]
    pub fn with_window(mut self, events: usize) -> Self {
        self.window = events.max(2);
        self
    }

    /// Records a call.
    ///
    /// # Errors
    ///
    /// [`HistoryError`] if an open call has the same id, or if the client has another open call.
    pub fn call(&mut self, client: i64, id: u64, input: M::Input) -> Result<Verdict, HistoryError> {
        let entry = self.events;
        self.events += 1;
        if self.calls.contains_key(&id) {
            return Err(HistoryError::DuplicateId { entry, id });
        }
        if let Some(earlier) = self.calls.values().find(|called| called.client == client) {
            return Err(HistoryError::Overlap { entry, earlier: earlier.entry, client });
        }
        let name = self.model.partition(&input).into_owned();
        let model = &self.model;
        let part = self.parts.entry(name.clone()).or_insert_with(|| Some(Part::new(model)));
        if let Some(part) = part {
            part.waiting.push_back((id, Some((client, input))));
            part.outcomes.insert(id, None);
        }
        self.calls.insert(id, Called { part: name.clone(), client, entry });
        self.settle(&name);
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
        self.outcome(client, id, CallEnd::Known(output))
    }

    /// Records that a call certainly did not happen and never will.
    pub fn did_not_happen(&mut self, client: i64, id: u64) -> Result<Verdict, HistoryError> {
        self.outcome(client, id, CallEnd::DidNotHappen)
    }

    /// Records that the outcome of a call will never be known, for example after a timeout. Its
    /// client may continue, but counts as a new client from then on.
    pub fn unknown(&mut self, client: i64, id: u64) -> Result<Verdict, HistoryError> {
        self.outcome(client, id, CallEnd::Pending)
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
        if self.illegal.is_some() {
            Verdict::Illegal
        } else if self.parts.values().any(Option::is_none) {
            Verdict::Unknown
        } else {
            Verdict::Ok
        }
    }

    /// The first violation.
    pub fn violation(&self) -> Option<&Violation> {
        self.illegal.as_ref()
    }

    /// The verdict if no more events follow. Open calls then count as calls that never returned.
    pub fn finish(mut self) -> Verdict {
        let open: Vec<(u64, i64)> =
            self.calls.iter().map(|(id, called)| (*id, called.client)).collect();
        for (id, client) in open {
            // All of these calls are open, so this cannot fail.
            let _ = self.unknown(client, id);
        }
        self.verdict()
    }

    /// The number of stored configurations and waiting events in all partitions.
    pub fn size(&self) -> usize {
        self.parts
            .values()
            .flatten()
            .map(|part| part.configurations.len() + part.waiting.len())
            .sum()
    }

    fn outcome(
        &mut self,
        client: i64,
        id: u64,
        outcome: CallEnd<M::Output>,
    ) -> Result<Verdict, HistoryError> {
        let entry = self.events;
        self.events += 1;
        let caller = self.calls.get(&id).map(|called| called.client);
        if let Some(caller) = caller.filter(|caller| *caller != client) {
            return Err(HistoryError::OtherClient { entry, client, caller });
        }
        let Some(called) = self.calls.remove(&id) else {
            return Err(HistoryError::UnmatchedReturn { entry, id });
        };
        // A call that is no longer buffered is already being treated as one that never returns.
        if let Some(Some(part)) = self.parts.get_mut(&called.part)
            && let Some(waiting) = part.outcomes.get_mut(&id)
        {
            if let CallEnd::Known(_) = outcome {
                part.waiting.push_back((id, None));
            }
            *waiting = Some(outcome);
        }
        self.settle(&called.part);
        Ok(self.verdict())
    }

    /// Processes the events that need not wait any longer.
    fn settle(&mut self, name: &str) {
        let Some(entry) = self.parts.get_mut(name) else { return };
        let Some(part) = entry.as_mut().filter(|_| self.illegal.is_none()) else { return };
        while let Some((id, _)) = part.waiting.front() {
            let is_unknown = matches!(part.outcomes.get(id), Some(None));
            if is_unknown && part.waiting.len() <= self.window {
                return;
            }
            match part.waiting.pop_front() {
                Some((id, Some((client, input)))) => part.open(&self.model, id, client, input),
                Some((id, None)) => match part.close(&self.model, id, self.most_configurations) {
                    Verdict::Ok => {}
                    Verdict::Illegal => {
                        self.illegal = part.open.get(&id).map(|open| Violation {
                            partition: name.to_owned(),
                            id,
                            client: open.client,
                            operation: self
                                .model
                                .describe_operation(&open.input, open.output.as_ref()),
                        });
                        return;
                    }
                    Verdict::Unknown => {
                        *entry = None;
                        return;
                    }
                },
                None => return,
            }
        }
    }
}

impl<M: Model> Part<M> {
    fn new(model: &M) -> Self {
        Part {
            waiting: VecDeque::new(),
            outcomes: BTreeMap::new(),
            open: BTreeMap::new(),
            configurations: vec![Configuration { done: BTreeSet::new(), state: model.init() }],
        }
    }

    fn open(&mut self, model: &M, id: u64, client: i64, input: M::Input) {
        let output = match self.outcomes.remove(&id).flatten() {
            Some(CallEnd::Known(output)) => Some(output),
            Some(CallEnd::Pending) | None => None,
            Some(CallEnd::DidNotHappen) => return,
        };
        let read_only = model.read_only(&input, output.as_ref());
        // Without an answer, such a call has no effect, whether it happens or not.
        if !read_only || output.is_some() {
            self.open.insert(id, Open { client, input, output, read_only });
        }
    }

    /// Handles the return of the operation with this id, by trying every order that ends with it.
    /// The verdict is unknown if that gives more than `most` configurations.
    fn close(&mut self, model: &M, id: u64, most: usize) -> Verdict {
        let mut work = std::mem::take(&mut self.configurations);
        let mut seen: Set<Configuration<M::State>> = work.iter().cloned().collect();
        let mut kept: Set<Configuration<M::State>> = Set::default();
        while let Some(mut configuration) = work.pop() {
            // Linearize the read-only operations immediately, if they are legal in this state.
            for (other, open) in self.open.iter().filter(|(_, open)| open.read_only) {
                let step = model.step(&configuration.state, &open.input, open.output.as_ref());
                if step == Step::Unchanged {
                    configuration.done.insert(*other);
                }
            }
            if configuration.done.remove(&id) {
                if kept.insert(configuration.clone()) {
                    self.configurations.push(configuration);
                }
                continue;
            }
            for (other, open) in &self.open {
                let is_done = open.read_only || configuration.done.contains(other);
                if is_done || self.has_twin(*other, open, &configuration) {
                    continue;
                }
                let mut next = configuration.clone();
                match model.step(&configuration.state, &open.input, open.output.as_ref()) {
                    Step::Illegal => continue,
                    Step::Interrupted => return Verdict::Unknown,
                    Step::Unchanged => {}
                    Step::To(state) => next.state = state,
                }
                next.done.insert(*other);
                if seen.insert(next.clone()) {
                    work.push(next);
                }
            }
            if seen.len() + kept.len() > most {
                return Verdict::Unknown;
            }
        }
        if self.configurations.is_empty() {
            return Verdict::Illegal;
        }
        self.open.remove(&id);
        Verdict::Ok
    }

    /// Whether an earlier call that never returns has the same input and is not done. Such calls
    /// are interchangeable, so only the first one has to be tried.
    fn has_twin(
        &self,
        id: u64,
        one: &Open<M::Input, M::Output>,
        configuration: &Configuration<M::State>,
    ) -> bool {
        let is_twin = |(other, open): (&u64, &Open<M::Input, M::Output>)| {
            open.output.is_none() && open.input == one.input && !configuration.done.contains(other)
        };
        one.output.is_none() && self.open.range(..id).any(is_twin)
    }
}
