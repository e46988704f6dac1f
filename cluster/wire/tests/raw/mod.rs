//! The protocol's bytes, encoded by hand, so that tests can send what no endpoint would.
//!
//! This shares no encoding code with the crate, and so also notices a change of the format. All
//! numbers are little-endian.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};

/// The kind of a connection's first frame, which says who is calling whom.
const HELLO: u8 = 1;

/// The kind of a frame that carries a call.
pub const REQUEST: u8 = 4;

/// Connects, and sends the protocol's magic number followed by `frames`.
pub fn connect(address: SocketAddr, frames: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(&wire::MAGIC).unwrap();
    stream.write_all(frames).unwrap();
    stream
}

/// Encodes a frame: length, kind, call id, checksum and body.
pub fn frame(kind: u8, call: u64, body: &[u8]) -> Vec<u8> {
    let mut frame = (body.len() as u32).to_le_bytes().to_vec();
    frame.push(kind);
    frame.extend_from_slice(&call.to_le_bytes());

    let mut checksum = crc32fast::Hasher::new();
    checksum.update(&frame);
    checksum.update(body);
    frame.extend_from_slice(&checksum.finalize().to_le_bytes());
    frame.extend_from_slice(body);
    frame
}

/// Encodes a hello frame without flags.
pub fn hello_frame(version: u16, from: u32, to: u32, cluster: &str) -> Vec<u8> {
    const NO_FLAGS: u64 = 0; // A hello has its flags in place of the call id.

    let mut body = version.to_le_bytes().to_vec();
    body.extend_from_slice(&from.to_le_bytes());
    body.extend_from_slice(&to.to_le_bytes());
    body.extend_from_slice(cluster.as_bytes());
    frame(HELLO, NO_FLAGS, &body)
}

/// The body of a request for `M`: the arguments, the two names, and their lengths.
pub fn request_body<M: labrpc::Method>(args: &[u8]) -> Vec<u8> {
    let lengths = [M::SERVICE.len() as u8, M::METHOD.len() as u8];
    [args, M::SERVICE.as_bytes(), M::METHOD.as_bytes(), &lengths].concat()
}
