//! The ways in which a file may depart from the names that the readers know.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Problem;
use super::json_operation::is_standard_field;

/// A file's own names for functions, such as `write-set` for `write`, and the fields that its
/// recorder has added. By default, there are none.
#[derive(Clone, Debug, Default)]
pub struct Dialect {
    functions: BTreeMap<String, Arc<str>>,
    ignored_fields: BTreeSet<String>,
}

impl Dialect {
    /// Makes the reader treat the file's function `name` as `function`. If `name` was already
    /// renamed, the new renaming replaces the old one.
    pub fn rename(&mut self, name: &str, function: &str) {
        self.functions.insert(name.into(), function.into());
    }

    /// Makes the reader of JSON lines skip this field. It refuses every other unknown field,
    /// because that might hold the outcome or the key of an operation.
    ///
    /// # Errors
    ///
    /// If the field is one of the format's own.
    pub fn ignore(&mut self, field: &str) -> Result<(), Problem> {
        if is_standard_field(field) {
            let text = format!("`{field}` is part of the format, so it cannot be ignored");
            return Err(Problem::Syntax(text));
        }
        self.ignored_fields.insert(field.to_owned());
        Ok(())
    }

    /// The function that `name` stands for, which is `name` itself unless it was renamed.
    pub(super) fn function(&self, name: &str) -> Arc<str> {
        self.functions.get(name).map_or_else(|| name.into(), Arc::clone)
    }

    pub(super) fn ignores(&self, field: &str) -> bool {
        self.ignored_fields.contains(field)
    }
}
