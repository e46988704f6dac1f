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
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{self, HeaderMap, HeaderValue};

use super::CALL_BYTES;
use crate::payload::PIECE_BYTES;
use crate::progress::{OpenCall, Progress};
use crate::protobuf::Protobuf;
use crate::{Payload, Share, no_room, size, unsupported};

/// The bytes before each message.
const PREFIX_BYTES: usize = 5;

/// Reads the first message of a call, without its prefix. Its length is checked, and charged to
/// `share`, before the rest is read.
pub(super) async fn read_message(
    body: &mut Incoming,
    max_bytes: usize,
    share: &Share,
) -> Result<Bytes, Status> {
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
    Ok(Bytes::from(bytes).slice(PREFIX_BYTES..length))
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
pub(super) fn encode_message(message: impl Protobuf) -> Payload {
    let length = message.encoded_len();
    let mut prefix = Vec::with_capacity(PREFIX_BYTES + length.min(PIECE_BYTES));
    prefix.push(0); // not compressed
    prefix.extend_from_slice(&(length as u32).to_be_bytes());

    let mut payload = Payload::from(prefix);
    message.write_protobuf(&mut payload);
    payload.tail().shrink_to_fit(); // the budget would be charged for the spare capacity too
    payload
}

/// While this exists, a call keeps its memory and counts as open.
pub(super) struct UnsentAnswer {
    _share: Share,
    _call: OpenCall,
}

impl UnsentAnswer {
    pub(super) fn new(share: Share, call: OpenCall) -> UnsentAnswer {
        UnsentAnswer { _share: share, _call: call.answered() }
    }
}

/// Some bytes of an answer. HTTP/2 drops this value after it has sent them.
struct Piece {
    bytes: Bytes,
    _unsent: Arc<UnsentAnswer>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The message and the trailers of an answer.
struct AnswerBody {
    message: Payload,
    trailers: Option<HeaderMap>,
    /// Shared with the pieces, so that it lasts until the last of them has been sent.
    unsent: Arc<UnsentAnswer>,
    progress: Arc<Progress>,
}

impl hyper::body::Body for AnswerBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let AnswerBody { message, trailers, unsent, progress } = self.get_mut();
        if message.is_empty() {
            return Poll::Ready(trailers.take().map(Frame::trailers).map(Ok));
        }
        progress.note_piece_taken();
        let piece = Piece { bytes: message.take_slice(PIECE_BYTES), _unsent: Arc::clone(unsent) };
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(piece)))))
    }
}

/// The HTTP response that carries one encoded message.
pub(super) fn respond(
    message: Payload,
    trailers: HeaderMap,
    unsent: UnsentAnswer,
    progress: &Arc<Progress>,
) -> http::Response<Body> {
    let body = AnswerBody {
        message,
        trailers: Some(trailers),
        unsent: Arc::new(unsent),
        progress: Arc::clone(progress),
    };
    let mut response = http::Response::new(Body::new(body));
    let kind = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(http::header::CONTENT_TYPE, kind);
    response
}
