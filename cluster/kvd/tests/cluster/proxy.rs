//! A proxy for the connections from one server to another. They go through a thread that can delay,
//! throttle or hold their data.
//!
//! Held bytes arrive later, as if TCP had sent them again, unless the connection is closed first.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use labrt::{Instant, Mutex};

/// The effect of a link on the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Conditions {
    /// No data passes from the server that made the connection.
    pub cut_from_caller: bool,
    /// No data passes to the server that made the connection.
    pub cut_to_caller: bool,
    /// Each piece of data is delayed by this much.
    pub delay: Duration,
    /// The time for each KiB on a slow link. Zero means no limit.
    pub per_kib: Duration,
}

/// The pauses between the messages of the server that made the connection.
#[derive(Clone, Copy, Default)]
struct Silence {
    last: Option<Instant>,
    longest: Duration,
}

pub struct Proxy {
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

struct Shared {
    conditions: Mutex<Conditions>,
    target: Mutex<Option<SocketAddr>>,
    open: Mutex<Vec<TcpStream>>,
    silence: Mutex<Silence>,
}

impl Proxy {
    pub fn start() -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has free ports");
        let address = listener.local_addr().unwrap();
        let shared = Arc::new(Shared {
            conditions: Mutex::new(Conditions::default()),
            target: Mutex::new(None),
            open: Mutex::new(Vec::new()),
            silence: Mutex::default(),
        });
        let accepting = Arc::downgrade(&shared);
        labrt::spawn(move || {
            for near in listener.incoming() {
                let Some(shared) = accepting.upgrade() else { return };
                let target = *shared.target.lock();
                let far = target.and_then(|target| TcpStream::connect(target).ok());
                if let (Ok(near), Some(far)) = (near, far) {
                    connect(&shared, near, far);
                }
            }
        });
        Proxy { address, shared }
    }

    /// Later connections go to this address.
    pub fn set_target(&self, target: SocketAddr) {
        *self.shared.target.lock() = Some(target);
    }

    pub fn set(&self, conditions: Conditions) {
        *self.shared.conditions.lock() = conditions;
    }

    /// The longest pause between two messages of the server that made the connection, since the
    /// last call.
    pub fn longest_silence(&self) -> Duration {
        let Silence { last, longest } = std::mem::take(&mut *self.shared.silence.lock());
        last.map_or(longest, |last| longest.max(last.elapsed()))
    }

    /// Closes all connections.
    pub fn reset(&self) {
        for stream in self.shared.open.lock().drain(..) {
            let _ = stream.shutdown(Shutdown::Both); // it may be closed already
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.reset();
        *self.shared.target.lock() = None;
        // Wakes the thread that accepts connections, which then exits.
        let address = self.address;
        labrt::spawn(move || {
            labrt::sleep(Duration::from_millis(10));
            let _ = TcpStream::connect(address);
        });
    }
}

fn connect(shared: &Arc<Shared>, near: TcpStream, far: TcpStream) {
    let copy = |stream: &TcpStream| stream.try_clone().expect("file descriptors are left");
    let _ = (near.set_nodelay(true), far.set_nodelay(true));
    shared.open.lock().extend([copy(&near), copy(&far)]);
    let (near_too, far_too) = (copy(&near), copy(&far));
    let (forth, back) = (Arc::clone(shared), Arc::clone(shared));
    labrt::spawn(move || {
        pass(&forth, near, far, |shared| {
            let mut silence = shared.silence.lock();
            let pause =
                silence.last.replace(labrt::now()).map_or(Duration::ZERO, |at| at.elapsed());
            silence.longest = silence.longest.max(pause);
            shared.conditions.lock().cut_from_caller
        });
    });
    labrt::spawn(move || {
        pass(&back, far_too, near_too, |shared| shared.conditions.lock().cut_to_caller)
    });
}

fn pass(shared: &Shared, mut from: TcpStream, mut to: TcpStream, cut: fn(&Shared) -> bool) {
    let mut buffer = [0; 16 * 1024];
    while let Ok(bytes @ 1..) = from.read(&mut buffer) {
        let Conditions { delay, per_kib, .. } = *shared.conditions.lock();
        let takes = delay + per_kib.mul_f64(bytes as f64 / 1024.0);
        if !takes.is_zero() {
            labrt::sleep(takes);
        }
        while cut(shared) {
            labrt::sleep(Duration::from_millis(10));
        }
        if to.write_all(&buffer[..bytes]).is_err() {
            break;
        }
    }
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}
