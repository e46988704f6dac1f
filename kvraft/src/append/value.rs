//! A key's value, which the machine shares with the replies to Gets.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A string that is cheap to clone, so that executing a Get copies nothing.
///
/// A change never shows in a clone, so no state depends on what is shared. It is stored as a plain
/// `String`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Value(Arc<String>);

impl Value {
    /// Appends `suffix`. If the reply to a Get still shares the string, it is copied first.
    pub(super) fn append(&mut self, suffix: &str) {
        Arc::make_mut(&mut self.0).push_str(suffix);
    }
}

impl From<String> for Value {
    fn from(text: String) -> Value {
        Value(Arc::new(text))
    }
}

impl From<Value> for String {
    fn from(value: Value) -> String {
        Arc::unwrap_or_clone(value.0)
    }
}

impl Deref for Value {
    type Target = String;

    fn deref(&self) -> &String {
        &self.0
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
        String::deserialize(deserializer).map(Value::from)
    }
}
