//! Lets tests spell out conversations in Redis' protocol (RESP), independently of kvd's own codec.
//!
//! The first byte of a value gives its type. The simple ones are written as literals: `+OK` is a
//! status, `-ERR …` an error, and `:1` a number. The functions here build those that have a length.
//! Commands and values are written without their final CRLF, which [`pipeline`] adds.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

/// A missing string, in version 2 of the protocol.
pub const NIL: &str = "$-1";

/// A string with a length, which Redis calls a bulk string.
pub fn bulk(text: &str) -> String {
    format!("${}\r\n{text}", text.len())
}

/// A list of values that are already encoded.
pub fn list(elements: &[&str]) -> String {
    let header = format!("*{}", elements.len());
    [&[header.as_str()], elements].concat().join("\r\n")
}

/// Sends one command, and checks its answer.
#[track_caller]
pub fn exchange(stream: &mut TcpStream, command: &str, answer: &str) {
    pipeline(stream, &[(command, answer)]);
}

/// Takes pairs of a command and its answer. Sends all commands at once, then checks the answers.
#[track_caller]
pub fn pipeline(stream: &mut TcpStream, steps: &[(&str, &str)]) {
    let mut commands = String::new();
    let mut answers = String::new();
    for &(command, answer) in steps {
        commands.extend([command, "\r\n"]);
        answers.extend([answer, "\r\n"]);
    }
    exchange_raw(stream, &commands, &answers);
}

/// Sends `request` as it is, and checks that the answer begins with `expected`. Any further bytes
/// stay in the stream.
#[track_caller]
pub fn exchange_raw(stream: &mut TcpStream, request: &str, expected: &str) {
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = vec![0; expected.len()];
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(String::from_utf8_lossy(&answer), expected, "{request:?}");
}
