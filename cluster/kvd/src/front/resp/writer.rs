//! Writes answers in versions 2 and 3 of Redis' protocol, RESP.
//!
//! The first byte of a line gives its type, such as `+` for a status, `-` for an error and `:` for
//! a number. A list, set or map is only a line with its length, so the caller writes the elements.

use std::fmt::Display;
use std::io::Write as _;

use grpc::Payload;

use crate::front::answer::{Output, StoredValue};
use crate::store::Bytes;

/// An answer, or a part of it.
#[derive(Default)]
pub(super) struct Writer {
    pub(super) bytes: Payload,
    /// Whether to use version 3, which has its own encodings for maps and for a missing value.
    pub(super) is_v3: bool,
}

impl Writer {
    /// Returns the answer, marked so that the connection is closed after it.
    pub(super) fn into_last(self) -> Output {
        Output { bytes: self.bytes, close: true, used: 0 }
    }

    /// Writes a line that already begins with its type, such as `+OK`.
    pub(super) fn line(&mut self, line: impl Display) {
        let _ = write!(self.bytes.tail(), "{line}\r\n"); // writing to a Vec cannot fail
    }

    pub(super) fn error(&mut self, text: &str) {
        self.line(format_args!("-ERR {text}"));
    }

    pub(super) fn number(&mut self, number: i64) {
        self.line(format_args!(":{number}"));
    }

    /// Writes a bulk string, which may contain any bytes.
    pub(super) fn bulk(&mut self, bytes: &[u8]) {
        self.line(format_args!("${}", bytes.len()));
        self.bytes.tail().extend_from_slice(bytes);
        self.bytes.tail().extend_from_slice(b"\r\n");
    }

    /// Writes a bulk string, or null. A long value is not copied.
    pub(super) fn value(&mut self, value: Option<Bytes>) {
        let Some(value) = value else { return self.line(if self.is_v3 { "_" } else { "$-1" }) };
        self.line(format_args!("${}", value.len()));
        self.bytes.push_value(StoredValue(value));
        self.bytes.tail().extend_from_slice(b"\r\n");
    }

    /// Writes human-readable text. Version 3 has a type for it, and version 2 uses a plain value.
    pub(super) fn text(&mut self, text: &str) {
        if self.is_v3 {
            self.line(format_args!("={}\r\ntxt:{text}", "txt:".len() + text.len()));
        } else {
            self.bulk(text.as_bytes());
        }
    }

    /// Begins a list.
    pub(super) fn list(&mut self, length: usize) {
        self.line(format_args!("*{length}"));
    }

    /// Begins a set. Version 2 uses a list instead.
    pub(super) fn set(&mut self, length: usize) {
        self.line(format_args!("{}{length}", if self.is_v3 { '~' } else { '*' }));
    }

    /// Begins a map. Version 2 uses a list of keys and values instead.
    pub(super) fn map(&mut self, length: usize) {
        if self.is_v3 {
            self.line(format_args!("%{length}"));
        } else {
            self.list(2 * length);
        }
    }

    /// Writes an entry of a map whose value is a string.
    pub(super) fn text_field(&mut self, name: &str, value: &str) {
        self.bulk(name.as_bytes());
        self.bulk(value.as_bytes());
    }

    /// Writes an entry of a map whose value is a number.
    pub(super) fn number_field(&mut self, name: &str, value: i64) {
        self.bulk(name.as_bytes());
        self.number(value);
    }

    /// Writes null in place of a list. EXEC answers so if a watched key has changed.
    pub(super) fn null_list(&mut self) {
        self.line(if self.is_v3 { "_" } else { "*-1" });
    }
}
