//! TCP connections: those of `std::net` on threads, those of a [`SimNet`] in a simulation.
//!
//! The functions have the names, results and kinds of errors of `std::net`. In a simulation, they
//! fail unless the calling task belongs to a node that is [attached](SimNet::attach) to a network.
//!
//! ```
//! use std::io::{Read, Write};
//! use std::time::Duration;
//! use labrt::net::{self, Listener, SimNet, Stream};
//!
//! fn greet() -> std::io::Result<String> {
//!     let listener = Listener::bind(&net::resolve("127.0.0.1:0")?)?;
//!     let address = listener.local_addr()?;
//!     Stream::connect_timeout(&address, Duration::from_secs(5))?.write_all(b"hello")?;
//!     let mut text = String::new();
//!     listener.accept()?.0.read_to_string(&mut text)?;
//!     Ok(text)
//! }
//!
//! assert_eq!(greet().unwrap(), "hello");
//! let run = labrt::sim::run(labrt::sim::Config::new(1), || {
//!     SimNet::new().attach(&labrt::Node::current(), [10, 0, 0, 1].into());
//!     greet().unwrap()
//! });
//! assert_eq!(run.result.unwrap(), "hello");
//! ```
//!
//! # Left out
//! UDP, non-blocking calls, and TCP's TIME_WAIT state.

mod simulated;
mod socket;
mod tcp;

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::panic::Location;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use simulated::SimNet;
use socket::Socket;

/// The interval at which an [`Acceptor`] on threads polls for connections.
const ACCEPT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The addresses of `host:port`. A simulation knows IP addresses and [names](SimNet::set_name).
///
/// # Errors
/// If the text has no port, or the host is unknown (`NotFound` in a simulation).
pub fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if crate::is_simulated() {
        return simulated::resolve(address);
    }
    Ok(address.to_socket_addrs()?.collect())
}

/// A socket of `std::net`, or its simulated counterpart, depending on where it was created.
#[derive(Debug)]
enum Backend<T> {
    Real(T),
    Simulated(Arc<Socket>),
}

use Backend::{Real, Simulated};

/// A port that accepts connections. It is closed when its last handle is dropped.
#[derive(Debug)]
pub struct Listener(Backend<TcpListener>);

impl Listener {
    /// Listens at the first of `addresses` that is available. Port 0 selects a free port.
    ///
    /// # Errors
    /// The error of the last address, such as `AddrInUse`, or `AddrNotAvailable` for the address of
    /// another machine.
    pub fn bind(addresses: &[SocketAddr]) -> io::Result<Listener> {
        if crate::is_simulated() {
            return Ok(Listener(Simulated(Socket::bind(addresses)?)));
        }
        TcpListener::bind(addresses).map(Listener::from)
    }

    /// Returns the underlying real listener. A simulated one is dropped, and the result is `None`.
    pub fn into_std(self) -> Option<TcpListener> {
        match self.0 {
            Real(listener) => Some(listener),
            Simulated(_) => None,
        }
    }

    /// The address at which it listens, with the selected port.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Real(listener) => listener.local_addr(),
            Simulated(socket) => Ok(socket.address),
        }
    }

    /// Another handle to the same port.
    pub fn try_clone(&self) -> io::Result<Listener> {
        match &self.0 {
            Real(listener) => listener.try_clone().map(Listener::from),
            Simulated(socket) => Ok(Listener(Simulated(Arc::clone(socket)))),
        }
    }

    /// Waits for a connection. Returns it with the address of the other side.
    #[track_caller]
    pub fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        match &self.0 {
            Real(listener) => {
                let (stream, peer) = listener.accept()?;
                Ok((stream.into(), peer))
            }
            Simulated(socket) => {
                let never_stopped = AtomicBool::new(false);
                let connection = socket.accept(&never_stopped, Location::caller())?;
                let peer = connection.peer_address()?;
                Ok((Stream(Simulated(connection)), peer))
            }
        }
    }
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Listener {
        Listener(Real(listener))
    }
}

/// A listener whose `accept` can be interrupted by another task.
#[derive(Debug)]
pub struct Acceptor {
    listener: Listener,
    stopped: AtomicBool,
}

impl Acceptor {
    /// Takes over `listener`. On threads, [`Listener::accept`] of other handles to its port then
    /// returns `WouldBlock` instead of waiting.
    pub fn new(listener: Listener) -> io::Result<Acceptor> {
        if let Real(listener) = &listener.0 {
            listener.set_nonblocking(true)?;
        }
        Ok(Acceptor { listener, stopped: AtomicBool::new(false) })
    }

    /// Waits for a connection. Returns `None` after [`stop`](Acceptor::stop), or once the simulated
    /// process has exited. On threads, it polls for connections and for `stop` every 5 ms.
    #[track_caller]
    pub fn accept(&self) -> Option<Stream> {
        match &self.listener.0 {
            Real(listener) => self.poll_until_stopped(listener),
            Simulated(socket) => {
                let connection = socket.accept(&self.stopped, Location::caller()).ok()?;
                Some(Stream(Simulated(connection)))
            }
        }
    }

    /// Polls for a connection, because std has no way to interrupt a blocking `accept`.
    #[track_caller]
    fn poll_until_stopped(&self, listener: &TcpListener) -> Option<Stream> {
        while !self.stopped.load(Ordering::Acquire) {
            match accept_as_blocking(listener) {
                Ok(stream) => return Some(stream.into()),
                // Usually no connection is waiting. Other errors, such as a lack of file
                // descriptors, can pass too, and must not end the server.
                Err(_) => crate::sleep(ACCEPT_POLL_INTERVAL),
            }
        }
        None
    }

    /// Makes every current and future `accept` return `None`. Other handles to the port can still
    /// accept connections.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        if let Simulated(socket) = &self.listener.0 {
            socket.wake();
        }
    }
}

/// Accepts a connection and puts it into blocking mode, because on some systems it inherits the
/// mode of its listener.
fn accept_as_blocking(listener: &TcpListener) -> io::Result<TcpStream> {
    let (stream, _) = listener.accept()?;
    stream.set_nonblocking(false)?;
    Ok(stream)
}

/// A handle to a connection. The connection is closed when its last handle is dropped.
///
/// A read or write may transfer only part of the available bytes. After its timeout, it fails with
/// `WouldBlock` or `TimedOut`.
#[derive(Debug)]
pub struct Stream(Backend<TcpStream>);

impl Stream {
    /// Opens a connection.
    ///
    /// # Errors
    /// `ConnectionRefused` if nobody listens there, `TimedOut` if the machine does not answer,
    /// `InvalidInput` for a timeout of zero.
    #[track_caller]
    pub fn connect_timeout(address: &SocketAddr, timeout: Duration) -> io::Result<Stream> {
        if crate::is_simulated() {
            return Ok(Stream(Simulated(Socket::connect(*address, timeout, Location::caller())?)));
        }
        TcpStream::connect_timeout(address, timeout).map(Stream::from)
    }

    /// Another handle to the same connection. All handles share the timeouts.
    pub fn try_clone(&self) -> io::Result<Stream> {
        match &self.0 {
            Real(stream) => stream.try_clone().map(Stream::from),
            Simulated(socket) => Ok(Stream(Simulated(Arc::clone(socket)))),
        }
    }

    /// The address of this side.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Real(stream) => stream.local_addr(),
            Simulated(socket) => Ok(socket.address),
        }
    }

    /// The address of the other side.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Real(stream) => stream.peer_addr(),
            Simulated(socket) => socket.peer_address(),
        }
    }

    /// Sets the timeout of each read. `None` means no timeout, and zero is `InvalidInput`.
    pub fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        match &self.0 {
            Real(stream) => stream.set_read_timeout(timeout),
            Simulated(socket) => socket.set_read_timeout(timeout),
        }
    }

    /// Sets the timeout of each write. `None` means no timeout, and zero is `InvalidInput`.
    pub fn set_write_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        match &self.0 {
            Real(stream) => stream.set_write_timeout(timeout),
            Simulated(socket) => socket.set_write_timeout(timeout),
        }
    }

    /// Sets whether short writes are sent immediately (`TCP_NODELAY`). In a simulation, they always
    /// are.
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match &self.0 {
            Real(stream) => stream.set_nodelay(nodelay),
            Simulated(_) => Ok(()),
        }
    }

    /// Shuts down reading, writing or both for all handles, and wakes any task that is blocked in
    /// them.
    pub fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        match &self.0 {
            Real(stream) => stream.shutdown(how),
            Simulated(socket) => socket.shutdown(how),
        }
    }

    /// Reads bytes, but leaves them for the next read.
    #[track_caller]
    pub fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match &self.0 {
            Real(stream) => stream.peek(buffer),
            Simulated(socket) => socket.peek(buffer, Location::caller()),
        }
    }
}

impl From<TcpStream> for Stream {
    fn from(stream: TcpStream) -> Stream {
        Stream(Real(stream))
    }
}

// As with `TcpStream`, a shared reference is enough to read and write, so that one task can read
// while another writes. `&mut &*stream` selects that implementation of the real stream.
impl Read for &Stream {
    #[track_caller]
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &self.0 {
            Real(stream) => Read::read(&mut &*stream, buffer),
            Simulated(socket) => socket.read(buffer, Location::caller()),
        }
    }
}

impl Write for &Stream {
    #[track_caller]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &self.0 {
            Real(stream) => Write::write(&mut &*stream, bytes),
            Simulated(socket) => socket.write(bytes, Location::caller()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Stream {
    #[track_caller]
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (&*self).read(buffer)
    }
}

impl Write for Stream {
    #[track_caller]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (&*self).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
