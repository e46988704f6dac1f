//! Slow disks, and more writes than they can take.
//!
//! A request must be executed or refused before its client gives up. The tests call the routers of
//! three simulated servers directly, without a front end. A follower's [`Router`] forwards each
//! request to the leader. [`Failure::Unavailable`] means that a request had no effect, whereas
//! after [`Failure::Unknown`] it may have had one.

use std::sync::Arc;
use std::time::Duration;

use kvd::router::{Failure, Leader, Outcome, Router};
use kvd::store::{Op, Range, Store, Txn};
use labrpc::LinkFaults;
use labrt::{Instant, Mutex};
use rsm::Rsm;
use tester::{Cluster, ClusterOptions, ServerSetup, hosted, lab_test};

use crate::load::{self, MAX_RAFT_STATE};

/// How long the command `kv` waits.
const TIMEOUT: Duration = Duration::from_secs(5);

/// After this time, both followers have heard from the leader.
const TWO_HEARTBEATS: Duration = Duration::from_millis(200);

/// How a test's servers differ from ordinary ones with instant disks and no snapshots.
#[derive(Default)]
struct Setup {
    tuning: raft::Tuning,
    /// The duration of a sync, once there is a leader.
    sync_time: Duration,
    /// The size of the log at which a server takes a snapshot.
    max_raft_state: Option<usize>,
}

/// Starts three servers, and waits until they have executed a write.
fn start(Setup { tuning, sync_time, max_raft_state }: Setup) -> (Cluster, Vec<Router>) {
    let routers = Arc::new(Mutex::new(Vec::new()));
    let started = Arc::clone(&routers);
    let cluster = Cluster::new(ClusterOptions::new(3).tuning(tuning), move |setup| {
        let ServerSetup { peers, me, persister, tuning, .. } = setup;
        let options = rsm::Options { peers, me, persister, max_raft_state, tuning };
        let rsm = Rsm::start(options, Store::default()).unwrap();
        rsm.raft().tolerate_slow_disks();
        let router = Router::new(rsm.clone(), me, Arc::default());
        started.lock().push(router.clone());
        vec![hosted(rsm.services(router.service()), move || rsm.kill())]
    });

    cluster.begin("Test: slow disks");
    let routers = routers.lock().clone();
    assert!(execute(&routers[0], put(0), labrt::now() + TIMEOUT).is_ok());
    for server in 0..3 {
        cluster.group(0).persister(server).set_write_time(sync_time);
    }
    (cluster, routers)
}

fn put(number: usize) -> Txn {
    Txn::of(Op::Put { key: "k".into(), value: number.to_string().as_str().into() })
}

fn find_leader(routers: &[Router]) -> usize {
    routers.iter().position(|router| router.leader() == Leader::Me).unwrap()
}

/// Waits for a transaction like a client, for whom the outcome is unknown after the deadline.
fn execute(router: &Router, txn: Txn, deadline: Instant) -> Outcome {
    let (sender, outcome) = labrt::oneshot::channel();
    router.anywhere(txn, Box::new(move |outcome| _ = sender.send(outcome)));
    // The deadline may be `NEVER`, but a lost reply must not hang the test.
    let timeout = (deadline - labrt::now()).min(2 * TIMEOUT);
    outcome.recv_timeout(timeout).unwrap_or(Err(Failure::Unknown))
}

/// Sends five writes and five reads in alternation, each of which must succeed.
fn alternate_writes_and_reads(router: &Router, client: usize) {
    let get = Txn::of(Op::Range(Range::one("k".into())));
    for txn in [put(client), get].iter().cycle().take(10) {
        labrt::sleep(Duration::from_millis(labrt::random_range(0..1000)));
        let outcome = execute(router, txn.clone(), labrt::now() + TIMEOUT);
        assert!(outcome.is_ok(), "{txn:?} gives {outcome:?}");
    }
}

/// Without snapshots: a follower answers no heartbeat while it syncs one, so with such disks a
/// snapshot can cause an election.
#[test]
fn requests_are_answered_when_a_sync_takes_a_second() {
    lab_test!(load::options(), || {
        let (cluster, routers) =
            start(Setup { sync_time: Duration::from_secs(1), ..Setup::default() });

        // Each server has four clients.
        let spawn_client = |number: usize| {
            let router = routers[number % 3].clone();
            tester::spawn(move || alternate_writes_and_reads(&router, number))
        };
        let clients: Vec<_> = (0..12).map(spawn_client).collect();
        for client in clients {
            client.join().unwrap();
        }
        cluster.end();
    });
}

/// Sends `count` writes at the same time, spread over all servers. Returns their outcomes, and how
/// long the slowest one took.
fn burst(routers: &[Router], count: usize) -> (Vec<Outcome>, Duration) {
    let (sender, outcomes) = labrt::channel::unbounded();
    let began = labrt::now();
    for number in 0..count {
        let sender = sender.clone();
        routers[number % 3]
            .anywhere(put(number), Box::new(move |outcome| _ = sender.try_send(outcome)));
    }
    let outcomes = (0..count).map(|_| outcomes.recv().unwrap()).collect();
    (outcomes, began.elapsed())
}

/// A client that has given up may send its write again, so a late reply executes it twice.
#[test]
fn a_burst_on_slow_disks_is_executed_or_refused_before_clients_give_up() {
    const WRITES_PER_SYNC: usize = 8;
    /// These would need twelve syncs, but only five fit into a client's timeout.
    const BURST_WRITES: usize = 90;

    lab_test!(load::options(), || {
        let tuning =
            raft::Tuning { max_uncommitted_entries: WRITES_PER_SYNC, ..raft::Tuning::default() };
        let sync_time = Duration::from_millis(900);
        let (cluster, routers) = start(Setup { tuning, sync_time, ..Setup::default() });
        labrt::sleep(TWO_HEARTBEATS);

        let revision =
            || execute(&routers[0], Txn::default(), labrt::now() + TIMEOUT).unwrap().revision;
        let before = revision();

        let (outcomes, slowest) = burst(&routers, BURST_WRITES);
        assert!(slowest < Duration::from_secs(4), "{slowest:?}");
        let executed = outcomes.iter().flatten().count();
        let refused =
            outcomes.iter().filter(|outcome| **outcome == Err(Failure::Unavailable)).count();
        assert!(executed >= WRITES_PER_SYNC && refused > 0, "{outcomes:?}");
        assert_eq!(executed + refused, BURST_WRITES, "{outcomes:?}");

        // Each executed write raises the revision by one, even if that happens late.
        labrt::sleep(TIMEOUT);
        assert_eq!(revision() - before, executed as u64, "a refused write was executed");
        cluster.end();
    });
}

/// The leader stays the leader, but one follower's calls to it take far too long.
#[test]
fn a_write_whose_reply_is_late_ends_before_clients_give_up() {
    lab_test!(load::options(), || {
        let (cluster, routers) = start(Setup::default());
        let leader = find_leader(&routers);
        labrt::sleep(TWO_HEARTBEATS);
        let follower = (leader + 1) % 3;
        let latency = 4 * TIMEOUT;
        cluster.group(0).set_link(follower, leader, LinkFaults { latency, ..Default::default() });

        let began = labrt::now();
        assert_eq!(execute(&routers[follower], put(1), began + 2 * TIMEOUT), Err(Failure::Unknown));
        // The router's deadline is 4.5 s, and it is checked every 100 ms.
        assert!(began.elapsed() < Duration::from_millis(4700), "{:?}", began.elapsed());
        cluster.end();
    });
}

/// The longer timeout for slow disks must not keep clients from the next leader.
#[test]
fn a_leader_that_is_cut_off_gives_up_its_writes_early() {
    lab_test!(load::options(), || {
        let (cluster, routers) = start(Setup::default());
        let leader = find_leader(&routers);
        cluster.group(0).disconnect_all(leader);

        let began = labrt::now();
        assert_eq!(execute(&routers[leader], put(1), began + TIMEOUT), Err(Failure::Unknown));
        // This is half of the time for which a write may wait for slow disks.
        assert!(began.elapsed() < Duration::from_millis(1500), "{:?}", began.elapsed());
        cluster.end();
    });
}

#[test]
fn a_leader_that_hangs_does_not_keep_a_forwarded_write() {
    lab_test!(load::options(), || {
        let (cluster, routers) = start(Setup::default());
        let leader = find_leader(&routers);
        labrt::sleep(TWO_HEARTBEATS);
        let group = cluster.group(0);
        let follower = (leader + 1) % 3;
        let latency = 4 * TIMEOUT;
        for other in [follower, (leader + 2) % 3] {
            group.set_link(other, leader, LinkFaults { latency, ..LinkFaults::default() });
            group.set_link(leader, other, LinkFaults { latency, ..LinkFaults::default() });
        }

        let began = labrt::now();
        assert_eq!(execute(&routers[follower], put(1), began + TIMEOUT), Err(Failure::Unknown));
        // The follower gives up once the old leader is replaced and has been silent for 1.2 s.
        assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
        cluster.end();
    });
}

#[test]
fn the_store_keeps_answering_under_overload() {
    lab_test!(load::options(), || {
        // A short queue and slow syncs keep the capacity low, so that the load soon exceeds it.
        let tuning = raft::Tuning { max_uncommitted_entries: 2, ..raft::Tuning::default() };
        let sync_time = Duration::from_millis(40);
        let (cluster, routers) =
            start(Setup { tuning, sync_time, max_raft_state: Some(MAX_RAFT_STATE) });
        load::rise_and_fall("kvd", &cluster.group(0), TIMEOUT, |client| {
            let router = routers[client % 3].clone();
            Box::new(move |deadline| try_write(&router, client, deadline))
        });
        cluster.end();
    });
}

/// Returns whether a write succeeds. Only a client without a deadline repeats a refused one.
fn try_write(router: &Router, client: usize, deadline: Instant) -> bool {
    loop {
        match execute(router, put(client), deadline) {
            Err(Failure::Unavailable) if deadline == labrpc::NEVER => {}
            outcome => return outcome.is_ok(),
        }
    }
}
