//! The online check, event by event, must reach the same verdict as the *offline* check of the
//! whole history.
//!
//! A [`Generator`] builds a small random history from three functions: `input` draws a request,
//! `answer` is what a correct object replies, and `corrupt_answer` replaces a few of the replies.
//! Values come from tiny ranges, so that operations interfere and a corrupt answer is often
//! plausible.

use std::borrow::Cow;
use std::collections::BTreeMap;

use porcupine::event_history::{Event, EventKind, operations_from_events};
use porcupine::models::queue::{self, Queue};
use porcupine::models::register::{self, Register};
use porcupine::models::versioned_kv::{self, VersionedKv};
use porcupine::{Model, Online, Operation, Options, Step, Verdict, check_operations};
use rand::RngExt;

use crate::objects::{queue_answer, register_answer};
use crate::random::{Generator, History, Rng, cases, rng};

/// The length of the histories that are compared as they are.
const SHORT_HISTORY: usize = 8;
/// The length of those in which calls fail, so that enough answers remain.
const LONG_HISTORY: usize = 14;

/// Compares the two checkers on many histories. `generate` gets the maximum number of operations.
fn compare_with_offline<M>(model: &M, mut generate: impl FnMut(&mut Rng, usize) -> History<M>)
where
    M: Model<Input: Clone, Output: Clone> + Clone,
{
    let mut illegal = 0;
    for seed in 0..cases() / 4 {
        let events = to_events(&generate(&mut rng(seed), LONG_HISTORY));
        compare_with_failed_calls(model.clone(), &events, seed);
        compare_with_failed_calls(Ported(model.clone()), &events, seed);

        let events = to_events(&generate(&mut rng(seed), SHORT_HISTORY));
        let expected = offline_verdict(model, &events);
        assert_eq!(online_verdict(model, &events, seed), expected, "seed {seed}: {events:#?}");
        illegal += u64::from(expected == Verdict::Illegal);

        // A small window may hide a violation, but must not cause a false one.
        if verdict_with_tiny_window(model, &events) == Verdict::Illegal {
            assert_eq!(expected, Verdict::Illegal, "seed {seed}, narrow: {events:#?}");
        }
    }

    // The comparison proves little unless a tenth of the histories are illegal.
    assert!(illegal > cases() / 40, "{illegal} illegal");
}

/// The calls and returns of a history, in order. At equal times, calls come first, but never before
/// the last return of the same client.
fn to_events<I: Clone, O: Clone>(history: &[Operation<I, O>]) -> Vec<Event<I, O>> {
    let return_time = |entry: &usize| history[*entry].return_time().unwrap_or(u64::MAX);
    let mut by_call: Vec<usize> = (0..history.len()).collect();
    by_call.sort_by_key(|entry| (history[*entry].call, return_time(entry)));

    // Before each call, emit the returns that precede it. `open` has the indexes of the operations
    // in progress, sorted by return.
    let mut open: Vec<usize> = Vec::new();
    let mut events = Vec::new();
    for entry in by_call {
        let Operation { client, call, ref input, .. } = history[entry];
        let ended = open
            .extract_if(.., |other| return_time(other) < call || history[*other].client == client);
        events.extend(ended.filter_map(|entry| return_event(history, entry)));

        events.push(Event { client, id: entry as u64, kind: EventKind::Call(input.clone()) });
        open.push(entry);
        open.sort_by_key(return_time);
    }
    events.extend(open.into_iter().filter_map(|entry| return_event(history, entry)));
    events
}

/// The return of the operation at index `entry`, if it has one. The index serves as its id.
fn return_event<I, O: Clone>(history: &[Operation<I, O>], entry: usize) -> Option<Event<I, O>> {
    let kind = EventKind::Return(history[entry].output()?.clone());
    Some(Event { client: history[entry].client, id: entry as u64, kind })
}

/// Runs an online check that stops waiting for a return once two events are buffered behind it.
fn verdict_with_tiny_window<M>(model: &M, events: &[Event<M::Input, M::Output>]) -> Verdict
where
    M: Model<Input: Clone, Output: Clone> + Clone,
{
    let mut online = Online::new(model.clone()).with_window(2);
    for event in events {
        online.event(event.clone()).unwrap();
    }
    online.finish()
}

fn offline_verdict<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    events: &[Event<M::Input, M::Output>],
) -> Verdict {
    let history = operations_from_events(events.to_vec()).unwrap();
    check_operations(model, &history, &Options::default()).unwrap().verdict()
}

/// Runs the online check. If it reports a violation early, the events up to there must prove it.
fn online_verdict<M>(model: &M, events: &[Event<M::Input, M::Output>], seed: u64) -> Verdict
where
    M: Model<Input: Clone, Output: Clone> + Clone,
{
    let mut online = Online::new(model.clone());
    for (position, event) in events.iter().enumerate() {
        if online.event(event.clone()).unwrap() == Verdict::Illegal {
            let prefix = &events[..=position];
            assert_eq!(
                offline_verdict(model, prefix),
                Verdict::Illegal,
                "seed {seed}: {prefix:#?}"
            );
            return Verdict::Illegal;
        }
    }
    online.finish()
}

/// Compares the two checkers after turning some returns into timeouts, and a few into calls that
/// did not happen. Each client uses the same id for all its calls.
fn compare_with_failed_calls<M: Model + Clone>(
    model: M,
    events: &[Event<M::Input, M::Output>],
    seed: u64,
) where
    M::Input: Clone,
    M::Output: Clone,
{
    // The complement of the seed gives other numbers than those that made the history.
    let mut rng = rng(!seed);
    let mut online = Online::new(model.clone());

    // For the offline check, each operation has a client of its own, which may stay pending.
    let mut operations = BTreeMap::new();
    for (time, Event { client, id, kind }) in (0..).zip(events.iter().cloned()) {
        let reused_id = client as u64;
        match kind {
            EventKind::Call(input) => {
                online.call(client, reused_id, input.clone()).unwrap();
                operations.insert(id, Operation::pending(id as i64, time, input));
            }
            EventKind::Return(_) if rng.random_bool(0.3) => {
                online.unknown(client, reused_id).unwrap();
            }
            EventKind::Return(_) if rng.random_bool(0.05) => {
                online.did_not_happen(client, reused_id).unwrap();
                operations.remove(&id);
            }
            EventKind::Return(output) => {
                online.returned(client, reused_id, output.clone()).unwrap();
                let Operation { client, call, input, .. } = operations.remove(&id).unwrap();
                operations.insert(id, Operation::new(client, call, input, time, output));
            }
        }
    }

    let whole: History<M> = operations.into_values().collect();
    let expected = check_operations(&model, &whole, &Options::default()).unwrap().verdict();
    assert_eq!(online.finish(), expected, "seed {seed}: {whole:#?}");
}

/// A model as somebody would port it from Go: every legal step returns a state, even if that has
/// not changed, and it gives the search no `Model::outlook`.
#[derive(Clone)]
struct Ported<M>(M);

impl<M: Model> Model for Ported<M> {
    type State = M::State;
    type Input = M::Input;
    type Output = M::Output;

    fn init(&self) -> M::State {
        self.0.init()
    }

    fn step(
        &self,
        state: &M::State,
        input: &M::Input,
        output: Option<&M::Output>,
    ) -> Step<M::State> {
        match self.0.step(state, input, output) {
            Step::Unchanged => Step::To(state.clone()),
            step => step,
        }
    }

    fn read_only(&self, input: &M::Input, output: Option<&M::Output>) -> bool {
        self.0.read_only(input, output)
    }

    fn partition<'a>(&self, input: &'a M::Input) -> Cow<'a, str> {
        self.0.partition(input)
    }
}

#[test]
fn registers_agree() {
    use register::{Input, Output};
    let model = Register::new();
    compare_with_offline(&model, |rng, length| {
        Generator {
            model: &model,
            max_operations: length,
            input: &mut |rng| match rng.random_range(0..3) {
                0 => Input::Read,
                1 => Input::Cas(rng.random_range(0..3), rng.random_range(0..3)),
                _ => Input::Write(rng.random_range(0..3)),
            },
            answer: &mut |state, input, _| register_answer(state, input),
            corrupt_answer: &mut |_, rng| Output::Value(Some(rng.random_range(0..3))),
        }
        .generate(rng)
    });
}

#[test]
fn queues_agree() {
    use queue::{Input, Output};
    let model = Queue::new();
    compare_with_offline(&model, |rng, length| {
        Generator {
            model: &model,
            max_operations: length,
            input: &mut |rng| match rng.random_range(0..2) {
                0 => Input::Enqueue(rng.random_range(0..3)),
                _ => Input::Dequeue,
            },
            answer: &mut |state, input, _| queue_answer(state, input),
            corrupt_answer: &mut |input, rng| match input {
                Input::Dequeue => Output::Value(rng.random_range(0..3)),
                Input::Enqueue(_) => Output::Done,
            },
        }
        .generate(rng)
    });
}

#[test]
fn stores_agree() {
    use versioned_kv::{Input, Output};
    compare_with_offline(&VersionedKv, |rng, length| {
        Generator {
            model: &VersionedKv,
            max_operations: length,
            input: &mut |rng| {
                let key = ["a", "b"][rng.random_range(0..2)];
                match rng.random_range(0..3) {
                    0 => Input::get(key),
                    _ => {
                        Input::put(key, ["x", "y"][rng.random_range(0..2)], rng.random_range(0..3))
                    }
                }
            },
            answer: &mut |state, input, rng| match input {
                Input::Get { .. } if state.version == 0 => Output::NoKey,
                Input::Get { .. } => Output::value(&state.value, state.version),
                Input::Put { .. } if rng.random_bool(0.2) => Output::Maybe,
                Input::Put { version, .. } if *version == state.version => Output::Done,
                Input::Put { .. } => Output::Version,
            },
            corrupt_answer: &mut |input, rng| match input {
                Input::Get { .. } => Output::value("x", rng.random_range(0..4)),
                Input::Put { .. } => Output::Version,
            },
        }
        .generate(rng)
    });
}
