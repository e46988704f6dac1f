//! A proxy that stands for the link to a server, from another one or from clients. It can delay,
//! throttle or hold their data.
//!
//! Held bytes arrive later, as if TCP had sent them again, unless the connection is closed first.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

/// A slow link accepts data this long before it can send it.
const BUFFER: Duration = Duration::from_millis(50);

/// The effect of a link on the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Conditions {
    /// No data passes from the server that made the connection.
    pub cut_from_caller: bool,
    /// No data passes to the server that made the connection.
    pub cut_to_caller: bool,
    /// Each piece of data is delayed by this much.
    pub delay: Duration,
    /// The time for each KiB on a slow link, which all connections share. Zero means no limit.
    pub per_kib: Duration,
    /// The caller stops reading for this long, once it has had 100 kB on a connection.
    pub pause: Duration,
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
    /// When the link has sent all that it has accepted, from the caller and to it.
    idle_at: Mutex<[Instant; 2]>,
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
            idle_at: Mutex::new([Instant::now(); 2]),
        });
        let accepting = Arc::downgrade(&shared);
        spawn(move || {
            for near in listener.incoming() {
                let Some(shared) = accepting.upgrade() else { return };
                let target = *shared.target.lock().unwrap();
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
        *self.shared.target.lock().unwrap() = Some(target);
    }

    pub fn set(&self, conditions: Conditions) {
        *self.shared.conditions.lock().unwrap() = conditions;
    }

    /// The longest pause between two messages of the server that made the connection, since the
    /// last call.
    pub fn longest_silence(&self) -> Duration {
        let Silence { last, longest } = std::mem::take(&mut *self.shared.silence.lock().unwrap());
        last.map_or(longest, |last| longest.max(last.elapsed()))
    }

    /// Closes all connections.
    pub fn reset(&self) {
        for stream in self.shared.open.lock().unwrap().drain(..) {
            let _ = stream.shutdown(Shutdown::Both); // it may be closed already
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.reset();
        *self.shared.target.lock().unwrap() = None;
        // Wakes the thread that accepts connections, which then exits.
        let address = self.address;
        spawn(move || {
            sleep(Duration::from_millis(10));
            let _ = TcpStream::connect(address);
        });
    }
}

fn connect(shared: &Arc<Shared>, near: TcpStream, far: TcpStream) {
    let copy = |stream: &TcpStream| stream.try_clone().expect("file descriptors are left");
    let _ = (near.set_nodelay(true), far.set_nodelay(true));
    shared.open.lock().unwrap().extend([copy(&near), copy(&far)]);
    let (near_too, far_too) = (copy(&near), copy(&far));
    let (forth, back) = (Arc::clone(shared), Arc::clone(shared));
    spawn(move || pass(&forth, near, far, false));
    spawn(move || pass(&back, far_too, near_too, true));
}

/// Passes the data of one direction on. A second thread delivers it, so that a delay does not also
/// limit the bandwidth.
fn pass(shared: &Shared, mut from: TcpStream, mut to: TcpStream, is_to_caller: bool) {
    let (send, in_flight) = mpsc::sync_channel::<(Instant, Vec<u8>)>(256);
    let source = from.try_clone().expect("file descriptors are left");
    spawn(move || {
        let _ = in_flight.iter().try_for_each(|(arrival, piece)| {
            sleep(arrival.saturating_duration_since(Instant::now()));
            to.write_all(&piece)
        });
        let _ = (source.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
    });
    let (mut buffer, mut total) = ([0; 16 * 1024], 0);
    let conditions = || *shared.conditions.lock().unwrap();
    while let Ok(bytes @ 1..) = from.read(&mut buffer) {
        if !is_to_caller {
            let mut silence = shared.silence.lock().unwrap();
            let last = silence.last.replace(Instant::now());
            silence.longest = silence.longest.max(last.map_or(Duration::ZERO, |at| at.elapsed()));
        } else if (total..total + bytes).contains(&100_000) {
            sleep(conditions().pause);
        }
        total += bytes;
        while if is_to_caller { conditions().cut_to_caller } else { conditions().cut_from_caller } {
            sleep(Duration::from_millis(10));
        }
        let Conditions { delay, per_kib, .. } = conditions();
        let sent_at = {
            let idle_at = &mut shared.idle_at.lock().unwrap()[usize::from(is_to_caller)];
            *idle_at = Instant::now().max(*idle_at) + per_kib.mul_f64(bytes as f64 / 1024.0);
            *idle_at
        };
        if send.send((sent_at + delay, buffer[..bytes].to_vec())).is_err() {
            break;
        }
        sleep(sent_at.saturating_duration_since(Instant::now() + BUFFER));
    }
}
