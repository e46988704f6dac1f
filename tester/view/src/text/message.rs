//! Shortens and searches the text of a request or a reply, which looks like `Debug` output.
//!
//! A long message loses its middle, but its brackets and quotes stay balanced:
//!
//! ```text
//! {term: 1, entries: [{term: 1, command: 7}, {term: 1, command: 8}, {term: 1, ...}], commit: 4}
//! {term: 1, entries: [{term: 1, command: 7}, …], commit: 4}
//! ```
//!
//! Users' keys and values may contain any punctuation. So the code searches a masked copy of the
//! message, its *structure*, and then cuts the message itself at the same byte positions:
//!
//! ```text
//! message     Put {key: "a, b}", shard: 2}
//! structure   Put {key: "_____", shard: 2}
//! ```

use std::ops::Range;

/// A shortened message keeps about this many bytes of its beginning.
const HEAD_BYTES: usize = 88;
/// A shortened message keeps about this many bytes of its end.
const TAIL_BYTES: usize = 30;

/// What separates two fields or elements of a message.
const SEPARATOR: &str = ", ";

/// Whether a message has a `field` with its value, such as `shard: 5`, at any depth.
pub(crate) fn has_field(message: &str, field: &str) -> bool {
    let mut start = 0;
    for part in mask_strings(message).split(['{', ',', '}']) {
        if message[start..][..part.len()].trim() == field {
            return true;
        }
        start += part.len() + ",".len();
    }
    false
}

/// The numbers in a message, each with the name of its field if it has one: `tx: 7` and `5` for
/// `Prepare {tx: 7, write: Set("a", 5)}`.
pub(crate) fn numeric_fields(message: &str) -> Vec<String> {
    let structure = mask_strings(message);
    let parts = structure.split(['{', '[', '(', ',', ')', ']', '}']).map(str::trim);
    let is_numeric = |part: &&str| {
        let value = part.rsplit(' ').next().unwrap_or_default();
        value.starts_with(|c: char| c.is_ascii_digit())
    };
    parts.filter(is_numeric).map(str::to_owned).collect()
}

/// The content of the first quoted string, still escaped: `a\"b` for `Get("a\"b")`.
pub(crate) fn first_quoted(message: &str) -> Option<&str> {
    let structure = mask_strings(message);
    let start = structure.find('"')? + 1;
    let end = structure[start..].find('"').map_or(message.len(), |length| start + length);
    Some(&message[start..end])
}

/// The contents of all quoted strings, still escaped.
pub(crate) fn quoted_strings(message: &str) -> Vec<&str> {
    let structure = mask_strings(message);
    let quotes: Vec<usize> = structure.match_indices('"').map(|(position, _)| position).collect();
    let (pairs, _unclosed) = quotes.as_chunks();
    pairs.iter().map(|&[open, close]| &message[open + 1..close]).collect()
}

/// Undoes the escapes that `Debug` writes in a string. `None` if one of them is malformed.
pub(crate) fn unescaped(mut text: &str) -> Option<String> {
    let mut value = String::new();
    while let Some((plain, escape)) = text.split_once('\\') {
        let (character, rest) = split_escape(escape)?;
        value += plain;
        value.push(character);
        text = rest;
    }
    Some(value + text)
}

/// Splits the text after a backslash into the character that it stands for, and the rest.
fn split_escape(text: &str) -> Option<(char, &str)> {
    if let Some(code) = text.strip_prefix("u{") {
        let (digits, rest) = code.split_once('}')?;
        return Some((char::from_u32(u32::from_str_radix(digits, 16).ok()?)?, rest));
    }

    let mut characters = text.chars();
    let character = match characters.next()? {
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        '0' => '\0',
        literal @ ('"' | '\\') => literal,
        _ => return None,
    };
    Some((character, characters.as_str()))
}

/// The beginning and the end of a message, so that a request and its reply fit into one step. The
/// long field is mostly a value or a list of entries, and numbers come before and after it.
pub(crate) fn shortened(message: &str) -> String {
    if message.len() <= HEAD_BYTES + TAIL_BYTES {
        return message.to_owned();
    }
    let structure = mask_strings(message);

    if let Some(shorter) = without_session_id(message, &structure) {
        return shortened(&shorter);
    }

    let omitted = end_of_head(message, &structure)..start_of_tail(message, &structure);
    let ellipsis = ellipsis_for(&structure, omitted.clone());
    format!("{}{ellipsis}{}", &message[..omitted.start], &message[omitted.end..])
}

/// A request without the id of its session, so that it is the same for every group.
pub(crate) fn without_session(message: &str) -> String {
    without_session_id(message, &mask_strings(message)).unwrap_or_else(|| message.to_owned())
}

/// Removes the id with which a call to a service on rsm begins, because it is long and says little.
/// `None` if the message has no such id.
///
/// ```text
/// Call {id: {session: 118189263, number: 116}, request: Read}   ──▶   Call {…, request: Read}
/// ```
fn without_session_id(message: &str, structure: &str) -> Option<String> {
    let (method, fields) = message.split_at(structure.find("{id: {session: ")?);
    let (_id, request) = fields.split_once("}, ")?;
    Some(format!("{method}{{…, {request}"))
}

/// The message with `_` for each byte inside a quoted string or character, so that a search for
/// punctuation cannot find a user's text. Positions stay the same.
pub(crate) fn mask_strings(message: &str) -> String {
    let mut masked = String::with_capacity(message.len());
    let mut is_in_string = false;
    let mut is_escaped = false;
    for (position, character) in message.char_indices() {
        // A character literal is checked first, because `'"'` does not begin a string.
        let rest = &message[position + character.len_utf8()..];
        let is_char_literal = masked.ends_with('\'') && rest.starts_with('\'');
        if is_char_literal {
            masked.extend(std::iter::repeat_n('_', character.len_utf8()));
        } else if character == '"' && !is_escaped {
            is_in_string = !is_in_string;
            masked.push(character);
        } else if is_in_string {
            is_escaped = character == '\\' && !is_escaped;
            masked.extend(std::iter::repeat_n('_', character.len_utf8()));
        } else {
            masked.push(character);
        }
    }
    masked
}

/// Where the kept beginning of a long message ends. That is after the comma of its last whole
/// field, unless this would lose much of a long value.
fn end_of_head(message: &str, structure: &str) -> usize {
    let limit = safe_cut(message, HEAD_BYTES);
    match structure[..limit].rsplit_once(SEPARATOR) {
        Some((whole_fields, partial_field)) if partial_field.len() < TAIL_BYTES => {
            whole_fields.len() + ",".len()
        }
        _ => limit,
    }
}

/// Where the kept end of a long message starts. That is at its first whole field, if it has one.
fn start_of_tail(message: &str, structure: &str) -> usize {
    let tail = &structure[safe_cut(message, message.len() - TAIL_BYTES)..];
    let whole_fields = tail.split_once(SEPARATOR).map_or(tail, |(_partial, fields)| fields);

    // An ellipsis that the message has already would otherwise directly follow the new one.
    let kept = whole_fields.trim_start_matches("…, ");
    message.len() - kept.len()
}

/// The last position up to `limit` that is neither inside a character nor right after a backslash.
fn safe_cut(message: &str, limit: usize) -> usize {
    message[..message.floor_char_boundary(limit)].trim_end_matches('\\').len()
}

/// What stands for the `omitted` part of a message: an ellipsis, the brackets and quotes that this
/// part closes, and those that it leaves open.
fn ellipsis_for(structure: &str, omitted: Range<usize>) -> String {
    let Unmatched { closed, opened } = find_unmatched(structure, omitted);
    let comma = if closed.is_empty() { "" } else { "," };

    // Without a second ellipsis, what remains of an inner value would look like all of it.
    let inner_ellipsis = match opened.chars().last() {
        None => "",
        Some('"') => "…",
        Some(_) => "…, ",
    };
    format!(" …{closed}{comma} {opened}{inner_ellipsis}")
}

/// The brackets and quotes in a part of a message whose partners are outside of that part. For
/// example, `7}], a: (1), b: {c` has closed `}]` and opened `{`.
struct Unmatched {
    closed: String,
    opened: String,
}

fn find_unmatched(structure: &str, part: Range<usize>) -> Unmatched {
    // The part begins inside a string if an odd number of quotes precede it.
    let mut is_in_string = structure[..part.start].matches('"').count() % 2 == 1;
    let mut closed = String::new();
    let mut opened = String::new();
    for character in structure[part].chars() {
        let opens = match character {
            '{' | '[' | '(' => true,
            '}' | ']' | ')' => false,
            '"' => {
                is_in_string = !is_in_string;
                is_in_string
            }
            _ => continue,
        };
        if opens {
            opened.push(character);
        } else if opened.pop().is_none() {
            closed.push(character);
        }
    }
    Unmatched { closed, opened }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortened_message_keeps_its_brackets_balanced() {
        let entries = ["{term: 1, command: 123456}"; 9].join(", ");
        let short =
            shortened(&format!("{{term: 1, entries: [{entries}], commit: 123456789012345}}"));
        assert!(short.ends_with(" …}], commit: 123456789012345}"), "{short}");
        let count = |brackets: [char; 2]| short.matches(brackets).count();
        assert_eq!(count(['{', '[']), count(['}', ']']), "{short}");
    }

    /// Asserts that all strings are closed, and that the brackets outside of them pair up.
    #[track_caller]
    fn assert_balanced(message: &str) {
        let unescaped = message.replace(r"\\", "").replace(r#"\""#, "");
        assert_eq!(unescaped.matches('"').count() % 2, 0, "{message}");

        let outside_strings: String = unescaped.split('"').step_by(2).collect();
        for (open, close) in [('{', '}'), ('[', ']'), ('(', ')')] {
            let opened = outside_strings.matches(open).count();
            assert_eq!(opened, outside_strings.matches(close).count(), "{message}");
        }
    }

    /// The padding moves both cuts through every position of the strings.
    #[test]
    fn punctuation_in_strings_is_not_taken_for_structure() {
        for piece in ["[1.13]", "a, b", "}", "(", "\"", "\\", "é"] {
            for padding in 0..40 {
                let value = piece.repeat(20);
                let pairs = ["d", "e", "f", "g", "h"].map(|key| (key, &value));
                let digits = "7".repeat(padding);
                assert_balanced(&shortened(&format!("{{a{digits}: {pairs:?}{digits}}}")));
            }
        }
    }

    #[test]
    fn a_string_that_looks_like_a_field_is_none() {
        let message = r#"Put {key: "a, b", value: "{shard: 1}", shard: 2}"#;

        assert!(has_field(message, "shard: 2"));
        assert!(has_field(message, r#"key: "a, b""#));
        assert!(!has_field(message, "shard: 1"));
    }

    #[test]
    fn an_escaped_quote_does_not_end_a_string() {
        assert_eq!(quoted_strings(r#"Put("a\"b", '"', "", "cut"#), [r#"a\"b"#, ""]);
    }

    #[test]
    fn a_string_that_looks_like_a_session_is_kept() {
        let start = r#"Put {key: "{id: {session: 1}, x", "#;
        let short = shortened(&format!("{start}value: {}}}", "v".repeat(100)));
        assert!(short.starts_with(start), "{short}");
    }

    #[test]
    fn an_inner_value_shows_that_it_has_lost_fields() {
        let text = "v".repeat(100);
        let recent = "7".repeat(40);
        let short = shortened(&format!("{{text: {text}, table: {{new: {recent}, old: 0}}}}"));
        assert!(short.ends_with(" {…, old: 0}}"), "{short}");
    }

    #[test]
    fn a_long_request_loses_its_session_first() {
        let request = format!("request: Install(1, 79, {:?})}}", "v".repeat(60));
        let call = format!("Call {{id: {{session: 11818926340275400983, number: 116}}, {request}");
        assert_eq!(shortened(&call), format!("Call {{…, {request}"));
    }
}
