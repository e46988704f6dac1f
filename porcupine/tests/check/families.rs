//! Histories of queues, sets, registers and append stores with many clients, some of which crash.
//! Each must be decided within few steps.
//!
//! Each generator simulates a correct object. If a violation is wanted, it then falsifies an answer
//! in the second half of the history, or returns `None` if there is no suitable one.
//!
//! The benchmark `answers` measures the time for the same histories.
//!
//! An *entry* is the index of an operation in its history. It also serves as a value that no other
//! operation writes.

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

// ---- the simulation ----

/// The three instants of an operation. At `Effect`, the object executes it.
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

                let duration = random_duration(&mut rng);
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

/// Durations range from 0.3 to 1.7 times the latency, and short ones are more common.
fn random_duration(rng: &mut Rng) -> u64 {
    (LATENCY as f64 * (0.3 + 1.4 * rng.random::<f64>().powi(2))) as u64
}

// ---- falsifying answers ----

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

// ---- queues ----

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

// ---- sets ----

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

impl Sets {
    /// Draws an update or a query, with equal probability.
    fn random_request(self, rng: &mut Rng, entry: i64) -> set::Input {
        use set::Input;
        let tenth = rng.random_range(0..10);
        if self == Sets::Values {
            let value = rng.random_range(0..20);
            return match tenth {
                0..3 => Input::Add(value),
                3..5 => Input::Remove(value),
                _ => Input::Contains(value),
            };
        }

        let earlier_values = 0..entry.max(1);
        match tenth {
            0..2 if self == Sets::Changing => Input::Remove(rng.random_range(earlier_values)),
            0..5 => Input::Add(entry),
            _ if rng.random_bool(0.2) => Input::Members,
            _ => Input::Contains(rng.random_range(earlier_values)),
        }
    }
}

/// A set. In the violation, a `contains` or a read of all members is wrong about one value.
pub(crate) fn set(shape: &Shape, sets: Sets) -> Option<History<set::Input, set::Output>> {
    use set::{Input, Output};
    let reads_all = sets != Sets::Values;
    let mut state = BTreeSet::new();
    let history = simulate(
        shape,
        |rng, entry| sets.random_request(rng, entry as i64),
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

// ---- registers ----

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

impl Writes {
    /// Draws a read or an update, with equal probability. A chained compare-and-set expects the
    /// `current` value, so it succeeds unless another update overtakes it.
    fn random_request(self, rng: &mut Rng, entry: i64, current: Option<i64>) -> register::Input {
        use register::Input;
        const NEVER_WRITTEN: i64 = -1;
        match (self, rng.random_range(0..10)) {
            (_, 0..5) => Input::Read,
            (Writes::Few, 5..8) => Input::Write(rng.random_range(0..5)),
            (Writes::Few, _) => Input::Cas(rng.random_range(0..5), rng.random_range(0..5)),
            (Writes::Chained, 5..8) => Input::Cas(current.unwrap_or(NEVER_WRITTEN), entry),
            (Writes::Chained | Writes::Distinct, _) => Input::Write(entry),
        }
    }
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
        |rng, entry| writes.random_request(rng, entry as i64, state.get()),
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
    violate(shape, history, repeat_old_read)
}

/// Falsifies a read: it gets the answer of a much earlier one.
fn repeat_old_read(
    history: &History<register::Input, register::Output>,
    entry: usize,
) -> Option<register::Output> {
    use register::Input::Read;
    if history[entry].input != Read {
        return None;
    }

    // Half of the operations are reads, so this one lies about an eighth into the history.
    let mut earlier_reads = returned_before(history, entry).filter(|other| other.input == Read);
    let old_answer = earlier_reads.nth(history.len() / 16)?.output()?;
    (history[entry].output() != Some(old_answer)).then(|| old_answer.clone())
}

// ---- appends ----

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
            let writes_in_twenty = if has_many_gets { 10 } else { 19 };
            match rng.random_range(0..20) {
                0 if has_many_gets => Input::put("k", &format!("{entry};")),
                draw if draw < writes_in_twenty => Input::append("k", &format!("{entry};")),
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
    violate(shape, history, omit_last_append)
}

/// Falsifies a get: where an earlier get saw "3;5;8;", this one sees only "3;5;".
fn omit_last_append(
    history: &History<append_kv::Input, append_kv::Output>,
    entry: usize,
) -> Option<append_kv::Output> {
    use append_kv::{Input, Output};
    let Input::Get { .. } = history[entry].input else { return None };

    let values_with_several_parts =
        returned_before(history, entry).filter_map(|other| match other.output() {
            Some(Output::Value(value)) if value.matches(';').count() > 1 => Some(value),
            _ => None,
        });
    let seen = values_with_several_parts.last()?;
    let last_append_start = seen[..seen.len() - 1].rfind(';')? + 1;
    Some(Output::value(&seen[..last_append_start]))
}
