//! Finds the fields in which two states differ, by taking their `Debug` texts apart. That needs no
//! further trait from a service. A handwritten `Debug` may give coarser results.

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

fn compare(path: &str, one: &str, other: &str, found: &mut Vec<Difference>) {
    if one == other {
        return;
    }
    match (parts(one), parts(other)) {
        (Some((head, ones)), Some((other_head, others))) if head == other_head => {
            for name in ones.keys().chain(others.keys()).collect::<BTreeSet<_>>() {
                let [one, other] = [&ones, &others].map(|it| *it.get(name).unwrap_or(&MISSING));
                compare(&format!("{path}{name}"), one, other, found);
            }
        }
        _ => found.push(Difference {
            field: path.trim_start_matches('.').to_owned(),
            values: [one.to_owned(), other.to_owned()],
        }),
    }
}

/// Splits a struct, tuple or collection into its head, such as `Shard {`, and its values by name.
fn parts(text: &str) -> Option<(&str, BTreeMap<String, &str>)> {
    let open = text.find(['{', '[', '(', '"', '\''])?;
    let (head, inside) = text.strip_suffix(['}', ']', ')'])?.split_at_checked(open + 1)?;
    let items = split(inside, ',');
    let named = items.iter().enumerate().map(|(i, &item)| match (head, &split(item, ':')[..]) {
        ("{", &[key, value]) => (format!("[{key}]"), value),
        ("{", _) => (format!("[{item}]"), "present"),
        ("[", _) => (format!("[{i}]"), item),
        (_, &[field, value]) => (format!(".{field}"), value),
        _ if items.len() == 1 => (String::new(), item), // a wrapper such as `Some`
        _ => (format!(".{i}"), item),
    });
    Some((head, named.collect()))
}

/// Splits `text` at each `separator` that is followed by a space, outside of brackets and quotes.
fn split(text: &str, separator: char) -> Vec<&str> {
    let (mut pieces, mut start, mut depth, mut quote) = (Vec::new(), 0, 0_isize, None);
    let mut chars = text.char_indices();
    while let Some((at, char)) = chars.next() {
        match (quote, char) {
            (Some(_), '\\') => _ = chars.next(),
            (Some(_), _) => quote = quote.filter(|quote| *quote != char),
            (None, '"' | '\'') => quote = Some(char),
            (None, '{' | '[' | '(') => depth += 1,
            (None, '}' | ']' | ')') => depth -= 1,
            _ if depth == 0 && char == separator && text[at + 1..].starts_with(' ') => {
                pieces.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    pieces.push(&text[start..]);
    pieces.into_iter().map(str::trim).filter(|piece| !piece.is_empty()).collect()
}
