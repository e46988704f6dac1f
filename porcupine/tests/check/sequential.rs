//! Compares the checks of weaker conditions with brute force, and gives examples that distinguish
//! the conditions.
//!
//! An *entry* is an index into a history, and a *session* consists of the operations of one client.

use porcupine::models::register::{Input, Output, Register};
use porcupine::models::versioned_kv::{self, VersionedKv};
use porcupine::{
    Model, Operation, Options, Verdict, check_monotonic_reads, check_operations,
    check_read_your_writes, check_sequential,
};
use rand::RngExt;

use crate::brute::{
    SessionGuarantees, entries_by_client, entries_by_partition, expected_verdict,
    is_sequentially_consistent, state_after, without,
};
use crate::objects::register_answer;
use crate::random::{Generator, History, Rng, cases, rng};

/// The conditions, strongest first.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Condition {
    /// One order of all operations explains the answers, and respects real time.
    Linearizable,
    /// There is such an order, but it need only respect each client's own order.
    Sequential,
    /// Each read is explained by its client's earlier writes, with any other writes in between.
    ReadYourWrites,
    /// The reads of each client can happen in their order, with any writes in between.
    MonotonicReads,
}

use Condition::{Linearizable, MonotonicReads, ReadYourWrites, Sequential};

const CONDITIONS: [Condition; 4] = [Linearizable, Sequential, ReadYourWrites, MonotonicReads];

impl Condition {
    /// The verdict of the real checker.
    fn check<M: Model<Input: Clone, Output: Clone>>(
        self,
        model: &M,
        history: &[Operation<M::Input, M::Output>],
    ) -> Verdict {
        let options = &Options::default();
        match self {
            Linearizable => check_operations(model, history, options).unwrap().verdict(),
            Sequential => check_sequential(model, history, options).unwrap(),
            ReadYourWrites => check_read_your_writes(model, history, options).unwrap(),
            MonotonicReads => check_monotonic_reads(model, history, options).unwrap(),
        }
    }
}

// ---- the reference ----

/// Whether the `required` entries of the history can happen in this order, with any of the
/// `optional` ones in between, each at most once and with any answer.
fn can_happen<M: Model>(
    model: &M,
    history: &History<M>,
    required: &[usize],
    optional: &[usize],
    state: &M::State,
) -> bool {
    let Some((&first, later)) = required.split_first() else { return true };
    if let Some(state) = state_after(model, state, &history[first].input, history[first].output())
        && can_happen(model, history, later, optional, &state)
    {
        return true;
    }

    optional.iter().any(|&entry| {
        state_after(model, state, &history[entry].input, None).is_some_and(|state| {
            can_happen(model, history, required, &without(optional, entry), &state)
        })
    })
}

/// Decides the session guarantees by their definitions, for each client in each partition.
fn session_guarantees<M: Model>(model: &M, history: &History<M>) -> SessionGuarantees {
    let is_read = |entry: usize| model.read_only(&history[entry].input, history[entry].output());
    let mut guarantees = SessionGuarantees { read_your_writes: true, monotonic_reads: true };

    for partition in entries_by_partition(model, history) {
        let is_explained = |required: &[usize]| {
            let mut other_writes = partition.clone();
            other_writes.retain(|entry| !is_read(*entry) && !required.contains(entry));
            can_happen(model, history, required, &other_writes, &model.init())
        };

        for mut session in entries_by_client(history) {
            session.retain(|entry| history[*entry].returned.is_some() && partition.contains(entry));
            let mut writes = Vec::new();
            let mut reads = Vec::new();
            for entry in session {
                if is_read(entry) {
                    let writes_then_read = [&writes[..], &[entry]].concat();
                    guarantees.read_your_writes &= is_explained(&writes_then_read);
                    reads.push(entry);
                } else {
                    writes.push(entry);
                }
            }
            guarantees.monotonic_reads &= is_explained(&reads);
        }
    }
    guarantees
}

// ---- random histories ----

/// Each history is checked for four conditions, so there are fewer than in other tests.
fn history_count() -> u64 {
    cases() / 4
}

/// Whether a client makes a call at the instant of its previous return.
fn has_touching_operations<I, O>(history: &[Operation<I, O>]) -> bool {
    let clients = entries_by_client(history);
    let mut successive = clients.iter().flat_map(|entries| entries.array_windows());
    successive.any(|&[entry, next]| history[entry].return_time() == Some(history[next].call))
}

/// Asserts that the checks agree with brute force, and that linearizability implies the rest.
fn compare_with_brute_force<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    mut generate: impl FnMut(&mut Rng) -> History<M>,
) {
    let mut violations = Vec::new();
    for seed in 0..history_count() {
        let history = generate(&mut rng(seed));
        let is_sequential = is_sequentially_consistent(model, &history);
        let SessionGuarantees { read_your_writes, monotonic_reads } =
            session_guarantees(model, &history);

        for (condition, holds) in [
            (Sequential, is_sequential),
            (ReadYourWrites, read_your_writes),
            (MonotonicReads, monotonic_reads),
        ] {
            let verdict = condition.check(model, &history);
            assert_eq!(
                verdict,
                expected_verdict(holds),
                "seed {seed}, {condition:?}: {history:#?}"
            );
            if !holds {
                violations.push(condition);
            }
        }

        if Linearizable.check(model, &history) == Verdict::Ok {
            assert!(read_your_writes && monotonic_reads, "seed {seed}: {history:#?}");

            // The checks of single partitions ignore one order: that of one client's calls at the
            // same instant to several partitions.
            assert!(
                is_sequential || has_touching_operations(&history),
                "seed {seed}: {history:#?}"
            );
        } else {
            violations.push(Linearizable);
        }
    }
    assert_sample_is_varied(&violations);
}

/// Asserts that each condition was violated in more than 1 % of the histories, and, in a large
/// enough sample, that the weaker ones were violated less often.
fn assert_sample_is_varied(violations: &[Condition]) {
    let counts = CONDITIONS.map(|condition| {
        violations.iter().filter(|violated| **violated == condition).count() as u64
    });
    assert!(counts.iter().all(|count| *count > history_count() / 100), "{counts:?}");

    if cases() >= 1_000 {
        let [linearizable, sequential, read_your_writes, monotonic_reads] = counts;
        assert!(linearizable > sequential, "{counts:?}");
        assert!(sequential > read_your_writes.max(monotonic_reads), "{counts:?}");
    }
}

#[test]
fn registers_agree() {
    let model = Register::new();
    compare_with_brute_force(&model, |rng| {
        Generator {
            model: &model,
            max_operations: 7,
            input: &mut |rng| match rng.random_range(0..5) {
                0 | 1 => Input::Read,
                2 => Input::Cas(rng.random_range(0..3), rng.random_range(0..3)),
                _ => Input::Write(rng.random_range(0..3)),
            },
            answer: &mut |state, input, _| register_answer(state, input),
            corrupt_answer: &mut |input, rng| match input {
                Input::Read => Output::Value(rng.random_bool(0.8).then(|| rng.random_range(0..3))),
                _ => Output::Differs,
            },
        }
        .generate(rng)
    });
}

/// Two objects may each have a valid order, but no common one.
#[test]
fn stores_agree() {
    use versioned_kv::{Input, Output};
    compare_with_brute_force(&VersionedKv, |rng| {
        Generator {
            model: &VersionedKv,
            max_operations: 7,
            input: &mut |rng| {
                let key = ["a", "b"][rng.random_range(0..2)];
                match rng.random_range(0..2) {
                    0 => Input::get(key),
                    _ => Input::put(key, "x", rng.random_range(0..2)),
                }
            },
            answer: &mut |state, input, _| match input {
                Input::Get { .. } if state.version == 0 => Output::NoKey,
                Input::Get { .. } => Output::value(&state.value, state.version),
                Input::Put { version, .. } if *version == state.version => Output::Done,
                Input::Put { .. } => Output::Version,
            },
            corrupt_answer: &mut |input, rng| match input {
                Input::Get { .. } if rng.random_bool(0.4) => Output::NoKey,
                Input::Get { .. } => Output::value("x", rng.random_range(1..3)),
                Input::Put { .. } => Output::Version,
            },
        }
        .generate(rng)
    });
}

// ---- examples, in which each operation takes five units of time ----

fn write(client: i64, call: u64, value: i64) -> Operation<Input, Output> {
    Operation::new(client, call, Input::Write(value), call + 5, Output::Done)
}

fn read(client: i64, call: u64, value: Option<i64>) -> Operation<Input, Output> {
    Operation::new(client, call, Input::Read, call + 5, Output::Value(value))
}

/// Asserts that a register's history violates these conditions, and satisfies the others.
#[track_caller]
fn assert_violates(history: &[Operation<Input, Output>], violated: &[Condition]) {
    for condition in CONDITIONS {
        let expected = expected_verdict(!violated.contains(&condition));
        assert_eq!(condition.check(&Register::new(), history), expected, "{condition:?}");
    }
}

#[test]
fn seeing_another_clients_write_late_violates_only_linearizability() {
    let history = [write(1, 0, 1), read(2, 10, None), read(2, 20, Some(1))];
    assert_violates(&history, &[Linearizable]);
}

#[test]
fn missing_ones_own_write_violates_read_your_writes() {
    let history = [write(1, 0, 1), read(1, 10, None)];
    assert_violates(&history, &[Linearizable, Sequential, ReadYourWrites]);
}

#[test]
fn a_value_that_disappears_violates_monotonic_reads() {
    let history = [write(1, 0, 1), read(2, 10, Some(1)), read(2, 20, None)];
    assert_violates(&history, &[Linearizable, Sequential, MonotonicReads]);
}

#[test]
fn seeing_writes_in_different_orders_violates_no_session_guarantee() {
    let history = [
        write(1, 0, 1),
        write(2, 0, 2),
        read(3, 10, Some(1)),
        read(4, 10, Some(2)),
        read(3, 20, Some(2)),
        read(4, 20, Some(1)),
    ];
    assert_violates(&history, &[Linearizable, Sequential]);
}

#[test]
fn a_budget_ends_the_search_for_an_order() {
    // Nobody writes 99, but the search learns that only after trying all 4,096 sets of writes.
    let mut history: Vec<_> = (0..12).map(|client| write(client, 0, client)).collect();
    history.push(read(50, 10, Some(99)));
    let budget = porcupine::Budget { steps: Some(1_000), ..Default::default() };
    let options = Options { budget, ..Options::default() };
    assert_eq!(check_sequential(&Register::new(), &history, &options), Ok(Verdict::Unknown));
}
