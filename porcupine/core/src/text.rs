//! Makes the keys and values of a history safe and short enough to print on one line.

use std::borrow::Cow;
use std::fmt::Debug;

/// The number of characters that [`short_line`] keeps at each end of a long text.
const KEPT_CHARS: usize = 150;
/// How many more characters [`short_line`] tolerates, because its note on the cut takes space too.
const TOLERATED_CHARS: usize = 50;
/// The number of characters up to which [`short_line_among`] leaves a text whole.
const MAX_WHOLE_CHARS: usize = 1000;
/// The number of bytes that [`short_line_among`] keeps on each side of a difference.
const CONTEXT_BYTES: usize = 40;
/// The number of differences from one other text that [`short_line_among`] keeps.
const MAX_DEPARTURES: usize = 4;
/// By how many bytes the same value may be shifted in two texts, because of the words before it.
const MAX_SHIFT_BYTES: usize = 32;
/// The number of members that [`list_members`] shows.
const MAX_LISTED_MEMBERS: usize = 12;

/// Escapes control characters and bidirectional formatting characters, so that the text stays on
/// one line whatever the keys and values of a history contain.
pub fn one_line(text: &str) -> Cow<'_, str> {
    if !text.chars().any(needs_escape) {
        return text.into();
    }

    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_escape(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped.into()
}

/// Whether a character can break a line, or change the direction in which it is displayed.
fn needs_escape(character: char) -> bool {
    let is_line_separator = matches!(character, '\u{2028}' | '\u{2029}');
    let changes_direction = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    character.is_control() || is_line_separator || changes_direction
}

/// Like [`one_line`], but shortens a text of more than 350 characters to its first and last 150,
/// and says how many were omitted.
pub fn short_line(text: &str) -> Cow<'_, str> {
    let left_out = text.chars().count().saturating_sub(2 * KEPT_CHARS);
    if left_out <= TOLERATED_CHARS {
        return one_line(text);
    }

    let head_end = text.char_indices().nth(KEPT_CHARS).map_or(0, |(offset, _)| offset);
    let tail_start = text.char_indices().nth_back(KEPT_CHARS - 1).map_or(0, |(offset, _)| offset);
    let head = one_line(&text[..head_end]);
    let tail = one_line(&text[tail_start..]);
    format!("{head}… ({left_out} more characters) …{tail}").into()
}

/// Like [`short_line`], for a text that the reader has to compare with `others`. It stays whole up
/// to [`MAX_WHOLE_CHARS`], and a longer one also keeps the first places where it departs from each.
pub(crate) fn short_line_among(text: &str, others: &[String]) -> String {
    if text.chars().count() <= MAX_WHOLE_CHARS {
        return one_line(text).into_owned();
    }

    let head_end = text.char_indices().nth(KEPT_CHARS).map_or(0, |(offset, _)| offset);
    let tail_start = text.char_indices().nth_back(KEPT_CHARS - 1).map_or(0, |(offset, _)| offset);
    let mut kept = vec![0..head_end, tail_start..text.len()];
    for departure in others.iter().flat_map(|other| find_departures(text, other, head_end)) {
        let start = text.floor_char_boundary(departure.saturating_sub(CONTEXT_BYTES));
        kept.push(start..text.ceil_char_boundary(text.len().min(departure + CONTEXT_BYTES)));
    }
    kept.sort_by_key(|range| range.start);

    let mut line = String::new();
    let mut written_to = 0;
    for range in kept {
        if range.start > written_to {
            let left_out = text[written_to..range.start].chars().count();
            line += &format!("… ({left_out} more characters) …");
            written_to = range.start;
        }
        if range.end > written_to {
            line += &one_line(&text[written_to..range.end]);
            written_to = range.end;
        }
    }
    line
}

/// The first offsets from `start` on at which `text` differs from `other`. Before each, the two are
/// aligned anew, so that they agree for as long as possible.
fn find_departures(text: &str, other: &str, mut start: usize) -> Vec<usize> {
    let mut departures = Vec::new();
    let mut other_start = start;
    while start < text.len() && departures.len() < MAX_DEPARTURES {
        let mut longest = 0;
        let mut best_alignment = other_start;
        for aligned in other_start.saturating_sub(MAX_SHIFT_BYTES)..=other_start + MAX_SHIFT_BYTES {
            let other_rest = other.as_bytes().get(aligned..).unwrap_or_default();
            let pairs = text.as_bytes()[start..].iter().zip(other_rest);
            let common = pairs.take_while(|(own, other)| own == other).count();
            if common > longest {
                longest = common;
                best_alignment = aligned;
            }
        }

        departures.push(start + longest);
        start += longest + CONTEXT_BYTES;
        other_start = best_alignment + longest + CONTEXT_BYTES;
    }
    departures
}

/// Keeps `max_chars` characters of a longer text, half at each end, and says how many were omitted.
pub(crate) fn cut_middle(text: &str, max_chars: usize) -> Cow<'_, str> {
    let left_out = text.chars().count().saturating_sub(max_chars);
    if left_out == 0 {
        return text.into();
    }

    let head: String = text.chars().take(max_chars / 2).collect();
    let tail: String = text.chars().skip(max_chars / 2 + left_out).collect();
    format!("{head}… ({left_out} more) …{tail}").into()
}

/// The first members of a collection, and how many more it has.
pub(crate) fn list_members(members: impl ExactSizeIterator<Item: Debug>) -> String {
    let omitted = members.len().saturating_sub(MAX_LISTED_MEMBERS);
    let mut shown: Vec<String> =
        members.take(MAX_LISTED_MEMBERS).map(|member| format!("{member:?}")).collect();
    if omitted > 0 {
        shown.push(format!("and {omitted} more"));
    }
    shown.join(", ")
}
