//! Changes of a history that must not change its verdict.

use porcupine::details::check_operations_verbose;
use porcupine::models::versioned_kv::{Input, Output, VersionedKv};
use porcupine::{Operation, Options, Report, Returned, Verdict, check_operations};
use proptest::prelude::*;
use proptest::sample::select;

use crate::random::cases;

type History = Vec<Operation<Input, Output>>;

const CLIENTS: usize = 4;
const KEYS: &[&str] = &["a", "b", "c"];
const VALUES: &[&str] = &["x", "y", "z"];
/// Every history has fewer operations than this.
const LENGTH_LIMIT: usize = 14;

/// A request with an answer. There are only four versions, so the answer is often legal.
fn any_exchange() -> impl Strategy<Value = (Input, Output)> {
    let parts = (select(KEYS), select(VALUES), 0..4u64, 0..6u8);
    parts.prop_map(|(key, value, version, kind)| match kind {
        0 => (Input::get(key), Output::NoKey),
        1 | 2 => (Input::get(key), Output::value(value, version)),
        3 => (Input::put(key, value, version), Output::Done),
        4 => (Input::put(key, value, version), Output::Version),
        _ => (Input::put(key, value, version), Output::Maybe),
    })
}

/// A valid history, in which one call in twelve never returns.
fn any_history() -> impl Strategy<Value = History> {
    let pause = 0..6u64;
    let duration = prop::option::weighted(11.0 / 12.0, 0..20u64);
    let operation = (0..CLIENTS, pause, duration, any_exchange());

    prop::collection::vec(operation, 0..LENGTH_LIMIT).prop_map(|drawn| {
        // When each client can make its next call, or `None` if its last one never returns.
        let mut idle_from = [Some(0); CLIENTS];
        let mut history = Vec::new();
        for (client, pause, duration, (input, output)) in drawn {
            let Some(earliest_call) = idle_from[client] else { continue };
            let call = earliest_call + pause;
            let operation = match duration {
                Some(duration) => {
                    Operation::new(client as i64, call, input, call + duration, output)
                }
                None => Operation::pending(client as i64, call, input),
            };
            idle_from[client] = operation.return_time();
            history.push(operation);
        }
        history
    })
}

fn check(history: &History) -> Report {
    check_operations(&VersionedKv, history, &Options::default()).unwrap()
}

/// Whether a client has two operations without duration at the same instant. Only their order in
/// the history says which came first.
fn has_tied_operations(history: &History) -> bool {
    let mut instants: Vec<_> = history
        .iter()
        .filter(|operation| operation.return_time() == Some(operation.call))
        .map(|operation| (operation.client, operation.call))
        .collect();
    instants.sort_unstable();
    instants.array_windows().any(|[instant, next]| instant == next)
}

fn config() -> ProptestConfig {
    ProptestConfig { failure_persistence: None, cases: cases() as u32, ..Default::default() }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn names_of_clients_do_not_matter(history in any_history(), factor in -1000..1000i64) {
        prop_assume!(factor != 0);
        let mut renamed = history.clone();
        for operation in &mut renamed {
            operation.client = operation.client * factor + 5;
        }
        prop_assert_eq!(check(&history), check(&renamed));
    }

    #[test]
    fn the_unit_and_origin_of_time_do_not_matter(
        history in any_history(), factor in 1..1000u64, shift in 0..1_000_000_000u64,
    ) {
        let mut moved = history.clone();
        for operation in &mut moved {
            operation.call = operation.call * factor + shift;
            if let Some(Returned { time, .. }) = &mut operation.returned {
                *time = *time * factor + shift;
            }
        }
        prop_assert_eq!(check(&history).verdict(), check(&moved).verdict());
    }

    #[test]
    fn the_order_in_the_history_does_not_matter(
        (history, shuffled) in any_history().prop_flat_map(|history| {
            (Just(history.clone()), Just(history).prop_shuffle())
        })
    ) {
        prop_assume!(!has_tied_operations(&history));
        prop_assert_eq!(check(&history).verdict(), check(&shuffled).verdict());
    }

    /// Checking each key alone gives the same verdict as checking the whole history.
    #[test]
    fn a_history_is_as_good_as_its_partitions(history in any_history()) {
        let legal = KEYS.iter().all(|key| {
            let mut partition = history.clone();
            partition.retain(|operation| operation.input.key() == *key);
            check(&partition).verdict() == Verdict::Ok
        });
        prop_assert_eq!(check(&history).verdict() == Verdict::Ok, legal);
    }

    #[test]
    fn the_number_of_threads_does_not_matter(history in any_history()) {
        for threads in [2, 3, 8] {
            let options = Options { threads, ..Options::default() };
            let parallel = check_operations(&VersionedKv, &history, &options).unwrap();
            prop_assert_eq!(check(&history), parallel);
            prop_assert_eq!(
                check_operations_verbose(&VersionedKv, &history, &Options::default()).unwrap(),
                check_operations_verbose(&VersionedKv, &history, &options).unwrap()
            );
        }
    }

    /// With less information, more orders are possible, never fewer.
    #[test]
    fn forgetting_an_answer_never_makes_a_history_illegal(
        history in any_history(), entry in 0..LENGTH_LIMIT,
    ) {
        if !history.is_empty() && check(&history).verdict() == Verdict::Ok {
            // A client cannot continue after a pending call, so give each operation its own.
            let mut loosened = history;
            for (client, operation) in loosened.iter_mut().enumerate() {
                operation.client = client as i64;
            }
            let entry = entry % loosened.len();
            loosened[entry].returned = None;
            prop_assert_eq!(check(&loosened).verdict(), Verdict::Ok);
        }
    }
}
