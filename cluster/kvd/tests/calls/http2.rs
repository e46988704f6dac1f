//! Just enough of HTTP/2 for calls that no library would make. The client never opens its window,
//! so it receives at most 64 KiB of messages.

use std::io::Read as _;
use std::net::TcpStream;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Encodes a short protobuf field.
pub fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag << 3 | 2, content.len() as u8], content].concat()
}

fn frame(kind: u8, flags: u8, stream: u32, content: &[u8]) -> Vec<u8> {
    let length = (content.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), content].concat()
}

/// The first bytes of a connection that makes `count` identical calls of a method such as `KV/Put`.
pub fn calls(method: &str, message: &[u8], count: u32) -> Vec<u8> {
    let message = [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
    calls_with_prefix(method, &message, count)
}

/// Like `calls`, for a message that already has its length prefix.
pub fn calls_with_prefix(method: &str, message: &[u8], count: u32) -> Vec<u8> {
    let (mut head, path) = (Vec::new(), format!("/etcdserverpb.{method}"));
    for (name, value) in [(":method", "POST"), (":scheme", "http"), (":path", &path)] {
        head.extend([&[0, name.len() as u8], name.as_bytes()].concat());
        head.extend([&[value.len() as u8], value.as_bytes()].concat());
    }
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend(frame(SETTINGS, 0, 0, &[]));
    for stream in (1..2 * count).step_by(2) {
        bytes.extend(frame(HEADERS, END_HEADERS, stream, &head));
        bytes.extend(frame(DATA, END_STREAM, stream, message));
    }
    bytes
}

/// Reads until `count` answers have begun, or until the connection closes. Returns `true` for each
/// answer with a message, and `false` for each error.
pub fn answers(mut stream: TcpStream, count: usize) -> Vec<bool> {
    let (mut answers, mut seen) = (Vec::new(), Vec::new());
    let mut head = [0; 9];
    while answers.len() < count && stream.read_exact(&mut head).is_ok() {
        let [high, middle, low, kind, flags, id @ ..] = head;
        let length = u32::from_be_bytes([0, high, middle, low]);
        stream.read_exact(&mut vec![0; length as usize]).unwrap();
        if kind == HEADERS && !seen.contains(&id) {
            seen.push(id);
            answers.push(flags & END_STREAM == 0);
        }
    }
    answers
}
