//! Just enough of HTTP/2 for calls that no library would make. Unless the client opens its
//! windows, it receives at most 64 KiB of messages.
//!
//! Each gRPC call is a *stream* of frames within the connection:
//!
//! ```text
//!   request:  HEADERS (the method), DATA (a length prefix, and a protobuf message)
//!   success:  HEADERS, DATA …, HEADERS (the status)
//!   error:    HEADERS (the status)
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::net::TcpStream;

// The types of frames (RFC 9113, section 6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;

// The flags of frames.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Frames for this stream concern the whole connection.
const CONNECTION_STREAM: u32 = 0;

/// A window that is larger than any answer in these tests.
pub const WIDE_WINDOW: u32 = 1 << 30;

// The tags of protobuf fields in etcd's Put and Range requests.
pub const KEY_TAG: u8 = 1;
pub const VALUE_TAG: u8 = 2;

/// The header of a received frame.
struct Frame {
    kind: u8,
    ends_stream: bool,
    stream: u32,
    content: Vec<u8>,
}

/// What the first frame of an answer announces.
#[derive(PartialEq, Eq, Debug)]
pub enum Answer {
    Message,
    Error,
}

// ---- Encoding calls ----

/// Encodes a protobuf field of less than 16 KiB.
pub fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    const LENGTH_DELIMITED: u8 = 2;
    const VARINT_CONTINUES: u8 = 0x80;

    // The length is always a varint of two bytes, with seven bits in each.
    let low_bits = content.len() as u8 | VARINT_CONTINUES;
    let high_bits = (content.len() >> 7) as u8;
    let header = [tag << 3 | LENGTH_DELIMITED, low_bits, high_bits];
    [&header, content].concat()
}

/// The streams of a client's first calls, which have the odd ids.
fn stream_ids(calls: u32) -> impl Iterator<Item = u32> {
    (1..2 * calls).step_by(2)
}

/// Encodes a frame. Its length field has three bytes.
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
    bytes.extend(frame(SETTINGS, 0, CONNECTION_STREAM, &[]));
    bytes.extend(stream_ids(count).flat_map(|stream| call(method, message, stream)));
    bytes
}

/// Adds gRPC's prefix to a message: a zero for "not compressed", and the length.
pub fn with_prefix(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

/// One call, with a message that has its length prefix.
pub fn call(method: &str, message: &[u8], stream: u32) -> Vec<u8> {
    let headers = frame(HEADERS, END_HEADERS, stream, &encode_headers(method));
    [headers, frame(DATA, END_STREAM, stream, message)].concat()
}

/// The first bytes of a connection that makes one call with an empty message, and maybe a token.
pub fn call_with_token(method: &str, token: Option<&str>) -> Vec<u8> {
    let mut headers = encode_headers(method);
    if let Some(token) = token {
        headers.extend(encode_header("token", token));
    }

    let mut bytes = calls(method, &[], 0);
    bytes.extend(frame(HEADERS, END_HEADERS, 1, &headers));
    bytes.extend(frame(DATA, END_STREAM, 1, &with_prefix(&[])));
    bytes
}

/// The headers that select a method of etcd's API, without any compression.
fn encode_headers(method: &str) -> Vec<u8> {
    let mut head = Vec::new();
    let path = format!("/etcdserverpb.{method}");
    for (name, value) in [(":method", "POST"), (":scheme", "http"), (":path", &path)] {
        head.extend(encode_header(name, value));
    }
    head
}

/// In HPACK, a zero introduces a literal name and value, each preceded by its length.
fn encode_header(name: &str, value: &str) -> Vec<u8> {
    [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
}

/// Lets the server send so many more bytes on the connection, and for each of the first calls.
pub fn open_windows(bytes: u32, calls: u32) -> Vec<u8> {
    let streams = [CONNECTION_STREAM].into_iter().chain(stream_ids(calls));
    streams.flat_map(|stream| frame(WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes())).collect()
}

// ---- Reading answers ----

/// The frames that arrive until the connection closes.
fn frames(mut connection: impl Read) -> impl Iterator<Item = Frame> {
    std::iter::from_fn(move || {
        let mut head = [0; 9];
        connection.read_exact(&mut head).ok()?;
        let [high, middle, low, kind, flags, stream @ ..] = head;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let mut content = vec![0; length];
        connection.read_exact(&mut content).ok()?;
        let ends_stream = flags & END_STREAM != 0;
        Some(Frame { kind, ends_stream, stream: u32::from_be_bytes(stream), content })
    })
}

/// Reads until `count` answers have begun, or until the connection closes.
pub fn read_answers(connection: TcpStream, count: usize) -> Vec<Answer> {
    let mut seen = BTreeSet::new();
    let mut frames = frames(connection);
    let mut answers = Vec::new();
    while answers.len() < count
        && let Some(frame) = frames.next()
    {
        // An error consists of a single frame of headers, which also ends the stream.
        if frame.kind == HEADERS && seen.insert(frame.stream) {
            answers.push(if frame.ends_stream { Answer::Error } else { Answer::Message });
        }
    }
    answers
}

/// Reads until `count` answers have ended. Returns the sizes of their messages, 0 for an error.
pub fn read_sizes(connection: impl Read, count: usize) -> Vec<usize> {
    let mut frames = frames(connection);
    let mut bytes_by_stream = BTreeMap::new();
    let mut ended = Vec::new();
    while ended.len() < count {
        let frame = frames.next().expect("the connection stays open");
        match frame.kind {
            DATA => *bytes_by_stream.entry(frame.stream).or_default() += frame.content.len(),
            HEADERS if frame.ends_stream => {
                ended.push(bytes_by_stream.remove(&frame.stream).unwrap_or(0))
            }
            _ => {}
        }
    }
    ended
}

/// Reads the answer to a connection's first call, and returns its status code.
pub fn read_code(connection: impl Read) -> grpc::Code {
    // In HPACK's Huffman code: the name `grpc-status`, and the values that the tests meet.
    const NAME: &[u8] = &[0x9a, 0xca, 0xc8, 0xb2, 0x12, 0x34, 0xda, 0x8f];
    const CODES: [(u8, grpc::Code); 4] = [
        (0x07, grpc::Code::Ok),
        (0x67, grpc::Code::InvalidArgument),
        (0x6f, grpc::Code::NotFound),
        (0x77, grpc::Code::PermissionDenied),
    ];

    let last = frames(connection).find(|frame| frame.kind == HEADERS && frame.ends_stream);
    let headers = last.expect("the connection stays open").content;
    let position = headers.windows(NAME.len()).position(|name| name == NAME).expect("a status");
    // The length of the value comes between the name and the value.
    let value = headers[position + NAME.len() + 1];
    CODES.iter().find(|(known, _)| *known == value).map_or(grpc::Code::Unknown, |(_, code)| *code)
}
