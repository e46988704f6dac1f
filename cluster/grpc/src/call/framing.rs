//! How gRPC puts messages into the bodies of HTTP/2 requests and responses.
//!
//! ```text
//!   a message:   compressed? (1 byte)   length (4 bytes, big-endian)   protobuf
//!   an answer:   headers   messages   trailers with the status
//! ```
//! A request is charged to the memory budget as soon as its length is known, and an answer is sent
//! in pieces, so that the server can tell a slow client from one that has stopped reading.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::body::{Body as _, Bytes, Frame, Incoming};
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{self, HeaderMap, HeaderValue};

use super::CALL_BYTES;
use crate::progress::Progress;
use crate::{Share, no_room, size, unsupported};

/// The bytes before each message.
pub(super) const PREFIX_BYTES: usize = 5;

/// HTTP/2 gets an answer in pieces of this many bytes, so that a slow reader shows progress.
const PIECE_BYTES: usize = 64 << 10;

/// Reads the first message of a call, with its prefix. Its length is checked, and charged to
/// `share`, before the rest is read.
pub(super) async fn read_message(
    body: &mut Incoming,
    max_bytes: usize,
    share: &Share,
) -> Result<Vec<u8>, Status> {
    let mut bytes = Vec::new();
    let length = loop {
        bytes.extend_from_slice(&next_data(body).await?);
        if let Some(prefix) = bytes.first_chunk() {
            break PREFIX_BYTES + message_length(*prefix, max_bytes)?;
        }
    };

    if !share.grow_to(CALL_BYTES + length) {
        return Err(no_room());
    }
    bytes.reserve_exact(length.saturating_sub(bytes.len()));
    while bytes.len() < length {
        bytes.extend_from_slice(&next_data(body).await?);
    }
    bytes.truncate(length);
    Ok(bytes)
}

/// The next bytes of a request that must not end yet.
async fn next_data(body: &mut Incoming) -> Result<Bytes, Status> {
    let frame = poll_fn(|task| Pin::new(&mut *body).poll_frame(task)).await;
    let data = frame.and_then(Result::ok).and_then(|frame| frame.into_data().ok());
    data.ok_or_else(|| Status::invalid_argument("kvd: the request is incomplete"))
}

/// Checks the prefix of a message, and returns the number of bytes that follow it.
fn message_length(prefix: [u8; PREFIX_BYTES], max_bytes: usize) -> Result<usize, Status> {
    let [is_compressed, length @ ..] = prefix;
    if is_compressed != 0 {
        return Err(unsupported("compressed requests"));
    }
    let length = u32::from_be_bytes(length) as usize;
    if length > max_bytes {
        return Err(size::too_long(max_bytes));
    }
    Ok(length)
}

/// Encodes the length prefix, followed by the message.
pub(super) fn encode_message(message: &impl Message) -> Vec<u8> {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.push(0); // not compressed
    bytes.extend_from_slice(&(length as u32).to_be_bytes());
    // Encoding into a Vec cannot fail.
    let _ = message.encode(&mut bytes);
    bytes
}

/// The message and the trailers of an answer.
struct AnswerBody {
    message: Bytes,
    trailers: Option<HeaderMap>,
    progress: Arc<Progress>,
}

impl hyper::body::Body for AnswerBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let AnswerBody { message, trailers, progress } = self.get_mut();
        if message.is_empty() {
            return Poll::Ready(trailers.take().map(Frame::trailers).map(Ok));
        }
        progress.note_piece_taken();
        let piece = message.split_to(message.len().min(PIECE_BYTES));
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }
}

/// The HTTP response that carries one encoded message.
pub(super) fn respond(
    message: Bytes,
    trailers: HeaderMap,
    progress: &Arc<Progress>,
) -> http::Response<Body> {
    let body = AnswerBody { message, trailers: Some(trailers), progress: Arc::clone(progress) };
    let mut response = http::Response::new(Body::new(body));
    let kind = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(http::header::CONTENT_TYPE, kind);
    response
}
