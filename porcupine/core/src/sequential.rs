//! Weaker conditions than linearizability: sequential consistency and session guarantees.
//!
//! | condition | one order of all operations | that keeps |
//! |---|---|---|
//! | linearizable | yes | real time |
//! | sequentially consistent (Lamport 1979) | yes | each client's own order |
//! | read your writes (Terry et al. 1994) | no: one for each read | the client's writes before it |
//! | monotonic reads (Terry et al. 1994) | no: one for each client | the client's reads |
//!
//! A linearizable history satisfies all of these conditions. Other histories may satisfy some: a
//! cache that lags behind is often sequentially consistent.
//!
//! The last two checks let the writes of other clients come in any order. A violation is therefore
//! certain, but `Ok` says little: a client that reads 2 and then the older 1 passes both. For them,
//! a dequeue or a transaction is both a read and a write, but a successful compare-and-set or
//! conditional put is only a write.
//!
//! Sequential consistency is not local: two objects may each have an order, but no common one. So a
//! history is checked as a whole. Each partition is checked alone first, because this is cheaper
//! and often enough to find a violation.

use std::collections::BTreeMap;

use crate::budget::{Budget, Limit, Meter};
use crate::check::{Options, Verdict, check};
use crate::hash::Set;
use crate::history::{HistoryError, Operation};
use crate::model::{Model, Outlook};
use crate::relaxed::{Demand, Relaxed};
use crate::search::Detail;
use crate::search::space::{Space, StateSpace};
use crate::split::{Times, split};
use crate::timeline::{Timeline, sort_by_times};

/// Checks whether an order of all operations explains their answers and keeps the order of each
/// client.
///
/// Real time does not matter, except for the order of one client's operations. A call that never
/// returned may come at any place after the earlier operations of its client, or not at all.
///
/// The budget applies to the whole check. Its steps count the visited prefixes of orders.
///
/// ```
/// # extern crate porcupine_core as porcupine;
/// use porcupine::models::register::{Input, Output, Register};
/// use porcupine::{Operation, Options, Verdict, check_operations, check_sequential};
///
/// let history = [
///     Operation::new(1, 0, Input::Write(1), 10, Output::Done),
///     Operation::new(2, 20, Input::Read, 30, Output::Value(None)), // stale
/// ];
/// let options = Options::default();
/// let report = check_operations(&Register::new(), &history, &options)?;
/// assert_eq!(report.verdict(), Verdict::Illegal);
/// assert_eq!(check_sequential(&Register::new(), &history, &options)?, Verdict::Ok);
/// # Ok::<(), porcupine::HistoryError>(())
/// ```
///
/// # Errors
///
/// [`HistoryError`] if the history is invalid. It names the entry.
pub fn check_sequential<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Verdict, HistoryError> {
    let (clients, part_of) = sorted(model, history)?;
    let parts = part_of.iter().max().map_or(0, |last| last + 1);
    let all = (0..history.len() as u32).collect();
    let timeline = Timeline { operations: all, ..Timeline::default() };
    let mut orders = Orders {
        space: &mut Space::new(model, history, &timeline),
        part_of: &part_of,
        ends: history.iter().map(Operation::return_time).collect(),
        clients: Vec::new(),
        waits_for: Vec::new(),
    };
    let meter = Meter::new(&options.budget, options.budget.memory.unwrap_or(usize::MAX), 0);
    for part in (0..parts).filter(|_| parts > 1).map(Some).chain([None]) {
        let is_in = |at: &usize| part.is_none_or(|part| part_of[*at] == part);
        (orders.clients, orders.waits_for) = (Vec::new(), Vec::new());
        for client in &clients {
            orders.add_client(client.iter().copied().filter(is_in).collect());
        }
        match orders.search(parts, &meter) {
            Ok(true) => {}
            Ok(false) => return Ok(Verdict::Illegal),
            Err(_) => return Ok(Verdict::Unknown),
        }
    }
    Ok(Verdict::Ok)
}

/// The operations of each client in the order of their calls, and the partition of each operation.
fn sorted<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
) -> Result<(Vec<Vec<usize>>, Vec<usize>), HistoryError> {
    let mut part_of = vec![0; history.len()];
    for (part, timeline) in split(model, history)?.iter().enumerate() {
        for at in &timeline.operations {
            part_of[*at as usize] = part;
        }
    }
    let mut order: Vec<usize> = (0..history.len()).collect();
    sort_by_times(&mut order, |at| Times::of(&history[at]).interval(model.clients_go_on()));
    let mut clients: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
    for at in order {
        clients.entry(history[at].client).or_default().push(at);
    }
    Ok((clients.into_values().collect(), part_of))
}

/// A point in the search: how far each client has got, and the state of each partition.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Place {
    next: Box<[usize]>,
    states: Box<[u32]>,
}

/// The search for a total order that preserves each client's order. Operations are positions in the
/// history.
struct Orders<'a> {
    space: &'a mut dyn StateSpace,
    part_of: &'a [usize],
    ends: Vec<Option<u64>>,
    /// The operations of each client, in order.
    clients: Vec<Vec<usize>>,
    /// For each client, another client and the number of its operations that must come first.
    waits_for: Vec<(usize, usize)>,
}

impl Orders<'_> {
    /// Adds the operations of a client. Each call that never returned is moved to a client of its
    /// own, so that it comes after the earlier operations but does not hold up the later ones.
    fn add_client(&mut self, operations: Vec<usize>) {
        let client = self.clients.len();
        self.clients.push(Vec::new());
        self.waits_for.push((client, 0));
        for at in operations {
            if self.ends[at].is_some() {
                self.clients[client].push(at);
            } else {
                self.waits_for.push((client, self.clients[client].len()));
                self.clients.push(vec![at]);
            }
        }
    }

    /// Searches depth first, and visits no place twice. Of the clients' next operations, the one
    /// that returned first is tried first. If the history is nearly linearizable, this leads
    /// straight to the end.
    fn search(&mut self, parts: usize, meter: &Meter<'_>) -> Result<bool, Limit> {
        let mut seen: Set<Place> = Set::default();
        // Each entry is a place and the clients that have not been tried there, with the most
        // promising one last.
        let mut stack: Vec<(Place, Vec<(u64, usize)>)> = Vec::new();
        let states = vec![self.space.init(); parts].into();
        // Each place is stored twice, along with a choice for each client.
        let place_bytes = 32 * self.clients.len() + 8 * parts + 128;
        let mut reached = Some(Place { next: vec![0; self.clients.len()].into(), states });
        loop {
            if let Some(mut place) = reached.take() {
                self.pass_reads(&mut place, meter)?;
                let is_done = |client| {
                    self.next(&place, client).is_none_or(|(at, _)| self.ends[at].is_none())
                };
                if (0..self.clients.len()).all(is_done) {
                    return Ok(true);
                }
                if seen.insert(place.clone()) {
                    let choices = self.choices(&place);
                    stack.push((place, choices));
                }
            }
            let Some((place, choices)) = stack.last_mut() else { return Ok(false) };
            let Some((_, client)) = choices.pop() else {
                stack.pop();
                continue;
            };
            meter.count(1, || 0)?;
            meter.hold(self.space.memory() + seen.len() * place_bytes)?;
            meter.before_model()?;
            let mut after = place.clone();
            if let Some((at, state)) = self.next(&after, client)
                && let Some(state) = self.space.step(state, at as u32)?
            {
                after.next[client] += 1;
                after.states[self.part_of[at]] = state;
                reached = Some(after);
            }
        }
    }

    /// The client's next operation, and the state of its partition.
    fn next(&self, place: &Place, client: usize) -> Option<(usize, u32)> {
        let at = *self.clients[client].get(place.next[client])?;
        let (other, first) = self.waits_for[client];
        (place.next[other] >= first).then(|| (at, place.states[self.part_of[at]]))
    }

    /// Puts read-only operations into the order as soon as they are legal.
    fn pass_reads(&mut self, place: &mut Place, meter: &Meter<'_>) -> Result<(), Limit> {
        for client in 0..self.clients.len() {
            while let Some((at, state)) = self.next(place, client)
                && self.space.read_only(at as u32)
                && self.space.step(state, at as u32)? == Some(state)
            {
                meter.count(1, || 0)?;
                place.next[client] += 1;
            }
        }
        Ok(())
    }

    /// The clients whose operations may come next. Empty if a required operation can never become
    /// legal.
    fn choices(&self, place: &Place) -> Vec<(u64, usize)> {
        let mut choices = Vec::new();
        for client in 0..self.clients.len() {
            let Some((at, state)) = self.next(place, client) else { continue };
            let end = self.ends[at];
            if end.is_some() && self.space.outlook(state, at as u32) == Outlook::Never {
                return Vec::new();
            }
            choices.push((end.unwrap_or(u64::MAX), client));
        }
        choices.sort_unstable();
        choices.reverse();
        choices
    }
}

/// Checks read-your-writes: every read must be explainable by all of its client's earlier writes to
/// the partition, in their order, interleaved with any writes of other clients, in any order.
///
/// A read is an operation that is [read-only](Model::read_only) or that
/// [reads and writes](Model::reads_and_writes), and a write is any operation that is not read-only.
/// For a model without reads, the verdict is [`Verdict::Ok`].
///
/// If an operation both reads and writes, either half may be at fault. The verdict is then
/// [`Verdict::Ok`] only if the guarantee holds for both halves, [`Verdict::Illegal`] only if the
/// half that the guarantee is about violates it, and otherwise [`Verdict::Unknown`]. The budget
/// applies to the whole check.
pub fn check_read_your_writes<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Verdict, HistoryError> {
    let mut sessions = Sessions::new(model, history, options)?;
    worst(sessions.each().iter().map(|(own, reads)| sessions.sees_writes(own, reads)))
}

/// Checks monotonic reads: a client never sees an older state after a newer one. Its reads of a
/// partition must be explainable, in their order, by one growing sequence of writes.
///
/// [`check_read_your_writes`] describes what counts as a read, and how the budget applies.
pub fn check_monotonic_reads<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Verdict, HistoryError> {
    let mut sessions = Sessions::new(model, history, options)?;
    worst(sessions.each().iter().map(|(_, reads)| sessions.never_goes_back(reads)))
}

/// Illegal if one verdict is illegal, otherwise unknown if one is unknown.
fn worst(
    verdicts: impl Iterator<Item = Result<Verdict, HistoryError>>,
) -> Result<Verdict, HistoryError> {
    let mut worst = Verdict::Ok;
    for verdict in verdicts {
        match verdict? {
            Verdict::Illegal => return Ok(Verdict::Illegal),
            Verdict::Unknown => worst = Verdict::Unknown,
            Verdict::Ok => {}
        }
    }
    Ok(worst)
}

struct Sessions<'a, M: Model> {
    model: &'a M,
    history: &'a [Operation<M::Input, M::Output>],
    options: &'a Options<'a>,
    clients: Vec<Vec<usize>>,
    part_of: Vec<usize>,
    /// For each operation, whether it is a read that was answered.
    reads: Vec<bool>,
    /// For each operation, whether it is such a read and also a write.
    mixed: Vec<bool>,
    /// The operations of each partition that may change it.
    changes: Vec<Vec<usize>>,
    /// The number of steps left for all searches. Copying an operation also counts as a step.
    left: u64,
}

impl<'a, M: Model<Input: Clone, Output: Clone>> Sessions<'a, M> {
    fn new(
        model: &'a M,
        history: &'a [Operation<M::Input, M::Output>],
        options: &'a Options<'a>,
    ) -> Result<Self, HistoryError> {
        let (clients, part_of) = sorted(model, history)?;
        let mut reads = vec![false; history.len()];
        let mut mixed = reads.clone();
        let mut changes = vec![Vec::new(); history.len()];
        for (at, operation) in history.iter().enumerate() {
            if !model.read_only(&operation.input, operation.output()) {
                changes[part_of[at]].push(at);
                mixed[at] = operation
                    .output()
                    .is_some_and(|output| model.reads_and_writes(&operation.input, output));
                reads[at] = mixed[at];
            } else {
                reads[at] = operation.returned.is_some();
            }
        }
        let left = options.budget.steps.unwrap_or(u64::MAX);
        Ok(Sessions { model, history, options, clients, part_of, reads, mixed, changes, left })
    }

    /// The answered operations of each client in each partition, in order, and the reads among
    /// them.
    fn each(&self) -> Vec<(Vec<usize>, Vec<usize>)> {
        let mut each = Vec::new();
        for client in &self.clients {
            let mut own: BTreeMap<usize, (Vec<usize>, Vec<usize>)> = BTreeMap::new();
            for at in client.iter().copied().filter(|at| self.history[*at].returned.is_some()) {
                let (all, reads) = own.entry(self.part_of[at]).or_default();
                all.push(at);
                reads.extend(self.reads[at].then_some(at));
            }
            each.extend(own.into_values());
        }
        each
    }

    /// Whether each of these reads is explained together with the client's writes before it.
    fn sees_writes(&mut self, own: &[usize], reads: &[usize]) -> Result<Verdict, HistoryError> {
        let mut due = reads.iter().peekable();
        let mut needed = Vec::new();
        for at in own {
            if due.peek().is_none() {
                break;
            }
            if due.next_if_eq(&at).is_some() || !self.reads[*at] || self.mixed[*at] {
                needed.push(*at);
            }
        }
        let found = self.explained(&needed)?;
        // A single order that explains several reads is more than the guarantee requires, but one
        // usually exists. If not, check each half of the reads separately.
        if found == Verdict::Ok {
            return Ok(found);
        }
        if let [read] = *reads {
            let demand = |at| if at == read { Demand::Answer } else { Demand::Effect };
            let is_exact = needed.iter().all(|at| *at == read || !self.mixed[*at]);
            return if is_exact { Ok(found) } else { self.violated(found, &needed, demand) };
        }
        if self.left == 0 {
            return Ok(Verdict::Unknown);
        }
        let (first, second) = reads.split_at(reads.len() / 2);
        worst([first, second].into_iter().map(|reads| self.sees_writes(own, reads)))
    }

    /// Whether these reads of one client are explained by one growing sequence of changes.
    fn never_goes_back(&mut self, reads: &[usize]) -> Result<Verdict, HistoryError> {
        let found = self.explained(reads)?;
        let is_exact = reads.iter().all(|at| !self.mixed[*at]);
        if is_exact { Ok(found) } else { self.violated(found, reads, |_| Demand::Answer) }
    }

    /// Confirms an illegal `verdict` of [`Sessions::explained`]. The verdict stands only if
    /// `needed` still has no order when the operations that both read and write are relaxed to
    /// `demand`.
    fn violated(
        &mut self,
        verdict: Verdict,
        needed: &[usize],
        demand: impl Fn(usize) -> Demand,
    ) -> Result<Verdict, HistoryError> {
        if verdict != Verdict::Illegal {
            return Ok(verdict);
        }
        let Some(whole) = self.trial(needed) else { return Ok(Verdict::Unknown) };
        let (mut trial, mut effects) = (Vec::new(), Vec::new());
        for (place, Operation { client, call, input, returned, meta }) in
            whole.into_iter().enumerate()
        {
            let mixed = needed.get(place).filter(|at| self.mixed[**at]);
            let demand = mixed.map_or(Demand::Both, |at| demand(*at));
            if demand == Demand::Answer {
                // Its write may take effect at any time after its read, or never.
                let client = -1 - place as i64;
                effects.push(Operation::pending(client, call + 6, (Demand::Effect, input.clone())));
            }
            trial.push(Operation { client, call, input: (demand, input), returned, meta });
        }
        trial.append(&mut effects);
        let found = self.search(&Relaxed(self.model), &trial)?;
        Ok(if found == Verdict::Illegal { found } else { Verdict::Unknown })
    }

    /// Whether these operations of one client can have happened in this order with their recorded
    /// answers, with any of the other changes to the partition in between. This reduces to
    /// linearizability, for a history in which the operations run one after another and the other
    /// changes are calls that never returned.
    fn explained(&mut self, needed: &[usize]) -> Result<Verdict, HistoryError> {
        if needed.is_empty() {
            return Ok(Verdict::Ok);
        }
        self.trial(needed).map_or(Ok(Verdict::Unknown), |trial| self.search(self.model, &trial))
    }

    /// The history for [`Sessions::explained`], which begins with `needed`. `None` if the budget is
    /// used up.
    fn trial(&mut self, needed: &[usize]) -> Option<Vec<Operation<M::Input, M::Output>>> {
        let changes = &self.changes[self.part_of[*needed.first()?]];
        self.left = self.left.saturating_sub((needed.len() + changes.len()) as u64);
        if self.left == 0 || self.options.budget.stop.is_some_and(|stop| stop()) {
            self.left = 0;
            return None;
        }
        let answered = (1u64..).zip(needed).filter_map(|(place, at)| {
            let Operation { input, .. } = &self.history[*at];
            let output = self.history[*at].output()?.clone();
            Some(Operation::new(0, 10 * place, input.clone(), 10 * place + 5, output))
        });
        let mut own = needed.to_vec();
        own.sort_unstable();
        let others = changes
            .iter()
            .filter(|at| own.binary_search(at).is_err())
            .map(|at| Operation::pending(1 + *at as i64, 0, self.history[*at].input.clone()));
        Some(answered.chain(others).collect())
    }

    fn search<N: Model>(
        &mut self,
        model: &N,
        trial: &[Operation<N::Input, N::Output>],
    ) -> Result<Verdict, HistoryError> {
        let budget = Budget { steps: Some(self.left), ..self.options.budget };
        let options = Options { budget, ..*self.options };
        let report = check(model, trial, &options, Detail::Verdict)?;
        self.left = self.left.saturating_sub(report.steps());
        Ok(report.verdict())
    }
}
