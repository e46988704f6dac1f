//! A follower is still encoding a copy of its machine ([`StateMachine::copy_to_save`]) when a newer
//! snapshot arrives from the leader. The copy is out of date by then, and must be discarded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::{Mutex, sleep};
use rsm::{Options, RestoreError, Rsm, Snapshot, StateMachine};
use tester::{Cluster, ClusterOptions, ServerSetup, TestOptions, assert_eq, hosted, lab_test};

#[derive(Clone, Default)]
struct Counter {
    count: u64,
    /// While this is set, encoding a snapshot does not finish.
    is_held: Arc<AtomicBool>,
}

impl Snapshot for Counter {
    fn snapshot(&self) -> Vec<u8> {
        while self.is_held.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(50));
        }
        self.count.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.count.restore(snapshot)
    }
}

impl StateMachine for Counter {
    type Request = ();
    type Reply = u64;

    fn do_op(&mut self, (): ()) -> u64 {
        self.count += 1;
        self.count
    }

    fn copy_to_save(&self) -> Option<Counter> {
        Some(self.clone())
    }
}

/// Raft saves the service's snapshot under its lock if writes take no time, and otherwise in the
/// background.
fn overtake_a_copy(write_time: Duration) {
    let servers: Arc<Mutex<Vec<Option<Rsm<Counter>>>>> = Arc::new(Mutex::new(vec![None; 3]));
    let started = Arc::clone(&servers);
    let cluster = Cluster::new(ClusterOptions::new(3), move |setup: ServerSetup| {
        let ServerSetup { peers, me, persister, tuning, .. } = setup;
        if !write_time.is_zero() {
            persister.set_write_time(write_time);
        }
        let options = Options { peers, me, persister, max_raft_state: Some(1 << 20), tuning };
        let rsm = Rsm::start(options, Counter::default())
            .unwrap_or_else(|error| panic!("server {me}: {error}"));
        started.lock()[me] = Some(rsm.clone());
        vec![hosted([rsm.raft().service()], move || rsm.kill())]
    });
    cluster.begin("Test: the leader's snapshot overtakes a copy");
    let group = cluster.group(0);
    let server = |at: usize| servers.lock()[at].clone().expect("all servers were started");
    let settle = || sleep(Duration::from_secs(2));
    let increment = || {
        let reply = (0..3).find_map(|at| server(at).submit(()).ok());
        settle();
        reply.expect("the group has a leader")
    };

    settle();
    let slow = (0..3).find(|at| !server(*at).raft().state().is_leader()).expect("a follower");
    let is_held = server(slow).with_machine(|machine| Arc::clone(&machine.is_held));
    is_held.store(true, Ordering::Relaxed);
    server(slow).take_snapshot();
    assert_eq!(increment(), 1);

    group.disconnect_all(slow);
    assert_eq!(increment(), 2);
    (0..3).filter(|at| *at != slow).for_each(|at| server(at).take_snapshot());
    assert_eq!(increment(), 3);
    group.connect_one(slow);
    settle();
    let disk = group.persister(slow);
    let installed = disk.stored_snapshot();
    assert!(installed.is_some(), "S{slow} should have installed the leader's snapshot");

    is_held.store(false, Ordering::Relaxed);
    settle();
    let is_kept = disk.stored_snapshot() == installed;
    assert!(is_kept, "an older snapshot has replaced a newer one on the disk of S{slow}");
    group.shutdown_server(slow);
    group.start_server(slow);
    let restored = server(slow).with_machine(|machine| machine.count);
    assert_eq!(restored, 3, "the count that S{slow} restored from its snapshot");
    cluster.end();
}

#[test]
fn an_overtaken_copy_is_discarded() {
    lab_test!(TestOptions::default().without_pauses(), || overtake_a_copy(Duration::ZERO));
}

#[test]
fn an_overtaken_copy_is_discarded_on_a_slow_disk() {
    let write_time = Duration::from_millis(2);
    lab_test!(TestOptions::default().without_pauses(), move || overtake_a_copy(write_time));
}
