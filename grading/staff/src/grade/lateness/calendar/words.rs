//! The words of a date, and which of them can be skipped.
//!
//! A numeric date may be in any language, so most of its words mean nothing to us. But one of them
//! could be a time zone, another calendar's era, or the word for PM, which precedes the hour in
//! Korean and Chinese. So a word is skipped only if `words.txt` says that it makes no difference.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The signs between words and numbers, including the invisible marks of right-to-left text. Any
/// other sign, such as `+` or `<`, is part of a word, which is then unknown.
const SEPARATORS: &str = ",./-()[]'’\"_|@;·•–—،、，（）་׳\u{200e}\u{200f}\u{61c}\u{feff}";

/// In capitals, these are time zones or stand for AM or PM. Otherwise, most of them are weekdays:
/// `PT` is Pacific Time, whereas `pt.` is Friday in Polish.
const AMBIGUOUS_IN_CAPITALS: [&str; 10] =
    ["AN", "ART", "MST", "PET", "PN", "PT", "SA", "TK", "TO", "UT"];

/// So are these, except in a date such as `OCTOBER 2ND, 2026 AT 9:00`.
const AMBIGUOUS_WITHOUT_A_MONTH: [&str; 2] = ["AT", "ND"];

/// Maps each word of `words.txt` to its heading.
static HEADINGS: LazyLock<BTreeMap<&str, &str>> = LazyLock::new(|| {
    let lines = include_str!("words.txt").lines().filter(|line| !line.starts_with('#'));
    let mut headings = BTreeMap::new();
    let mut heading = "";
    for word in lines.flat_map(str::split_whitespace) {
        if word.starts_with('[') {
            heading = word;
        } else {
            headings.insert(word, heading);
        }
    }
    headings
});

/// The words of a text, without its numbers.
pub(super) fn split(text: &str) -> impl Iterator<Item = &str> {
    let ends_word = |c: char| c.is_whitespace() || c.is_ascii_digit() || SEPARATORS.contains(c);
    text.split(ends_word).filter(|word| !word.is_empty())
}

/// Whether a text, in its original case, has a word that only looks harmless in lower case.
pub(super) fn has_ambiguous_capitals(text: &str) -> bool {
    let has_any = |words: &[&str]| split(text).any(|word| words.contains(&word));
    let names_month = split(text).any(|word| super::parse_month(word).is_some());
    has_any(&AMBIGUOUS_IN_CAPITALS) || (has_any(&AMBIGUOUS_WITHOUT_A_MONTH) && !names_month)
}

/// Whether a time that reads as `hour`, from 0 to 23, means the same without this lower-case word.
pub(super) fn can_skip(word: &str, hour: u8) -> bool {
    // In Chinese and Japanese, the sign after the day's number touches the next word.
    let heading = HEADINGS.get(word).or_else(|| HEADINGS.get(word.strip_prefix('日')?));
    match heading.copied() {
        Some("[any]") => true,
        Some("[morning]") => hour != 12,
        Some("[afternoon]") => hour >= 12,
        Some("[evening]") => hour > 12,
        Some("[night]") => !(6..=12).contains(&hour),
        _ => false,
    }
}
