//! The two threads of an open connection: one reads, the other one writes.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::Shutdown;
use std::time::Duration;

use labrt::net;

use crate::frame::{self, Frame, FrameError, FrameReader, Kind};
use crate::outbox::{Message, Next, Outbox};
use crate::stream::Stream;

/// A side that has had nothing to send for this long sends a ping.
pub(crate) const PING: Duration = Duration::from_secs(1);

/// A connection is closed if receiving a frame, completing a write or getting a chunk acknowledged
/// takes longer than this.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval at which a read returns to check the time.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// The maximum number of partly received messages on one connection.
const MAX_INCOMPLETE: usize = 256;

#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("the peer has exceeded the limit on {0}")]
    TooMuch(&'static str),
    #[error("unexpected frame of kind {0:?}")]
    Unexpected(Kind),
    #[error("{0}")]
    Refused(String),
    #[error("the peer has stopped acknowledging data")]
    Stuck,
    #[error("closed")]
    Closed,
}

impl CloseReason {
    /// Whether one side has simply closed the connection.
    pub(crate) fn is_ordinary(&self) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        match self {
            CloseReason::Frame(FrameError::Io(error)) => {
                matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
            }
            other => matches!(other, CloseReason::Closed),
        }
    }
}

impl From<io::Error> for CloseReason {
    fn from(error: io::Error) -> CloseReason {
        CloseReason::Frame(error.into())
    }
}

pub(crate) fn prepare(stream: &net::Stream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    stream.set_write_timeout(Some(IDLE_TIMEOUT))
}

/// Waits for a frame on a connection that has no writing thread yet, for at most [`IDLE_TIMEOUT`].
///
/// If the other machine has rebooted, it answers a ping with a reset. Without pings, the caller
/// would wait for the full timeout, and the new process would hear from nobody meanwhile.
pub(crate) fn next_with_pings(
    stream: &mut Stream,
    reader: &mut FrameReader<Stream>,
) -> Result<Frame, FrameError> {
    let (began, mut ping) = (labrt::now(), Vec::new());
    frame::write(&mut ping, Kind::Ping, false, 0, &[]);
    reader.set_timeout(READ_TIMEOUT);
    loop {
        match reader.next() {
            Err(FrameError::Silent(_)) if began.elapsed() < IDLE_TIMEOUT => {
                stream.write_all(&ping)?
            }
            Err(FrameError::Silent(_)) => return Err(FrameError::Silent(IDLE_TIMEOUT)),
            other => return other,
        }
    }
}

/// Sends the messages in the outbox until the connection ends. `sent` gets the ids of the calls
/// whose messages have been sent completely.
pub(crate) fn write_all(
    stream: &mut Stream,
    outbox: &Outbox,
    sent: impl Fn(&[u64]),
) -> Result<(), CloseReason> {
    let mut buffer = Vec::new();
    loop {
        match outbox.next(&mut buffer, PING) {
            Next::Send(ids) => {
                stream.write_all(&buffer)?;
                sent(&ids);
            }
            Next::Idle => {
                frame::write(&mut buffer, Kind::Ping, false, 0, &[]);
                stream.write_all(&buffer)?;
            }
            Next::Closed => return Err(CloseReason::Closed),
        }
        if outbox.is_stuck(IDLE_TIMEOUT) {
            return Err(CloseReason::Stuck);
        }
        // A single large message must not occupy its memory forever.
        if buffer.capacity() > 16 * frame::CHUNK {
            buffer = Vec::new();
        }
    }
}

/// Reads messages until the connection ends, and passes each to `take`. Before that, `arriving`
/// gets the call id of each chunk but the last.
pub(crate) fn read_all(
    reader: &mut FrameReader<Stream>,
    outbox: &Outbox,
    message_limit: usize,
    arriving: impl Fn(u64),
    mut take: impl FnMut(Message) -> Result<(), CloseReason>,
) -> Result<(), CloseReason> {
    let mut incomplete = Incomplete { messages: BTreeMap::new(), bytes: 0, limit: message_limit };
    loop {
        let frame = reader.next()?;
        match frame.kind {
            Kind::Ping => {}
            Kind::Ack => {
                let bytes = frame.body.first_chunk().ok_or(CloseReason::Unexpected(Kind::Ack))?;
                outbox.acknowledged(u32::from_le_bytes(*bytes) as usize);
            }
            _ => {
                let call = frame.call;
                match incomplete.add(frame, outbox)? {
                    Some(message) => take(message)?,
                    None => arriving(call),
                }
            }
        }
        if outbox.is_closed() {
            return Err(CloseReason::Closed);
        }
    }
}

/// Closes a connection, which wakes both of its threads.
pub(crate) fn close(stream: &net::Stream, outbox: &Outbox) {
    outbox.close();
    let _ = stream.shutdown(Shutdown::Both); // it may be closed already
}

/// Messages whose last chunk has not arrived yet.
struct Incomplete {
    messages: BTreeMap<u64, Vec<u8>>,
    bytes: usize,
    limit: usize,
}

impl Incomplete {
    fn add(&mut self, frame: Frame, outbox: &Outbox) -> Result<Option<Message>, CloseReason> {
        let Frame { kind, more, call, body } = frame;
        let begun = self.messages.remove(&call);
        if !more && begun.is_none() {
            return Ok(Some(Message { kind, call, body }));
        }
        outbox.acknowledge(body.len());
        self.bytes += body.len();
        if self.bytes > self.limit {
            return Err(CloseReason::TooMuch("bytes of incomplete messages"));
        }
        let mut message = begun.unwrap_or_default();
        message.extend_from_slice(&body);
        if more {
            if self.messages.len() >= MAX_INCOMPLETE {
                return Err(CloseReason::TooMuch("incomplete messages"));
            }
            self.messages.insert(call, message);
            return Ok(None);
        }
        self.bytes -= message.len();
        Ok(Some(Message { kind, call, body: message }))
    }
}
