//! The optional methods of a machine (`copy_to_save`, `discard`, `take_freed_bytes` and `upgraded`)
//! are called when they should be, even if the machine is wrapped in sessions. The tests also cover
//! snapshots on *demand*, which a program requests with `Rsm::take_snapshot`.

use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use rsm::exactly_once::{Clerk, Server, Service};
use rsm::{RestoreError, Snapshot, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, TestOptions, hosted, lab_test};

use crate::support::{
    GROUP_SIZE, Servers, cluster_with_handles, new_client_ends, restart_all, server_options,
};

/// A limit for the Raft state that no test's log reaches. A request that frees this many bytes
/// causes a snapshot all the same.
const LARGE_LIMIT: usize = 1 << 20;

/// Counts requests, and records the other calls.
#[derive(Clone, Default)]
struct Spy {
    count: u64,
    is_copy: bool,
    freed: usize,
    /// The calls of this machine and of its copies. A snapshot adds two: its start and its end.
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

fn start_cluster(max_raft_state: usize) -> (Cluster, Servers<Server<Spy>>, Clerk<Spy>) {
    let cluster_options = ClusterOptions::new(GROUP_SIZE);
    let (cluster, servers) = cluster_with_handles(cluster_options, move |setup, servers| {
        let me = setup.me;
        let options = server_options(setup, Some(max_raft_state));
        let server = Server::start(options, Spy::default()).unwrap();
        servers.insert(me, server.clone());
        vec![hosted(server.services(), move || server.kill())]
    });
    cluster.begin("Test: the optional functions of a machine");
    let ends = new_client_ends(&cluster);
    (cluster, servers, Clerk::new(ends).unwrap())
}

/// What a [`Spy`] has seen.
struct Observed {
    count: u64,
    calls: Vec<&'static str>,
}

impl Observed {
    /// The number of snapshots that it has written, provided that it has restored none.
    fn snapshots(&self) -> usize {
        self.calls.len() / 2
    }
}

/// Gives a server time to catch up and to finish its snapshots, and then reads its machine.
fn observe(servers: &Servers<Server<Spy>>, index: usize) -> Observed {
    labrt::sleep(Duration::from_secs(1));
    let spy = servers.get(index).rsm().with_machine(|state| state.machine().clone());
    Observed { count: spy.count, calls: spy.calls.lock().clone() }
}

#[test]
fn copies_are_written_one_at_a_time_and_belong_to_their_index() {
    lab_test!(|| {
        let (cluster, servers, clerk) = start_cluster(500);
        let group = cluster.group(0);

        // With this small limit, snapshots become due faster than they are written.
        group.shutdown_server(2);
        for count in 1..=150 {
            assert_eq!(clerk.call(0), Ok(count));
            labrt::sleep(Duration::from_millis(1));
        }
        let Observed { calls, .. } = observe(&servers, 0);
        let in_turn = calls.chunks(2).all(|pair| pair == ["snapshot of a copy", "written"]);
        assert!(
            in_turn && calls.len() > 2,
            "copies overlap, or fewer than two are written: {calls:?}"
        );

        // S2 has missed everything, so it gets one of these snapshots.
        group.start_server(2);
        group.connect_one(2);
        let Observed { count, calls } = observe(&servers, 2);
        assert_eq!(&calls[..2], ["discard", "restore"], "the calls for a delivered snapshot");
        assert_eq!(count, 150, "S2 has the wrong state after it has restored a snapshot");

        // If a snapshot had the wrong index, a restart would skip or repeat requests.
        restart_all(&group);
        assert_eq!(clerk.call(0), Ok(151));
        for server in 0..GROUP_SIZE {
            assert_eq!(observe(&servers, server).count, 151);
        }
        cluster.end();
    });
}

#[test]
fn a_demand_and_freed_bytes_each_cause_one_snapshot() {
    lab_test!(|| {
        let (cluster, servers, clerk) = start_cluster(LARGE_LIMIT);

        // The second request frees nothing, and must not cause another snapshot.
        let snapshots_after = |freed| {
            for freed in [freed, 0] {
                clerk.call(freed).unwrap();
                labrt::sleep(Duration::from_secs(1));
            }
            observe(&servers, 0).snapshots()
        };

        assert_eq!(snapshots_after(0), 0);
        servers.get(0).rsm().take_snapshot();
        assert_eq!(snapshots_after(0), 1, "snapshots after a demand");
        assert_eq!(snapshots_after(LARGE_LIMIT), 2, "snapshots after freed bytes");
        cluster.end();
    });
}

/// The second request arrives while the first one's snapshot is being written, and is the last.
#[test]
fn a_snapshot_that_is_due_during_another_needs_no_further_request() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (cluster, servers, clerk) = start_cluster(LARGE_LIMIT);
        let server = servers.get(0);

        // The second snapshot is caused by freed bytes in one round, and by a demand in the other.
        for (round, is_demanded) in [(1, false), (2, true)] {
            clerk.call(LARGE_LIMIT).unwrap();
            if is_demanded {
                labrt::sleep(Duration::from_millis(20)); // until S0 has begun to write
                server.rsm().take_snapshot();
            }
            clerk.call(if is_demanded { 0 } else { LARGE_LIMIT }).unwrap();

            assert_eq!(observe(&servers, 0).snapshots(), 2 * round, "the number of snapshots");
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
        let (cluster, servers, clerk) = start_cluster(LARGE_LIMIT);
        let server = servers.get(0);

        // The second request's snapshot has to wait for that of the first.
        clerk.call(LARGE_LIMIT).unwrap();
        clerk.call(LARGE_LIMIT).unwrap();
        labrt::sleep(Duration::from_millis(20)); // until S0 has executed both
        server.rsm().take_snapshot();
        assert_eq!(observe(&servers, 0).snapshots(), 2, "the snapshots before the next entry");

        clerk.call(0).unwrap();
        assert_eq!(observe(&servers, 0).snapshots(), 3, "the snapshots after it");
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
