//! Divides the byte stream of a connection into *frames*, each with a length and a checksum.
//!
//! ```text
//!   0        4      5         13       17
//!   │ length │ kind │ call id │ CRC-32 │ body, `length` bytes
//! ```
//! Numbers are little-endian. The checksum covers everything else in the frame. A message whose
//! body is longer than [`CHUNK_BYTES`] is sent in several frames with the same call id; all but the
//! last have the flag [`MORE`]. Other frames may come between them.

use std::io::{self, ErrorKind, Read};
use std::time::Duration;

use crate::stream::is_transient;

/// Bytes before the body.
pub(crate) const HEADER_BYTES: usize = 17;

// The offsets of the header's fields after the length.
const KIND_OFFSET: usize = 4;
const CALL_OFFSET: usize = 5;
const CHECKSUM_OFFSET: usize = 13;

/// The longest body of a frame: 64 KiB.
pub(crate) const CHUNK_BYTES: usize = labrpc::transport::Request::CHUNK_BYTES;

const MAX_FRAME_BYTES: usize = HEADER_BYTES + CHUNK_BYTES;

/// The call id of a frame that concerns the connection as a whole, such as a ping.
pub(crate) const NO_CALL: u64 = 0;

/// Flag in the kind of a frame: the message continues in a later frame.
const MORE: u8 = 0x80;

/// What a frame means. The numbers are part of the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// The first frame of the side that connects. It identifies the sender.
    Hello = 1,
    /// The first frame of the other side, if it accepts the hello.
    Welcome = 2,
    /// The first frame of the other side, if it rejects the hello. The body is the reason, as text.
    Refused = 3,
    /// A call: arguments, then the names of service and method.
    Request = 4,
    Reply = 5,
    /// The call failed because of a mistake by the caller. The body is the error, as text.
    Failed = 6,
    /// The server has dropped the call without replying.
    NoReply = 7,
    /// The receiver has processed this many bytes of chunks (u32).
    Ack = 8,
    /// The sender is alive.
    Ping = 9,
    /// A reply with [`labrpc::Refusal::NotLeader`].
    NotLeader = 10,
    /// The same with [`labrpc::Refusal::Busy`].
    Busy = 11,
}

impl Kind {
    fn from_byte(byte: u8) -> Option<Kind> {
        use Kind::{
            Ack, Busy, Failed, Hello, NoReply, NotLeader, Ping, Refused, Reply, Request, Welcome,
        };
        [Hello, Welcome, Refused, Request, Reply, Failed, NoReply, Ack, Ping, NotLeader, Busy]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }

    /// Whether a body of this kind may be sent in chunks.
    fn may_continue(self) -> bool {
        matches!(self, Kind::Request | Kind::Reply | Kind::Failed | Kind::NotLeader | Kind::Busy)
    }
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Frame {
    pub(crate) kind: Kind,
    /// Whether the message continues in a later frame.
    pub(crate) more: bool,
    pub(crate) call: u64,
    pub(crate) body: Vec<u8>,
}

/// The reason why a connection cannot be read any further. The connection is then closed, because
/// after a damaged frame the start of the next one is unknown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("received a frame of {0} bytes, but at most {CHUNK_BYTES} are allowed")]
    TooLong(u32),
    #[error("received a frame of the unknown kind {0}")]
    UnknownKind(u8),
    #[error("checksum mismatch in a received frame")]
    Checksum,
    #[error("nothing was received for {0:?}")]
    Silent(Duration),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The checksum of a frame, given the part of the header that precedes it.
fn checksum(header: &[u8], body: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(header);
    hasher.update(body);
    hasher.finalize().to_le_bytes()
}

/// The bytes of a message that consists of one frame.
pub(crate) fn encode(kind: Kind, call: u64, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut bytes, kind, call, body);
    bytes
}

/// Appends the only or last frame of a message to `buffer`.
pub(crate) fn write(buffer: &mut Vec<u8>, kind: Kind, call: u64, body: &[u8]) {
    write_chunk(buffer, kind, false, call, body);
}

/// Appends a frame to `buffer`. If `more` is set, the message continues in a later frame.
pub(crate) fn write_chunk(buffer: &mut Vec<u8>, kind: Kind, more: bool, call: u64, body: &[u8]) {
    debug_assert!(body.len() <= CHUNK_BYTES);
    let start = buffer.len();
    buffer.extend_from_slice(&(body.len() as u32).to_le_bytes());
    buffer.push(kind as u8 | if more { MORE } else { 0 });
    buffer.extend_from_slice(&call.to_le_bytes());
    buffer.extend_from_slice(&checksum(&buffer[start..], body));
    buffer.extend_from_slice(body);
}

/// Decodes the frame with which `received` begins. Returns `None` if it is still incomplete.
fn decode(received: &[u8]) -> Result<Option<Frame>, FrameError> {
    let Some((header, rest)) = received.split_first_chunk() else { return Ok(None) };

    // Check the header before waiting for the body, because a damaged length could be huge.
    let Header { body_length, kind, more, call } = Header::decode(header)?;
    let Some(body) = rest.get(..body_length) else { return Ok(None) };

    let (fields, stored_checksum) = header.split_at(CHECKSUM_OFFSET);
    if stored_checksum != checksum(fields, body) {
        return Err(FrameError::Checksum);
    }
    Ok(Some(Frame { kind, more, call, body: body.to_vec() }))
}

/// The fields of a header that is plausible, although its checksum has not been verified yet.
struct Header {
    body_length: usize,
    kind: Kind,
    more: bool,
    call: u64,
}

impl Header {
    fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Header, FrameError> {
        let length = u32::from_le_bytes(bytes[..KIND_OFFSET].try_into().expect("four bytes"));
        if length as usize > CHUNK_BYTES {
            return Err(FrameError::TooLong(length));
        }

        let kind_byte = bytes[KIND_OFFSET];
        let kind = Kind::from_byte(kind_byte & !MORE).ok_or(FrameError::UnknownKind(kind_byte))?;
        let more = kind_byte & MORE != 0;
        if more && !kind.may_continue() {
            return Err(FrameError::UnknownKind(kind_byte));
        }

        let call = bytes[CALL_OFFSET..CHECKSUM_OFFSET].try_into().expect("eight bytes");
        Ok(Header { body_length: length as usize, kind, more, call: u64::from_le_bytes(call) })
    }
}

/// Reads frames from a connection. The socket needs a short read timeout, because the reader can
/// check its own `timeout` only between two reads.
pub(crate) struct FrameReader<R> {
    from: R,
    buffer: Vec<u8>,
    /// `buffer[start..end]` has been received but not parsed yet.
    start: usize,
    end: usize,
    /// The maximum time between two complete frames.
    timeout: Duration,
}

impl<R: Read> FrameReader<R> {
    pub(crate) fn new(from: R, timeout: Duration) -> FrameReader<R> {
        // The buffer has room for the longest frame and the beginning of the next one.
        FrameReader { from, buffer: vec![0; 2 * MAX_FRAME_BYTES], start: 0, end: 0, timeout }
    }

    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// Waits for the next complete frame. The timeout applies to the whole frame, so a peer cannot
    /// extend it by sending bytes slowly.
    pub(crate) fn next(&mut self) -> Result<Frame, FrameError> {
        self.wait_for(FrameReader::take_frame)
    }

    /// Receives bytes until `find` returns something.
    fn wait_for<T>(
        &mut self,
        find: impl Fn(&mut FrameReader<R>) -> Result<Option<T>, FrameError>,
    ) -> Result<T, FrameError> {
        // The clock is read only if the bytes that have already arrived are not enough.
        let mut began = None;
        loop {
            if let Some(found) = find(self)? {
                return Ok(found);
            }
            if began.get_or_insert_with(labrt::now).elapsed() >= self.timeout {
                return Err(FrameError::Silent(self.timeout));
            }
            self.fill()?;
        }
    }

    /// Returns a frame that has arrived completely.
    fn take_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        let Some(frame) = decode(&self.buffer[self.start..self.end])? else { return Ok(None) };
        self.start += HEADER_BYTES + frame.body.len();
        Ok(Some(frame))
    }

    /// Consumes `prefix`, which precedes the first frame. Returns `false` as soon as other bytes
    /// arrive.
    pub(crate) fn skip_prefix(&mut self, prefix: &[u8]) -> Result<bool, FrameError> {
        self.wait_for(|reader| {
            let received = &reader.buffer[reader.start..reader.end];
            let is_undecided = received.len() < prefix.len() && prefix.starts_with(received);
            if is_undecided {
                return Ok(None);
            }

            let has_prefix = received.starts_with(prefix);
            if has_prefix {
                reader.start += prefix.len();
            }
            Ok(Some(has_prefix))
        })
    }

    /// Reads once, after making room for a whole frame. A read that times out is no error.
    fn fill(&mut self) -> Result<(), FrameError> {
        if self.buffer.len() - self.end < MAX_FRAME_BYTES {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }

        match self.from.read(&mut self.buffer[self.end..]) {
            Ok(0) => return Err(io::Error::from(ErrorKind::UnexpectedEof).into()),
            Ok(bytes) => self.end += bytes,
            Err(error) if is_transient(&error) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use rand::{Rng, RngExt, SeedableRng};
    use rand_xoshiro::Xoshiro256PlusPlus;

    use super::*;

    fn reader(bytes: &[u8]) -> FrameReader<&[u8]> {
        FrameReader::new(bytes, Duration::from_secs(1))
    }

    #[test]
    fn frames_come_back_as_they_were_written() {
        let mut bytes = Vec::new();
        write_chunk(&mut bytes, Kind::Request, true, 7, &vec![3; CHUNK_BYTES]);
        write(&mut bytes, Kind::Ping, 0, &[]);
        write(&mut bytes, Kind::Reply, u64::MAX, b"done");

        let mut reader = reader(&bytes);
        let frame = |kind, more, call, body: &[u8]| Frame { kind, more, call, body: body.to_vec() };
        assert_eq!(reader.next().unwrap(), frame(Kind::Request, true, 7, &vec![3; CHUNK_BYTES]));
        assert_eq!(reader.next().unwrap(), frame(Kind::Ping, false, 0, &[]));
        assert_eq!(reader.next().unwrap(), frame(Kind::Reply, false, u64::MAX, b"done"));
        assert_matches!(reader.next(), Err(FrameError::Io(_)), "the end");
    }

    /// A frame with one flipped bit is never taken for another frame.
    #[test]
    fn every_flipped_bit_is_noticed() {
        let mut bytes = Vec::new();
        write(&mut bytes, Kind::Request, 12, b"some arguments");
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(reader(&damaged).next().is_err(), "bit {bit}");
        }
    }

    #[derive(Clone, Copy)]
    enum Corruption {
        RandomTail,
        FlippedBits,
        AllRandom,
    }

    fn corrupt(valid: &[u8], corruption: Corruption, rng: &mut Xoshiro256PlusPlus) -> Vec<u8> {
        let mut noise = vec![0_u8; rng.random_range(HEADER_BYTES..80)];
        rng.fill_bytes(&mut noise);

        match corruption {
            Corruption::RandomTail => {
                let kept = rng.random_range(0..noise.len().min(valid.len()));
                [&valid[..kept], &noise[kept..]].concat()
            }
            Corruption::FlippedBits => {
                let mut bytes = valid.to_vec();
                for _ in 0..rng.random_range(1..6) {
                    bytes[rng.random_range(0..valid.len())] ^= 1 << rng.random_range(0..8);
                }
                bytes
            }
            Corruption::AllRandom => noise,
        }
    }

    /// None of a million corrupt frames may be accepted as a different frame.
    #[test]
    fn random_bytes_are_no_frames() {
        const CALL: u64 = 12;
        const BODY: &[u8] = &[9; 40];
        let valid = encode(Kind::Request, CALL, BODY);
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);

        let corruptions = [Corruption::RandomTail, Corruption::FlippedBits, Corruption::AllRandom];
        for corruption in corruptions.into_iter().cycle().take(1_000_000) {
            let bytes = corrupt(&valid, corruption, &mut rng);
            if let Ok(Some(frame)) = decode(&bytes) {
                // The corruption happened to leave the valid frame unchanged.
                assert_eq!((frame.call, frame.body.as_slice()), (CALL, BODY), "{bytes:?}");
            }
        }
    }
}
