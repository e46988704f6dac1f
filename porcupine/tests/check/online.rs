//! The online check, event by event, must reach the same verdict as the check of the whole history.
//!
//! The methods of [`Online`] take a client, the id of a call, and then its input or output.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};

use porcupine::models::queue::{self, Queue};
use porcupine::models::register::{self, Register};
use porcupine::models::versioned_kv::{self, VersionedKv};
use porcupine::{
    Client, Event, EventKind, Heard, HistoryError, Model, Online, Operation, Options, Recorder,
    Step, Verdict, check_operations, operations_from_events,
};
use rand::RngExt;

use crate::objects::{queue_answer, register_answer};
use crate::random::{Generator, History, Rng, cases, rng};

/// The calls and returns of a history, in order. At equal times, calls come first, but never before
/// the last return of the same client.
fn to_events<I: Clone, O: Clone>(history: &[Operation<I, O>]) -> Vec<Event<I, O>> {
    let end = |entry: &usize| history[*entry].return_time().unwrap_or(u64::MAX);
    let return_event = |entry: usize| {
        let kind = EventKind::Return(history[entry].output()?.clone());
        Some(Event { client: history[entry].client, id: entry as u64, kind })
    };
    let mut by_call: Vec<usize> = (0..history.len()).collect();
    by_call.sort_by_key(|entry| (history[*entry].call, end(entry)));

    let mut open: Vec<usize> = Vec::new();
    let mut events = Vec::new();
    for entry in by_call {
        let Operation { client, call, ref input, .. } = history[entry];
        let ended =
            open.extract_if(.., |other| end(other) < call || history[*other].client == client);
        events.extend(ended.filter_map(return_event));

        events.push(Event { client, id: entry as u64, kind: EventKind::Call(input.clone()) });
        open.push(entry);
        open.sort_by_key(end);
    }
    events.extend(open.into_iter().filter_map(return_event));
    events
}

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
        let mut narrow = Online::new(model.clone()).with_window(2);
        for event in events.clone() {
            narrow.event(event).unwrap();
        }
        if narrow.finish() == Verdict::Illegal {
            assert_eq!(expected, Verdict::Illegal, "seed {seed}, narrow: {events:#?}");
        }
    }

    // The comparison proves little unless a tenth of the histories are illegal.
    assert!(illegal > cases() / 40, "{illegal} illegal");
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
    let mut rng = rng(!seed);
    let mut online = Online::new(model.clone());

    // For the main checker, each operation has a client of its own, which may stay pending.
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
/// not changed, and there is no outlook.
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

#[test]
fn events_that_do_not_fit_are_named() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new());
    online.call(1, 7, Input::Write(1)).unwrap();
    let error = online.call(2, 7, Input::Read).unwrap_err();
    assert_eq!(error, HistoryError::DuplicateId { entry: 1, id: 7 });
    let error = online.call(1, 8, Input::Read).unwrap_err();
    assert_eq!(error, HistoryError::Overlap { entry: 2, earlier: 0, client: 1 });
    let error = online.returned(1, 9, Output::Done).unwrap_err();
    assert_eq!(error, HistoryError::UnmatchedReturn { entry: 3, id: 9 });
    let error = online.returned(2, 7, Output::Done).unwrap_err();
    assert_eq!(error, HistoryError::OtherClient { entry: 4, client: 2, caller: 1 });
    assert_eq!(online.returned(1, 7, Output::Done).unwrap(), Verdict::Ok);
}

/// Operations that did not happen leave no trace. Operations with an unknown result may still take
/// effect.
#[test]
fn outcomes_that_are_no_answers() {
    use register::{Input, Output};
    let read = |online: &mut Online<Register>, id, value| {
        online.call(2, id, Input::Read).unwrap();
        online.returned(2, id, Output::Value(value)).unwrap()
    };
    let mut online = Online::new(Register::new());
    online.call(1, 1, Input::Write(1)).unwrap();
    online.unknown(1, 1).unwrap();
    assert_eq!(read(&mut online, 10, None), Verdict::Ok);
    assert_eq!(read(&mut online, 11, Some(1)), Verdict::Ok);
    assert_eq!(read(&mut online, 12, None), Verdict::Illegal);
    let violation = online.violation().unwrap();
    assert_eq!((violation.client, violation.id), (2, 12));
    assert_eq!(violation.operation, "read: nothing");

    let mut online = Online::new(Register::new());
    online.call(1, 1, Input::Write(1)).unwrap();
    online.did_not_happen(1, 1).unwrap();
    assert_eq!(read(&mut online, 10, None), Verdict::Ok);
    assert_eq!(read(&mut online, 11, Some(1)), Verdict::Illegal);
}

/// A slow call keeps the wrong read in the buffer until its id has been used again.
#[test]
fn a_reused_id_does_not_hide_a_violation() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new());
    online.call(1, 1, Input::Read).unwrap();
    online.call(2, 2, Input::Read).unwrap();
    online.returned(2, 2, Output::Value(Some(99))).unwrap();
    online.call(2, 2, Input::Read).unwrap();
    online.unknown(2, 2).unwrap();
    assert_eq!(online.returned(1, 1, Output::Value(None)), Ok(Verdict::Illegal));

    // The test may go on, but its events no longer need memory.
    let size = online.size();
    online.call(1, 1, Input::Read).unwrap();
    assert_eq!(online.size(), size);
}

/// In each round, one of two puts that time out takes effect, and nobody sees which.
#[test]
fn puts_that_timed_out_are_forgotten_once_their_version_has_passed() {
    use versioned_kv::{Input, Output};
    let mut online = Online::new(VersionedKv).with_configurations(100);
    for round in 0..2_000 {
        for (id, value) in [(3 * round, "a"), (3 * round + 1, "b")] {
            online.call(1, id, Input::put("k", value, 2 * round)).unwrap();
            online.unknown(1, id).unwrap();
        }
        let id = 3 * round + 2;
        online.call(1, id, Input::put("k", "c", 2 * round + 1)).unwrap();
        assert_eq!(online.returned(1, id, Output::Done), Ok(Verdict::Ok), "round {round}");
    }
}

/// Unlike a versioned put, a write that has timed out can take effect at any later time.
#[test]
fn writes_that_timed_out_do_not_multiply_the_configurations() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new()).with_configurations(1_000);
    for id in 1..=60 {
        online.call(1, id, Input::Write(id)).unwrap();
        online.unknown(1, id).unwrap();
        online.call(1, 0, Input::Write(0)).unwrap();
        assert_eq!(online.returned(1, 0, Output::Done), Ok(Verdict::Ok), "timeout {id}");
    }

    // Each of them can still take effect, but only once.
    for (value, verdict) in [(7, Verdict::Ok), (3, Verdict::Ok), (7, Verdict::Illegal)] {
        online.call(1, 0, Input::Read).unwrap();
        assert_eq!(online.returned(1, 0, Output::Value(Some(value))), Ok(verdict));
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a scan of all keys shows only in the running time")]
fn an_event_does_not_cost_more_with_many_keys() {
    use versioned_kv::{Input, Output};
    const PUTS: u64 = 10_000;
    let time_with = |keys: u64| {
        let mut online = Online::new(VersionedKv);
        let began = std::time::Instant::now();
        for id in 0..PUTS {
            online.call(1, id, Input::put(&(id % keys).to_string(), "v", id / keys)).unwrap();
            assert_eq!(online.returned(1, id, Output::Done), Ok(Verdict::Ok));
        }
        began.elapsed()
    };

    // A busy machine can spoil a single measurement.
    assert!((0..3).any(|_| time_with(PUTS) < 8 * time_with(10)));
}

/// Of 300,000 operations, the check keeps only the three open ones in memory.
#[test]
fn memory_does_not_grow_with_the_history() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new());
    for round in 0..100_000 {
        let id = 3 * round as u64;
        online.call(1, id, Input::Write(round)).unwrap();
        online.call(2, id + 1, Input::Read).unwrap();
        online.call(3, id + 2, Input::Cas(round, round)).unwrap();
        online.returned(2, id + 1, Output::Value(Some(round))).unwrap();
        online.returned(1, id, Output::Done).unwrap();
        online.returned(3, id + 2, Output::Done).unwrap();
        assert!(online.size() < 20, "{} kept after {round} rounds", online.size());
    }
    assert_eq!(online.finish(), Verdict::Ok);
}

/// Ten concurrent enqueues have more orders than the limit allows. The check stops and reports
/// this.
#[test]
fn too_many_configurations_are_unknown() {
    use queue::{Input, Output};
    let mut online = Online::new(Queue::new()).with_configurations(1_000);
    for value in 0..10 {
        online.call(value, value as u64, Input::Enqueue(value)).unwrap();
    }
    for value in 0..10 {
        online.returned(value, value as u64, Output::Done).unwrap();
    }
    assert_eq!(online.verdict(), Verdict::Unknown);
    assert_eq!(online.size(), 0);
}

/// A long call does not delay the others forever.
#[test]
fn a_window_bounds_what_waits() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new()).with_window(100);
    online.call(1, 0, Input::Write(7)).unwrap();
    for id in 1..1_000 {
        online.call(2, id, Input::Write(1)).unwrap();
        online.returned(2, id, Output::Done).unwrap();
        assert!(online.size() < 200, "{}", online.size());
    }

    // The operation has counted as pending since then, so its return adds no information.
    online.returned(1, 0, Output::Done).unwrap();
    assert_eq!(online.finish(), Verdict::Ok);
}

/// Passes what a recorder has heard to an online check.
fn forward(online: &mut Online<Register>, heard: Heard<'_, register::Input, register::Output>) {
    let result = match heard {
        Heard::Event(Event { client, id, kind }) => match kind {
            EventKind::Call(input) => online.call(client, id, input.clone()),
            EventKind::Return(output) => online.returned(client, id, output.clone()),
        },
        Heard::Unknown { client, id } => online.unknown(client, id),
        Heard::DidNotHappen { client, id } => online.did_not_happen(client, id),
    };
    result.unwrap();
}

/// Uses a correct register with every kind of outcome. Each value adds two operations to the
/// history.
fn run_client(
    mut client: Client<register::Input, register::Output>,
    object: &AtomicI64,
    values: Range<i64>,
) {
    use register::{Input, Output};
    for value in values {
        let write = client.call(Input::Write(value));
        object.store(value, Ordering::SeqCst);
        let times_out = value % 10 == 8;
        if times_out {
            write.unknown();
        } else {
            write.returned(Output::Done);
        }

        let read = client.call(Input::Read);
        read.returned(Output::Value(Some(object.load(Ordering::SeqCst))));

        client.call(Input::Write(-1)).did_not_happen();
    }
}

/// A check that listens to a recorder finds a violation while the test is still running.
#[test]
#[expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "a recorder is for real threads"
)]
fn a_recorder_feeds_the_check() {
    use register::{Input, Output};
    use std::sync::{Arc, Mutex};
    const THREADS: i64 = 4;
    const ROUNDS: i64 = 200;

    let model = Register::starting_at(0);
    let online = Arc::new(Mutex::new(Online::new(model)));
    let recorder = Recorder::new();
    recorder.listen({
        let online = Arc::clone(&online);
        move |heard| forward(&mut online.lock().unwrap(), heard)
    });
    let assert_both_checks_say = |expected| {
        assert_eq!(online.lock().unwrap().verdict(), expected);
        let report = check_operations(&model, &recorder.history(), &Options::default());
        assert_eq!(report.unwrap().verdict(), expected);
    };

    // Each thread writes values of its own.
    let object = &AtomicI64::new(0);
    std::thread::scope(|scope| {
        for thread in 1..=THREADS {
            let client = recorder.client();
            let first_value = thread * 1_000;
            scope.spawn(move || run_client(client, object, first_value..first_value + ROUNDS));
        }
    });
    let recorded = (2 * THREADS * ROUNDS) as usize;
    assert_eq!(recorder.history().len(), recorded);
    assert_both_checks_say(Verdict::Ok);

    // Another client reads a value that nobody has written.
    let mut client = recorder.client();
    client.call(Input::Write(5)).returned(Output::Done);
    client.call(Input::Read).returned(Output::Value(Some(6)));
    assert_eq!(recorder.history().len(), recorded + 2);
    assert_both_checks_say(Verdict::Illegal);
}
