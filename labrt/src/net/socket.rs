//! The blocking calls of a simulated socket, behind [`Listener`](super::Listener) and
//! [`Stream`](super::Stream).
//!
//! The underlying [`Network`] never blocks, but returns `WouldBlock`, which [`Socket::block_on`]
//! turns into a wait of the calling task. The network's lock is never held during that wait. The
//! parameter `at` is always the user's source line, which reports show for a blocked task.

use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::SimNet;
use super::tcp::{Network, SocketId};
use crate::line::Line;
use crate::sim;
use crate::time::Instant;
use crate::wait::Wait;

/// A port, or one end of a connection. It is closed when it is dropped.
#[derive(Debug)]
pub(super) struct Socket {
    net: SimNet,
    id: SocketId,
    pub(super) address: SocketAddr,
    read_timeout: Mutex<Option<Duration>>,
    write_timeout: Mutex<Option<Duration>>,
}

impl Socket {
    fn new(net: &SimNet, id: SocketId, address: SocketAddr) -> Arc<Socket> {
        Arc::new(Socket {
            net: net.clone(),
            id,
            address,
            read_timeout: Mutex::new(None),
            write_timeout: Mutex::new(None),
        })
    }

    /// Listens at the first of `addresses` that is available, or returns the error of the last.
    pub(super) fn bind(addresses: &[SocketAddr]) -> io::Result<Arc<Socket>> {
        let (net, node) = SimNet::current()?;
        let mut last_error = ErrorKind::InvalidInput.into();
        for address in addresses {
            let bound = net.lock()?.bind(node, *address);
            match bound {
                Ok((id, address)) => return Ok(Socket::new(&net, id, address)),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Opens a connection, and waits for the peer's answer.
    pub(super) fn connect(
        peer: SocketAddr,
        timeout: Duration,
        at: Line,
    ) -> io::Result<Arc<Socket>> {
        if timeout.is_zero() {
            return Err(ErrorKind::InvalidInput.into());
        }

        let (net, node) = SimNet::current()?;
        let (id, address) = net.lock()?.connect(node, peer)?;
        let socket = Socket::new(&net, id, address);
        match socket.block_on(Some(timeout), at, |network| network.check_connected(id)) {
            Ok(()) => Ok(socket),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Err(ErrorKind::TimedOut.into()),
            Err(error) => Err(error),
        }
    }

    /// Waits for a connection. To interrupt that, set `stopped` and [wake](Socket::wake) the
    /// socket.
    pub(super) fn accept(&self, stopped: &AtomicBool, at: Line) -> io::Result<Arc<Socket>> {
        let (id, address) = self.block_on(None, at, |network| {
            if stopped.load(Ordering::Acquire) {
                return Err(ErrorKind::Interrupted.into());
            }
            network.accept(self.id)
        })?;
        Ok(Socket::new(&self.net, id, address))
    }

    pub(super) fn peek(&self, buffer: &mut [u8], at: Line) -> io::Result<usize> {
        let timeout = *self.read_timeout.lock();
        self.block_on(timeout, at, |network| network.peek(self.id, buffer))
    }

    pub(super) fn read(&self, buffer: &mut [u8], at: Line) -> io::Result<usize> {
        let count = self.peek(buffer, at)?;
        self.net.lock()?.consume(self.id, count);
        Ok(count)
    }

    pub(super) fn write(&self, bytes: &[u8], at: Line) -> io::Result<usize> {
        let timeout = *self.write_timeout.lock();
        self.block_on(timeout, at, |network| network.write(self.id, bytes))
    }

    pub(super) fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        self.net.lock()?.shutdown(self.id, how)
    }

    pub(super) fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        set_timeout(&self.read_timeout, timeout)
    }

    pub(super) fn set_write_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        set_timeout(&self.write_timeout, timeout)
    }

    pub(super) fn peer_address(&self) -> io::Result<SocketAddr> {
        self.net.lock()?.peer_address(self.id)
    }

    /// Makes the tasks that are blocked on this socket try their calls again.
    pub(super) fn wake(&self) {
        if let Ok(mut network) = self.net.lock() {
            network.wake(self.id);
        }
    }

    /// Calls `attempt`, and retries it after each change of this socket for as long as it returns
    /// `WouldBlock`, until the timeout. Other tasks may run before the first attempt.
    fn block_on<R>(
        &self,
        timeout: Option<Duration>,
        at: Line,
        mut attempt: impl FnMut(&mut Network) -> io::Result<R>,
    ) -> io::Result<R> {
        sim::switch_point(at);
        let deadline = timeout.map(|timeout| crate::now() + timeout);
        loop {
            match attempt(&mut *self.net.lock()?) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }

            let timed_out = self.wait_for_change(deadline, at)?;
            if timed_out {
                // The socket may have changed between the deadline and this task's turn.
                return attempt(&mut *self.net.lock()?);
            }
        }
    }

    /// Suspends the calling task until this socket is woken. Returns whether the wait timed out.
    fn wait_for_change(&self, deadline: Option<Instant>, at: Line) -> io::Result<bool> {
        // A task that is being killed cannot wait.
        if !sim::may_block() {
            return Err(ErrorKind::ConnectionAborted.into());
        }

        let waiter = sim::with_world(|world| world.begin_wait());
        self.net.lock()?.waiters.push((self.id, waiter));
        let timed_out = sim::block(waiter, Wait::Network, at, deadline);
        if timed_out {
            self.net.lock()?.waiters.retain(|(_, other)| *other != waiter);
        }
        Ok(timed_out)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Ok(mut network) = self.net.lock() {
            network.release(self.id);
        }
    }
}

/// Sets a timeout of a [`Socket`]. As in `std::net`, zero is an error.
fn set_timeout(setting: &Mutex<Option<Duration>>, timeout: Option<Duration>) -> io::Result<()> {
    if timeout == Some(Duration::ZERO) {
        return Err(ErrorKind::InvalidInput.into());
    }
    *setting.lock() = timeout;
    Ok(())
}
