//! The optional functions of a machine are called, also below sessions, and do no harm.

use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use rsm::exactly_once::{Clerk, Server, Service};
use rsm::{Options, RestoreError, Snapshot, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, ServerSetup, TestOptions, hosted, lab_test};

/// Counts requests, and records the other calls.
#[derive(Clone, Default)]
struct Spy {
    count: u64,
    is_copy: bool,
    freed: usize,
    calls: Arc<Mutex<Vec<&'static str>>>,
}

impl Snapshot for Spy {
    fn snapshot(&self) -> Vec<u8> {
        self.calls.lock().push(if self.is_copy { "snapshot of a copy" } else { "snapshot" });
        labrt::sleep(Duration::from_millis(50)); // the machine goes on meanwhile
        self.calls.lock().push("written");
        self.count.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.calls.lock().push("restore");
        self.count.restore(snapshot)
    }

    fn take_freed_bytes(&mut self) -> usize {
        std::mem::take(&mut self.freed)
    }
}

impl StateMachine for Spy {
    /// The number of bytes that the request frees.
    type Request = usize;
    type Reply = u64;

    fn do_op(&mut self, freed: usize) -> u64 {
        self.freed += freed;
        self.count += 1;
        self.count
    }

    fn copy_to_save(&self) -> Option<Spy> {
        Some(Spy { is_copy: true, ..self.clone() })
    }

    fn discard(&mut self) {
        self.calls.lock().push("discard");
        self.count = 0;
    }
}

impl Service for Spy {
    const NAME: &'static str = "Spy";
}

type Servers = Arc<Mutex<Vec<Option<Server<Spy>>>>>;

fn cluster(max_raft_state: usize) -> (Cluster, Servers, Clerk<Spy>) {
    let servers: Servers = Arc::new(Mutex::new(vec![None; 3]));
    let started = Arc::clone(&servers);
    let cluster = Cluster::new(ClusterOptions::new(3), move |setup: ServerSetup| {
        let ServerSetup { peers, me, persister, tuning, .. } = setup;
        let max_raft_state = Some(max_raft_state);
        let options = Options { peers, me, persister, max_raft_state, tuning };
        let server = Server::start(options, Spy::default()).unwrap();
        started.lock()[me] = Some(server.clone());
        vec![hosted(server.services(), move || server.kill())]
    });
    cluster.begin("Test: the optional functions of a machine");
    let ends = cluster.make_client().ends_to(&cluster.group(0).server_names());
    (cluster, servers, Clerk::new(ends).unwrap())
}

/// The machine of a server, after a pause.
fn machine(servers: &Servers, at: usize) -> (u64, Vec<&'static str>) {
    labrt::sleep(Duration::from_secs(1));
    let server = servers.lock()[at].clone().unwrap();
    let spy = server.rsm().with_machine(|whole| whole.machine().clone());
    (spy.count, spy.calls.lock().clone())
}

#[test]
fn copies_are_written_one_at_a_time_and_belong_to_their_index() {
    lab_test!(|| {
        let (cluster, servers, clerk) = cluster(500);
        let group = cluster.group(0);
        group.shutdown_server(2);
        for count in 1..=150 {
            assert_eq!(clerk.call(0), Ok(count));
            labrt::sleep(Duration::from_millis(1));
        }
        let (_, calls) = machine(&servers, 0);
        let in_turn = calls.chunks(2).all(|pair| pair == ["snapshot of a copy", "written"]);
        assert!(
            in_turn && calls.len() > 2,
            "copies overlap, or fewer than two are written: {calls:?}"
        );

        group.start_server(2);
        group.connect_one(2);
        let (count, calls) = machine(&servers, 2);
        assert_eq!(&calls[..2], ["discard", "restore"], "the calls for a delivered snapshot");
        assert_eq!(count, 150, "S2 has the wrong state after it has restored a snapshot");

        (0..3).for_each(|server| group.shutdown_server(server));
        (0..3).for_each(|server| group.start_server(server));
        group.connect_all();
        assert_eq!(clerk.call(0), Ok(151));
        (0..3).for_each(|server| assert_eq!(machine(&servers, server).0, 151));
        cluster.end();
    });
}

#[test]
fn a_demand_and_freed_bytes_each_cause_one_snapshot() {
    lab_test!(|| {
        let (cluster, servers, clerk) = cluster(1 << 20);
        let snapshots_after = |freed| {
            for freed in [freed, 0] {
                clerk.call(freed).unwrap();
                labrt::sleep(Duration::from_secs(1));
            }
            machine(&servers, 0).1.len() / 2
        };
        assert_eq!(snapshots_after(0), 0);
        servers.lock()[0].clone().unwrap().rsm().take_snapshot();
        assert_eq!(snapshots_after(0), 1, "snapshots after a demand");
        assert_eq!(snapshots_after(1 << 20), 2, "snapshots after freed bytes");
        cluster.end();
    });
}

/// The second request arrives while the first one's snapshot is being written, and is the last.
#[test]
fn a_snapshot_that_is_due_during_another_needs_no_further_request() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (cluster, servers, clerk) = cluster(1 << 20);
        let server = servers.lock()[0].clone().unwrap();
        for (round, is_demanded) in [(1, false), (2, true)] {
            clerk.call(1 << 20).unwrap();
            if is_demanded {
                labrt::sleep(Duration::from_millis(20)); // until S0 has begun to write
                server.rsm().take_snapshot();
            }
            clerk.call(if is_demanded { 0 } else { 1 << 20 }).unwrap();
            assert_eq!(machine(&servers, 0).1.len() / 2, 2 * round, "the number of snapshots");
            let (base, last) = server.rsm().raft().inspect(|node| (node.base(), node.last()));
            assert_eq!(base, last, "the second snapshot must cover the whole log");
        }
        cluster.end();
    });
}

/// A caller demands a snapshot in order to erase what its next request deletes, so a snapshot that
/// was delayed from before the demand does not count.
#[test]
fn a_delayed_snapshot_does_not_use_up_a_later_demand() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (cluster, servers, clerk) = cluster(1 << 20);
        let server = servers.lock()[0].clone().unwrap();
        clerk.call(1 << 20).unwrap();
        clerk.call(1 << 20).unwrap();
        labrt::sleep(Duration::from_millis(20)); // until S0 has executed both
        server.rsm().take_snapshot();
        assert_eq!(machine(&servers, 0).1.len() / 2, 2, "the snapshots before the next entry");
        clerk.call(0).unwrap();
        assert_eq!(machine(&servers, 0).1.len() / 2, 3, "the snapshots after it");
        cluster.end();
    });
}

#[test]
fn the_macro_for_requests_takes_further_items() {
    #[derive(Default, Serialize, Deserialize)]
    struct Switch(u32);

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    struct Get;

    impl rsm::Request<Switch> for Get {
        type Reply = u32;

        fn execute(self, switch: &mut Switch) -> u32 {
            switch.0
        }
    }

    rsm::requests! {
        enum Request for Switch => Reply { Get(Get) }
        impl {
            const VERSION: u32 = 3;

            fn upgraded(&mut self, version: u32) {
                self.0 = version;
            }
        }
    }

    let mut switch = Switch::default();
    switch.upgraded(Switch::VERSION);
    assert_eq!(switch.do_op(Request::Get(Get)), Reply::Get(3));
}
