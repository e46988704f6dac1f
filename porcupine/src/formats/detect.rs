//! Detects the format of a history from its content, because standard input has no file name.
//!
//! ```text
//! {"client": 1, …                         JSON: a colon follows the name of the first field
//! {:process 0, …                          EDN: any other bracket, or a tag
//! INFO  jepsen.util - 0 :invoke …         a log: some line is from the logger of operations
//! 0 :invoke …                             history.txt
//! ```

use super::{Format, jepsen};

impl Format {
    /// Detects the format from the beginning of a text. Needs the first few thousand bytes.
    ///
    /// `None` if no format matches.
    pub fn detect(beginning: &[u8]) -> Option<Format> {
        // The text may end in the middle of a character.
        let (text, _encoding, _is_malformed) = encoding_rs::UTF_8.decode(beginning);
        if text.trim_start().is_empty() {
            return None;
        }

        let text = skip_leading_comments(&text);
        let Some(first_line) = text.lines().next() else {
            // There are only comments, which is an empty history in EDN.
            return Some(Format::Edn);
        };
        if starts_like_json(text) {
            Some(Format::JsonLines)
        } else if first_line.starts_with(['{', '[', '(', '#']) {
            Some(Format::Edn)
        } else if text.lines().any(|line| jepsen::logged_message(line).is_some()) {
            Some(Format::Log)
        } else if starts_with_process_and_type(first_line) {
            Some(Format::Txt)
        } else {
            None
        }
    }
}

/// Skips white space and the comments of any format. A `#` before a name is an EDN tag.
fn skip_leading_comments(text: &str) -> &str {
    let mut text = text.trim_start();
    while ["//", ";", "# ", "#!", "#\n"].iter().any(|prefix| text.starts_with(prefix)) {
        text = text.split_once('\n').map_or("", |(_, rest)| rest.trim_start());
    }
    text
}

/// Whether the text begins with a JSON object, or with an array of them.
fn starts_like_json(text: &str) -> bool {
    let first_value = text.strip_prefix('[').map_or(text, str::trim_start);
    let Some(fields) = first_value.strip_prefix('{').map(str::trim_start) else { return false };
    match fields.strip_prefix('"').and_then(|rest| rest.split_once('"')) {
        // In EDN, unlike JSON, the name of a field is not followed by a colon.
        Some((_name, rest)) => rest.trim_start().starts_with(':'),
        None => fields.starts_with('}'),
    }
}

/// Whether a line begins like `0 :invoke`.
fn starts_with_process_and_type(line: &str) -> bool {
    let mut words = line.split_ascii_whitespace();
    let process = words.next().unwrap_or_default();
    let is_process = process.starts_with([':', '"']) || process.parse::<i64>().is_ok();
    is_process && words.next().is_some_and(|kind| kind.starts_with(':'))
}
