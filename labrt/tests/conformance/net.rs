//! Connections within one machine: order, timeouts, and the ways in which they end.
//!
//! These tests run in the simulator and over real loopback sockets, which shows that the simulation
//! behaves like the operating system. Those in [`machines`] need several machines or inject faults.

mod machines;

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::sync::Arc;

use labrt::Node;
use labrt::net::{self, Acceptor, Listener, SimNet, Stream};

use crate::ms;

/// The unread bytes that a simulated connection holds in each direction.
const WINDOW: usize = 256 * 1024;

/// The address of the simulated machine with this number.
fn ip(machine: u8) -> IpAddr {
    [10, 0, 0, machine].into()
}

/// Like [`on_both`](super::on_both), but first attaches the simulated test to a network.
fn on_both(body: fn()) {
    super::on_both(move || {
        SimNet::new().attach(&Node::current(), ip(1));
        body();
    });
}

/// Listens on a free port of the loopback interface.
fn listen() -> (Listener, SocketAddr) {
    let listener = Listener::bind(&net::resolve("127.0.0.1:0").unwrap()).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn connect(to: SocketAddr) -> io::Result<Stream> {
    Stream::connect_timeout(&to, ms(5000))
}

/// The client's and the server's end of a new loopback connection.
fn loopback_pair() -> (Stream, Stream) {
    let (listener, address) = listen();
    let client = connect(address).unwrap();
    let (server, from) = listener.accept().unwrap();
    assert_eq!((from, address), (client.local_addr().unwrap(), client.peer_addr().unwrap()));
    (client, server)
}

/// The kind of error of a call that must fail.
#[track_caller]
fn error_kind<T: std::fmt::Debug>(result: io::Result<T>) -> ErrorKind {
    result.unwrap_err().kind()
}

/// Reads at most one byte. Returns the number of bytes read, which is 0 at the end of the stream.
fn read_one(stream: &mut Stream) -> io::Result<usize> {
    stream.read(&mut [0])
}

#[test]
fn bytes_arrive_in_order_and_then_the_end() {
    on_both(|| {
        let (mut client, mut server) = loopback_pair();

        // The bytes fill the window twice. Their period is a prime, so that misplaced chunks show.
        let bytes: Vec<u8> = (0..600_000_u32).map(|number| (number % 251) as u8).collect();
        let sent = bytes.clone();
        labrt::spawn(move || {
            for chunk in sent.chunks(9000) {
                client.write_all(chunk).unwrap();
            }
        });

        assert_eq!(server.peek(&mut [9]).unwrap(), 1);
        let mut received = Vec::new();
        server.read_to_end(&mut received).unwrap();
        assert!(received == bytes);
    });
}

#[test]
fn a_read_waits_until_its_timeout() {
    on_both(|| {
        let (mut client, _server) = loopback_pair();
        assert_eq!(error_kind(client.set_read_timeout(Some(ms(0)))), ErrorKind::InvalidInput);
        client.set_read_timeout(Some(ms(20))).unwrap();

        // The server sends nothing. Real timeouts are coarse, so demand only half of the time.
        let start = labrt::now();
        assert_eq!(error_kind(read_one(&mut client)), ErrorKind::WouldBlock);
        assert!(start.elapsed() >= ms(10));
    });
}

#[test]
fn a_write_to_full_buffers_waits_until_its_timeout() {
    /// More bytes than any operating system buffers for a connection.
    const FLOOD: usize = 50_000_000;
    const CHUNK: usize = 50_000;

    on_both(|| {
        let (mut client, _server) = loopback_pair();
        client.set_write_timeout(Some(ms(20))).unwrap();

        // The server reads nothing, so the buffers fill up.
        let max_writes = 2 * FLOOD / CHUNK;
        let written: usize = (0..max_writes).map_while(|_| client.write(&[0; CHUNK]).ok()).sum();

        assert_eq!(error_kind(client.write_all(&vec![0; FLOOD])), ErrorKind::WouldBlock);
        if labrt::is_simulated() {
            assert_eq!(written, WINDOW);
        }
    });
}

#[test]
fn a_shutdown_ends_the_reads_of_both_sides() {
    on_both(|| {
        let (mut client, mut server) = loopback_pair();
        let mut copy = client.try_clone().unwrap();
        let reader = labrt::spawn(move || read_one(&mut copy).unwrap());
        labrt::sleep(ms(5));

        client.shutdown(Shutdown::Both).unwrap();
        assert_eq!(reader.join().unwrap(), 0);
        assert_eq!(read_one(&mut server).unwrap(), 0);
        assert_eq!(error_kind(client.write(&[1])), ErrorKind::BrokenPipe);
    });
}

#[test]
fn a_close_with_unread_bytes_is_a_reset() {
    on_both(|| {
        let (mut client, server) = loopback_pair();
        client.write_all(&[1]).unwrap();
        server.peek(&mut [0]).unwrap(); // waits until the byte has arrived

        drop(server);
        assert_eq!(error_kind(read_one(&mut client)), ErrorKind::ConnectionReset);
    });
}

#[test]
fn a_stopped_acceptor_leaves_its_port_to_other_handles() {
    on_both(|| {
        let (listener, address) = listen();
        let first = Arc::new(Acceptor::new(listener.try_clone().unwrap()).unwrap());
        let waiting = labrt::spawn({
            let first = Arc::clone(&first);
            move || first.accept().is_none()
        });

        labrt::sleep(ms(5));
        first.stop();
        assert!(waiting.join().unwrap());
        drop(first);

        // The original handle keeps the port open.
        assert_eq!(error_kind(Listener::bind(&[address])), ErrorKind::AddrInUse);
        let _client = connect(address).unwrap();
        assert!(Acceptor::new(listener).unwrap().accept().is_some());
    });
}
