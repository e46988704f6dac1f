//! Just enough of a JSON writer for the data of a page, since this crate has no dependencies.
//!
//! Everything is appended to one `String`. [`Object`] and [`Array`] place the brackets and commas,
//! and hand out that string for the caller to write exactly one value into.

use std::fmt::{self, Debug, Write};

use crate::text::{cut_middle, one_line};

/// An object that is being written. It is incomplete until you call [`Object::end`].
pub(super) struct Object<'a> {
    out: &'a mut String,
    is_empty: bool,
}

impl<'a> Object<'a> {
    pub(super) fn begin(out: &'a mut String) -> Self {
        out.push('{');
        Object { out, is_empty: true }
    }

    /// Starts a field, and returns the place for its value. The name is not escaped.
    pub(super) fn field(&mut self, name: &'static str) -> &mut String {
        if !self.is_empty {
            self.out.push(',');
        }
        self.is_empty = false;
        self.out.extend(["\"", name, "\":"]);
        self.out
    }

    pub(super) fn end(self) -> fmt::Result {
        self.out.write_char('}')
    }
}

/// An array that is being written. It is incomplete until you call [`Array::end`].
pub(super) struct Array<'a> {
    out: &'a mut String,
    is_empty: bool,
}

impl<'a> Array<'a> {
    pub(super) fn begin(out: &'a mut String) -> Self {
        out.push('[');
        Array { out, is_empty: true }
    }

    /// Returns the place for the next item.
    pub(super) fn item(&mut self) -> &mut String {
        if !self.is_empty {
            self.out.push(',');
        }
        self.is_empty = false;
        self.out
    }

    pub(super) fn end(self) -> fmt::Result {
        self.out.write_char(']')
    }
}

/// Writes an array whose items are all of one kind.
pub(super) fn write_array<T>(
    out: &mut String,
    items: impl IntoIterator<Item = T>,
    mut write_item: impl FnMut(&mut String, T) -> fmt::Result,
) -> fmt::Result {
    let mut array = Array::begin(out);
    for item in items {
        write_item(array.item(), item)?;
    }
    array.end()
}

/// Writes an array of integers, whose `Debug` format is valid JSON.
pub(super) fn write_integers(out: &mut String, integers: &[impl Debug]) -> fmt::Result {
    write!(out, "{integers:?}")
}

/// Like [`write_string`], for a text that the page must show on one line. It loses its middle
/// if it is too long, because an operation's answer is at its end.
pub(super) fn write_line(out: &mut String, text: &str, max_chars: usize) -> fmt::Result {
    write_string(out, &cut_middle(&one_line(text), max_chars), usize::MAX)
}

/// Writes a string literal that is safe inside a script element, cut to `max_chars` characters.
pub(super) fn write_string(out: &mut String, text: &str, max_chars: usize) -> fmt::Result {
    out.push('"');
    for (index, character) in text.chars().enumerate() {
        if index == max_chars {
            write!(out, "… ({} more)", text.chars().count() - max_chars)?;
            break;
        }
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            // A literal </script> or <!-- would end the script.
            '<' => out.push_str("\\u003c"),
            '\u{2028}' | '\u{2029}' | '\0'..='\u{1f}' | '\u{7f}' => {
                write!(out, "\\u{:04x}", u32::from(character))?;
            }
            character => out.push(character),
        }
    }
    out.write_char('"')
}
