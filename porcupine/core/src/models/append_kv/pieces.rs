//! Tells whether a write has contributed to the value that a get returned.
//!
//! It is not enough that the value contains the written text: "v1486" contains "v148". A value is
//! the text of one put followed by those of appends, so the text must also fit its neighbours.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Input;

/// The texts that were written to one key.
#[derive(Clone, Debug, Default)]
pub(super) struct Pieces {
    puts: Texts,
    appends: Texts,
}

impl Pieces {
    pub(super) fn add(&mut self, input: &Input) {
        match input {
            Input::Get { .. } => {}
            Input::Put { value, .. } => self.puts.add(value),
            Input::Append { value, .. } => self.appends.add(value),
        }
    }

    /// Whether `value` has the text of `write` at a place where that write could have put it.
    pub(super) fn is_part_of(&self, write: &Input, value: &str) -> bool {
        match write {
            Input::Get { .. } => false,
            Input::Put { value: text, .. } => {
                value.strip_prefix(&**text).is_some_and(|rest| self.may_follow(rest))
            }
            Input::Append { value: text, .. } => value.match_indices(&**text).any(|(start, _)| {
                self.may_precede(&value[..start]) && self.may_follow(&value[start + text.len()..])
            }),
        }
    }

    /// Whether `before` is empty or a put's text, or ends with an append's.
    fn may_precede(&self, before: &str) -> bool {
        let suffix = |length: &usize| before.get(before.len().checked_sub(*length)?..);
        let mut suffixes = self.appends.lengths.iter().filter_map(suffix);
        before.is_empty()
            || self.puts.all.contains(before)
            || suffixes.any(|suffix| self.appends.all.contains(suffix))
    }

    /// Whether `rest` is empty, or begins with an append's text.
    fn may_follow(&self, rest: &str) -> bool {
        let mut prefixes = self.appends.lengths.iter().filter_map(|length| rest.get(..*length));
        rest.is_empty() || prefixes.any(|prefix| self.appends.all.contains(prefix))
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
}
