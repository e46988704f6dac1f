//! Makes the texts of a run fit for a report: safe to print, and short.
//!
//! A long message loses its middle, but its brackets and quotes stay balanced:
//!
//! ```text
//! {term: 1, entries: [{term: 1, command: 7}, {term: 1, command: 8}, {term: 1, ...}], commit: 4}
//! {term: 1, entries: [{term: 1, command: 7}, …], commit: 4}
//! ```

use std::ops::Range;

/// A shortened message keeps about this many bytes of its beginning, and of its end.
const HEAD_BYTES: usize = 88;
const TAIL_BYTES: usize = 30;

/// What separates two fields or elements of a message.
const SEPARATOR: &str = ", ";

/// The text with escaped control characters, and with spaces instead of line feeds. Users' keys,
/// values and titles must not be able to control the terminal or forge a line.
pub fn one_line(text: &str) -> String {
    escaped(text).replace('\n', " ")
}

/// Like [`one_line`], for a text that may have several lines.
pub fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        // These are not control characters, but they break a line or reverse the text.
        let changes_layout = matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if changes_layout || (character.is_control() && character != '\n') {
            safe.extend(character.escape_default());
        } else {
            safe.push(character);
        }
    }
    safe
}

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

/// The beginning and the end of a message, so that a request and its reply fit into one step. The
/// long field is mostly a value or a list of entries, and numbers come before and after it.
pub(crate) fn shortened(message: &str) -> String {
    if message.len() <= HEAD_BYTES + TAIL_BYTES {
        return message.to_owned();
    }
    let structure = mask_strings(message);

    // The session of a call to a service on rsm says less than its request.
    if let Some(start) = structure.find("{id: {session: ")
        && let Some((_, request)) = message[start..].split_once("}, ")
    {
        return shortened(&format!("{}{{…, {request}", &message[..start]));
    }

    let omitted = range_to_omit(message, &structure);
    let ellipsis = ellipsis_for(&structure, omitted.clone());
    format!("{}{ellipsis}{}", &message[..omitted.start], &message[omitted.end..])
}

/// The message with `_` for each byte inside a quoted string or character, so that a search for
/// punctuation cannot find a user's text. Positions stay the same.
fn mask_strings(message: &str) -> String {
    let mut masked = String::with_capacity(message.len());
    let mut is_in_string = false;
    let mut is_escaped = false;
    for (position, character) in message.char_indices() {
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

/// The middle of a long message. It begins and ends between two fields, unless that would lose most
/// of a long value, and it never separates a backslash from the character that it escapes.
fn range_to_omit(message: &str, structure: &str) -> Range<usize> {
    let cut_near =
        |position| message[..message.floor_char_boundary(position)].trim_end_matches('\\').len();

    let mut start = cut_near(HEAD_BYTES);
    if let Some((fields, partial_field)) = structure[..start].rsplit_once(SEPARATOR)
        && partial_field.len() < TAIL_BYTES
    {
        start = fields.len() + ",".len();
    }

    let tail = &structure[cut_near(message.len() - TAIL_BYTES)..];
    let whole_fields = tail.split_once(SEPARATOR).map_or(tail, |(_, fields)| fields);
    start..message.len() - whole_fields.trim_start_matches("…, ").len()
}

/// What stands for the `omitted` part of a message: an ellipsis, the brackets and quotes that this
/// part closes, and those that it leaves open.
fn ellipsis_for(structure: &str, omitted: Range<usize>) -> String {
    let mut is_in_string = structure[..omitted.start].matches('"').count() % 2 == 1;
    let mut closed = String::new();
    let mut opened = String::new();
    for character in structure[omitted].chars() {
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

    let comma = if closed.is_empty() { "" } else { "," };
    // Without a second ellipsis, what remains of an inner value would look like all of it.
    let inner_ellipsis = match opened.chars().last() {
        None => "",
        Some('"') => "…",
        Some(_) => "…, ",
    };
    format!(" …{closed}{comma} {opened}{inner_ellipsis}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(one_line("put(k\x1b[2K, a\n  0.1 b\r)"), r"put(k\u{1b}[2K, a   0.1 b\r)");
    }

    #[test]
    fn a_shortened_message_keeps_its_brackets_balanced() {
        let entries = ["{term: 1, command: 123456}"; 9].join(", ");
        let short =
            shortened(&format!("{{term: 1, entries: [{entries}], commit: 123456789012345}}"));
        assert!(short.ends_with(" …}], commit: 123456789012345}"), "{short}");
        let count = |brackets: [char; 2]| short.matches(brackets).count();
        assert_eq!(count(['{', '[']), count(['}', ']']), "{short}");
    }

    /// The padding moves both cuts through every position of the strings.
    #[test]
    fn punctuation_in_strings_is_not_taken_for_structure() {
        for piece in ["[1.13]", "a, b", "}", "(", "\"", "\\", "é"] {
            for padding in 0..40 {
                let value = piece.repeat(20);
                let pairs = ["d", "e", "f", "g", "h"].map(|key| (key, &value));
                let digits = "7".repeat(padding);
                let short = shortened(&format!("{{a{digits}: {pairs:?}{digits}}}"));

                let unescaped = short.replace(r"\\", "").replace(r#"\""#, "");
                assert_eq!(unescaped.matches('"').count() % 2, 0, "{short}");
                let structure: String = unescaped.split('"').step_by(2).collect();
                for (open, close) in [('{', '}'), ('[', ']'), ('(', ')')] {
                    let opened = structure.matches(open).count();
                    assert_eq!(opened, structure.matches(close).count(), "{short}");
                }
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
