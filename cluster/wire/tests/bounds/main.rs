//! Tests with hostile connections and random data. Nothing may crash, and memory and threads must
//! stay limited.
//!
//! These tests have a process of their own, because they count all allocated memory.

#[path = "../endpoints/mod.rs"]
mod endpoints;

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use cap::Cap;
use endpoints::{Echo, client, server, wait_for};
use parking_lot::{Mutex, MutexGuard};
use rand::{Rng, RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;
use wire::{Endpoint, Limits, MAGIC};

#[global_allocator]
static MEMORY: Cap<std::alloc::System> = Cap::new(std::alloc::System, usize::MAX);

/// Measures the memory that a test allocates. Only one test at a time can hold it.
struct Memory {
    before: usize,
    _alone: MutexGuard<'static, ()>,
}

impl Memory {
    fn alone() -> Memory {
        static ALONE: Mutex<()> = Mutex::new(());
        let alone = ALONE.lock();
        Memory { before: MEMORY.allocated(), _alone: alone }
    }

    /// Fails if more than `most` MiB are allocated now.
    fn check(&self, most: usize) {
        let used = MEMORY.allocated().saturating_sub(self.before) >> 20;
        assert!(used <= most, "{used} MiB are in use, and at most {most} are allowed");
    }
}

fn still_serves(client: &Endpoint) {
    wait_for("a reply", || client.end(1).call::<Echo>(&vec![1]) == Ok(vec![1]));
}

/// Whether the other side closes the connection within 10 s.
fn is_closed(stream: &mut TcpStream) -> bool {
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    match stream.read(&mut [0; 1000]) {
        Ok(0) => true,
        Ok(_) => false,
        Err(error) => !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
    }
}

/// Random bytes, with and without a valid prefix, on many connections.
#[test]
fn random_bytes_close_only_their_connection() {
    let memory = Memory::alone();
    let (_server, address) = server(Limits::default());
    let client = client(address, Duration::from_secs(5));
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(2);
    for round in 0..200 {
        let mut stream = TcpStream::connect(address).unwrap();
        let mut bytes = vec![0; rng.random_range(30..5000)];
        rng.fill_bytes(&mut bytes);
        if round % 2 == 0 {
            bytes[..4].copy_from_slice(&MAGIC);
        }
        let _ = stream.write_all(&bytes); // it may be closed before all is sent
        memory.check(20);
    }
    still_serves(&client);
}

/// 10,000 connections send nothing. Only a few of them are kept, and a peer can still connect.
#[test]
fn idle_connections_do_not_keep_others_out() {
    let memory = Memory::alone();
    let limits = Limits { greetings: 20, ..Limits::default() };
    let (server, address) = server(limits);
    let mut idle = Vec::new();
    for number in 0..10_000 {
        idle.push(TcpStream::connect(address).unwrap());
        // The system queues 128 connections that are not accepted yet. A further one would be
        // delayed by a second.
        if number % 50 == 0 {
            labrt::sleep(Duration::from_millis(10));
        }
        assert!(server.incoming_connections() <= 21);
        memory.check(10);
    }
    still_serves(&client(address, Duration::from_secs(5)));
    assert!(is_closed(&mut idle[0]));
    assert!(is_closed(idle.last_mut().unwrap()), "a silent connection must be closed");
}

/// Sending a byte now and then does not keep a connection open, because the whole frame has a time
/// limit.
#[test]
fn a_slow_sender_is_disconnected() {
    let _memory = Memory::alone();
    let (_server, address) = server(Limits::default());
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(&MAGIC).unwrap();
    let began = labrt::now();
    while stream.write_all(&[0]).is_ok() {
        assert!(began.elapsed() < Duration::from_secs(10), "the peer was not disconnected");
        labrt::sleep(Duration::from_millis(300));
    }
}

/// A peer sends requests and never reads the replies. They are dropped at the limit, and the
/// connection is closed.
#[test]
fn a_peer_that_never_reads_is_disconnected() {
    let memory = Memory::alone();
    // Requests in progress need memory, too, and a busy machine has many of them.
    let limits = Limits { queue_bytes: 100_000, handled_bytes: 500_000, ..Limits::default() };
    let (server, address) = server(limits);
    let mut stream = introduced(address);
    // EchoText, with 60,000 bytes each time. Unoptimised, a vector would be decoded byte by byte.
    let text = labgob::encode(&"x".repeat(60_000)).unwrap();
    let request = frame(REQUEST, 7, &[&text[..], b"TestEchoText", &[4, 8]].concat());
    stream.set_write_timeout(Some(Duration::from_secs(1))).unwrap();
    let began = labrt::now();
    loop {
        match stream.write_all(&request) {
            Ok(()) => {}
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(_) => break,
        }
        memory.check(5);
        assert!(began.elapsed() < Duration::from_secs(30), "the peer was not disconnected");
        // Send at full speed for a second, which fills every queue. After that, 12 MB a second keep
        // them full.
        if began.elapsed() > Duration::from_secs(1) {
            labrt::sleep(Duration::from_millis(5));
        }
    }
    wait_for("the connection to close", || server.incoming_connections() == 0);
    still_serves(&client(address, Duration::from_secs(5)));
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

/// Sends frames with a correct checksum and random content: parts of messages that never end, wrong
/// acknowledgements, calls of unknown methods, arguments that cannot be decoded. Some of them have
/// a flipped bit.
fn send_random_frames(frames: usize) {
    let memory = Memory::alone();
    let (server, address) = server(Limits { message_bytes: 1 << 20, ..Limits::default() });
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(3);
    let mut connections = 0;
    let mut sent = 0;
    while sent < frames {
        let mut stream = introduced(address);
        let mut answers = stream.try_clone().unwrap();
        let reading = labrt::spawn(move || std::io::copy(&mut answers, &mut std::io::sink()));
        connections += 1;
        loop {
            let mut bytes = Vec::new();
            for _ in 0..100 {
                let mut body = vec![0; rng.random_range(0..200)];
                rng.fill_bytes(&mut body);
                let kind = match rng.random_range(0..5000) {
                    0 => rng.random_range(0..=255),
                    1..1000 => ACK,
                    1000..2000 => PING,
                    2000..2500 => REQUEST | MORE,
                    _ => REQUEST,
                };
                if kind == REQUEST && rng.random_range(0..5000) > 0 {
                    body = request(&body);
                }
                if kind == ACK {
                    body.resize(4, 0);
                }
                let start = bytes.len();
                bytes.extend(frame(kind, rng.random_range(0..20), &body));
                if rng.random_range(0..5000) == 0 {
                    let bit = rng.random_range(start * 8..bytes.len() * 8);
                    bytes[bit / 8] ^= 1 << (bit % 8);
                }
            }
            sent += 100;
            memory.check(20);
            if stream.write_all(&bytes).is_err() || sent >= frames {
                break;
            }
        }
        drop(stream.shutdown(Shutdown::Both)); // the server may have closed it
        drop(reading.join());
    }
    println!("{sent} frames on {connections} connections");
    // If a thread had panicked, its connection would still be open.
    wait_for("all connections to close", || server.incoming_connections() == 0);
    still_serves(&client(address, Duration::from_secs(5)));
}

const HELLO: u8 = 1;
const REQUEST: u8 = 4;
const ACK: u8 = 8;
const PING: u8 = 9;
const MORE: u8 = 0x80;

/// A connection that has already sent its hello.
fn introduced(address: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    let mut hello = wire::VERSION.to_le_bytes().to_vec();
    hello.extend_from_slice(&wire::CLIENT.to_le_bytes());
    hello.extend_from_slice(&1_u32.to_le_bytes());
    hello.extend_from_slice(b"test");
    stream.write_all(&MAGIC).unwrap();
    stream.write_all(&frame(HELLO, 0, &hello)).unwrap();
    stream
}

/// The body of a request to [`Echo`].
fn request(args: &[u8]) -> Vec<u8> {
    [args, b"TestEcho", &[4, 4]].concat()
}

fn frame(kind: u8, call: u64, body: &[u8]) -> Vec<u8> {
    let mut frame = (body.len() as u32).to_le_bytes().to_vec();
    frame.push(kind);
    frame.extend_from_slice(&call.to_le_bytes());
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(&frame);
    checksum.update(body);
    frame.extend_from_slice(&checksum.finalize().to_le_bytes());
    frame.extend_from_slice(body);
    frame
}
