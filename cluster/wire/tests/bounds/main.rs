//! Tests with hostile connections and random data. Nothing may crash, and memory and threads must
//! stay limited.
//!
//! Each test starts a server, and misbehaves towards it over plain sockets. Most then check that a
//! proper client is still served.
//!
//! These tests have a process of their own, because they count all allocated memory. The limits on
//! it are loose: they only have to tell bounded buffers from ones that grow with the input.

#[path = "../endpoints/mod.rs"]
mod endpoints;
#[path = "../raw/mod.rs"]
mod raw;

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use cap::Cap;
use endpoints::{Echo, EchoText, client, server, wait_for};
use parking_lot::{Mutex, MutexGuard};
use rand::{Rng, RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;
use raw::{REQUEST, frame, hello_frame, request_body};
use wire::{Endpoint, Limits, MAGIC};

// Further kinds of frames, and the flag for a message that continues, as in wire's frame.rs.
// Like those in `raw`, they are written out so that the tests do not share the crate's encoding.
const ACK: u8 = 8;
const PING: u8 = 9;
const MORE: u8 = 0x80;

/// How long the well-behaved client waits for a reply.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the server may take to drop a connection without a hello. It allows 2 s for the hello,
/// and the rest is slack for a busy machine.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The memory that random input may occupy. A server that trusted a random length would allocate
/// gigabytes.
const RANDOM_INPUT_MIB: usize = 20;

#[global_allocator]
static MEMORY: Cap<std::alloc::System> = Cap::new(std::alloc::System, usize::MAX);

/// Measures the memory that a test allocates. Only one test at a time can hold it.
struct MemoryMeter {
    before: usize,
    _alone: MutexGuard<'static, ()>,
}

impl MemoryMeter {
    fn start() -> MemoryMeter {
        static ALONE: Mutex<()> = Mutex::new(());
        let alone = ALONE.lock();
        MemoryMeter { before: MEMORY.allocated(), _alone: alone }
    }

    /// Fails if the allocated memory has grown by more than `max_mib` MiB since the start.
    fn assert_at_most_mib(&self, max_mib: usize) {
        let used = MEMORY.allocated().saturating_sub(self.before) >> 20;
        assert!(used <= max_mib, "{used} MiB are in use, and at most {max_mib} are allowed");
    }
}

/// A connection that has sent the hello of a client of server 1.
fn connect_with_hello(address: SocketAddr) -> TcpStream {
    raw::connect(address, &hello_frame(wire::VERSION, wire::CLIENT, 1, "test"))
}

fn assert_still_serves(client: &Endpoint) {
    wait_for("a reply", || client.end(1).call::<Echo>(&vec![1]) == Ok(vec![1]));
}

/// Whether the other side closes the connection within [`CLOSE_TIMEOUT`].
fn is_closed(stream: &mut TcpStream) -> bool {
    stream.set_read_timeout(Some(CLOSE_TIMEOUT)).unwrap();
    match stream.read(&mut [0; 1000]) {
        Ok(0) => true,
        Ok(_) => false,
        Err(error) => !is_timeout(&error),
    }
}

fn is_timeout(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// Sends `bytes`, or as many as fit before the timeout. Returns whether the connection is open.
fn try_send(stream: &mut TcpStream, bytes: &[u8]) -> bool {
    match stream.write_all(bytes) {
        Ok(()) => true,
        Err(error) => is_timeout(&error),
    }
}

/// Random bytes, with and without a valid prefix, on many connections.
#[test]
fn random_bytes_close_only_their_connection() {
    let memory = MemoryMeter::start();
    let (_server, address) = server(Limits::default());
    let client = client(address, CALL_TIMEOUT);
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(2);

    for round in 0..200 {
        let mut stream = TcpStream::connect(address).unwrap();
        let mut bytes = vec![0; rng.random_range(30..5000)];
        rng.fill_bytes(&mut bytes);
        if round % 2 == 0 {
            bytes[..MAGIC.len()].copy_from_slice(&MAGIC);
        }
        let _ = stream.write_all(&bytes); // The server may close it before all is sent.
        memory.assert_at_most_mib(RANDOM_INPUT_MIB);
    }
    assert_still_serves(&client);
}

/// 10,000 connections send nothing. Only a few of them are kept, and a peer can still connect.
#[test]
fn idle_connections_do_not_keep_others_out() {
    /// Beyond this number, the test waits until the server has closed the oldest connection. That
    /// saves open files, and respects the system's queue of 128 connections that await `accept`.
    const MAX_OPEN_SOCKETS: usize = 100;

    let memory = MemoryMeter::start();
    let limits = Limits { greetings: 20, ..Limits::default() };
    let (server, address) = server(limits);

    let mut idle = VecDeque::new();
    for _ in 0..10_000 {
        idle.push_back(TcpStream::connect(address).unwrap());
        if idle.len() > MAX_OPEN_SOCKETS {
            let mut oldest = idle.pop_front().unwrap();
            assert!(is_closed(&mut oldest), "newer connections must displace a silent one");
        }
        assert!(server.incoming_connections() <= limits.greetings + 1);
        // Even a buffer of 2 KiB for each connection would exceed this.
        memory.assert_at_most_mib(10);
    }

    assert_still_serves(&client(address, CALL_TIMEOUT));
    assert!(is_closed(&mut idle[0]));
    assert!(is_closed(idle.back_mut().unwrap()), "a silent connection must be closed");
}

/// Sending a byte now and then does not keep a connection open, because the whole frame has a time
/// limit.
#[test]
fn a_slow_sender_is_disconnected() {
    let _memory = MemoryMeter::start(); // This keeps the test out of the others' measurements.
    let (_server, address) = server(Limits::default());
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(&MAGIC).unwrap();

    // At this pace a header takes 5 s, but the server allows only 2 s for the whole hello.
    let began = labrt::now();
    while stream.write_all(&[0]).is_ok() {
        assert!(began.elapsed() < CLOSE_TIMEOUT, "the peer was not disconnected");
        labrt::sleep(Duration::from_millis(300));
    }
}

/// A peer sends requests and never reads the replies. They are dropped at the limit, and the
/// connection is closed.
#[test]
fn a_peer_that_never_reads_is_disconnected() {
    /// Sending at full speed for this long fills every queue.
    const FILL_TIME: Duration = Duration::from_secs(1);
    /// The pause between later requests. The resulting 12 MB a second keep the queues full.
    const PAUSE: Duration = Duration::from_millis(5);
    const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(30);

    let memory = MemoryMeter::start();
    // Requests in progress need memory, too, and a busy machine has many of them.
    let limits = Limits { queue_bytes: 100_000, handled_bytes: 500_000, ..Limits::default() };
    let (server, address) = server(limits);
    let mut stream = connect_with_hello(address);

    // The request nearly fills a frame. It is text, because a vector is decoded byte by byte.
    let text = labgob::encode(&"x".repeat(60_000)).unwrap();
    let request = frame(REQUEST, 7, &request_body::<EchoText>(&text));
    stream.set_write_timeout(Some(Duration::from_secs(1))).unwrap();

    let began = labrt::now();
    while try_send(&mut stream, &request) {
        memory.assert_at_most_mib(5);
        assert!(began.elapsed() < DISCONNECT_TIMEOUT, "the peer was not disconnected");
        if began.elapsed() > FILL_TIME {
            labrt::sleep(PAUSE);
        }
    }

    wait_for("the connection to close", || server.incoming_connections() == 0);
    assert_still_serves(&client(address, CALL_TIMEOUT));
}

#[test]
fn random_frames_close_only_their_connection() {
    send_random_frames(100_000);
}

#[test]
#[ignore = "endurance"]
fn a_million_random_frames_leak_no_memory() {
    send_random_frames(1_000_000);
}

/// Sends [random frames](random_frame), and reconnects whenever the server closes the connection.
fn send_random_frames(frames: usize) {
    let memory = MemoryMeter::start();
    let (server, address) = server(Limits { message_bytes: 1 << 20, ..Limits::default() });
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(3);

    let mut connections = 0;
    let mut sent = 0;
    while sent < frames {
        sent += send_on_one_connection(address, frames - sent, &mut rng, &memory);
        connections += 1;
    }
    println!("{sent} frames on {connections} connections");

    // If a thread had panicked, its connection would still be open.
    wait_for("all connections to close", || server.incoming_connections() == 0);
    assert_still_serves(&client(address, CALL_TIMEOUT));
}

/// Sends up to `frames` random frames, until the server hangs up. Returns how many were sent.
fn send_on_one_connection(
    address: SocketAddr,
    frames: usize,
    rng: &mut Xoshiro256PlusPlus,
    memory: &MemoryMeter,
) -> usize {
    const FRAMES_PER_WRITE: usize = 100;

    // Discard the answers, because the server disconnects a peer that does not read.
    let mut stream = connect_with_hello(address);
    let mut answers = stream.try_clone().unwrap();
    let reading = labrt::spawn(move || std::io::copy(&mut answers, &mut std::io::sink()));

    let mut sent = 0;
    while sent < frames {
        let batch: Vec<_> = (0..FRAMES_PER_WRITE).map(|_| random_frame(rng)).collect();
        sent += FRAMES_PER_WRITE;
        memory.assert_at_most_mib(RANDOM_INPUT_MIB);
        if stream.write_all(&batch.concat()).is_err() {
            break;
        }
    }

    let _ = stream.shutdown(Shutdown::Both); // The server may have closed it.
    let _ = reading.join();
    sent
}

/// A frame with random content: part of a message that never ends, a wrong acknowledgement, or a
/// call whose arguments cannot be decoded.
///
/// A random kind, a request without names and a flipped bit usually end the connection. So each
/// is rare, which lets state build up in the server.
fn random_frame(rng: &mut Xoshiro256PlusPlus) -> Vec<u8> {
    const FRAMES_PER_FATAL_FLAW: i32 = 5000;
    let rarely = |rng: &mut Xoshiro256PlusPlus| rng.random_range(0..FRAMES_PER_FATAL_FLAW) == 0;

    let mut body = vec![0; rng.random_range(0..200)];
    rng.fill_bytes(&mut body);
    // About 20 % acknowledgements, 20 % pings, 10 % unfinished requests and 50 % complete ones.
    let kind = match rng.random_range(0..FRAMES_PER_FATAL_FLAW) {
        0 => rng.random_range(0..=255),
        1..1000 => ACK,
        1000..2000 => PING,
        2000..2500 => REQUEST | MORE,
        _ => REQUEST,
    };

    // Give the body the outer form that its kind needs.
    if kind == REQUEST && !rarely(rng) {
        body = request_body::<Echo>(&body);
    }
    if kind == ACK {
        body.resize(size_of::<u32>(), 0);
    }

    // With few call ids, the frames of different messages get mixed up.
    let mut bytes = frame(kind, rng.random_range(0..20), &body);
    if rarely(rng) {
        let bit = rng.random_range(0..bytes.len() * 8);
        bytes[bit / 8] ^= 1 << (bit % 8);
    }
    bytes
}
