//! A TCP proxy with which a test delays, throttles or cuts the network link to a real server.
//!
//! The *caller*, a client or another server, connects to the proxy instead of to the *target*. Each
//! direction of a connection then has two threads, with a queue of the data in flight between them:
//!
//! ```text
//!   caller ─▶ relay: hold while cut, throttle ─▶ queue ─▶ deliver: wait out the delay ─▶ target
//! ```
//!
//! Held bytes arrive later, as if TCP had sent them again, unless the connection is closed first.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak, mpsc};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

/// A slow link accepts data this long before it can send it.
const BUFFER_TIME: Duration = Duration::from_millis(50);

/// [`Conditions::pause`] begins once the caller has received this many bytes on a connection.
const PAUSE_AFTER_BYTES: usize = 100_000;

/// Each direction of a connection holds at most this many pieces of at most `PIECE_BYTES`.
const MAX_PIECES_IN_FLIGHT: usize = 256;
const PIECE_BYTES: usize = 16 * 1024;

/// How often held data checks whether the link is still cut.
const CUT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Ample time for a proxy to release its [`Link`] after its destructor has run.
const RELEASE_TIME: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    FromCaller,
    ToCaller,
}

/// The bytes of one read, on their way over the link.
struct Piece {
    arrival: Instant,
    bytes: Vec<u8>,
}

/// The effect of a link on the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Conditions {
    /// No data passes from the caller.
    pub cut_from_caller: bool,
    /// No data passes to the caller.
    pub cut_to_caller: bool,
    /// Each piece of data is delayed by this much.
    pub delay: Duration,
    /// The time for each KiB on a slow link, which all connections share. Zero means no limit.
    pub per_kib: Duration,
    /// The caller stops reading for this long, once it has had 100 kB on a connection.
    pub pause: Duration,
}

/// The pauses between the messages of the caller.
#[derive(Clone, Copy, Default)]
struct Silence {
    /// When the latest message arrived.
    last: Option<Instant>,
    longest: Duration,
}

/// A running proxy. Callers connect to `address` in place of the target.
pub struct Proxy {
    pub address: SocketAddr,
    link: Arc<Link>,
}

/// The imitated link, which all connections and their threads share. The fields are independent of
/// each other, and no thread locks two of them at a time.
struct Link {
    conditions: Mutex<Conditions>,
    /// See [`Proxy::cut_at`].
    cut_marker: Mutex<Option<String>>,
    target: Mutex<Option<SocketAddr>>,
    /// Both sockets of each connection, so that `reset` can close them. Their threads own them,
    /// so a connection that has ended takes no file descriptors.
    open: Mutex<Vec<Weak<TcpStream>>>,
    silence: Mutex<Silence>,
    /// When the link will have sent all that it has accepted, indexed by [`Direction`].
    idle_at: Mutex<[Instant; 2]>,
}

impl Link {
    fn conditions(&self) -> Conditions {
        *self.conditions.lock().unwrap()
    }

    fn is_cut(&self, direction: Direction) -> bool {
        match direction {
            Direction::FromCaller => self.conditions().cut_from_caller,
            Direction::ToCaller => self.conditions().cut_to_caller,
        }
    }

    /// Records that the caller has sent something just now.
    fn end_silence(&self) {
        let mut silence = self.silence.lock().unwrap();
        if let Some(previous) = silence.last.replace(Instant::now()) {
            silence.longest = silence.longest.max(previous.elapsed());
        }
    }

    /// Cuts the link from the caller if `bytes` contain the marker, which is then used up.
    fn cut_if_marked(&self, bytes: &[u8]) {
        let is_in_bytes = |marker: &mut String| String::from_utf8_lossy(bytes).contains(&**marker);
        let found_marker = self.cut_marker.lock().unwrap().take_if(is_in_bytes);
        if found_marker.is_some() {
            self.conditions.lock().unwrap().cut_from_caller = true;
        }
    }

    fn wait_while_cut(&self, direction: Direction) {
        while self.is_cut(direction) {
            sleep(CUT_POLL_INTERVAL);
        }
    }

    /// Queues a transmission of this `duration` behind the earlier ones. Returns its end time.
    fn occupy_link(&self, direction: Direction, duration: Duration) -> Instant {
        let idle_at = &mut self.idle_at.lock().unwrap()[direction as usize];
        *idle_at = Instant::now().max(*idle_at) + duration;
        *idle_at
    }
}

impl Proxy {
    /// Listens on a free loopback port. Connections are closed again until there is a target.
    pub fn start() -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has free ports");
        let address = listener.local_addr().unwrap();
        let link = Arc::new(Link {
            conditions: Mutex::new(Conditions::default()),
            cut_marker: Mutex::new(None),
            target: Mutex::new(None),
            open: Mutex::new(Vec::new()),
            silence: Mutex::default(),
            idle_at: Mutex::new([Instant::now(); 2]),
        });

        let weak = Arc::downgrade(&link);
        spawn(move || accept_connections(&listener, &weak));
        Proxy { address, link }
    }

    /// Later connections go to this address.
    pub fn set_target(&self, target: SocketAddr) {
        *self.link.target.lock().unwrap() = Some(target);
    }

    /// Changes the conditions, also for the connections that are open.
    pub fn set(&self, conditions: Conditions) {
        *self.link.conditions.lock().unwrap() = conditions;
    }

    /// Cuts the link from the caller just before a message with this text would pass. So a test can
    /// lose a particular message, however late a busy machine sends it.
    pub fn cut_at(&self, marker: &str) {
        *self.link.cut_marker.lock().unwrap() = Some(marker.to_owned());
    }

    /// Changes back to a link without faults, and forgets the marker of [`cut_at`](Proxy::cut_at).
    pub fn heal(&self) {
        *self.link.cut_marker.lock().unwrap() = None;
        self.set(Conditions::default());
    }

    /// The longest pause between two messages of the caller, since the
    /// last call.
    pub fn longest_silence(&self) -> Duration {
        let Silence { last, longest } = std::mem::take(&mut *self.link.silence.lock().unwrap());
        last.map_or(longest, |last| longest.max(last.elapsed()))
    }

    /// Closes all connections.
    pub fn reset(&self) {
        for stream in self.link.open.lock().unwrap().drain(..).filter_map(|open| open.upgrade()) {
            let _ = stream.shutdown(Shutdown::Both); // it may be closed already
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.reset();
        *self.link.target.lock().unwrap() = None;

        // Only a connection wakes the thread that is blocked in `accept`. It exits if the link is
        // gone by then, so the connection must be made after this destructor has returned.
        let address = self.address;
        spawn(move || {
            sleep(RELEASE_TIME);
            let _ = TcpStream::connect(address);
        });
    }
}

/// Connects each caller to the current target, until the proxy is gone.
fn accept_connections(listener: &TcpListener, proxy: &Weak<Link>) {
    for caller in listener.incoming() {
        let Some(link) = proxy.upgrade() else { return };
        let Some(target) = *link.target.lock().unwrap() else { continue };
        if let Ok(callee) = TcpStream::connect(target)
            && let Ok(caller) = caller
        {
            start_relays(&link, Arc::new(caller), Arc::new(callee));
        }
    }
}

/// Starts a thread for each direction of a new connection.
fn start_relays(link: &Arc<Link>, caller: Arc<TcpStream>, callee: Arc<TcpStream>) {
    let _ = caller.set_nodelay(true);
    let _ = callee.set_nodelay(true);
    link.open.lock().unwrap().extend([Arc::downgrade(&caller), Arc::downgrade(&callee)]);

    let start = |from, to, direction| {
        let link = Arc::clone(link);
        spawn(move || relay(&link, from, to, direction));
    };
    start(Arc::clone(&caller), Arc::clone(&callee), Direction::FromCaller);
    start(callee, caller, Direction::ToCaller);
}

/// Passes the data of one direction on. A second thread delivers it, so that a delay does not also
/// limit the bandwidth.
fn relay(link: &Link, from: Arc<TcpStream>, to: Arc<TcpStream>, direction: Direction) {
    let (sender, in_flight) = mpsc::sync_channel(MAX_PIECES_IN_FLIGHT);
    let source = Arc::clone(&from);
    spawn(move || deliver(&in_flight, &source, &to));

    let mut buffer = [0; PIECE_BYTES];
    let mut bytes_read = 0;
    while let Ok(length @ 1..) = from.as_ref().read(&mut buffer) {
        let reaches_pause = (bytes_read..bytes_read + length).contains(&PAUSE_AFTER_BYTES);
        bytes_read += length;
        match direction {
            Direction::FromCaller => {
                link.end_silence();
                link.cut_if_marked(&buffer[..length]);
            }
            Direction::ToCaller if reaches_pause => sleep(link.conditions().pause),
            Direction::ToCaller => {}
        }
        link.wait_while_cut(direction);

        // The bandwidth decides when the piece has been sent, and it arrives one delay later.
        let Conditions { delay, per_kib, .. } = link.conditions();
        let sent_at = link.occupy_link(direction, per_kib.mul_f64(length as f64 / 1024.0));
        let piece = Piece { arrival: sent_at + delay, bytes: buffer[..length].to_vec() };
        if sender.send(piece).is_err() {
            break;
        }

        // Stop reading while the link's buffer is full, so that the sender feels back-pressure.
        sleep(sent_at.saturating_duration_since(Instant::now() + BUFFER_TIME));
    }
}

/// Writes each piece at its time of arrival. Closes both sides once either of them has ended.
fn deliver(in_flight: &mpsc::Receiver<Piece>, from: &TcpStream, mut to: &TcpStream) {
    for piece in in_flight {
        sleep(piece.arrival.saturating_duration_since(Instant::now()));
        if to.write_all(&piece.bytes).is_err() {
            break;
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}
