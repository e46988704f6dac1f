//! Names the keys of a file, because the checker tells objects apart by strings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Value;

/// Gives each key a unique name. The number 1 and the string "1" are different keys with the same
/// spelling, so the key that appears second is named `1'`.
#[derive(Default)]
pub(super) struct KeyNames<'r> {
    by_key: BTreeMap<&'r Value, Arc<str>>,
    taken: BTreeSet<Arc<str>>,
}

impl<'r> KeyNames<'r> {
    pub(super) fn get_or_assign(&mut self, key: &'r Value) -> Arc<str> {
        if let Some(name) = self.by_key.get(key) {
            return Arc::clone(name);
        }

        let mut name = if *key == Value::Nil { "".into() } else { key.plain() };
        while self.taken.contains(&name) {
            name = format!("{name}'").into();
        }
        self.taken.insert(Arc::clone(&name));
        self.by_key.insert(key, Arc::clone(&name));
        name
    }
}
