//! Keys with values that can be replaced and extended: get, put, append.
//!
//! A key that was never written holds the empty string.
//!
//! # Values that nobody sees
//!
//! Only gets reveal a value. If no get in the history returns the current value or an extension of
//! it, the exact value no longer matters, because nobody sees it before a put replaces it. The
//! model merges all such values of a key into one state, *unseen*, in which appends change nothing:
//!
//! ```text
//!   append a ──┐   append c ──┐
//!   append b ──┼──────────────┼──  get → "bac"     "", "b", "ba" and "bac" are states;
//!                                                  "a", "c", "bc" and all others are unseen
//! ```
//!
//! All wrong orders of concurrent writes thus lead to the same state, and the search need not tell
//! them apart. A write that never returned and would lead to an unseen value is left out, because
//! no get needs it.
//!
//! If all written values are distinct, a get also reveals the order in which the parts of its value
//! were written, so no search is needed.

mod distinct;
mod pieces;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use crate::decide::{Partition, to_decision};
use crate::history::Operation;
use crate::model::{Model, Step, Written};
use pieces::Pieces;

/// The model of a key/value store with appends.
///
/// By default a history is split by key.
#[derive(Clone, Debug, Default)]
pub struct AppendKv {
    /// Whether all keys are checked together, as one partition.
    whole: bool,
    /// For each key, the sorted values that the history's gets returned, leaving out any that is a
    /// prefix of another. This is empty until [`Model::informed`] has read the history.
    reads_by_key: BTreeMap<Arc<str>, Vec<Arc<str>>>,
    /// The history's requests with their answers, or `None` until [`Model::informed`] has read it.
    requests: Option<Vec<(Input, Option<Output>)>>,
    /// The same by key. Only an explanation needs this, so it is built on demand.
    pieces_by_key: OnceLock<BTreeMap<Arc<str>, Pieces>>,
}

impl AppendKv {
    /// A model that splits the history by key.
    pub fn new() -> Self {
        AppendKv::default()
    }

    /// A model that keeps all keys in one state and does not split the history. It is slower. Its
    /// verdict differs only at equal timestamps, where it keeps a client's order across keys too.
    pub fn whole() -> Self {
        AppendKv { whole: true, ..AppendKv::default() }
    }
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    Get { key: Arc<str> },
    Put { key: Arc<str>, value: Arc<str> },
    Append { key: Arc<str>, value: Arc<str> },
}

impl Input {
    /// Creates a get.
    pub fn get(key: &str) -> Input {
        Input::Get { key: key.into() }
    }

    /// Creates a put.
    pub fn put(key: &str, value: &str) -> Input {
        Input::Put { key: key.into(), value: value.into() }
    }

    /// Creates an append.
    pub fn append(key: &str, value: &str) -> Input {
        Input::Append { key: key.into(), value: value.into() }
    }

    /// The key.
    pub fn key(&self) -> &str {
        self.shared_key()
    }

    fn shared_key(&self) -> &Arc<str> {
        match self {
            Input::Get { key } | Input::Put { key, .. } | Input::Append { key, .. } => key,
        }
    }

    fn written_value(&self) -> Option<&str> {
        match self {
            Input::Get { .. } => None,
            Input::Put { value, .. } | Input::Append { value, .. } => Some(value),
        }
    }
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    Value(Arc<str>),
    Done,
}

impl Output {
    /// Creates the answer of a get.
    pub fn value(value: &str) -> Output {
        Output::Value(value.into())
    }
}

/// The value of a key, or [`UNSEEN`].
type StoredValue = Option<Arc<str>>;
/// Stands for all values with which the result of no get begins.
const UNSEEN: StoredValue = None;

/// The value of each key that has been written. Values that no get shows are not told apart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State(BTreeMap<Arc<str>, StoredValue>);

impl State {
    /// The value of a key; the empty string if no get shows the value.
    pub fn get(&self, key: &str) -> &str {
        self.0.get(key).and_then(Option::as_deref).unwrap_or("")
    }

    /// Whether `key` holds a value that no get of the history shows.
    fn is_unseen(&self, key: &str) -> bool {
        self.0.get(key) == Some(&UNSEEN)
    }
}

impl AppendKv {
    /// Whether a get of the history returns a value that begins with this one. A model that has not
    /// been informed about the history assumes so.
    fn is_seen(&self, key: &str, value: &str) -> bool {
        let Some(reads) = self.reads_by_key.get(key) else { return true };
        // The strings that begin with `value` sort directly after it, so only one must be tested.
        let first = reads.partition_point(|read| **read < *value);
        reads.get(first).is_some_and(|read| read.starts_with(value))
    }

    /// Whether `write` may have contributed to `value`. A model that has not been informed about
    /// the history only knows whether the value contains the written text.
    fn is_part_of(&self, write: &Input, value: &str) -> bool {
        let Some(text) = write.written_value().filter(|text| !text.is_empty()) else {
            return false;
        };
        let Some(requests) = &self.requests else { return value.contains(text) };

        let pieces_by_key = self.pieces_by_key.get_or_init(|| collect_pieces(requests));
        match pieces_by_key.get(write.key()) {
            Some(pieces) => pieces.is_part_of(write, value),
            None => value.contains(text),
        }
    }

    /// The step of a put or an append after which `key` has this value.
    fn store(
        &self,
        state: &State,
        key: &Arc<str>,
        value: &str,
        output: Option<&Output>,
    ) -> Step<State> {
        let stored = if self.is_seen(key, value) { Some(value.into()) } else { UNSEEN };
        if stored == UNSEEN && output.is_none() {
            // No get needs this write, and it never returned, so the search may leave it out.
            return Step::Illegal;
        }
        if state.0.get(key) == Some(&stored) {
            return Step::Unchanged;
        }

        let mut next_state = state.clone();
        next_state.0.insert(key.clone(), stored);
        Step::To(next_state)
    }
}

impl Model for AppendKv {
    type State = State;
    type Input = Input;
    type Output = Output;

    fn init(&self) -> State {
        State::default()
    }

    fn step(&self, state: &State, input: &Input, output: Option<&Output>) -> Step<State> {
        match (input, output) {
            (Input::Get { .. }, None) => Step::Unchanged,
            (Input::Get { key }, Some(Output::Value(seen))) => {
                let is_current = state.get(key) == &**seen && !state.is_unseen(key);
                if is_current { Step::Unchanged } else { Step::Illegal }
            }
            (Input::Put { key, value }, None | Some(Output::Done)) => {
                self.store(state, key, value, output)
            }
            (Input::Append { key, value }, None | Some(Output::Done)) => {
                if state.is_unseen(key) {
                    return Step::Unchanged;
                }
                self.store(state, key, &[state.get(key), value].concat(), output)
            }
            _ => Step::Illegal,
        }
    }

    fn read_only(&self, input: &Input, _output: Option<&Output>) -> bool {
        matches!(input, Input::Get { .. })
    }

    fn independent(&self, one: &Input, other: &Input) -> bool {
        one.key() != other.key()
    }

    fn informed(&self, history: &[Operation<Input, Output>]) -> Option<AppendKv> {
        let requests =
            history.iter().map(|operation| (operation.input.clone(), operation.output().cloned()));
        Some(AppendKv {
            whole: self.whole,
            reads_by_key: collect_reads(history),
            requests: Some(requests.collect()),
            pieces_by_key: OnceLock::new(),
        })
    }

    /// Applies to keys whose written values are all distinct, with none a prefix of another.
    fn decide(&self, partition: &Partition<'_, Input, Output>) -> Option<bool> {
        if self.whole {
            return None;
        }
        let (first_input, _) = partition.answers().next()?;
        let reads = self.reads_by_key.get(first_input.key())?;
        to_decision(distinct::decide(partition, reads))
    }

    fn partition<'a>(&self, input: &'a Input) -> Cow<'a, str> {
        Cow::Borrowed(if self.whole { "" } else { input.key() })
    }

    fn state_bytes(&self, state: &State) -> usize {
        // The nodes of a B-tree may be half empty.
        let map_bytes = 2 * state.0.len() * size_of::<(Arc<str>, StoredValue)>();
        // Count only one value, because the others are shared with earlier states.
        let longest_value = state.0.values().flatten().map(|value| value.len()).max();
        map_bytes + longest_value.unwrap_or(0)
    }

    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let of_key = found.iter().filter(|(read, _)| read.key() == input.key());
        Written::if_contained(of_key.filter_map(|(_, answer)| match answer {
            Output::Value(seen) => Some(self.is_part_of(input, seen)),
            Output::Done => None,
        }))
    }

    fn describe_operation(&self, input: &Input, output: Option<&Output>) -> String {
        let answer = match output {
            None => "no answer".into(),
            Some(Output::Done) => "ok".into(),
            Some(Output::Value(value)) => format!("'{value}'"),
        };
        match input {
            Input::Get { key } => format!("get('{key}') -> {answer}"),
            Input::Put { key, value } => format!("put('{key}', '{value}') -> {answer}"),
            Input::Append { key, value } => format!("append('{key}', '{value}') -> {answer}"),
        }
    }

    fn describe_state(&self, State(values): &State) -> String {
        let Some(first_value) = values.values().next() else { return "no value".into() };
        if !self.whole {
            // The state has only one key, after which its partition is already named.
            return describe_value(first_value);
        }
        let entries = values.iter().map(|(key, value)| format!("{key}: {}", describe_value(value)));
        entries.collect::<Vec<_>>().join(", ")
    }
}

fn describe_value(value: &StoredValue) -> String {
    match value {
        Some(value) => format!("'{value}'"),
        None => "a value that no get shows".into(),
    }
}

fn collect_pieces(requests: &[(Input, Option<Output>)]) -> BTreeMap<Arc<str>, Pieces> {
    let mut pieces_by_key: BTreeMap<_, Pieces> = BTreeMap::new();
    for (input, output) in requests {
        let pieces = pieces_by_key.entry(input.shared_key().clone()).or_default();
        match output {
            Some(Output::Value(value)) => pieces.add_read(value),
            _ => pieces.add_write(input),
        }
    }
    pieces_by_key
}

/// Collects the results of the gets in the form of [`AppendKv::reads_by_key`]. For example, "b",
/// "x" and "ba" become `["ba", "x"]`.
fn collect_reads(history: &[Operation<Input, Output>]) -> BTreeMap<Arc<str>, Vec<Arc<str>>> {
    // Successive gets mostly extend each other, so merging them right away leaves little to sort.
    let mut reads_by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for operation in history {
        let reads = reads_by_key.entry(operation.input.shared_key().clone()).or_default();
        if let Some(Output::Value(value)) = operation.output() {
            push_or_merge(reads, value.clone());
        }
    }

    // Sorting puts each remaining prefix directly before its extensions.
    for reads in reads_by_key.values_mut() {
        reads.sort_unstable();
        for read in std::mem::take(reads) {
            push_or_merge(reads, read);
        }
    }
    reads_by_key
}

/// Adds a value to `reads`. If it is a prefix of the last one or vice versa, only the longer of
/// the two is kept.
fn push_or_merge(reads: &mut Vec<Arc<str>>, value: Arc<str>) {
    match reads.last_mut() {
        Some(last) if last.starts_with(&*value) => {}
        Some(last) if value.starts_with(&**last) => *last = value,
        _ => reads.push(value),
    }
}
