//! Writes answers in versions 2 and 3 of Redis' protocol, RESP.
//!
//! The first byte of a line gives its type, such as `+` for a status, `-` for an error and `:` for
//! a number. A list, set or map is only a line with its length, so the caller writes the elements.

use std::fmt::Display;
use std::io::Write as _;

use grpc::Share;

use super::batch::Refusal;
use crate::front::answer::Output;
use crate::router::Failure;
use crate::store::Reply;

/// An answer, or a part of it.
#[derive(Default)]
pub(super) struct Writer {
    pub(super) bytes: Vec<u8>,
    /// Whether to use version 3, which has its own encodings for maps and for a missing value.
    pub(super) is_v3: bool,
}

/// An answer that closes the connection because the command exceeds the memory budget. That ends a
/// WATCH or a MULTI, so in a transaction it must not invite a retry of this one command.
pub(in crate::front) fn out_of_memory(is_in_transaction: bool) -> Output {
    let mut output = Writer::default();
    let problem = grpc::no_room();
    if is_in_transaction {
        output.line(format_args!("-EXECABORT {} from WATCH or MULTI on", problem.message()));
    } else {
        output.line(format_args!("-TRYAGAIN {}", problem.message()));
    }
    output.into_last()
}

impl Writer {
    /// Returns the answer, marked so that the connection is closed after it.
    pub(super) fn into_last(self) -> Output {
        Output { bytes: self.bytes, close: true, used: 0 }
    }

    /// A line with its type, such as `+OK`.
    pub(super) fn line(&mut self, line: impl Display) {
        let _ = write!(self.bytes, "{line}\r\n"); // a Vec takes everything
    }

    pub(super) fn error(&mut self, text: &str) {
        self.line(format_args!("-ERR {text}"));
    }

    /// Writes the error for a failed transaction. Its first word tells clients whether to retry.
    pub(super) fn failure(&mut self, problem: &Failure) {
        let kind = match problem {
            Failure::Rejected(_) | Failure::NotYet(_) => "ERR",
            Failure::Unavailable => "TRYAGAIN",
            Failure::Unknown => "UNKNOWN",
        };
        self.line(format_args!("-{kind} {problem}"));
    }

    /// Writes the error for a command that has had no effect. An overload is not CLUSTERDOWN, which
    /// makes a cluster client ask for the slots again, and so would only add to the load.
    pub(super) fn refusal(&mut self, refusal: Refusal) {
        match refusal {
            Refusal::NoLeader => self.line(format_args!("-CLUSTERDOWN {}", Failure::Unavailable)),
            Refusal::Overloaded => {
                self.line("-TRYAGAIN kvd is overloaded: nothing happened, try again");
            }
        }
    }

    /// Refuses an EXEC, which ends its watches. Some libraries answer a refusal by sending MULTI
    /// and EXEC again, which would then be unconditional. So if keys were watched, this gives the
    /// answer for a changed key, after which clients begin again with WATCH.
    pub(super) fn refusal_of_exec(&mut self, refusal: Refusal, has_watches: bool) {
        if has_watches { self.null_list() } else { self.refusal(refusal) }
    }

    /// Reserves memory for the values of a reply. Returns `false` if the budget is exhausted. That
    /// can happen only after a write, because a read has already grown the share.
    pub(super) fn reserve_memory(&mut self, reply: &Reply, share: &Share) -> bool {
        let weight = reply.weight();
        // The values exist twice: in the reply, and in this buffer.
        let has_grown = share.grow_to(2 * weight);
        if has_grown {
            self.bytes.reserve(weight);
        }
        has_grown
    }

    pub(super) fn out_of_memory_after_write(&mut self) {
        self.line("-UNKNOWN the command was executed, but there is no memory for its answer");
    }

    pub(super) fn number(&mut self, number: i64) {
        self.line(format_args!(":{number}"));
    }

    /// Writes a bulk string, which may contain any bytes.
    pub(super) fn bulk(&mut self, bytes: &[u8]) {
        self.line(format_args!("${}", bytes.len()));
        self.bytes.extend_from_slice(bytes);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Writes a bulk string, or null.
    pub(super) fn value(&mut self, value: Option<&[u8]>) {
        match value {
            Some(value) => self.bulk(value),
            None => self.line(if self.is_v3 { "_" } else { "$-1" }),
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

    /// Writes human-readable text. Version 3 has a type for it, and version 2 uses a plain value.
    pub(super) fn text(&mut self, text: &str) {
        if self.is_v3 {
            self.line(format_args!("={}\r\ntxt:{text}", "txt:".len() + text.len()));
        } else {
            self.bulk(text.as_bytes());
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

    /// Begins a map. Version 2 uses a list of keys and values instead.
    pub(super) fn map(&mut self, length: usize) {
        if self.is_v3 {
            self.line(format_args!("%{length}"));
        } else {
            self.list(2 * length);
        }
    }

    /// The answer to a transaction whose watched keys have changed.
    pub(super) fn null_list(&mut self) {
        self.line(if self.is_v3 { "_" } else { "*-1" });
    }
}
