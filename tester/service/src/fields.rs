//! Finds the fields in which two states differ, by taking their `Debug` texts apart. That needs no
//! further trait from a service. A handwritten `Debug` may give coarser results.
//!
//! ```text
//!   Bank { open: true, balances: {"ann": 5} }
//!   Bank { open: true, balances: {"ann": 7, "bob": 1} }
//!
//!   balances["ann"]   5         7
//!   balances["bob"]   missing   1
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

/// The value of a map's entry, or of an element, that only the other state has.
const MISSING: &str = "missing";

/// A field and its two values.
pub(crate) struct Difference {
    /// The path as in Rust, such as `shards[2].epoch`. It is empty for the whole state.
    pub(crate) field: String,
    pub(crate) values: [String; 2],
}

/// The innermost fields that differ, in an order that does not depend on that of a `HashMap`.
pub(crate) fn differences(one: &dyn Debug, other: &dyn Debug) -> Vec<Difference> {
    let mut found = Vec::new();
    compare("", &format!("{one:?}"), &format!("{other:?}"), &mut found);
    found
}

/// Adds the differences between two texts of the value at `path`. It descends as long as both have
/// the same shape, and otherwise reports them whole.
fn compare(path: &str, one: &str, other: &str, found: &mut Vec<Difference>) {
    if one == other {
        return;
    }

    match (Compound::parse(one), Compound::parse(other)) {
        (Some(one), Some(other)) if one.head == other.head => {
            let names: BTreeSet<&String> = one.members.keys().chain(other.members.keys()).collect();
            for name in names {
                compare(&format!("{path}{name}"), one.member(name), other.member(name), found);
            }
        }
        _ => found.push(Difference {
            field: path.trim_start_matches('.').to_owned(),
            values: [one.to_owned(), other.to_owned()],
        }),
    }
}

/// The `Debug` text of a struct, tuple or collection, taken apart by one level.
struct Compound<'a> {
    /// The text up to and including the opening bracket, such as `Shard {`.
    head: &'a str,
    /// The texts of its values, by what each adds to a path, such as `.epoch` or `[2]`.
    members: BTreeMap<String, &'a str>,
}

impl<'a> Compound<'a> {
    /// Returns `None` for a simple value, such as a number or a string.
    fn parse(text: &'a str) -> Option<Compound<'a>> {
        let opening = text.find(['{', '[', '(', '"', '\''])?;
        let (head, inside) = text.strip_suffix(['}', ']', ')'])?.split_at_checked(opening + 1)?;
        let items = split_top_level(inside, ',');

        let mut members = BTreeMap::new();
        for (position, &item) in items.iter().enumerate() {
            let (name, value) = match (head, split_top_level(item, ':').as_slice()) {
                ("{", &[key, value]) => (format!("[{key}]"), value), // a map
                ("{", _) => (format!("[{item}]"), "present"),        // a set
                ("[", _) => (format!("[{position}]"), item),         // a list
                (_, &[field, value]) => (format!(".{field}"), value), // a struct
                _ if items.len() == 1 => (String::new(), item),      // a wrapper such as `Some`
                _ => (format!(".{position}"), item),                 // a tuple
            };
            members.insert(name, value);
        }
        Some(Compound { head, members })
    }

    fn member(&self, name: &str) -> &'a str {
        self.members.get(name).unwrap_or(&MISSING)
    }
}

/// Splits `text` at each `separator` that is followed by a space, outside of brackets and quotes.
fn split_top_level(text: &str, separator: char) -> Vec<&str> {
    let mut pieces = Vec::new();
    let mut start = 0;
    let mut depth = 0_isize;
    let mut open_quote = None;

    let mut chars = text.char_indices();
    while let Some((offset, character)) = chars.next() {
        if let Some(quote) = open_quote {
            if character == '\\' {
                chars.next(); // an escaped quote does not end the string
            } else if character == quote {
                open_quote = None;
            }
            continue;
        }

        match character {
            '"' | '\'' => open_quote = Some(character),
            '{' | '[' | '(' => depth += 1,
            '}' | ']' | ')' => depth -= 1,
            _ if depth == 0 && character == separator && text[offset + 1..].starts_with(' ') => {
                pieces.push(&text[start..offset]);
                start = offset + 1;
            }
            _ => {}
        }
    }

    pieces.push(&text[start..]);
    pieces.into_iter().map(str::trim).filter(|piece| !piece.is_empty()).collect()
}
