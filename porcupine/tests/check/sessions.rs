//! The session guarantees for operations that both read and write, such as a dequeue, compared with
//! brute force.
//!
//! *Read your writes* holds if each read can follow its client's earlier writes, and *monotonic
//! reads* if each client's reads can happen in their order. Any other writes may come in between.
//!
//! If an operation that reads and writes cannot be explained, either half may be at fault. So the
//! reference decides each guarantee in a strict and a lenient [`Interpretation`]. Where they
//! differ, the verdict is unknown.
//!
//! The reference uses no search hints, and each test tells it which operations return data.

use porcupine::models::list_append::Access::{Append, Read};
use porcupine::models::{Counter, ListAppend, MultiRegister, Queue, counter, list_append, queue};
use porcupine::workloads::Direct;
use porcupine::{
    Model, Operation, Options, Verdict, check_monotonic_reads, check_read_your_writes,
    check_sequential,
};
use rand::RngExt;

use crate::brute::{
    SessionGuarantees, entries_by_client, expected_verdict, is_sequentially_consistent,
    state_after, without,
};
use crate::objects::{Transactions, counter_answer, lists_answer, queue_answer, registers_answer};
use crate::random::{History, Rng, cases, rng, with_stale_answers};

/// How a guarantee treats an operation that both reads and writes.
#[derive(Clone, Copy, PartialEq)]
enum Interpretation {
    /// The operation is taken whole.
    Strict,
    /// Only the effects of earlier writes and the answers of reads count.
    Lenient,
}

/// An operation that has to happen.
#[derive(Clone, Copy)]
struct Required {
    /// Its index in the history.
    entry: usize,
    /// Whether it must get its recorded answer.
    answer_counts: bool,
    /// Whether it must take effect at this point of the order.
    effect_counts: bool,
}

/// Whether `required` can happen in this order, with any of the `optional` entries in between. A
/// required operation whose effect does not count becomes optional afterwards.
fn can_happen<M: Model>(
    model: &M,
    history: &History<M>,
    required: &[Required],
    optional: &[usize],
    state: &M::State,
) -> bool {
    let Some((first, later)) = required.split_first() else { return true };

    // Either the first required operation comes next,
    let operation = &history[first.entry];
    let output = if first.answer_counts { operation.output() } else { None };
    if let Some(next_state) = state_after(model, state, &operation.input, output) {
        let succeeds = if first.effect_counts {
            can_happen(model, history, later, optional, &next_state)
        } else {
            can_happen(model, history, later, &[optional, &[first.entry]].concat(), state)
        };
        if succeeds {
            return true;
        }
    }

    // or an optional one that changes the state.
    optional.iter().any(|&entry| match state_after(model, state, &history[entry].input, None) {
        Some(next_state) if next_state != *state => {
            can_happen(model, history, required, &without(optional, entry), &next_state)
        }
        _ => false,
    })
}

/// Decides the session guarantees by their definitions.
fn guarantees<M: Model>(
    model: &M,
    history: &History<M>,
    returns_data: fn(&M::Input) -> bool,
    interpretation: Interpretation,
) -> SessionGuarantees {
    let is_strict = interpretation == Interpretation::Strict;
    let mut all_writes: Vec<usize> = (0..history.len()).collect();
    all_writes.retain(|&entry| !model.read_only(&history[entry].input, history[entry].output()));
    let is_explained = |required: &[Required]| {
        let mut other_writes = all_writes.clone();
        other_writes.retain(|entry| required.iter().all(|own| own.entry != *entry));
        can_happen(model, history, required, &other_writes, &model.init())
    };

    let mut guarantees = SessionGuarantees { read_your_writes: true, monotonic_reads: true };
    for session in entries_by_client(history) {
        let mut own_writes = Vec::new();
        let mut own_reads = Vec::new();
        for entry in session.into_iter().filter(|entry| history[*entry].returned.is_some()) {
            let is_write = all_writes.contains(&entry);
            if returns_data(&history[entry].input) {
                let read =
                    Required { entry, answer_counts: true, effect_counts: is_strict || !is_write };
                let writes_then_read = [&own_writes[..], &[read]].concat();
                guarantees.read_your_writes &= is_explained(&writes_then_read);
                own_reads.push(read);
            }
            if is_write {
                own_writes.push(Required { entry, answer_counts: is_strict, effect_counts: true });
            }
        }
        guarantees.monotonic_reads &= is_explained(&own_reads);
    }
    guarantees
}

/// The verdicts on the two guarantees.
#[derive(Debug, PartialEq)]
struct Verdicts {
    read_your_writes: Verdict,
    monotonic_reads: Verdict,
}

impl Verdicts {
    fn of_checker<M: Model<Input: Clone, Output: Clone>>(model: &M, history: &History<M>) -> Self {
        let options = Options::default();
        Verdicts {
            read_your_writes: check_read_your_writes(model, history, &options).unwrap(),
            monotonic_reads: check_monotonic_reads(model, history, &options).unwrap(),
        }
    }

    fn of_reference<M: Model>(
        model: &M,
        history: &History<M>,
        returns_data: fn(&M::Input) -> bool,
    ) -> Self {
        let strict = guarantees(model, history, returns_data, Interpretation::Strict);
        let lenient = guarantees(model, history, returns_data, Interpretation::Lenient);
        let verdict = |holds_strictly, holds_leniently| match (holds_strictly, holds_leniently) {
            (true, _) => Verdict::Ok,
            (false, true) => Verdict::Unknown,
            (false, false) => Verdict::Illegal,
        };
        Verdicts {
            read_your_writes: verdict(strict.read_your_writes, lenient.read_your_writes),
            monotonic_reads: verdict(strict.monotonic_reads, lenient.monotonic_reads),
        }
    }
}

/// Compares the checks of sequential consistency and of both guarantees on many histories.
fn compare_with_brute_force<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    returns_data: fn(&M::Input) -> bool,
    mut generate: impl FnMut(&mut Rng) -> History<M>,
) {
    let total = cases() / 4;
    let mut violated = 0;
    let mut undecided = 0;
    for seed in 0..total {
        let history = generate(&mut rng(seed));
        let expected = expected_verdict(is_sequentially_consistent(model, &history));
        let sequential = check_sequential(model, &history, &Options::default()).unwrap();
        assert_eq!(sequential, expected, "seed {seed}");

        let expected = Verdicts::of_reference(model, &history, returns_data);
        assert_eq!(Verdicts::of_checker(model, &history), expected, "seed {seed}: {history:#?}");
        for verdict in [expected.read_your_writes, expected.monotonic_reads] {
            violated += u64::from(verdict == Verdict::Illegal);
            undecided += u64::from(verdict == Verdict::Unknown);
        }
    }

    // The comparison proves little without violations, or if most verdicts are unknown.
    assert!(violated > total / 100, "{violated} of {total} violated");
    assert!(undecided < total / 2, "{undecided} of {total} undecided");
}

#[test]
fn transactions_on_lists_agree() {
    let model = ListAppend::new();
    let returns_data =
        |input: &list_append::Input| input.iter().any(|step| matches!(step, Read(_)));
    compare_with_brute_force(&Direct(model), returns_data, |rng| {
        let mut transactions = Transactions::with_max_steps(3);
        let mut input = |rng: &mut Rng| transactions.on_lists(rng, 0..2);
        with_stale_answers(&model, rng, &mut input, lists_answer)
    });
}

#[test]
fn transactions_on_registers_agree() {
    use porcupine::models::multi_register::{Access, Input};
    let model = MultiRegister::new();
    let returns_data = |input: &Input| input.iter().any(|step| matches!(step, Access::Read(_)));
    compare_with_brute_force(&Direct(model.clone()), returns_data, |rng| {
        let mut transactions = Transactions::with_max_steps(3);
        let mut input = |rng: &mut Rng| transactions.on_registers(rng, 0..2);
        with_stale_answers(&model, rng, &mut input, registers_answer)
    });
}

#[test]
fn counters_agree() {
    use counter::Input;
    let model = Counter::new();
    let returns_data = |input: &Input| !matches!(input, Input::Add(_));
    compare_with_brute_force(&Direct(model), returns_data, |rng| {
        let mut input = |rng: &mut Rng| {
            let amount = rng.random_range(1..4);
            [Input::Add(amount), Input::AddAndGet(amount), Input::Read][rng.random_range(0..3)]
        };
        with_stale_answers(&model, rng, &mut input, counter_answer)
    });
}

#[test]
fn queues_agree() {
    use queue::Input;
    let model = Queue::<i64>::new();
    let returns_data = |input: &Input| *input == Input::Dequeue;
    compare_with_brute_force(&model, returns_data, |rng| {
        let mut last_value = 0;
        let mut input = |rng: &mut Rng| {
            last_value += 1;
            if rng.random_bool(0.5) { Input::Enqueue(last_value) } else { Input::Dequeue }
        };
        with_stale_answers(&model, rng, &mut input, queue_answer)
    });
}

#[test]
fn a_read_inside_a_transaction_is_a_read() {
    let model = Direct(ListAppend::new());
    // This transaction reads list 0, and also appends a value of its own to list 1.
    let read = |client, call, list| {
        Operation::new(client, call, vec![Read(0), Append(1, call as i64)], call + 5, vec![list])
    };
    let append = Operation::new(1, 0, vec![Append(0, 7)], 5, vec![]);

    let misses_own_append = vec![append.clone(), read(1, 10, vec![])];
    assert_eq!(
        Verdicts::of_checker(&model, &misses_own_append),
        Verdicts { read_your_writes: Verdict::Illegal, monotonic_reads: Verdict::Ok }
    );

    let list_shrinks = vec![append, read(2, 10, vec![7]), read(2, 20, vec![])];
    assert_eq!(
        Verdicts::of_checker(&model, &list_shrinks),
        Verdicts { read_your_writes: Verdict::Unknown, monotonic_reads: Verdict::Illegal }
    );
}
