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
//!
//! A call that never returns is *pending*: it may take effect at any later time. It is kept until
//! it has certainly done so, or until [`Model::outlook`] says that it no longer can, as for a put
//! whose version has passed. Pending calls that remain possible slow the check down. If their
//! effects add up, as those of appends do, a few of them can make the verdict unknown.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::Hash;

use crate::check::Verdict;
use crate::hash::Map;
use crate::history::{Event, EventKind, HistoryError};
use crate::model::{Model, Outlook, Step};

/// How many similar configurations are examined to see whether one covers a new configuration. The
/// limit keeps the search from taking quadratic time, and at worst a redundant one is kept.
const MAX_COMPARISONS: usize = 64;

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
    /// The partitions by name. An entry is `None` once the check has given up on that partition.
    partitions: BTreeMap<String, Option<Partition<M>>>,
    /// Whether any partition is `None`.
    has_given_up: bool,
    /// The calls whose outcome has not been recorded yet, by id.
    open_calls: BTreeMap<u64, OpenCall>,
    event_count: usize,
    max_configurations: usize,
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
    pub operation: String,
}

/// The position of a call among all events. It identifies the call, whereas the user's id may be
/// used again while the call is still buffered or pending.
type Position = usize;

#[derive(Debug)]
struct OpenCall {
    partition: String,
    client: i64,
    position: Position,
}

#[derive(Debug)]
enum Outcome<O> {
    Returned(O),
    /// The call may take effect at any later time, or never.
    Pending,
    DidNotHappen,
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
            max_configurations: 100_000,
            window: 10_000,
            violation: None,
        }
    }

    /// Sets the maximum number of configurations (a state and the open operations that have taken
    /// effect) per partition. Beyond it, the verdict becomes unknown. The default is 100,000.
    #[must_use]
    pub fn with_configurations(mut self, most: usize) -> Self {
        self.max_configurations = most.max(1);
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
        self.update_partition(name, |partition| {
            partition.buffer_call(position, Call { id, client, input });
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
            self.update_partition(call.partition, |partition| {
                partition.buffer_outcome(call.position, Outcome::Pending);
            });
        }
        self.verdict()
    }

    /// The number of stored configurations and waiting events in all partitions.
    pub fn size(&self) -> usize {
        let partitions = self.partitions.values().flatten();
        partitions.map(|partition| partition.configurations.len() + partition.buffer.len()).sum()
    }

    /// Returns the position of a new event.
    fn count_event(&mut self) -> Position {
        self.event_count += 1;
        self.event_count - 1
    }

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

        self.update_partition(call.partition, |partition| {
            partition.buffer_outcome(call.position, outcome);
        });
        Ok(self.verdict())
    }

    /// Lets `add_event` add to a partition's buffer, and checks the events that are then ready.
    /// Does nothing if the event can no longer change the verdict.
    fn update_partition(&mut self, name: String, add_event: impl FnOnce(&mut Partition<M>)) {
        if self.violation.is_some() {
            return;
        }
        let entry =
            self.partitions.entry(name).or_insert_with(|| Some(Partition::new(&self.model)));
        let Some(partition) = entry else { return };

        add_event(partition);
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

/// The reason why the check of a partition ends.
enum Stop {
    Illegal(Violation),
    /// There are too many configurations, or the model was interrupted or contradicts its hint.
    GaveUp,
}

/// The check of one partition. A call first waits in `buffer`, and then moves to `answered` or to
/// `pending`, depending on its outcome.
#[derive(Debug)]
struct Partition<M: Model> {
    /// The events that have not been checked yet, oldest first.
    buffer: VecDeque<Buffered<M::Input>>,
    /// The outcome of each call in `buffer`, or `None` while it is not known.
    outcomes: BTreeMap<Position, Option<Outcome<M::Output>>>,
    /// The operations whose call has left `buffer`, and whose return is still in it.
    answered: BTreeMap<Position, Answered<M::Input, M::Output>>,
    /// The calls that never return, and may still take effect.
    pending: BTreeMap<Position, Pending<M::Input>>,
    /// The results of the legal orders of the events that have left `buffer`.
    configurations: Vec<Configuration<M::State>>,
}

#[derive(Debug)]
enum Buffered<I> {
    Call(Position, Call<I>),
    /// The return of the call at this position.
    Return(Position),
}

#[derive(Debug)]
struct Call<I> {
    id: u64,
    client: i64,
    input: I,
}

#[derive(Debug)]
struct Answered<I, O> {
    call: Call<I>,
    output: O,
    is_read_only: bool,
}

#[derive(Debug)]
struct Pending<I> {
    input: I,
    /// The previous pending call with the same input. The two are interchangeable, so this one is
    /// tried only after its twin has taken effect.
    twin: Option<Position>,
}

impl<M: Model> Partition<M> {
    fn new(model: &M) -> Self {
        let initial =
            Configuration { state: model.init(), done: BTreeSet::new(), used: BTreeSet::new() };
        Partition {
            buffer: VecDeque::new(),
            outcomes: BTreeMap::new(),
            answered: BTreeMap::new(),
            pending: BTreeMap::new(),
            configurations: vec![initial],
        }
    }

    fn buffer_call(&mut self, position: Position, call: Call<M::Input>) {
        self.buffer.push_back(Buffered::Call(position, call));
        self.outcomes.insert(position, None);
    }

    fn buffer_outcome(&mut self, position: Position, outcome: Outcome<M::Output>) {
        // A call that is no longer buffered is already being treated as one that never returns.
        let Some(entry) = self.outcomes.get_mut(&position) else { return };
        if let Outcome::Returned(_) = outcome {
            self.buffer.push_back(Buffered::Return(position));
        }
        *entry = Some(outcome);
    }

    /// Checks the buffered events, up to the first call whose outcome is worth waiting for.
    fn check_buffer(
        &mut self,
        model: &M,
        window: usize,
        max_configurations: usize,
    ) -> Result<(), Stop> {
        while let Some(event) = self.take_ready_event(window) {
            match event {
                Buffered::Call(position, call) => self.on_call(model, position, call),
                Buffered::Return(position) => {
                    self.on_return(model, position, max_configurations)?
                }
            }
        }
        Ok(())
    }

    fn take_ready_event(&mut self, window: usize) -> Option<Buffered<M::Input>> {
        if let Buffered::Call(position, _) = self.buffer.front()?
            && self.outcomes[position].is_none()
            && self.buffer.len() <= window
        {
            return None;
        }
        self.buffer.pop_front()
    }

    fn on_call(&mut self, model: &M, position: Position, call: Call<M::Input>) {
        match self.outcomes.remove(&position).flatten().unwrap_or(Outcome::Pending) {
            Outcome::Returned(output) => {
                let is_read_only = model.read_only(&call.input, Some(&output));
                self.answered.insert(position, Answered { call, output, is_read_only });
            }
            // A read without an answer makes no difference, whether it happens or not.
            Outcome::Pending if model.read_only(&call.input, None) => {}
            Outcome::Pending => {
                let twin = self.pending.iter().rfind(|(_, earlier)| earlier.input == call.input);
                let twin = twin.map(|(position, _)| *position);
                self.pending.insert(position, Pending { input: call.input, twin });
            }
            Outcome::DidNotHappen => {}
        }
    }

    /// Replaces the configurations by the results of all orders that end with the returning
    /// operation.
    fn on_return(
        &mut self,
        model: &M,
        returning: Position,
        max_configurations: usize,
    ) -> Result<(), Stop> {
        let mut frontier = Frontier::new(std::mem::take(&mut self.configurations));
        let mut results = Vec::new();
        while let Some(mut configuration) = frontier.queue.pop_front() {
            self.linearize_reads(model, &mut configuration)?;
            if configuration.done.remove(&returning) {
                results.push(configuration);
                continue;
            }

            self.try_answered_writes(model, &configuration, &mut frontier)?;
            self.try_pending_calls(model, &configuration, &mut frontier)?;
            if frontier.count > max_configurations {
                return Err(Stop::GaveUp);
            }
        }

        let Answered { call, output, .. } =
            self.answered.remove(&returning).expect("a call is checked before its return");
        if results.is_empty() {
            return Err(Stop::Illegal(Violation {
                partition: model.partition(&call.input).into_owned(),
                id: call.id,
                client: call.client,
                operation: model.describe_operation(&call.input, Some(&output)),
            }));
        }

        self.forget_spent_calls(model, &mut results);
        self.configurations = Frontier::new(results).queue.into();
        Ok(())
    }

    /// Marks the read-only operations that are legal in this configuration as done. No later
    /// position needs to be tried for them (see [`Model::read_only`]).
    fn linearize_reads(
        &self,
        model: &M,
        configuration: &mut Configuration<M::State>,
    ) -> Result<(), Stop> {
        for (position, read) in &self.answered {
            if !read.is_read_only || configuration.done.contains(position) {
                continue;
            }
            match model.step(&configuration.state, &read.call.input, Some(&read.output)) {
                Step::Illegal => continue,
                Step::Unchanged => {}
                Step::To(state) if state == configuration.state => {}
                Step::To(_) | Step::Interrupted => return Err(Stop::GaveUp),
            }
            configuration.done.insert(*position);
        }
        Ok(())
    }

    /// Adds the configurations that follow from `before` by one more answered operation.
    fn try_answered_writes(
        &self,
        model: &M,
        before: &Configuration<M::State>,
        frontier: &mut Frontier<M::State>,
    ) -> Result<(), Stop> {
        for (position, write) in &self.answered {
            if write.is_read_only || before.done.contains(position) {
                continue;
            }
            let mut after = match model.step(&before.state, &write.call.input, Some(&write.output))
            {
                Step::Illegal => continue,
                Step::Unchanged => before.clone(),
                Step::To(state) => before.with_state(state),
                Step::Interrupted => return Err(Stop::GaveUp),
            };
            after.done.insert(*position);
            frontier.add(after);
        }
        Ok(())
    }

    /// Adds the configurations that follow from `before` if one more pending call takes effect.
    fn try_pending_calls(
        &self,
        model: &M,
        before: &Configuration<M::State>,
        frontier: &mut Frontier<M::State>,
    ) -> Result<(), Stop> {
        let is_unused =
            |position| self.pending.contains_key(&position) && !before.used.contains(&position);
        for (position, call) in &self.pending {
            if before.used.contains(position) || call.twin.is_some_and(is_unused) {
                continue;
            }
            let mut after = match model.step(&before.state, &call.input, None) {
                // The call need not happen at all, so it is tried only where it has an effect.
                Step::Illegal | Step::Unchanged => continue,
                Step::To(state) => before.with_state(state),
                Step::Interrupted => return Err(Stop::GaveUp),
            };
            after.used.insert(*position);
            frontier.add(after);
        }
        Ok(())
    }

    /// Forgets the pending calls that can no longer take effect in any of the configurations.
    fn forget_spent_calls(&mut self, model: &M, configurations: &mut [Configuration<M::State>]) {
        self.pending.retain(|position, call| {
            configurations.iter().any(|configuration| {
                let outlook = model.outlook(&configuration.state, &call.input, None);
                let is_too_late = matches!(outlook, Outlook::Spent | Outlook::Never);
                !is_too_late && !configuration.used.contains(position)
            })
        });
        for configuration in configurations {
            configuration.used.retain(|position| self.pending.contains_key(position));
        }
    }
}

/// The result of one order of the past operations.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Configuration<S> {
    state: S,
    /// The operations in `Partition::answered` that this order includes.
    done: Positions,
    /// The calls in `Partition::pending` that this order includes.
    used: Positions,
}

type Positions = BTreeSet<Position>;

impl<S> Configuration<S> {
    fn with_state(&self, state: S) -> Self {
        Configuration { state, done: self.done.clone(), used: self.used.clone() }
    }
}

/// The queue of a breadth-first search, which drops repeated and covered configurations.
///
/// One configuration *covers* another if they differ only in that the other has used further
/// pending calls. Since those need never happen, the first can do everything that the other can.
/// For example, "a pending write took effect and was overwritten" is covered by "it has not taken
/// effect yet". If both were kept, each timeout would double the number of configurations.
struct Frontier<S> {
    queue: VecDeque<Configuration<S>>,
    /// Every configuration that has been in `queue`, grouped by its `state` and `done`. A group
    /// holds the `used` sets with their sizes, so that the smallest come first.
    seen: Map<(S, Positions), BTreeSet<(usize, Positions)>>,
    /// The number of configurations in `seen`.
    count: usize,
}

impl<S: Clone + Eq + Hash> Frontier<S> {
    fn new(mut configurations: Vec<Configuration<S>>) -> Self {
        // A configuration must be added before those that it covers.
        configurations.sort_by_key(|configuration| configuration.used.len());

        let mut frontier = Frontier { queue: VecDeque::new(), seen: Map::default(), count: 0 };
        for configuration in configurations {
            frontier.add(configuration);
        }
        frontier
    }

    fn add(&mut self, new: Configuration<S>) {
        let similar = self.seen.entry((new.state.clone(), new.done.clone())).or_default();
        let is_covered =
            similar.iter().take(MAX_COMPARISONS).any(|(_, used)| used.is_subset(&new.used));
        if !is_covered && similar.insert((new.used.len(), new.used.clone())) {
            self.count += 1;
            self.queue.push_back(new);
        }
    }
}
