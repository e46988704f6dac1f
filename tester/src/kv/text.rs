//! Stores long values that are prefixes of each other only once.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

/// A value that a Get returned. If a key's value only grows, each Get returns the previous value
/// plus a suffix, so all these values are stored as prefixes of one shared string.
#[derive(Clone)]
pub struct Text {
    /// The shared string, which only ever grows.
    shared: Arc<Mutex<String>>,
    /// The length in bytes of the prefix that is this text.
    len: usize,
}

impl Text {
    /// Calls `read` with the text. The callback must not block or access another `Text`.
    pub fn with<R>(&self, read: impl FnOnce(&str) -> R) -> R {
        read(&self.shared.lock()[..self.len])
    }

    /// Returns `seen` as a `Text` that shares this one's string, if one of the two is a prefix of
    /// the other.
    pub(crate) fn extended_to(&self, seen: &str) -> Option<Text> {
        let mut shared = self.shared.lock();
        if let Some(suffix) = seen.strip_prefix(shared.as_str()) {
            shared.push_str(suffix);
        } else if !shared.starts_with(seen) {
            return None;
        }
        Some(Text { shared: Arc::clone(&self.shared), len: seen.len() })
    }

    /// Whether both are the same prefix of the same string.
    pub(crate) fn is_same(&self, other: &Text) -> bool {
        self.len == other.len && Arc::ptr_eq(&self.shared, &other.shared)
    }
}

impl From<&str> for Text {
    fn from(value: &str) -> Text {
        Text { shared: Arc::new(Mutex::new(value.to_owned())), len: value.len() }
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
        self.is_same(other) || (self.len == other.len && self.to_string() == other.to_string())
    }
}

impl Eq for Text {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_extend_each_other_share_their_bytes() {
        let original = Text::from("ab");
        let longer = original.extended_to("abcd").expect("it extends the other");
        let shorter = longer.extended_to("a").expect("the other extends it");
        assert_eq!([&original, &longer, &shorter].map(Text::to_string), ["ab", "abcd", "a"]);
        assert!(
            Arc::ptr_eq(&original.shared, &longer.shared)
                && Arc::ptr_eq(&original.shared, &shorter.shared)
        );
        assert!(longer.extended_to("abd").is_none(), "not a beginning of either");

        // Extending a text does not change the earlier texts.
        assert!(original.extended_to("abce").is_none());
        assert_eq!(original.to_string(), "ab");
        assert_eq!(original, Text::from("ab"));
        assert_ne!(original, longer);
        assert!(longer.extended_to("abcd").is_some_and(|same| same.is_same(&longer)));
    }
}
