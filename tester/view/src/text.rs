//! Makes the texts of a run fit for a report. This file makes them safe to print, and `message.rs`
//! shortens and searches the texts of RPCs.

mod message;

pub(crate) use self::message::{
    first_quoted, has_field, mask_strings, numeric_fields, quoted_strings, shortened, unescaped,
    without_session,
};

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(one_line("put(k\x1b[2K, a\n  0.1 b\r)"), r"put(k\u{1b}[2K, a   0.1 b\r)");
    }
}
