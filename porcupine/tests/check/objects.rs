//! Correct objects that answer the requests of generated histories, and random transactions.
//!
//! The objects are written without the models' `step`, so that a bug in a model shows as a
//! disagreement. An `*_answer` function leaves its state alone, and `execute_*` updates it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use porcupine::models::{append_kv, counter, list_append, multi_register, queue, register, set};
use rand::RngExt;

use crate::random::Rng;

pub(crate) fn register_answer<V: Clone + Eq>(
    state: &Option<V>,
    input: &register::Input<V>,
) -> register::Output<V> {
    use register::{Input, Output};
    match input {
        Input::Read => Output::Value(state.clone()),
        Input::Cas(old, _) if state.as_ref() != Some(old) => Output::Differs,
        Input::Write(_) | Input::Cas(..) => Output::Done,
    }
}

pub(crate) fn queue_answer<V: Copy>(
    state: &VecDeque<V>,
    input: &queue::Input<V>,
) -> queue::Output<V> {
    use queue::{Input, Output};
    match (input, state.front()) {
        (Input::Enqueue(_), _) => Output::Done,
        (Input::Dequeue, Some(value)) => Output::Value(*value),
        (Input::Dequeue, None) => Output::Empty,
    }
}

pub(crate) fn set_answer(state: &BTreeSet<i64>, input: &set::Input) -> set::Output {
    use set::{Input, Output};
    match input {
        Input::Add(value) => Output::Changed(!state.contains(value)),
        Input::Remove(value) => Output::Changed(state.contains(value)),
        Input::Contains(value) => Output::Is(state.contains(value)),
        Input::Members => Output::Members(state.clone()),
    }
}

pub(crate) fn append_kv_answer(
    state: &append_kv::State,
    input: &append_kv::Input,
) -> append_kv::Output {
    use append_kv::{Input, Output};
    match input {
        Input::Get { key } => Output::value(state.get(key)),
        Input::Put { .. } | Input::Append { .. } => Output::Done,
    }
}

pub(crate) fn counter_answer(sum: &i64, input: &counter::Input) -> counter::Output {
    use counter::{Input, Output};
    match input {
        Input::Add(_) => Output::Done,
        Input::AddAndGet(amount) => Output::Value(sum + amount),
        Input::Read => Output::Value(*sum),
    }
}

pub(crate) fn execute_on_counter(sum: &mut i64, input: &counter::Input) -> counter::Output {
    let answer = counter_answer(sum, input);
    if let counter::Input::Add(amount) | counter::Input::AddAndGet(amount) = input {
        *sum += amount;
    }
    answer
}

pub(crate) fn lists_answer(
    state: &list_append::State,
    input: &list_append::Input,
) -> list_append::Output {
    let mut lists = state.iter().map(|(key, list)| (*key, list.to_vec())).collect();
    execute_on_lists(&mut lists, input)
}

pub(crate) fn execute_on_lists(
    lists: &mut BTreeMap<i64, Vec<i64>>,
    input: &list_append::Input,
) -> list_append::Output {
    let mut answers = Vec::new();
    for access in input {
        let list = lists.entry(*access.key()).or_default();
        match access {
            list_append::Access::Read(_) => answers.push(list.clone()),
            list_append::Access::Append(_, value) => list.push(*value),
        }
    }
    answers
}

pub(crate) fn registers_answer(
    state: &BTreeMap<i64, i64>,
    input: &multi_register::Input,
) -> multi_register::Output {
    execute_on_registers(&mut state.clone(), input)
}

pub(crate) fn execute_on_registers(
    registers: &mut BTreeMap<i64, i64>,
    input: &multi_register::Input,
) -> multi_register::Output {
    let mut answers = Vec::new();
    for access in input {
        match access {
            multi_register::Access::Read(key) => answers.push(registers.get(key).copied()),
            multi_register::Access::Write(key, value) => {
                registers.insert(*key, *value);
            }
        }
    }
    answers
}

/// Draws transactions in which no value is written twice, as the decision procedures require.
pub(crate) struct Transactions {
    max_steps: usize,
    last_value: i64,
}

impl Transactions {
    pub(crate) fn with_max_steps(max_steps: usize) -> Self {
        Transactions { max_steps, last_value: 0 }
    }

    pub(crate) fn on_lists(&mut self, rng: &mut Rng, keys: Range<i64>) -> list_append::Input {
        self.draw(rng, keys, list_append::Access::Read, list_append::Access::Append)
    }

    pub(crate) fn on_registers(
        &mut self,
        rng: &mut Rng,
        keys: Range<i64>,
    ) -> multi_register::Input {
        self.draw(rng, keys, multi_register::Access::Read, multi_register::Access::Write)
    }

    fn draw<A>(
        &mut self,
        rng: &mut Rng,
        keys: Range<i64>,
        read: fn(i64) -> A,
        write: fn(i64, i64) -> A,
    ) -> Vec<A> {
        let mut steps = Vec::new();
        for _ in 0..rng.random_range(1..=self.max_steps) {
            self.last_value += 1;
            let key = rng.random_range(keys.clone());
            steps.push(if rng.random_bool(0.5) { write(key, self.last_value) } else { read(key) });
        }
        steps
    }
}
