//! Ports that stay free while a server starts or restarts.
//!
//! Binding port 0 and closing it again is not enough: the system may give that port to another
//! test, or to an outgoing connection, before the server binds it.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::ops::{Deref, DerefMut, Range};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Below the ports that Linux and macOS give to outgoing connections by default.
pub(crate) const RANGE: Range<u16> = 22_000..30_000;

/// Processes with consecutive ids begin their searches this many ports apart. It is a prime, so
/// that the starting points spread over the whole range.
const PROCESS_STRIDE: usize = 997;

/// Consecutive loopback addresses, which no other test gets until this value is dropped.
pub struct Ports {
    addresses: Vec<SocketAddr>,
    /// The UDP ports with the same numbers serve as locks. They exclude other test processes too,
    /// and leave the TCP ports to the servers.
    _locks: Vec<UdpSocket>,
}

impl Ports {
    /// Finds `count` free ports. Panics if the range has none.
    pub fn reserve(count: usize) -> Ports {
        crate::raise_file_limit();

        // Each search starts somewhere else, so that the leftover clients of one test don't call
        // the servers of the next one.
        static RESERVED: AtomicUsize = AtomicUsize::new(0);
        let reserved_before = RESERVED.fetch_add(count, Ordering::Relaxed);
        let start = PROCESS_STRIDE * std::process::id() as usize + reserved_before;

        let firsts = RANGE.cycle().skip(start % RANGE.len()).take(RANGE.len());
        Ports::first_free(firsts, count).expect("the ports from 22000 to 30000 are all taken")
    }

    /// Tries the `count` ports from each of `firsts` on, until none of them is taken.
    pub(crate) fn first_free(mut firsts: impl Iterator<Item = u16>, count: usize) -> Option<Ports> {
        firsts.find_map(|first| Ports::try_reserve(first, count))
    }

    /// Locks the `count` ports from `first` on, unless one is reserved or in use.
    fn try_reserve(first: u16, count: usize) -> Option<Ports> {
        let mut addresses = Vec::new();
        let mut locks = Vec::new();
        for port in (first..).take(count) {
            let address = SocketAddr::from(([127, 0, 0, 1], port));
            locks.push(UdpSocket::bind(address).ok()?);
            // Other programs know nothing of the lock, so probe the TCP port too.
            drop(TcpListener::bind(address).ok()?);
            addresses.push(address);
        }
        Some(Ports { addresses, _locks: locks })
    }
}

impl Deref for Ports {
    type Target = [SocketAddr];

    fn deref(&self) -> &[SocketAddr] {
        &self.addresses
    }
}

impl DerefMut for Ports {
    fn deref_mut(&mut self) -> &mut [SocketAddr] {
        &mut self.addresses
    }
}
