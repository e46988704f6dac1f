//! The two threads of an open connection: one reads, the other one writes.
//!
//! Incoming and outgoing connections run the same two loops. [`run_writer`] sends what the
//! [`Outbox`] holds, and [`run_reader`] puts chunks together into messages. The reader never
//! writes: it leaves its acknowledgements in the outbox. Closing the outbox ends both loops.

use std::io::{self, Write};
use std::net::Shutdown;
use std::time::Duration;

use labrt::net;

use crate::frame::{self, Frame, FrameError, FrameReader, Kind, NO_CALL};
use crate::outbox::{Message, Next, Outbox};
use crate::reassembly::IncompleteMessages;
use crate::stream::Stream;

/// A side that has had nothing to send for this long sends a ping.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(1);

/// A connection is closed if receiving a frame, completing a write or getting a chunk acknowledged
/// takes longer than this.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval at which a read returns to check the time.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// The writer frees a buffer that has grown beyond this many bytes.
const MAX_KEPT_BUFFER: usize = 16 * frame::CHUNK_BYTES;

/// Why a connection has ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("the peer has exceeded the limit on {0}")]
    LimitExceeded(&'static str),
    #[error("unexpected frame of kind {0:?}")]
    Unexpected(Kind),
    /// An introduction that was repeated on the open connection has been refused.
    #[error("{0}")]
    Refused(String),
    #[error("the peer has stopped acknowledging data")]
    Stuck,
    /// Another thread of this process has closed the outbox.
    #[error("closed")]
    Closed,
}

impl CloseReason {
    /// The error of whichever of a connection's two threads failed first. The other thread usually
    /// sees only `Closed`; if both have a real error, that of this thread is reported.
    pub(crate) fn first_of(
        this_thread: Result<(), CloseReason>,
        other_thread: Result<(), CloseReason>,
    ) -> CloseReason {
        match (this_thread, other_thread) {
            (Err(CloseReason::Closed) | Ok(()), Err(reason)) => reason,
            (Err(reason), _) => reason,
            (Ok(()), Ok(())) => CloseReason::Closed,
        }
    }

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

/// Sets the socket options of a new connection, so that no read or write blocks for ever.
pub(crate) fn prepare(stream: &net::Stream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    stream.set_write_timeout(Some(IDLE_TIMEOUT))
}

/// Waits for a frame on a connection that has no writing thread yet, for at most [`IDLE_TIMEOUT`].
///
/// If the other machine has rebooted, it answers a ping with a reset. Without pings, the caller
/// would wait for the full timeout, and the new process would hear from nobody meanwhile.
pub(crate) fn read_frame_with_pings(
    stream: &mut Stream,
    reader: &mut FrameReader<Stream>,
) -> Result<Frame, FrameError> {
    let began = labrt::now();
    let ping = frame::encode(Kind::Ping, NO_CALL, &[]);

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

/// Sends the messages in the outbox until the connection ends. `on_sent` gets the ids of the calls
/// whose messages have been sent completely.
pub(crate) fn run_writer(
    stream: &mut Stream,
    outbox: &Outbox,
    on_sent: impl Fn(&[u64]),
) -> Result<(), CloseReason> {
    let mut buffer = Vec::new();
    loop {
        match outbox.next(&mut buffer, PING_INTERVAL) {
            Next::Send(ids) => {
                stream.write_all(&buffer)?;
                on_sent(&ids);
            }
            Next::Idle => {
                frame::write(&mut buffer, Kind::Ping, NO_CALL, &[]);
                stream.write_all(&buffer)?;
            }
            Next::Closed => return Err(CloseReason::Closed),
        }

        if outbox.is_stuck(IDLE_TIMEOUT) {
            return Err(CloseReason::Stuck);
        }
        // A single large message must not occupy its memory forever.
        if buffer.capacity() > MAX_KEPT_BUFFER {
            buffer = Vec::new();
        }
    }
}

/// Reads messages until the connection ends, and passes each to `on_message`. Before that,
/// `on_chunk` gets the call id of each chunk but the last.
pub(crate) fn run_reader(
    reader: &mut FrameReader<Stream>,
    outbox: &Outbox,
    message_limit: usize,
    on_chunk: impl Fn(u64),
    mut on_message: impl FnMut(Message) -> Result<(), CloseReason>,
) -> Result<(), CloseReason> {
    let mut incomplete = IncompleteMessages::new(message_limit);
    loop {
        let frame = reader.next()?;
        match frame.kind {
            Kind::Ping => {}
            Kind::Ack => {
                let bytes = frame.body.first_chunk().ok_or(CloseReason::Unexpected(Kind::Ack))?;
                outbox.on_acknowledged(u32::from_le_bytes(*bytes) as usize);
            }
            _ => {
                let call = frame.call;
                match incomplete.add(frame, outbox)? {
                    Some(message) => on_message(message)?,
                    None => on_chunk(call),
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
    let _ = stream.shutdown(Shutdown::Both); // It may be closed already.
}
