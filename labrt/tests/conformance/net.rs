//! Connections on both back ends, and the faults of a simulated network.
//!
//! The first tests run over real loopback sockets too, which shows that the simulation behaves like
//! the operating system. Those that use [`in_sim`] need several machines, or inject faults.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::sync::Arc;

use labrt::Node;
use labrt::net::{self, Acceptor, Listener, SimNet, Stream};

use super::{in_sim, ms};

/// The unread bytes that a simulated connection holds in each direction.
const WINDOW: usize = 256 * 1024;

/// The connections that a simulated port queues until they are accepted.
const BACKLOG: usize = 128;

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

// ---- on both back ends -------------------------------------------------------------------------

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
fn reads_and_writes_wait_until_their_timeouts() {
    on_both(|| {
        let (mut client, _server) = loopback_pair();
        assert_eq!(error_kind(client.set_read_timeout(Some(ms(0)))), ErrorKind::InvalidInput);
        client.set_read_timeout(Some(ms(20))).unwrap();
        client.set_write_timeout(Some(ms(20))).unwrap();

        // The server sends nothing. Real timeouts are coarse, so demand only half of the time.
        let start = labrt::now();
        assert_eq!(error_kind(client.read(&mut [0])), ErrorKind::WouldBlock);
        assert!(start.elapsed() >= ms(10));

        // It reads nothing either, so writes block once the buffers are full, however large.
        let written: usize = (0..2000).map_while(|_| client.write(&[0; 50_000]).ok()).sum();
        assert_eq!(error_kind(client.write_all(&vec![0; 50_000_000])), ErrorKind::WouldBlock);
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
        let reader = labrt::spawn(move || copy.read(&mut [0]).unwrap());
        labrt::sleep(ms(5));

        client.shutdown(Shutdown::Both).unwrap();
        assert_eq!(reader.join().unwrap(), 0);
        assert_eq!(server.read(&mut [0]).unwrap(), 0);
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
        assert_eq!(error_kind(client.read(&mut [0])), ErrorKind::ConnectionReset);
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

// ---- between simulated machines ----------------------------------------------------------------

/// A simulated network with the test on machine 1, and a server on port 80 of machine 2.
struct TwoMachines {
    net: SimNet,
    node: Node,
    listener: Listener,
    address: SocketAddr,
}

impl TwoMachines {
    fn new() -> TwoMachines {
        let net = SimNet::new();
        let node = Node::new("server");
        net.attach(&Node::current(), ip(1));
        net.attach(&node, ip(2));
        let listener = node.enter(|| Listener::bind(&[([0; 4], 80).into()])).unwrap();
        TwoMachines { net, node, listener, address: SocketAddr::new(ip(2), 80) }
    }

    /// The client's and the server's end of a new connection.
    fn connect(&self) -> (Stream, Stream) {
        let client = connect(self.address).unwrap();
        let (server, _) = self.listener.accept().unwrap();
        (client, server)
    }
}

#[test]
fn addresses_belong_to_machines() {
    in_sim(|| {
        // A node that is not attached has no network.
        assert_eq!(error_kind(connect(SocketAddr::new(ip(2), 80))), ErrorKind::NetworkDown);

        let TwoMachines { net, node, listener, address } = TwoMachines::new();
        net.set_name("two", ip(2));
        assert_eq!(net::resolve("two:80").unwrap(), [address]);
        assert_eq!(error_kind(net::resolve("three:80")), ErrorKind::NotFound);

        // Port 80 is open only on machine 2, and there is no machine 3.
        assert_eq!(error_kind(Listener::bind(&[address])), ErrorKind::AddrNotAvailable);
        assert_eq!(error_kind(node.enter(|| Listener::bind(&[address]))), ErrorKind::AddrInUse);
        assert_eq!(error_kind(connect(([127, 0, 0, 1], 80).into())), ErrorKind::ConnectionRefused);
        assert_eq!(error_kind(connect(SocketAddr::new(ip(3), 80))), ErrorKind::TimedOut);

        // A full port does not answer, whereas a closed one refuses.
        let _backlog: Vec<_> = (0..BACKLOG).map(|_| connect(address).unwrap()).collect();
        assert_eq!(error_kind(connect(address)), ErrorKind::TimedOut);
        drop(listener);
        assert_eq!(error_kind(connect(address)), ErrorKind::ConnectionRefused);
    });
}

/// About one call in eight is short, so one among 200 is practically certain.
#[test]
fn reads_and_writes_are_sometimes_short() {
    in_sim(|| {
        let machines = TwoMachines::new();
        let (mut client, mut server) = machines.connect();
        assert!((0..200).any(|_| client.write(&[0; 100]).unwrap() < 100));

        // Let enough bytes arrive that every read could be a full one.
        client.write_all(&[0; 20_000]).unwrap();
        labrt::sleep(ms(5));
        assert!((0..200).any(|_| server.read(&mut [0; 100]).unwrap() < 100));
    });
}

/// Connects to a server, and crashes its node. Checks that the crash alone is silent, because it is
/// `close` or `vanish` that decides what the peer sees.
fn connect_and_crash(node: &Node, listener: Listener, address: SocketAddr) -> Stream {
    node.spawn("reader", move || {
        let (mut server, _) = listener.accept().unwrap();
        server.read(&mut [0]).unwrap()
    });
    let mut client = connect(address).unwrap();
    client.set_read_timeout(Some(ms(100))).unwrap();

    node.crash().unwrap();
    assert_eq!(error_kind(client.read(&mut [0])), ErrorKind::WouldBlock);
    client
}

#[test]
fn a_peer_notices_an_exit() {
    in_sim(|| {
        let TwoMachines { net, node, listener, address } = TwoMachines::new();
        let mut client = connect_and_crash(&node, listener, address);

        net.close(&node);
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
        assert_eq!(error_kind(connect(address)), ErrorKind::ConnectionRefused);
    });
}

#[test]
fn a_peer_notices_a_power_cut_only_when_the_machine_is_back() {
    in_sim(|| {
        let TwoMachines { net, node, listener, address } = TwoMachines::new();
        let mut client = connect_and_crash(&node, listener, address);

        net.vanish(&node);
        client.write_all(&[1]).unwrap();
        assert_eq!(error_kind(client.read(&mut [0])), ErrorKind::WouldBlock);
        assert_eq!(error_kind(connect(address)), ErrorKind::TimedOut);

        net.attach(&Node::new("again"), ip(2));
        assert_eq!(error_kind(client.read(&mut [0])), ErrorKind::ConnectionReset);
    });
}

#[test]
fn a_cut_holds_bytes_until_it_heals() {
    in_sim(|| {
        let machines = TwoMachines::new();
        let (mut client, mut server) = machines.connect();

        machines.net.cut(ip(2), ip(1));
        assert_eq!(error_kind(connect(machines.address)), ErrorKind::TimedOut);
        for stream in [&mut client, &mut server] {
            stream.set_read_timeout(Some(ms(100))).unwrap();
            stream.write_all(&[7]).unwrap();
        }
        assert_eq!(error_kind(client.read(&mut [0])), ErrorKind::WouldBlock);
        assert_eq!(error_kind(server.read(&mut [0])), ErrorKind::WouldBlock);

        // Both bytes arrive one delay after the partition has healed.
        machines.net.set_delay(ms(30)..ms(30));
        machines.net.heal_all();
        let start = labrt::now();
        assert_eq!((client.read(&mut [0]).unwrap(), server.read(&mut [0]).unwrap()), (1, 1));
        assert_eq!(start.elapsed(), ms(30));
    });
}

#[test]
fn connections_share_the_bandwidth() {
    in_sim(|| {
        let machines = TwoMachines::new();
        let connections = [machines.connect(), machines.connect()];
        machines.net.set_delay(ms(30)..ms(30));
        machines.net.set_bandwidth(Some(10_000));

        let start = labrt::now();
        let mut servers = Vec::new();
        for (mut client, server) in connections {
            client.write_all(&[7; 1000]).unwrap();
            servers.push(server);
        }

        // Each message occupies the link for 100 ms, and then travels for 30 ms.
        for (mut server, arrival) in servers.into_iter().zip([ms(130), ms(230)]) {
            server.read_exact(&mut [0; 1000]).unwrap();
            assert_eq!(start.elapsed(), arrival);
        }
    });
}

#[test]
fn the_bytes_enter_the_trace() {
    let hash = |byte: u8| {
        let run = labrt::sim::run(labrt::sim::Config::new(1), move || {
            let machines = TwoMachines::new();
            connect(machines.address).unwrap().write_all(&[byte]).unwrap();
        });
        run.result.unwrap();
        run.report.trace_hash
    };

    assert_eq!(hash(1), hash(1));
    assert_ne!(hash(1), hash(2));
}
