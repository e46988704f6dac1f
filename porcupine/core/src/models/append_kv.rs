//! Keys with values that can be replaced and extended: get, put, append.
//!
//! A key that was never written holds the empty string.
//!
//! # What gets show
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

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::clusters::{Clusters, Span};
use crate::decide::Partition;
use crate::history::Operation;
use crate::model::{Model, Step, Written};

/// The model. By default a history is split by key.
#[derive(Clone, Debug, Default)]
pub struct AppendKv {
    whole: bool,
    /// For each key, the sorted values that the history's gets returned, leaving out any that is a
    /// prefix of another.
    texts: BTreeMap<Arc<str>, Vec<Arc<str>>>,
}

impl AppendKv {
    /// A model that splits the history by key.
    pub fn new() -> Self {
        AppendKv::default()
    }

    /// A model that keeps all keys in one state and does not split the history. It is slower and
    /// never needed for this object; it shows the benefit of splitting.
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

    fn written(&self) -> Option<&str> {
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

/// The value of each key that has been written, or `None` if no get returns a value that begins
/// with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State(BTreeMap<Arc<str>, Option<Arc<str>>>);

impl State {
    /// The value of a key; the empty string if no get shows the value.
    pub fn get(&self, key: &str) -> &str {
        self.0.get(key).and_then(Option::as_deref).unwrap_or("")
    }

    fn is_unseen(&self, key: &str) -> bool {
        matches!(self.0.get(key), Some(None))
    }
}

impl AppendKv {
    /// Whether a get of the history returns a value that begins with this one.
    fn is_shown(&self, key: &str, value: &str) -> bool {
        self.texts.get(key).is_none_or(|texts| {
            let first = texts.partition_point(|text| **text < *value);
            texts.get(first).is_some_and(|text| text.starts_with(value))
        })
    }
}

/// Adds a value to `texts`. If it is a prefix of the last text or vice versa, only the longer of
/// the two is kept.
fn add_text(texts: &mut Vec<Arc<str>>, value: Arc<str>) {
    match texts.last_mut() {
        Some(last) if last.starts_with(&*value) => {}
        Some(last) if value.starts_with(&**last) => *last = value,
        _ => texts.push(value),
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
        let (key, value, keep) = match (input, output) {
            (Input::Get { .. }, None) => return Step::Unchanged,
            (Input::Get { key }, Some(Output::Value(seen)))
                if state.get(key) == &**seen && !state.is_unseen(key) =>
            {
                return Step::Unchanged;
            }
            (Input::Put { key, value }, None | Some(Output::Done)) => (key, value, false),
            (Input::Append { key, value }, None | Some(Output::Done)) => (key, value, true),
            _ => return Step::Illegal,
        };
        if keep && state.is_unseen(key) {
            return Step::Unchanged;
        }
        let value = [if keep { state.get(key) } else { "" }, value].concat();
        let value: Option<Arc<str>> = self.is_shown(key, &value).then(|| value.into());
        if value.is_none() && output.is_none() {
            return Step::Illegal;
        }
        if state.0.get(key) == Some(&value) {
            return Step::Unchanged;
        }
        let mut after = state.clone();
        after.0.insert(key.clone(), value);
        Step::To(after)
    }

    fn read_only(&self, input: &Input, _output: Option<&Output>) -> bool {
        matches!(input, Input::Get { .. })
    }

    fn independent(&self, one: &Input, other: &Input) -> bool {
        one.key() != other.key()
    }

    fn informed(&self, history: &[Operation<Input, Output>]) -> Option<AppendKv> {
        let mut shown: BTreeMap<Arc<str>, Vec<Arc<str>>> = BTreeMap::new();
        for operation in history {
            let texts = shown.entry(operation.input.shared_key().clone()).or_default();
            if let Some(Output::Value(value)) = operation.output() {
                add_text(texts, value.clone());
            }
        }
        for texts in shown.values_mut() {
            // In this order, a text comes directly before its extensions.
            texts.sort_unstable();
            for text in std::mem::take(texts) {
                add_text(texts, text);
            }
        }
        Some(AppendKv { whole: self.whole, texts: shown })
    }

    /// Applies to keys whose written values are all distinct, with none a prefix of another. Each
    /// append then acts like a compare-and-set on the preceding write. See `clusters`.
    fn decide(&self, partition: &Partition<'_, Input, Output>) -> Option<bool> {
        let (first, _) = partition.answers().next()?;
        let texts = self.texts.get(first.key()).filter(|_| !self.whole)?;
        // Writes are numbered by their position in this list, from 1. The empty value has number 0.
        let mut values: Vec<&str> =
            partition.answers().filter_map(|(input, _)| input.written()).collect();
        partition.count(values.len())?;
        values.sort_unstable();
        let number = |value: &str| values.partition_point(|other| *other <= value);
        if values.first() == Some(&"") || values.windows(2).any(|two| two[1].starts_with(two[0])) {
            return None;
        }
        // Find the predecessor of each write, and for each text, the writes that make it up and the
        // offsets at which they end.
        let mut before: Vec<Option<usize>> = vec![None; values.len() + 1];
        let mut ends: Vec<Vec<(usize, usize)>> = Vec::new();
        for text in texts {
            let (mut writes, mut end, mut last) = (vec![(0, 0)], 0, 0);
            while end < text.len() {
                partition.count(1)?;
                let write = number(&text[end..]);
                // Stop if no order of the writes can produce the rest of this text.
                if write == 0
                    || !text[end..].starts_with(values[write - 1])
                    || *before[write].get_or_insert(last) != last
                {
                    break;
                }
                end += values[write - 1].len();
                last = write;
                writes.push((end, write));
            }
            ends.push(writes);
        }
        let mut clusters = Clusters::new(values.len() + 1);
        for interval in &partition.intervals()? {
            partition.count(1)?;
            let span = Span::of(interval);
            let (value, replaces) = match (interval.input, interval.output) {
                (Input::Get { .. }, None) => continue,
                (Input::Get { .. }, Some(Output::Value(seen))) => {
                    let writes = ends.get(texts.partition_point(|text| **text < **seen))?;
                    match writes.binary_search_by_key(&seen.len(), |(end, _)| *end) {
                        Ok(at) => clusters.read(writes[at].1, span),
                        Err(_) => return Some(false),
                    }
                    continue;
                }
                (Input::Put { value, .. }, None | Some(Output::Done)) => (value, true),
                (Input::Append { value, .. }, None | Some(Output::Done)) => (value, false),
                _ => return Some(false),
            };
            let write = number(value);
            match before[write] {
                None if interval.output.is_some() => clusters.unseen(span),
                None => {}
                Some(0) if replaces => clusters.write(write, None, span),
                Some(_) if replaces => return Some(false),
                last => clusters.write(write, last, span),
            }
        }
        clusters.decide(partition)
    }

    fn partition<'a>(&self, input: &'a Input) -> Cow<'a, str> {
        Cow::Borrowed(if self.whole { "" } else { input.key() })
    }

    fn state_bytes(&self, state: &State) -> usize {
        // Count only one value, because the others are shared with earlier states.
        let longest = state.0.values().flatten().map(|value| value.len()).max();
        state.0.len() * 2 * size_of::<(Arc<str>, Option<Arc<str>>)>() + longest.unwrap_or(0)
    }

    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let (Input::Put { value, .. } | Input::Append { value, .. }) = input else {
            return Written::Unseen;
        };
        Written::if_contained(found.iter().filter_map(|(_, answer)| match answer {
            Output::Value(seen) => Some(!value.is_empty() && seen.contains(&**value)),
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

    fn describe_state(&self, state: &State) -> String {
        let value = |value: &Option<Arc<str>>| match value {
            Some(value) => format!("'{value}'"),
            None => "a value that no get shows".into(),
        };
        match state.0.iter().next() {
            None => "no value".into(),
            Some((_, only)) if !self.whole => value(only),
            _ => {
                let all = state.0.iter().map(|(key, shown)| format!("{key}: {}", value(shown)));
                all.collect::<Vec<_>>().join(", ")
            }
        }
    }
}
