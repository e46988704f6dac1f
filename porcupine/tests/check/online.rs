//! The online check, event by event, must reach the same verdict as the check of the whole history.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Debug;

use porcupine::models::queue::{self, Queue};
use porcupine::models::register::{self, Register};
use porcupine::models::versioned_kv::{self, VersionedKv};
use porcupine::{
    Event, EventKind, HistoryError, Model, Online, Operation, Options, Recorder, Step, Verdict,
    check_operations, operations_from_events,
};
use rand::RngExt;

use crate::random::{History, Rng, history, rng};
use crate::reference::cases;

/// The calls and returns of a history, in order. At equal times, calls come first, but never before
/// the last return of the same client.
fn events<I: Clone, O: Clone>(history: &[Operation<I, O>]) -> Vec<Event<I, O>> {
    let mut order: Vec<usize> = (0..history.len()).collect();
    order.sort_by_key(|at| (history[*at].call, history[*at].return_time().unwrap_or(u64::MAX)));
    let mut open: Vec<usize> = Vec::new();
    let mut events = Vec::new();
    let end = |at: usize| history[at].return_time().unwrap_or(u64::MAX);
    let give_back = |events: &mut Vec<Event<I, O>>, at: usize| {
        if let Some(output) = history[at].output() {
            let kind = EventKind::Return(output.clone());
            events.push(Event { client: history[at].client, id: at as u64, kind });
        }
    };
    for at in order {
        let (client, call) = (history[at].client, history[at].call);
        open.sort_by_key(|at| end(*at));
        let (done, rest): (Vec<usize>, Vec<usize>) =
            open.into_iter().partition(|at| end(*at) < call || (history[*at].client == client));
        for at in done {
            give_back(&mut events, at);
        }
        open = rest;
        let kind = EventKind::Call(history[at].input.clone());
        events.push(Event { client, id: at as u64, kind });
        open.push(at);
    }
    open.sort_by_key(|at| end(*at));
    for at in open {
        give_back(&mut events, at);
    }
    events
}

fn compare<M: Model + Clone>(model: &M, mut make: impl FnMut(&mut Rng, usize) -> History<M>)
where
    M::Input: Clone,
    M::Output: Clone,
{
    let mut illegal = 0;
    for seed in 0..cases() / 4 {
        let longer = events(&make(&mut rng(seed), 14));
        compare_with_failed_calls(model.clone(), &longer, seed);
        compare_with_failed_calls(Ported(model.clone()), &longer, seed);

        let events = events(&make(&mut rng(seed), 8));
        let whole = operations_from_events(events.clone()).unwrap();
        let expected = check_operations(model, &whole, &Options::default()).unwrap().verdict();
        let mut online = Online::new(model.clone());
        let mut last = Verdict::Ok;
        for (at, event) in events.iter().enumerate() {
            last = online.event(event.clone()).unwrap();
            if last == Verdict::Illegal {
                // The verdict is already certain, whatever follows these events.
                let so_far = operations_from_events(events[..=at].to_vec()).unwrap();
                let report = check_operations(model, &so_far, &Options::default()).unwrap();
                assert_eq!(report.verdict(), Verdict::Illegal, "seed {seed}: {so_far:#?}");
                break;
            }
        }
        let verdict = if last == Verdict::Illegal { last } else { online.finish() };
        assert_eq!(verdict, expected, "seed {seed}: {events:#?}");
        illegal += u64::from(verdict == Verdict::Illegal);

        // With a small window, there may be no false violations.
        let mut narrow = Online::new(model.clone()).with_window(2);
        for event in events.clone() {
            narrow.event(event).unwrap();
        }
        if narrow.finish() == Verdict::Illegal {
            assert_eq!(expected, Verdict::Illegal, "seed {seed}, narrow: {events:#?}");
        }
    }
    assert!(illegal > cases() / 40, "{illegal} illegal");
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
    compare(&model, |rng, length| {
        history(
            &model,
            rng,
            length,
            &mut |rng| match rng.random_range(0..3) {
                0 => Input::Read,
                1 => Input::Cas(rng.random_range(0..3), rng.random_range(0..3)),
                _ => Input::Write(rng.random_range(0..3)),
            },
            &mut |state, input, _| match input {
                Input::Read => Output::Value(*state),
                Input::Cas(old, _) if state.as_ref() != Some(old) => Output::Differs,
                Input::Write(_) | Input::Cas(..) => Output::Done,
            },
            &mut |_, rng| Output::Value(Some(rng.random_range(0..3))),
        )
    });
}

#[test]
fn queues_agree() {
    use queue::{Input, Output};
    let model = Queue::new();
    compare(&model, |rng, length| {
        history(
            &model,
            rng,
            length,
            &mut |rng| match rng.random_range(0..2) {
                0 => Input::Enqueue(rng.random_range(0..3)),
                _ => Input::Dequeue,
            },
            &mut |state, input, _| match (input, state.front()) {
                (Input::Enqueue(_), _) => Output::Done,
                (Input::Dequeue, Some(value)) => Output::Value(*value),
                (Input::Dequeue, None) => Output::Empty,
            },
            &mut |input, rng| match input {
                Input::Dequeue => Output::Value(rng.random_range(0..3)),
                Input::Enqueue(_) => Output::Done,
            },
        )
    });
}

#[test]
fn stores_agree() {
    use versioned_kv::{Input, Output};
    compare(&VersionedKv, |rng, length| {
        history(
            &VersionedKv,
            rng,
            length,
            &mut |rng| {
                let key = ["a", "b"][rng.random_range(0..2)];
                match rng.random_range(0..3) {
                    0 => Input::get(key),
                    _ => {
                        Input::put(key, ["x", "y"][rng.random_range(0..2)], rng.random_range(0..3))
                    }
                }
            },
            &mut |state, input, rng| match input {
                Input::Get { .. } if state.version == 0 => Output::NoKey,
                Input::Get { .. } => Output::value(&state.value, state.version),
                Input::Put { .. } if rng.random_bool(0.2) => Output::Maybe,
                Input::Put { version, .. } if *version == state.version => Output::Done,
                Input::Put { .. } => Output::Version,
            },
            &mut |input, rng| match input {
                Input::Get { .. } => Output::value("x", rng.random_range(0..4)),
                Input::Put { .. } => Output::Version,
            },
        )
    });
}

fn fail<T: Debug>(result: Result<T, HistoryError>) -> HistoryError {
    result.expect_err("it does not fit")
}

#[test]
fn events_that_do_not_fit_are_named() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new());
    online.call(1, 7, Input::Write(1)).unwrap();
    let error = fail(online.call(2, 7, Input::Read));
    assert_eq!(error, HistoryError::DuplicateId { entry: 1, id: 7 });
    let error = fail(online.call(1, 8, Input::Read));
    assert_eq!(error, HistoryError::Overlap { entry: 2, earlier: 0, client: 1 });
    let error = fail(online.returned(1, 9, Output::Done));
    assert_eq!(error, HistoryError::UnmatchedReturn { entry: 3, id: 9 });
    let error = fail(online.returned(2, 7, Output::Done));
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

/// A million operations. The check keeps only the open ones in memory.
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

/// Threads, a recorder, and the check beside it: a register that forgets is found while it runs.
#[test]
#[expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "a recorder is for real threads"
)]
fn a_recorder_feeds_the_check() {
    use porcupine::Heard;
    use register::{Input, Output};
    use std::sync::{Arc, Mutex};

    for forgets in [false, true] {
        let recorder: Recorder<Input, Output> = Recorder::new();
        let online = Arc::new(Mutex::new(Online::new(Register::starting_at(0))));
        let check = online.clone();
        recorder.listen(move |heard| {
            let mut online = check.lock().unwrap();
            let fits = match heard {
                Heard::Event(Event { client, id, kind: EventKind::Call(input) }) => {
                    online.call(client, id, input.clone())
                }
                Heard::Event(Event { client, id, kind: EventKind::Return(output) }) => {
                    online.returned(client, id, output.clone())
                }
                Heard::Unknown { client, id } => online.unknown(client, id),
                Heard::DidNotHappen { client, id } => online.did_not_happen(client, id),
            };
            fits.unwrap();
        });
        let object = Arc::new(Mutex::new(0i64));
        let threads: Vec<_> = (1..=4)
            .map(|number| {
                let (mut client, object) = (recorder.client(), object.clone());
                std::thread::spawn(move || {
                    for round in 0..200 {
                        let value = number * 1_000 + round;
                        let call = client.call(Input::Write(value));
                        *object.lock().unwrap() = value;
                        match round % 10 {
                            8 => call.unknown(),
                            _ => call.returned(Output::Done),
                        }
                        let call = client.call(Input::Read);
                        let seen = *object.lock().unwrap();
                        call.returned(Output::Value(Some(seen)));
                        let call = client.call(Input::Write(-1));
                        call.did_not_happen();
                    }
                })
            })
            .collect();
        for thread in threads {
            thread.join().unwrap();
        }
        if forgets {
            let mut client = recorder.client();
            client.call(Input::Write(5)).returned(Output::Done);
            client.call(Input::Read).returned(Output::Value(Some(6)));
        }
        let expected = if forgets { Verdict::Illegal } else { Verdict::Ok };
        assert_eq!(online.lock().unwrap().verdict(), expected);
        let history = recorder.history();
        assert_eq!(history.len(), 4 * 400 + if forgets { 2 } else { 0 });
        let report = check_operations(&Register::starting_at(0), &history, &Options::default());
        assert_eq!(report.unwrap().verdict(), expected);
    }
}
