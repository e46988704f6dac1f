//! Tells whether a write has contributed to the value that a get returned.
//!
//! It is not enough that the value contains the written text: "v1486" contains "v148". A value is
//! the text of at most one put, followed by those of appends. So a write has contributed only if
//! the whole value can be split into written texts, one of which is its own. If "v1", "48" and
//! "v1486" were written, the first two are no part of "v1486", because nobody has appended "6".

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use super::Input;

/// The texts that were written to one key, and the values that were read from it.
#[derive(Clone, Debug, Default)]
pub(super) struct Pieces {
    puts: Texts,
    appends: Texts,
    /// The parts of each value. An explanation asks about few values but many writes, so they are
    /// found on demand, and kept.
    parts_by_value: BTreeMap<Arc<str>, OnceLock<Parts>>,
}

/// The written texts that occur in some way to split a value.
#[derive(Clone, Debug, Default)]
struct Parts {
    puts: BTreeSet<Arc<str>>,
    appends: BTreeSet<Arc<str>>,
}

impl Pieces {
    pub(super) fn add_write(&mut self, input: &Input) {
        match input {
            Input::Get { .. } => {}
            Input::Put { value, .. } => self.puts.add(value),
            Input::Append { value, .. } => self.appends.add(value),
        }
    }

    pub(super) fn add_read(&mut self, value: &Arc<str>) {
        self.parts_by_value.entry(Arc::clone(value)).or_default();
    }

    /// Whether `value` can be split into written texts so that one of them is that of `write`.
    pub(super) fn is_part_of(&self, write: &Input, value: &str) -> bool {
        let parts = match self.parts_by_value.get(value) {
            Some(parts) => parts.get_or_init(|| self.find_parts(value)),
            None => &self.find_parts(value),
        };
        match write {
            Input::Get { .. } => false,
            Input::Put { value: text, .. } => parts.puts.contains(text),
            Input::Append { value: text, .. } => parts.appends.contains(text),
        }
    }

    fn find_parts(&self, value: &str) -> Parts {
        // For each offset in bytes, whether the rest of the value consists of appended texts.
        let mut can_finish = vec![false; value.len() + 1];
        can_finish[value.len()] = true;
        for start in (0..value.len()).rev() {
            let can_continue = self.appends.fitting(value, start, &can_finish).next().is_some();
            can_finish[start] = can_continue;
        }

        // Follow all splits from the beginning, where a key that had no put holds the empty string.
        let mut parts = Parts::default();
        let mut starts = BTreeSet::from([0]);
        for text in self.puts.fitting(value, 0, &can_finish) {
            parts.puts.insert(Arc::clone(text));
            starts.insert(text.len());
        }
        while let Some(start) = starts.pop_first() {
            for text in self.appends.fitting(value, start, &can_finish) {
                parts.appends.insert(Arc::clone(text));
                starts.insert(start + text.len());
            }
        }
        parts
    }
}

/// A set of texts that are not empty.
#[derive(Clone, Debug, Default)]
struct Texts {
    all: BTreeSet<Arc<str>>,
    /// Their lengths in bytes, which are few.
    lengths: BTreeSet<usize>,
}

impl Texts {
    fn add(&mut self, text: &Arc<str>) {
        if !text.is_empty() {
            self.all.insert(Arc::clone(text));
            self.lengths.insert(text.len());
        }
    }

    /// The texts that `value` has at `start`, and that end at an offset from which it `can_finish`.
    fn fitting(
        &self,
        value: &str,
        start: usize,
        can_finish: &[bool],
    ) -> impl Iterator<Item = &Arc<str>> {
        let ends = self.lengths.range(..=value.len() - start).map(move |length| start + length);
        ends.filter(|end| can_finish[*end])
            .filter_map(move |end| self.all.get(value.get(start..end)?))
    }
}
