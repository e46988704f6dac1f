//! Followers and backups on simulated links that are narrow or long.
//!
//! The servers run in the simulator, but talk through [`wire`] over simulated TCP, so bandwidth
//! matters. The tests bypass the client protocols and call each server's [`Router`], which executes
//! a transaction on the leader, and forwards it there from a follower.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use kvd::backup::{self, Backups};
use kvd::router::{Leader, Outcome, Router};
use kvd::store::{Op, Store, Txn};
use labrt::net::{Listener, SimNet};
use labrt::{Node, Persister, sim};
use rsm::Rsm;

const SECOND: Duration = Duration::from_secs(1);

/// Positions in the list of routers that [`simulate`] passes to a test.
const LEADER: usize = 0;
const FIRST_FOLLOWER: usize = 1;

/// The time that a write takes in the tests that are not about disks.
const INSTANT_SYNC: Duration = Duration::ZERO;

/// The time that a packet takes within a region, and over the longest supported distance.
const NEAR_DELAY: Duration = Duration::from_millis(20);
const FAR_DELAY: Duration = Duration::from_millis(250);

/// The slowest supported link, in bytes per second.
const MIN_BANDWIDTH: usize = 1_000_000;

/// The options with which the server or client `me` reaches a cluster of `count` servers.
fn options(count: u8, me: u32) -> wire::Options {
    let members = (1..=count).map(|id| (id.into(), format!("10.0.0.{id}:7001"))).collect();
    let deadlines = [("Store.Txn".into(), 5 * SECOND), ("Raft.AppendEntries".into(), 4 * SECOND)];
    wire::Options { deadlines: deadlines.into(), ..wire::Options::new("kvd", me, members) }
}

/// Runs `test` with the network and the routers of `count` servers, the leader's first.
/// A write to their disks takes `sync_time`.
fn simulate<T: Send + 'static>(
    count: u8,
    sync_time: Duration,
    test: impl FnOnce(&SimNet, &[Router]) -> T + Send + 'static,
) -> T {
    let run = sim::run(sim::Config::new(1), move || {
        let net = SimNet::new();
        net.attach(&Node::current(), [10, 0, 0, 200].into());
        let start = |id: u8| {
            let node = Node::new(format!("server-{id}").as_str());
            net.attach(&node, [10, 0, 0, id].into());
            node.enter(|| serve(count, id, sync_time))
        };
        let (mut routers, _endpoints): (Vec<_>, Vec<_>) = (1..=count).map(start).unzip();

        // An empty write succeeds once there is a leader. The followers know it a moment later.
        let any_router = routers.first().unwrap();
        while put(any_router, 0, 0).is_err() {}
        labrt::sleep(SECOND);
        routers.sort_by_key(|router| router.leader() != Leader::Me);
        test(&net, &routers)
    });
    run.result.unwrap_or_else(|failure| panic!("{failure}"))
}

/// Starts a server on the current node. It is reachable for as long as the endpoint is kept.
fn serve(count: u8, id: u8, sync_time: Duration) -> (Router, wire::Endpoint) {
    let endpoint = wire::Endpoint::start(options(count, id.into())).unwrap();
    let me = usize::from(id - 1);
    let rsm = start_store(endpoint.ends(), me, sync_time);

    let router = Router::new(rsm.clone(), me, Arc::default()).over(&endpoint);
    let backups = Backups::new(&router, "kvd").service();
    let services = rsm.services(router.service()).into_iter().chain([backups]);
    endpoint.serve(services.fold(labrpc::Server::new(), labrpc::Server::add));
    endpoint.listen_on(Listener::bind(&[([10, 0, 0, id], 7001).into()]).unwrap()).unwrap();
    (router, endpoint)
}

/// Starts one replica of the store, which takes no snapshots.
fn start_store(peers: Vec<labrpc::ClientEnd>, me: usize, sync_time: Duration) -> Rsm<Store> {
    let persister = Persister::default();
    persister.declare_new().unwrap();
    persister.set_write_time(sync_time);
    let tuning = raft::Tuning::default();
    let options = rsm::Options { peers, me, persister, max_raft_state: None, tuning };
    let rsm = Rsm::start(options, Store::default()).unwrap();
    rsm.raft().tolerate_slow_disks();
    rsm
}

/// Writes a value of this size, and waits for the outcome.
fn put(router: &Router, key: usize, bytes: usize) -> Outcome {
    let txn = Txn::of(Op::Put { key: key.to_string().into(), value: vec![0; bytes].into() });
    let (sender, outcome) = labrt::oneshot::channel();
    router.anywhere(txn, Box::new(move |outcome| _ = sender.send(outcome)));
    outcome.recv().unwrap()
}

// ---- Writes that followers forward ----

/// The bytes per second that are acknowledged to clients who write one value after the other.
fn throughput(routers: &[Router], clients: usize, bytes: usize) -> usize {
    /// The time for the queues to fill, before the measurement begins.
    const WARM_UP: Duration = Duration::from_secs(5);
    const MEASUREMENT: Duration = Duration::from_secs(8);

    // The clients hold only weak references, so they stop when this function returns.
    let acknowledged = Arc::new(AtomicUsize::new(0));
    for router in routers.iter().cycle().take(clients) {
        let router = router.clone();
        let acknowledged = Arc::downgrade(&acknowledged);
        labrt::spawn(move || {
            while acknowledged.strong_count() > 0 {
                let added = put(&router, 0, bytes).map_or(0, |_| bytes);
                if let Some(acknowledged) = acknowledged.upgrade() {
                    acknowledged.fetch_add(added, Relaxed);
                }
            }
        });
    }

    labrt::sleep(WARM_UP);
    acknowledged.store(0, Relaxed);
    labrt::sleep(MEASUREMENT);
    acknowledged.load(Relaxed) / MEASUREMENT.as_secs() as usize
}

/// Followers must not forward for so long that the leader works only for callers who have left.
///
/// A simulated link sends in the order of the writes, so acknowledgements wait behind the data of
/// the other direction. Two followers can therefore reach only two thirds of its bandwidth here.
#[test]
fn overloaded_followers_forward_what_a_narrow_link_carries() {
    // In both cases the clients offer 12 MB at a time, which would occupy a link for 12 s.
    for (servers, clients, bytes) in [(3, 120, 100_000), (5, 300, 40_000)] {
        let rate = simulate(servers, INSTANT_SYNC, move |net, routers| {
            net.set_delay(NEAR_DELAY..NEAR_DELAY);
            net.set_bandwidth(Some(MIN_BANDWIDTH as u64));
            throughput(&routers[FIRST_FOLLOWER..], clients, bytes)
        });
        let min_rate = MIN_BANDWIDTH * 55 / 100; // two thirds, less a margin
        assert!(rate >= min_rate, "{rate} bytes a second in values of {bytes}");
    }
}

/// Many unanswered bytes need not mean that the link is narrow.
#[test]
fn slow_disks_hold_back_no_more_at_a_follower_than_at_the_leader() {
    const SYNC_TIME: Duration = Duration::from_millis(500);
    const CLIENTS: usize = 60;
    const VALUE_BYTES: usize = 40_000;

    let throughput_at = |server| {
        simulate(3, SYNC_TIME, move |_, routers| {
            throughput(&routers[server..=server], CLIENTS, VALUE_BYTES)
        })
    };
    let leader = throughput_at(LEADER);
    let follower = throughput_at(FIRST_FOLLOWER);
    assert!(follower >= leader * 9 / 10, "{follower} bytes a second instead of {leader}");
}

// ---- Backups ----

/// The leader serves one backup at a time, which is called that client's *turn*. If the client
/// leaves, its turn ends this long after its last request.
const TURN_TIMEOUT: Duration = Duration::from_secs(30);

/// A backup is fetched in parts of 4 MiB, so this much data needs two parts.
const STORED_MIB: usize = 5;

fn fill_store(leader: &Router) {
    for key in 0..STORED_MIB {
        put(leader, key, 1 << 20).unwrap();
    }
}

/// Stores enough for a backup of two parts, the first of which then takes about 4 s.
fn fill_and_slow_down(net: &SimNet, leader: &Router) {
    fill_store(leader);
    net.set_bandwidth(Some(MIN_BANDWIDTH as u64));
}

/// Starts a backup on a machine of its own, and kills its process after a second.
fn interrupt_backup(net: &SimNet, servers: u8, client: u8) {
    let node = Node::new(format!("client-{client}").as_str());
    net.attach(&node, [10, 0, 1, client].into());
    node.spawn_detached("backup", move || _ = backup::fetch_bytes(options(servers, wire::CLIENT)));
    labrt::sleep(SECOND);
    node.crash().unwrap();
    net.close(&node);
}

/// Each backup has two parts, and must not be replaced by another one between them.
#[test]
fn simultaneous_backups_take_turns() {
    simulate(1, INSTANT_SYNC, |net, routers| {
        fill_store(&routers[LEADER]);
        net.set_delay(FAR_DELAY..FAR_DELAY);
        net.set_bandwidth(Some(MIN_BANDWIDTH as u64));

        let fetch = || labrt::spawn(|| backup::fetch_bytes(options(1, wire::CLIENT)).unwrap());
        for backup in [fetch(), fetch(), fetch()] {
            assert!(backup.join().unwrap().len() > STORED_MIB << 20);
        }
    });
}

/// The first backup is interrupted during its turn, and the others while they wait for theirs.
#[test]
fn interrupted_backups_delay_the_next_by_one_turn_at_most() {
    simulate(1, INSTANT_SYNC, |net, routers| {
        fill_and_slow_down(net, &routers[LEADER]);
        for client in 1..=5 {
            interrupt_backup(net, 1, client);
        }

        net.set_bandwidth(None);
        let began = labrt::now();
        for _ in 0..2 {
            backup::fetch_bytes(options(1, wire::CLIENT)).unwrap();
        }
        assert!(began.elapsed() < TURN_TIMEOUT, "two backups took {:?}", began.elapsed());
    });
}

#[test]
fn the_wait_for_a_turn_does_not_use_up_the_search_for_a_leader() {
    simulate(3, INSTANT_SYNC, |net, routers| {
        fill_and_slow_down(net, &routers[LEADER]);
        interrupt_backup(net, 3, 1);
        net.set_bandwidth(None);

        // Two backups wait for their turn: one from a client, and one that a follower relays.
        let direct = labrt::spawn(|| backup::fetch_bytes(options(3, wire::CLIENT)));
        let follower = Backups::new(&routers[FIRST_FOLLOWER], "kvd");
        let passed_on = labrt::spawn(move || follower.pass_on(&|| true, |_, _| true));
        // This is longer than the search for a leader, which gives up after 10 s.
        labrt::sleep(TURN_TIMEOUT / 2);
        assert!(!direct.is_finished() && !passed_on.is_finished());

        // Both must still have time to find the next leader.
        routers[LEADER].rsm().kill();
        direct.join().unwrap().unwrap();
        passed_on.join().unwrap().unwrap();
    });
}
