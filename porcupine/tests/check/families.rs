//! Histories of queues, sets, registers and append stores with many clients, some of which crash.
//! Each must be decided within few steps.
//!
//! Each generator simulates a correct object. If a violation is wanted, it then falsifies an answer
//! in the second half of the history, or returns `None` if there is no suitable one.
//!
//! The benchmark `answers` measures the time for the same histories.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, VecDeque};

use porcupine::models::{append_kv, queue, register, set};
use porcupine::{Operation, Returned};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

type Rng = Xoshiro256PlusPlus;

/// The typical duration of an operation. The clients also start within this time.
const LATENCY: u64 = 1_000_000;
/// The longest pause between two calls of a client.
const MAX_PAUSE: u64 = LATENCY / 10;
/// How many operations apart two dequeues may be whose answers are swapped.
const SWAP_DISTANCE: usize = 200;

/// The parameters of a history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) clients: usize,
    pub(crate) operations: usize,
    /// The share of calls that never return. Half of these operations take effect.
    pub(crate) crashed: f64,
    /// Whether an answer is falsified, so that the history is illegal.
    pub(crate) violated: bool,
    pub(crate) seed: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Call,
    Effect,
    Return,
}

/// A future event of the simulation. Events sort by time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Event {
    time: u64,
    stage: Stage,
    client: usize,
    /// The operation's index in the history. A call does not have one yet, and ignores this.
    entry: usize,
}

/// The future events, earliest first.
#[derive(Default)]
struct Agenda {
    events: BinaryHeap<Reverse<Event>>,
}

impl Agenda {
    fn add(&mut self, time: u64, stage: Stage, client: usize, entry: usize) {
        self.events.push(Reverse(Event { time, stage, client, entry }));
    }

    fn add_call(&mut self, time: u64, client: usize) {
        self.add(time, Stage::Call, client, 0);
    }
}

type History<I, O> = Vec<Operation<I, O>>;

/// Simulates clients that make one call after the other. Each operation takes effect at a random
/// instant in its interval. A client whose call never returns continues under a new number.
///
/// `input` draws the request for an index in the history, and `effect` executes it.
pub(crate) fn simulate<I, O>(
    shape: &Shape,
    mut input: impl FnMut(&mut Rng, usize) -> I,
    mut effect: impl FnMut(&I) -> O,
) -> History<I, O> {
    let mut rng = Rng::seed_from_u64(shape.seed);
    let mut agenda = Agenda::default();
    for client in 0..shape.clients {
        agenda.add_call(rng.random_range(0..LATENCY), client);
    }

    let mut client_numbers: Vec<usize> = (0..shape.clients).collect();
    let mut history: History<I, O> = Vec::new();
    let mut answers: Vec<Option<O>> = Vec::new();
    while let Some(Reverse(Event { time, stage, client, entry })) = agenda.events.pop() {
        match stage {
            Stage::Call if history.len() == shape.operations => {}
            Stage::Call => {
                let entry = history.len();
                let request = input(&mut rng, entry);
                history.push(Operation::pending(client_numbers[client] as i64, time, request));
                answers.push(None);

                // Durations range from 0.3 to 1.7 times the latency, and short ones are more
                // common.
                let duration = (LATENCY as f64 * (0.3 + 1.4 * rng.random::<f64>().powi(2))) as u64;
                let effect_time = time + rng.random_range(1..duration);
                let crashes = rng.random_bool(shape.crashed);
                if !crashes || rng.random_bool(0.5) {
                    agenda.add(effect_time, Stage::Effect, client, entry);
                }
                if crashes {
                    client_numbers[client] += shape.clients;
                    agenda.add_call(time + duration, client);
                } else {
                    agenda.add(time + duration, Stage::Return, client, entry);
                }
            }
            Stage::Effect => answers[entry] = Some(effect(&history[entry].input)),
            Stage::Return => {
                let output = answers[entry].take().expect("its effect comes before its return");
                history[entry].returned = Some(Returned { time, output });
                agenda.add_call(time + rng.random_range(1..MAX_PAUSE), client);
            }
        }
    }
    history
}

/// If the shape asks for a violation, replaces the first answer in the second half of the history
/// for which `falsify` returns another.
fn violate<I, O>(
    shape: &Shape,
    mut history: History<I, O>,
    falsify: impl Fn(&History<I, O>, usize) -> Option<O>,
) -> Option<History<I, O>> {
    if !shape.violated {
        return Some(history);
    }
    for entry in history.len() / 2..history.len() {
        if history[entry].returned.is_some()
            && let Some(output) = falsify(&history, entry)
        {
            replace_answer(&mut history[entry], output);
            return Some(history);
        }
    }
    None
}

fn replace_answer<I, O>(operation: &mut Operation<I, O>, output: O) {
    operation.returned.as_mut().expect("only answered operations are falsified").output = output;
}

/// Whether `one` returned before `other` was called.
fn precedes<I, O>(one: &Operation<I, O>, other: &Operation<I, O>) -> bool {
    one.return_time().is_some_and(|time| time < other.call)
}

/// The operations that returned before this one was called.
fn returned_before<I, O>(
    history: &History<I, O>,
    entry: usize,
) -> impl Iterator<Item = &Operation<I, O>> {
    history.iter().filter(move |other| precedes(other, &history[entry]))
}

/// A queue whose values all differ. In the violation, two values leave in the wrong order.
pub(crate) fn queue(shape: &Shape) -> Option<History<queue::Input, queue::Output>> {
    use queue::{Input, Output};
    let mut state = VecDeque::new();
    let history = simulate(
        shape,
        |rng, entry| {
            if rng.random_bool(0.5) { Input::Enqueue(entry as i64) } else { Input::Dequeue }
        },
        |input| match input {
            Input::Enqueue(value) => {
                state.push_back(*value);
                Output::Done
            }
            Input::Dequeue => state.pop_front().map_or(Output::Empty, Output::Value),
        },
    );
    if shape.violated { swap_dequeues(history) } else { Some(history) }
}

type QueueHistory = History<queue::Input, queue::Output>;

/// Swaps the answers of two dequeues that do not overlap, and whose enqueues do not either.
fn swap_dequeues(mut history: QueueHistory) -> Option<QueueHistory> {
    use queue::Output::Value;
    for second in history.len() / 2..history.len() {
        let Some(&Value(second_value)) = history[second].output() else { continue };
        for first in (0..second).rev().take(SWAP_DISTANCE) {
            let Some(&Value(first_value)) = history[first].output() else { continue };

            // A value is the index of its enqueue.
            if precedes(&history[first], &history[second])
                && precedes(&history[first_value as usize], &history[second_value as usize])
            {
                replace_answer(&mut history[first], Value(second_value));
                replace_answer(&mut history[second], Value(first_value));
                return Some(history);
            }
        }
    }
    None
}

/// The operations of clients on a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sets {
    /// Adds and removes of twenty values, without reads of all members.
    Values,
    /// Adds of different values, and reads of all members.
    Growing,
    /// The same, and removes.
    Changing,
}

/// A set. In the violation, a `contains` or a read of all members is wrong about one value.
pub(crate) fn set(shape: &Shape, sets: Sets) -> Option<History<set::Input, set::Output>> {
    use set::{Input, Output};
    let reads_all = sets != Sets::Values;
    let mut state = BTreeSet::new();
    let history = simulate(
        shape,
        |rng, entry| match rng.random_range(0..10) {
            0..2 if sets == Sets::Changing => {
                Input::Remove(rng.random_range(0..entry.max(1) as i64))
            }
            0..5 if reads_all => Input::Add(entry as i64),
            0..3 => Input::Add(rng.random_range(0..20)),
            3..5 => Input::Remove(rng.random_range(0..20)),
            _ if reads_all && rng.random_bool(0.2) => Input::Members,
            _ if reads_all => Input::Contains(rng.random_range(0..entry.max(1) as i64)),
            _ => Input::Contains(rng.random_range(0..20)),
        },
        |input| match input {
            Input::Add(value) => Output::Changed(state.insert(*value)),
            Input::Remove(value) => Output::Changed(state.remove(value)),
            Input::Contains(value) => Output::Is(state.contains(value)),
            Input::Members => Output::Members(state.clone()),
        },
    );
    violate(shape, history, if reads_all { omit_old_member } else { negate_contains })
}

/// Falsifies a read of all members: it lacks a value that was added before and is never removed.
fn omit_old_member(
    history: &History<set::Input, set::Output>,
    entry: usize,
) -> Option<set::Output> {
    use set::{Input, Output};
    let Some(Output::Members(seen)) = history[entry].output() else { return None };
    let is_removed = |value| history.iter().any(|other| other.input == Input::Remove(value));
    let old_member = returned_before(history, entry).find_map(|other| match other.input {
        Input::Add(value) if !is_removed(value) => Some(value),
        _ => None,
    })?;

    let mut seen = seen.clone();
    let was_seen = seen.remove(&old_member);
    was_seen.then_some(Output::Members(seen))
}

/// Falsifies a `contains`, unless a concurrent update of its value could excuse the other answer.
fn negate_contains(
    history: &History<set::Input, set::Output>,
    entry: usize,
) -> Option<set::Output> {
    use set::{Input, Output};
    let read = &history[entry];
    let Input::Contains(value) = read.input else { return None };
    let Some(Output::Is(is_member)) = read.output() else { return None };

    let is_undisturbed = history
        .iter()
        .filter(|other| other.input == Input::Add(value) || other.input == Input::Remove(value))
        .all(|update| precedes(update, read) || precedes(read, update));
    is_undisturbed.then_some(Output::Is(!is_member))
}

/// The values that clients write to a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Writes {
    /// Values that all differ.
    Distinct,
    /// The same, half of them by compare-and-set.
    Chained,
    /// Five values, also by compare-and-set.
    Few,
}

/// A register. In the violation, a read returns a value that was overwritten long before.
pub(crate) fn register(
    shape: &Shape,
    writes: Writes,
) -> Option<History<register::Input, register::Output>> {
    use register::{Input, Output};
    let state: Cell<Option<i64>> = Cell::new(None);
    let history = simulate(
        shape,
        |rng, entry| match rng.random_range(0..10) {
            0..5 => Input::Read,
            5..8 if writes == Writes::Few => Input::Write(rng.random_range(0..5)),
            _ if writes == Writes::Few => {
                Input::Cas(rng.random_range(0..5), rng.random_range(0..5))
            }
            5..8 if writes == Writes::Chained => {
                Input::Cas(state.get().unwrap_or(-1), entry as i64)
            }
            _ => Input::Write(entry as i64),
        },
        |input| match *input {
            Input::Read => Output::Value(state.get()),
            Input::Write(value) => {
                state.set(Some(value));
                Output::Done
            }
            Input::Cas(old, new) if state.get() == Some(old) => {
                state.set(Some(new));
                Output::Done
            }
            Input::Cas(..) => Output::Differs,
        },
    );

    violate(shape, history, |history, entry| {
        if history[entry].input != Input::Read {
            return None;
        }
        let mut old =
            returned_before(history, entry).filter(|operation| operation.input == Input::Read);
        let old = old.nth(history.len() / 16)?.output().cloned()?;
        (history[entry].output() != Some(&old)).then_some(old)
    })
}

/// One key with appends. In the violation, a get lacks the last append that an earlier get saw.
///
/// With `has_many_gets`, half of the operations are gets; otherwise one in twenty is.
pub(crate) fn append(
    shape: &Shape,
    has_many_gets: bool,
) -> Option<History<append_kv::Input, append_kv::Output>> {
    use append_kv::{Input, Output};
    let mut state = String::new();
    let history = simulate(
        shape,
        |rng, entry| {
            let writes = if has_many_gets { 10 } else { 19 };
            match rng.random_range(0..20) {
                0 if has_many_gets => Input::put("k", &format!("{entry};")),
                kind if kind < writes => Input::append("k", &format!("{entry};")),
                _ => Input::get("k"),
            }
        },
        |input| match input {
            Input::Get { .. } => Output::value(&state),
            Input::Put { value, .. } => {
                state = value.to_string();
                Output::Done
            }
            Input::Append { value, .. } => {
                state += value;
                Output::Done
            }
        },
    );

    violate(shape, history, |history, entry| {
        let is_get = matches!(history[entry].input, Input::Get { .. });
        if !is_get {
            return None;
        }
        let seen =
            returned_before(history, entry).filter_map(|operation| match operation.output() {
                Some(Output::Value(value)) if value.matches(';').count() > 1 => Some(value),
                _ => None,
            });
        let seen = seen.last()?;
        let last_append_start = seen[..seen.len() - 1].rfind(';')? + 1;
        Some(Output::value(&seen[..last_append_start]))
    })
}
