//! Reference checkers that try every order, like the simplest form of Wing and Gong's algorithm.
//!
//! They are written from the definitions, and share only the [`Model`] trait with the real checker.
//! They take factorial time, so they are only for histories with few operations. An *entry* is an
//! index into the history.

use std::collections::BTreeMap;

use porcupine::{Model, Operation, Step, Verdict};

use crate::random::History;

/// The verdict that the checker must give for a condition that does or does not hold.
pub(crate) fn expected_verdict(holds: bool) -> Verdict {
    if holds { Verdict::Ok } else { Verdict::Illegal }
}

/// Whether each partition has a legal order that respects real time. This uses no search hints.
pub(crate) fn is_linearizable<M: Model>(model: &M, history: &History<M>) -> bool {
    let partitions = entries_by_partition(model, history);
    partitions.iter().all(|entries| can_linearize(model, history, entries, &model.init()))
}

/// Whether the `remaining` entries can be linearized, starting in `state`.
fn can_linearize<M: Model>(
    model: &M,
    history: &History<M>,
    remaining: &[usize],
    state: &M::State,
) -> bool {
    // Operations that never returned may be left out.
    if remaining.iter().all(|entry| history[*entry].returned.is_none()) {
        return true;
    }

    remaining.iter().any(|&entry| {
        if remaining.iter().any(|other| comes_before(history, *other, entry)) {
            return false;
        }
        state_after(model, state, &history[entry].input, history[entry].output())
            .is_some_and(|state| can_linearize(model, history, &without(remaining, entry), &state))
    })
}

/// Whether `one` must come before `other`: it returned before the other was called, or it is an
/// earlier operation of the same client.
pub(crate) fn comes_before<I, O>(history: &[Operation<I, O>], one: usize, other: usize) -> bool {
    let Some(returned) = history[one].return_time() else { return false };
    if history[one].client == history[other].client {
        client_order_key(history, one) < client_order_key(history, other)
    } else {
        returned < history[other].call
    }
}

/// A client's operations are ordered by call, then by return, and then by entry.
fn client_order_key<I, O>(history: &[Operation<I, O>], entry: usize) -> impl Ord {
    (history[entry].call, history[entry].return_time().unwrap_or(u64::MAX), entry)
}

/// Whether the whole history has a legal order that keeps each client's own.
pub(crate) fn is_sequentially_consistent<M: Model>(model: &M, history: &History<M>) -> bool {
    let clients = entries_by_client(history);
    let remaining: Vec<&[usize]> = clients.iter().map(Vec::as_slice).collect();
    can_interleave(model, history, &remaining, &BTreeMap::new())
}

/// Whether the clients' `remaining` entries can be interleaved, given the state of each partition.
fn can_interleave<M: Model>(
    model: &M,
    history: &History<M>,
    remaining: &[&[usize]],
    states: &BTreeMap<String, M::State>,
) -> bool {
    let mut next_entries = remaining.iter().filter_map(|entries| entries.first());
    if next_entries.all(|entry| history[*entry].returned.is_none()) {
        return true;
    }

    for (client, entries) in remaining.iter().enumerate() {
        let Some((entry, later)) = entries.split_first() else { continue };
        let operation = &history[*entry];
        let partition = model.partition(&operation.input).into_owned();
        let state = states.get(&partition).cloned().unwrap_or_else(|| model.init());
        let Some(state) = state_after(model, &state, &operation.input, operation.output()) else {
            continue;
        };

        let mut states = states.clone();
        states.insert(partition, state);
        let mut remaining = remaining.to_vec();
        remaining[client] = later;
        if can_interleave(model, history, &remaining, &states) {
            return true;
        }
    }
    false
}

/// Whether the two session guarantees hold.
#[derive(Clone, Copy)]
pub(crate) struct SessionGuarantees {
    pub(crate) read_your_writes: bool,
    pub(crate) monotonic_reads: bool,
}

/// The state after an operation, or `None` if it is illegal.
pub(crate) fn state_after<M: Model>(
    model: &M,
    state: &M::State,
    input: &M::Input,
    output: Option<&M::Output>,
) -> Option<M::State> {
    match model.step(state, input, output) {
        Step::Illegal => None,
        Step::Unchanged => Some(state.clone()),
        Step::To(next_state) => Some(next_state),
        Step::Interrupted => panic!("no model here is interrupted"),
    }
}

pub(crate) fn without(entries: &[usize], removed: usize) -> Vec<usize> {
    entries.iter().copied().filter(|entry| *entry != removed).collect()
}

pub(crate) fn entries_by_partition<M: Model>(model: &M, history: &History<M>) -> Vec<Vec<usize>> {
    let mut partitions: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (entry, operation) in history.iter().enumerate() {
        partitions.entry(model.partition(&operation.input)).or_default().push(entry);
    }
    partitions.into_values().collect()
}

/// The entries of each client, in the client's order.
pub(crate) fn entries_by_client<I, O>(history: &[Operation<I, O>]) -> Vec<Vec<usize>> {
    let mut clients: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
    for (entry, operation) in history.iter().enumerate() {
        clients.entry(operation.client).or_default().push(entry);
    }
    for entries in clients.values_mut() {
        entries.sort_by_key(|entry| client_order_key(history, *entry));
    }
    clients.into_values().collect()
}
