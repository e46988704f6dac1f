//! A TCP connection, with or without TLS, whose two directions belong to two threads. With TLS,
//! they share one session (maintenance/architecture.md).
//!
//! The session is locked only to encrypt or decrypt in memory, and never while waiting for the
//! socket. Otherwise a reader that waits for data would block the writer.

use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

use labrt::{Mutex, net};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConnection, Connection, ServerConnection};

use crate::tls::{Tls, server_name};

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
        Stream::shake_hands(tcp, session.into(), timeout)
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

            match tls.read_tls(&mut &tcp) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(_) => {
                    if let Err(problem) = tls.process_new_packets() {
                        // Send the TLS alert, so that the peer learns the reason.
                        let _ = tls.write_tls(&mut &tcp);
                        return Err(io::Error::new(ErrorKind::InvalidData, problem));
                    }
                }
                Err(error) if is_transient(&error) => {}
                Err(error) => return Err(error),
            }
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

impl Session {
    /// Decrypts some of the received bytes. Returns `false` if nothing is left.
    fn decrypt(&mut self) -> io::Result<bool> {
        let mut rest = &self.received[self.decrypted_up_to..];
        if rest.is_empty() {
            return Ok(false);
        }
        self.tls.read_tls(&mut rest)?;
        self.decrypted_up_to = self.received.len() - rest.len();
        let decrypted = self.tls.process_new_packets();
        decrypted.map(|_| true).map_err(|problem| io::Error::new(ErrorKind::InvalidData, problem))
    }
}

impl Read for Stream {
    fn read(&mut self, plain_text: &mut [u8]) -> io::Result<usize> {
        let Some(session) = &self.session else { return self.tcp.read(plain_text) };
        loop {
            // Return plain text as soon as the bytes received so far yield any.
            let mut state = session.lock();
            loop {
                match state.tls.reader().read(plain_text) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    done => return done,
                }
                if !state.decrypt()? {
                    break;
                }
            }
            drop(state);

            // They are used up, so wait for more without the lock.
            self.buffer.resize(READ_BYTES, 0);
            let bytes = self.tcp.read(&mut self.buffer)?;
            if bytes == 0 {
                return Ok(0);
            }
            let mut state = session.lock();
            state.received.clear();
            state.received.extend_from_slice(&self.buffer[..bytes]);
            state.decrypted_up_to = 0;
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(session) = &self.session else { return self.tcp.write(bytes) };
        let mut state = session.lock();
        let taken = state.tls.writer().write(bytes)?;
        self.buffer.clear();
        while state.tls.wants_write() {
            state.tls.write_tls(&mut self.buffer)?;
        }
        drop(state);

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
