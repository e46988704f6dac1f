//! Starts servers on simulated machines, for the tests that crash them or count their tasks.
//!
//! A [`Node`] stands for a process. Server `id` listens at `10.0.0.{id}`.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use labrt::Node;
use labrt::net::{Listener, SimNet};
use wire::{Endpoint, Options};

use super::test_server;

/// Enough time for a few round trips and attempts to reconnect, but far less than any timeout.
pub const MOMENT: Duration = Duration::from_millis(100);

pub const PORT: u16 = 7000;

/// The servers of a cluster have the ids from 1 to this number.
pub struct ClusterSize(pub u32);

pub fn ip(id: u32) -> IpAddr {
    [10, 0, 0, id as u8].into()
}

/// Starts a process for server `id` in a cluster of `count`. One of its tasks owns a handle to the
/// endpoint, as `main` would.
pub fn start_server(net: &SimNet, id: u32, ClusterSize(count): ClusterSize) -> (Node, Endpoint) {
    let node = Node::new(format!("server-{id}"));
    net.attach(&node, ip(id));
    net.set_name(node.name(), ip(id));

    let members = (1..=count).map(|id| (id, format!("server-{id}:{PORT}"))).collect();
    let endpoint = node.enter(|| {
        let endpoint = Endpoint::start(Options::new("test", id, members)).unwrap();
        endpoint.serve(test_server());
        let everywhere = SocketAddr::from(([0; 4], PORT));
        endpoint.listen_on(Listener::bind(&[everywhere]).unwrap()).unwrap();
        endpoint
    });

    let owned = endpoint.clone();
    node.spawn("main", move || {
        let _owned = owned;
        labrt::sleep(Duration::from_hours(1));
    });
    (node, endpoint)
}
