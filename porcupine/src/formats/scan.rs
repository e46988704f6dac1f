//! Loads a file as text, and finds the top-level values in it.
//!
//! JSON and EDN histories have the same outer shape: a series of values, with or without brackets
//! around it. This module walks over the series and counts lines, and the parser of the format
//! reads each value.

use std::io::BufRead;

use super::error::not_a;
use encoding_rs::{Encoding, UTF_8};

use super::{Error, Problem};

/// What to do with bytes that are not UTF-8.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum InvalidUtf8 {
    Reject,
    /// Substitute U+FFFD. This is for Jepsen's files, which may contain the output of any program.
    Replace,
}

/// Reads the whole input as text: UTF-8, or UTF-16 with a byte order mark.
pub(super) fn read_text(mut from: impl BufRead, on_invalid: InvalidUtf8) -> Result<String, Error> {
    let mut bytes = Vec::new();
    from.read_to_end(&mut bytes).map_err(|source| Error::Unreadable { line: 1, source })?;

    let (text, encoding, is_malformed) = UTF_8.decode(&bytes);
    if is_malformed && encoding != UTF_8 {
        let problem = "the file begins like UTF-16, but is damaged";
        return Err(Error::at(1, Problem::Syntax(problem.into())));
    }
    if is_malformed && on_invalid == InvalidUtf8::Reject {
        let line = 1 + count_newlines(&bytes[..Encoding::utf8_valid_up_to(&bytes)]);
        return Err(Error::at(line, Problem::Syntax("it is not UTF-8".into())));
    }

    // A lone carriage return also ends a line, so that the text after it is not lost.
    let has_lone_return =
        text.match_indices('\r').any(|(offset, _)| !text[offset + 1..].starts_with('\n'));
    Ok(if has_lone_return { text.replace("\r\n", "\n").replace('\r', "\n") } else { text.into() })
}

pub(super) fn count_newlines(text: impl AsRef<[u8]>) -> u32 {
    text.as_ref().iter().filter(|byte| **byte == b'\n').count() as u32
}

/// Calls `parse` for each value in a text, passing the text from that value on and its line number.
/// `parse` returns the length of the value in bytes.
///
/// The values may be separated by white space, commas and line comments, and the whole list may be
/// in brackets.
pub(super) fn for_each_value(
    text: &str,
    comment_prefixes: &[&str],
    mut parse: impl FnMut(&str, u32) -> Result<usize, Error>,
) -> Result<(), Error> {
    let mut cursor = Cursor { rest: text, line: 1, comment_prefixes };
    cursor.skip_separators();
    let closing_bracket = match cursor.peek() {
        Some('[') => Some(']'),
        Some('(') => Some(')'),
        _ => None,
    };
    if closing_bracket.is_some() {
        cursor.skip_token(1);
    }

    while !cursor.rest.is_empty() && cursor.peek() != closing_bracket {
        let length = parse(cursor.rest, cursor.line)?;
        cursor.skip_token(length);
    }

    let Some(closing_bracket) = closing_bracket else { return Ok(()) };
    if cursor.rest.is_empty() {
        let message = format!("the file ends without the closing {closing_bracket:?}");
        return Err(Error::at(cursor.line, Problem::Syntax(message)));
    }
    cursor.skip_token(1);
    if !cursor.rest.is_empty() {
        return Err(Error::at(cursor.line, not_a("history, which has ended", cursor.rest)));
    }
    Ok(())
}

/// A position in a text.
struct Cursor<'a> {
    rest: &'a str,
    /// The line on which `rest` begins, counted from 1.
    line: u32,
    comment_prefixes: &'a [&'a str],
}

impl Cursor<'_> {
    fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    /// Skips a value or a bracket of `length` bytes, and the separators after it.
    fn skip_token(&mut self, length: usize) {
        self.advance(length);
        self.skip_separators();
    }

    /// Skips white space, commas and comments.
    fn skip_separators(&mut self) {
        loop {
            let trimmed = self.rest.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
            self.advance(self.rest.len() - trimmed.len());
            if !self.comment_prefixes.iter().any(|prefix| self.rest.starts_with(prefix)) {
                return;
            }
            self.advance(self.rest.find('\n').unwrap_or(self.rest.len()));
        }
    }

    fn advance(&mut self, length: usize) {
        let (skipped, rest) = self.rest.split_at(length);
        self.line += count_newlines(skipped);
        self.rest = rest;
    }
}
