//! Stores long values that are prefixes of each other only once.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

/// A value that a Get returned. If a key's value only grows, each Get returns the previous value
/// plus a suffix, so all these values are stored as prefixes of one shared string.
#[derive(Clone)]
pub struct Text {
    /// The shared string, which only ever grows.
    whole: Arc<Mutex<String>>,
    len: usize,
}

impl Text {
    /// Calls `look` with the text. The callback must not block or access another `Text`.
    pub fn with<R>(&self, look: impl FnOnce(&str) -> R) -> R {
        look(&self.whole.lock()[..self.len])
    }

    /// Returns `seen` as a `Text` that shares this one's string, if one of the two is a prefix of
    /// the other.
    pub(crate) fn extended_to(&self, seen: &str) -> Option<Text> {
        let mut whole = self.whole.lock();
        if let Some(more) = seen.strip_prefix(whole.as_str()) {
            whole.push_str(more);
        } else if !whole.starts_with(seen) {
            return None;
        }
        Some(Text { whole: Arc::clone(&self.whole), len: seen.len() })
    }

    /// Whether both are the same prefix of the same string.
    pub(crate) fn is_same(&self, other: &Text) -> bool {
        self.len == other.len && Arc::ptr_eq(&self.whole, &other.whole)
    }
}

impl From<&str> for Text {
    fn from(value: &str) -> Text {
        Text { whole: Arc::new(Mutex::new(value.to_owned())), len: value.len() }
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with(|value| f.write_str(value))
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with(|value| fmt::Debug::fmt(value, f))
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Text) -> bool {
        // The two locks are never held at the same time, because they may be the same lock.
        self.is_same(other) || self.len == other.len && self.to_string() == other.to_string()
    }
}

impl Eq for Text {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_extend_each_other_share_their_bytes() {
        let a = Text::from("ab");
        let longer = a.extended_to("abcd").expect("it extends the other");
        let shorter = longer.extended_to("a").expect("the other extends it");
        assert_eq!([&a, &longer, &shorter].map(Text::to_string), ["ab", "abcd", "a"]);
        assert!(Arc::ptr_eq(&a.whole, &longer.whole) && Arc::ptr_eq(&a.whole, &shorter.whole));
        assert!(longer.extended_to("abd").is_none(), "not a beginning of either");
        // Extending a text does not change the earlier texts.
        assert!(a.extended_to("abce").is_none());
        assert_eq!(a.to_string(), "ab");
        assert_eq!(a, Text::from("ab"));
        assert_ne!(a, longer);
        assert!(longer.extended_to("abcd").is_some_and(|same| same.is_same(&longer)));
    }
}
