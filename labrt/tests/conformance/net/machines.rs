//! Connections between simulated machines: addresses, crashes, partitions and bandwidth.
//!
//! [`in_sim`] runs each test under a dozen seeds, and no real socket is involved. As with real
//! sockets, a read that times out fails with `WouldBlock`, and one at the end of the stream returns
//! 0 bytes.

use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;

use labrt::Node;
use labrt::net::{self, Listener, SimNet, Stream};

use super::{connect, error_kind, ip, read_one};
use crate::{in_sim, ms};

/// The connections that a simulated port queues until they are accepted.
const BACKLOG: usize = 128;

/// A simulated network with the test on machine 1, and a server on port 80 of machine 2.
struct TwoMachines {
    net: SimNet,
    /// The server's node, which owns `listener` at `address`.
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
fn a_node_that_is_not_attached_has_no_network() {
    in_sim(|| {
        assert_eq!(error_kind(connect(SocketAddr::new(ip(2), 80))), ErrorKind::NetworkDown);
    });
}

#[test]
fn only_names_that_were_set_are_resolved() {
    in_sim(|| {
        let machines = TwoMachines::new();
        machines.net.set_name("two", ip(2));

        assert_eq!(net::resolve("two:80").unwrap(), [machines.address]);
        assert_eq!(error_kind(net::resolve("three:80")), ErrorKind::NotFound);
    });
}

#[test]
fn addresses_belong_to_machines() {
    in_sim(|| {
        let machines = TwoMachines::new();
        let bind_servers_address = || Listener::bind(&[machines.address]);
        assert_eq!(error_kind(bind_servers_address()), ErrorKind::AddrNotAvailable);
        assert_eq!(error_kind(machines.node.enter(bind_servers_address)), ErrorKind::AddrInUse);

        // Port 80 is open only on machine 2, and there is no machine 3.
        assert_eq!(error_kind(connect(([127, 0, 0, 1], 80).into())), ErrorKind::ConnectionRefused);
        assert_eq!(error_kind(connect(SocketAddr::new(ip(3), 80))), ErrorKind::TimedOut);
    });
}

#[test]
fn a_full_port_does_not_answer_whereas_a_closed_one_refuses() {
    in_sim(|| {
        let machines = TwoMachines::new();
        let address = machines.address;
        let _backlog: Vec<_> = (0..BACKLOG).map(|_| connect(address).unwrap()).collect();
        assert_eq!(error_kind(connect(address)), ErrorKind::TimedOut);

        drop(machines.listener);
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
        read_one(&mut server).unwrap()
    });
    let mut client = connect(address).unwrap();
    client.set_read_timeout(Some(ms(100))).unwrap();

    node.crash().unwrap();
    assert_eq!(error_kind(read_one(&mut client)), ErrorKind::WouldBlock);
    client
}

#[test]
fn a_peer_notices_an_exit() {
    in_sim(|| {
        let TwoMachines { net, node, listener, address } = TwoMachines::new();
        let mut client = connect_and_crash(&node, listener, address);

        net.close(&node);
        assert_eq!(read_one(&mut client).unwrap(), 0);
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
        assert_eq!(error_kind(read_one(&mut client)), ErrorKind::WouldBlock);
        assert_eq!(error_kind(connect(address)), ErrorKind::TimedOut);

        net.attach(&Node::new("again"), ip(2));
        assert_eq!(error_kind(read_one(&mut client)), ErrorKind::ConnectionReset);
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
        assert_eq!(error_kind(read_one(&mut client)), ErrorKind::WouldBlock);
        assert_eq!(error_kind(read_one(&mut server)), ErrorKind::WouldBlock);

        // Both bytes arrive one delay after the partition has healed.
        machines.net.set_delay(ms(30)..ms(30));
        machines.net.heal_all();
        let start = labrt::now();
        assert_eq!((read_one(&mut client).unwrap(), read_one(&mut server).unwrap()), (1, 1));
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

/// Runs are compared by the hash of their traces, so it must depend on what they have sent.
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
