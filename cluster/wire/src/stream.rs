//! A TCP connection, with or without TLS, whose two directions belong to two threads. With TLS,
//! they share one session (maintenance/architecture.md). rustls's own stream type cannot be split
//! in this way, so this module moves the encrypted bytes between the socket and the session itself.
//!
//! The session is locked only to encrypt or decrypt in memory, and never while waiting for the
//! socket. Otherwise a reader that waits for data would block the writer.
//!
//! Neither side sends or expects TLS's `close_notify`. It guards against a truncated message, but
//! every frame states its length, and a call without its whole reply fails. So any thread can end a
//! connection by shutting down the socket, even while the writer is blocked within a record.

use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

use labrt::{Mutex, net};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConnection, Connection, ServerConnection};

use crate::tls::{Tls, is_server, server_name};

/// How many encrypted bytes to read at once, which is about one full TLS record.
const READ_BYTES: usize = 16 * 1024;

/// How long [`close_gracefully`] keeps discarding input. Its last read may take as long again.
const DRAIN_TIME: Duration = Duration::from_millis(500);

/// A handle to a connection. Clones belong to the same connection, so one thread can read while
/// another one writes.
pub(crate) struct Stream {
    pub(crate) tcp: net::Stream,
    /// `None` without TLS.
    session: Option<Arc<Mutex<Session>>>,
    /// Holds encrypted bytes between the socket and the session, while the lock is not held.
    buffer: Vec<u8>,
}

/// The TLS state that both directions share.
struct Session {
    tls: Connection,
    /// Received bytes. Those from `decrypted_up_to` on are not decrypted yet.
    received: Vec<u8>,
    decrypted_up_to: usize,
}

impl Stream {
    pub(crate) fn plain(tcp: net::Stream) -> Stream {
        Stream { tcp, session: None, buffer: Vec::new() }
    }

    /// Performs the client's side of the TLS handshake with server `to`, within a time limit.
    pub(crate) fn connect_tls(
        tcp: net::Stream,
        tls: &Tls,
        to: u32,
        timeout: Duration,
    ) -> io::Result<Stream> {
        let name = ServerName::try_from(server_name(to)).map_err(io::Error::other)?;
        let session =
            ClientConnection::new(Arc::clone(&tls.client), name).map_err(io::Error::other)?;
        let stream = Stream::shake_hands(tcp, session.into(), timeout)?;

        // rustls has found the name, but it may be only the host name of another server. The text
        // has rustls's phrase, which `PeerStats::is_another_server` looks for.
        if !stream.certificate().is_some_and(|certificate| is_server(&certificate, to)) {
            return Err(io::Error::other(format!(
                "the certificate is not valid for name {:?}: it belongs to another server, which \
                 has that as its host name",
                server_name(to)
            )));
        }
        Ok(stream)
    }

    /// Performs the server's side of the TLS handshake, within a time limit.
    pub(crate) fn accept_tls(tcp: net::Stream, tls: &Tls, timeout: Duration) -> io::Result<Stream> {
        let session = ServerConnection::new(Arc::clone(&tls.server)).map_err(io::Error::other)?;
        Stream::shake_hands(tcp, session.into(), timeout)
    }

    /// Exchanges records until the TLS handshake is complete, on either side.
    fn shake_hands(tcp: net::Stream, mut tls: Connection, timeout: Duration) -> io::Result<Stream> {
        let began = labrt::now();
        loop {
            while tls.wants_write() {
                tls.write_tls(&mut &tcp)?;
            }
            if !tls.is_handshaking() {
                break;
            }

            receive_handshake_records(&mut tls, &tcp)?;
            if began.elapsed() > timeout {
                return Err(ErrorKind::TimedOut.into());
            }
        }

        let session = Session { tls, received: Vec::new(), decrypted_up_to: 0 };
        Ok(Stream { tcp, session: Some(Arc::new(Mutex::new(session))), buffer: Vec::new() })
    }

    pub(crate) fn try_clone(&self) -> io::Result<Stream> {
        let tcp = self.tcp.try_clone()?;
        let session = self.session.clone();
        Ok(Stream { tcp, session, buffer: Vec::new() })
    }

    /// The verified certificate of the other side. `None` without TLS.
    pub(crate) fn certificate(&self) -> Option<CertificateDer<'static>> {
        let session = self.session.as_ref()?.lock();
        session.tls.peer_certificates()?.first().cloned().map(CertificateDer::into_owned)
    }
}

/// Reads from the socket once, and processes what has arrived. A read that times out is no error.
fn receive_handshake_records(tls: &mut Connection, mut tcp: &net::Stream) -> io::Result<()> {
    match tls.read_tls(&mut tcp) {
        Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
        Ok(_) => {}
        Err(error) if is_transient(&error) => return Ok(()),
        Err(error) => return Err(error),
    }

    if let Err(problem) = tls.process_new_packets() {
        // Send the TLS alert, so that the peer learns the reason.
        let _ = tls.write_tls(&mut tcp);
        return Err(invalid_data(problem));
    }
    Ok(())
}

fn invalid_data(problem: rustls::Error) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, problem)
}

impl Session {
    /// Decrypts received bytes until they yield some `plain_text`, and returns its length. Returns
    /// `None` if they are used up first.
    fn decrypt(&mut self, plain_text: &mut [u8]) -> io::Result<Option<usize>> {
        loop {
            match self.tls.reader().read(plain_text) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                read => return read.map(Some),
            }

            let mut rest = &self.received[self.decrypted_up_to..];
            if rest.is_empty() {
                return Ok(None);
            }
            self.tls.read_tls(&mut rest)?;
            self.decrypted_up_to = self.received.len() - rest.len();
            self.tls.process_new_packets().map_err(invalid_data)?;
        }
    }

    /// Replaces the received bytes, which must have been used up.
    fn refill(&mut self, encrypted: &[u8]) {
        self.received.clear();
        self.received.extend_from_slice(encrypted);
        self.decrypted_up_to = 0;
    }

    /// Encrypts a prefix of `plain_text` into `encrypted`, and returns the length of that prefix.
    fn encrypt(&mut self, plain_text: &[u8], encrypted: &mut Vec<u8>) -> io::Result<usize> {
        let taken = self.tls.writer().write(plain_text)?;
        encrypted.clear();
        while self.tls.wants_write() {
            self.tls.write_tls(encrypted)?;
        }
        Ok(taken)
    }
}

impl Read for Stream {
    fn read(&mut self, plain_text: &mut [u8]) -> io::Result<usize> {
        let Some(session) = &self.session else { return self.tcp.read(plain_text) };
        loop {
            if let Some(length) = session.lock().decrypt(plain_text)? {
                return Ok(length);
            }

            // Wait for more encrypted bytes, without the lock.
            self.buffer.resize(READ_BYTES, 0);
            let bytes = self.tcp.read(&mut self.buffer)?;
            if bytes == 0 {
                return Ok(0);
            }
            session.lock().refill(&self.buffer[..bytes]);
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(session) = &self.session else { return self.tcp.write(bytes) };
        let taken = session.lock().encrypt(bytes, &mut self.buffer)?;
        self.tcp.write_all(&self.buffer)?;
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Closes a connection so that the other side receives the last bytes. If it were closed with
/// unread input, it would be reset, and the reason for a rejection would be lost. Takes at most a
/// second.
pub(crate) fn close_gracefully(mut tcp: &net::Stream) {
    let _ = tcp.shutdown(Shutdown::Write); // The other side may be gone already.
    let mut discarded = [0; 4096];
    let began = labrt::now();
    while began.elapsed() < DRAIN_TIME && matches!(tcp.read(&mut discarded), Ok(1..)) {}
}

/// Whether a read or write may succeed later.
pub(crate) fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock | ErrorKind::TimedOut)
}
