//! What a client makes a server store: a session for each concurrent call, with its last reply.
//!
//! A server keeps that reply in case the request is repeated, until the client *releases* it. These
//! tests run a single simulated server, and look into its state to count sessions and replies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use daemon::{App, Client, Exit, Process};
use labrt::{Mutex, Node, sim};
use rsm::exactly_once::{Server, Service};
use rsm::{Snapshot as _, StateMachine};
use serde::{Deserialize, Serialize};

use super::fixture::{Cluster, PlainSum, arguments, connect, ip, member_list, simulate};

/// Passes a server from its program to the test. Each simulated run has a slot of its own.
#[derive(Default)]
struct ServerSlot<M: Service>(Mutex<Option<Server<M>>>);

/// A program for the service `M` that leaves its server in the [`ServerSlot`].
fn inspectable<M: Service + Default>(line: &str, process: &Process) -> Exit {
    let app = App::plain(M::default()).extend(|server| {
        *sim::local::<ServerSlot<M>>().unwrap().0.lock() = Some(server.clone());
        Vec::new()
    });
    app.run(arguments(line), process)
}

/// Starts server 1, which must run an [`inspectable`] program, and returns it.
fn start_server<M: Service + Default>(cluster: &mut Cluster) -> Server<M> {
    cluster.start(&[1]);
    sim::local::<ServerSlot<M>>().unwrap().0.lock().take().unwrap()
}

#[test]
fn threads_that_share_a_client_use_up_to_64_sessions_concurrently() {
    simulate(inspectable::<PlainSum>, |cluster| {
        let server = start_server::<PlainSum>(cluster);
        let sessions = || server.rsm().with_machine(|state| state.sessions().len());
        let client = Arc::new(connect(&[1]));
        let add = move || client.call_within(Duration::from_secs(60), (1, String::new())).unwrap();

        assert_eq!([add(), add(), add()], [1, 2, 3]);
        assert_eq!(sessions(), 1, "one thread needs only one session");

        const THREADS: u64 = 200; // far more than there are sessions
        let threads: Vec<_> = (0..THREADS).map(|_| labrt::spawn(add.clone())).collect();
        let sums: BTreeSet<u64> =
            threads.into_iter().map(|thread| thread.join().unwrap()).collect();
        assert_eq!(sums, (4..4 + THREADS).collect(), "each call is executed exactly once");
        assert_eq!(sessions(), 64);
    });
}

/// Replies with as many bytes as the request says.
#[derive(Default, Serialize, Deserialize)]
struct Pages(u8);

impl StateMachine for Pages {
    type Request = usize;
    type Reply = String;

    fn do_op(&mut self, bytes: usize) -> String {
        "x".repeat(bytes)
    }
}

impl Service for Pages {
    const NAME: &'static str = "Pages";
}

/// So large that the replies which a server keeps make up most of its snapshot.
const REPLY_BYTES: usize = 5000;

/// Starts a program on the machine `host`, whose client gets one large reply.
fn call_from(cluster: &Cluster, host: u8) -> (Node, Client<Pages>) {
    let node = Node::new("program");
    cluster.net.attach(&node, ip(host));
    let client = node.enter(|| Client::<Pages>::connect_to("Pages", &member_list(&[1]), None));
    let client = client.unwrap();
    client.call(REPLY_BYTES).unwrap();
    (node, client)
}

/// A client gives up sending its release after 50 ms.
fn drop_quickly(client: Client<Pages>) {
    let began = labrt::now();
    drop(client);
    assert!(began.elapsed() < Duration::from_millis(60), "it took {:?}", began.elapsed());
}

#[test]
fn a_dropped_client_releases_its_reply_without_waiting_for_the_network() {
    simulate(inspectable::<Pages>, |cluster| {
        let server = start_server::<Pages>(cluster);
        let replies = || server.rsm().with_machine(|state| state.snapshot().len() / REPLY_BYTES);

        // Three clients on different machines each leave one reply on the server.
        let (exiting_program, first) = call_from(cluster, 101);
        let (isolated_program, second) = call_from(cluster, 102);
        let (_, third) = call_from(cluster, 103);
        assert_eq!(replies(), 3);

        // The first is dropped, and its process exits before the server has read the release.
        cluster.servers[&1].node.pause().unwrap();
        drop_quickly(first);
        cluster.net.close(&exiting_program);
        exiting_program.crash().unwrap();
        labrt::sleep(Duration::from_millis(200));
        cluster.servers[&1].node.resume().unwrap();
        labrt::sleep(Duration::from_secs(1));
        assert_eq!(replies(), 2);

        // Dropping a client also works without a network, and in a timer callback.
        cluster.net.cut(ip(102), ip(1));
        drop_quickly(second);
        labrt::after(Duration::from_millis(1), move || drop(third));
        labrt::sleep(Duration::from_millis(1100)); // a thread of wire sleeps for up to 1 s
        assert_eq!(isolated_program.oldest_task(), None);
    });
}
