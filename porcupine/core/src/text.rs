//! Makes the keys and values of a history safe and short enough to print on one line.

use std::borrow::Cow;
use std::fmt::Debug;

/// The number of characters that [`short_line`] keeps at each end of a long text.
const KEPT: usize = 150;
/// The number of members that [`members`] shows.
const SHOWN: usize = 12;

/// Escapes control characters and bidirectional formatting characters, so that the text stays on
/// one line whatever the keys and values of a history contain.
pub fn one_line(text: &str) -> Cow<'_, str> {
    let is_plain = |c: char| {
        !c.is_control() && !matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if text.chars().all(is_plain) {
        return text.into();
    }
    let escaped =
        |c: char| if is_plain(c) { c.to_string() } else { c.escape_default().to_string() };
    text.chars().map(escaped).collect::<String>().into()
}

/// Like [`one_line`], but shortens a text of more than 350 characters to its first and last 150,
/// and says how many were omitted.
pub fn short_line(text: &str) -> Cow<'_, str> {
    let left_out = text.chars().count().saturating_sub(2 * KEPT);
    if left_out <= 50 {
        return one_line(text);
    }
    let head = text.char_indices().nth(KEPT).map_or(0, |(at, _)| at);
    let tail = text.char_indices().nth_back(KEPT - 1).map_or(0, |(at, _)| at);
    let (head, tail) = (one_line(&text[..head]), one_line(&text[tail..]));
    format!("{head}… ({left_out} more characters) …{tail}").into()
}

/// The first members of a collection, and how many more it has.
pub(crate) fn members(all: impl ExactSizeIterator<Item: Debug>) -> String {
    let more = all.len().saturating_sub(SHOWN);
    let mut shown: Vec<String> = all.take(SHOWN).map(|member| format!("{member:?}")).collect();
    if more > 0 {
        shown.push(format!("and {more} more"));
    }
    shown.join(", ")
}
