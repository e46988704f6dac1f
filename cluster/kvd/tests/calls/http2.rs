//! Just enough of HTTP/2 for calls that no library would make. Unless the client opens its
//! windows, it receives at most 64 KiB of messages.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::net::TcpStream;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Encodes a protobuf field of less than 16 KiB.
pub fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag << 3 | 2, content.len() as u8 | 128, (content.len() >> 7) as u8], content].concat()
}

fn frame(kind: u8, flags: u8, stream: u32, content: &[u8]) -> Vec<u8> {
    let length = (content.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), content].concat()
}

/// The first bytes of a connection that makes `count` identical calls of a method such as `KV/Put`.
pub fn calls(method: &str, message: &[u8], count: u32) -> Vec<u8> {
    calls_with_prefix(method, &with_prefix(message), count)
}

/// Like `calls`, for a message that already has its length prefix.
pub fn calls_with_prefix(method: &str, message: &[u8], count: u32) -> Vec<u8> {
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend(frame(SETTINGS, 0, 0, &[]));
    bytes.extend((1..2 * count).step_by(2).flat_map(|stream| call(method, message, stream)));
    bytes
}

pub fn with_prefix(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

/// One call, with a message that has its length prefix.
pub fn call(method: &str, message: &[u8], stream: u32) -> Vec<u8> {
    let (mut head, path) = (Vec::new(), format!("/etcdserverpb.{method}"));
    for (name, value) in [(":method", "POST"), (":scheme", "http"), (":path", &path)] {
        head.extend([&[0, name.len() as u8], name.as_bytes()].concat());
        head.extend([&[value.len() as u8], value.as_bytes()].concat());
    }
    [frame(HEADERS, END_HEADERS, stream, &head), frame(DATA, END_STREAM, stream, message)].concat()
}

/// Lets the server send so many more bytes on the connection, and for each of the first calls.
pub fn open_windows(bytes: u32, calls: u32) -> Vec<u8> {
    let streams = [0].into_iter().chain((1..2 * calls).step_by(2));
    streams.flat_map(|stream| frame(WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes())).collect()
}

/// The kind, flags, stream and length of each frame, until the connection closes.
fn frames(mut from: impl Read) -> impl Iterator<Item = (u8, u8, u32, usize)> {
    std::iter::from_fn(move || {
        let mut head = [0; 9];
        from.read_exact(&mut head).ok()?;
        let [high, middle, low, kind, flags, stream @ ..] = head;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        from.read_exact(&mut vec![0; length]).ok()?;
        Some((kind, flags, u32::from_be_bytes(stream), length))
    })
}

/// Reads until `count` answers have begun, or until the connection closes. Returns `true` for each
/// answer with a message, and `false` for each error.
pub fn answers(stream: TcpStream, count: usize) -> Vec<bool> {
    let mut seen = BTreeSet::new();
    let first = frames(stream).filter(|(kind, _, id, _)| *kind == HEADERS && seen.insert(*id));
    first.take(count).map(|(_, flags, ..)| flags & END_STREAM == 0).collect()
}

/// Reads until `count` answers have ended. Returns the sizes of their messages, 0 for an error.
pub fn sizes(stream: impl Read, count: usize) -> Vec<usize> {
    let (mut frames, mut open, mut ended) = (frames(stream), BTreeMap::new(), Vec::new());
    while ended.len() < count {
        match frames.next().expect("the connection stays open") {
            (DATA, _, id, length) => *open.entry(id).or_default() += length,
            (HEADERS, flags, id, _) if flags & END_STREAM != 0 => {
                ended.push(open.remove(&id).unwrap_or(0));
            }
            _ => {}
        }
    }
    ended
}
