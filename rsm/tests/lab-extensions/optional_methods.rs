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

/// A limit for the Raft state that no test's log reaches.
const LARGE_LIMIT: usize = 1 << 20;
/// A limit at which snapshots become due faster than they are written.
const SMALL_LIMIT: usize = 500;

/// An ordinary request. A request to a [`Spy`] is the number of bytes that it claims to free.
const FREES_NOTHING: usize = 0;
/// A request that frees enough to cause a snapshot, even under [`LARGE_LIMIT`].
const FREES_MUCH: usize = LARGE_LIMIT;

/// How long it takes to write a snapshot. The machine keeps executing requests meanwhile.
const WRITE_TIME: Duration = Duration::from_millis(50);
/// Long enough for a follower to execute an answered request, but less than [`WRITE_TIME`].
const FOLLOWER_LAG: Duration = Duration::from_millis(20);

/// Something that rsm has made a [`Spy`] do.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Call {
    BeginSnapshot { of_copy: bool },
    EndSnapshot,
    Discard,
    Restore,
}

/// A machine that counts requests, and records the calls of its other methods. It leaves out the
/// round trip of the initial state, with which every server begins.
#[derive(Clone, Default)]
struct Spy {
    count: u64,
    /// Whether `copy_to_save` has made this machine.
    is_copy: bool,
    /// The bytes that were freed and not reported yet.
    freed: usize,
    /// Shared between a machine and its copies.
    calls: Arc<Mutex<Vec<Call>>>,
}

impl Snapshot for Spy {
    fn snapshot(&self) -> Vec<u8> {
        if self.count == 0 {
            return self.count.snapshot();
        }
        self.calls.lock().push(Call::BeginSnapshot { of_copy: self.is_copy });
        labrt::sleep(WRITE_TIME);
        self.calls.lock().push(Call::EndSnapshot);
        self.count.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.count.restore(snapshot)?;
        if self.count > 0 {
            self.calls.lock().push(Call::Restore);
        }
        Ok(())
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
        self.calls.lock().push(Call::Discard);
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
    calls: Vec<Call>,
}

impl Observed {
    /// The number of snapshots that it has finished writing or has restored.
    fn snapshots(&self) -> usize {
        self.calls.iter().filter(|call| matches!(call, Call::EndSnapshot | Call::Restore)).count()
    }
}

/// Gives a server time to catch up and to finish its snapshots, and then reads its machine.
fn observe(servers: &Servers<Server<Spy>>, index: usize) -> Observed {
    labrt::sleep(Duration::from_secs(1));
    let spy = servers.get(index).rsm().with_machine(|state| state.machine().clone());
    Observed { count: spy.count, calls: spy.calls.lock().clone() }
}

/// A copy is written in the background while the machine moves on, so its snapshot must get the
/// index at which it was copied.
#[test]
fn copies_are_written_one_at_a_time_and_belong_to_their_index() {
    /// Enough for several snapshots.
    const REQUESTS: u64 = 150;

    lab_test!(|| {
        let (cluster, servers, clerk) = start_cluster(SMALL_LIMIT);
        let group = cluster.group(0);

        // Each snapshot must end before the next one begins, however early that is due.
        group.shutdown_server(2);
        for count in 1..=REQUESTS {
            assert_eq!(clerk.call(FREES_NOTHING), Ok(count));
            labrt::sleep(Duration::from_millis(1));
        }
        let Observed { calls, .. } = observe(&servers, 0);
        let one_snapshot = [Call::BeginSnapshot { of_copy: true }, Call::EndSnapshot];
        let in_turn = calls.chunks(2).all(|pair| pair == one_snapshot);
        assert!(
            in_turn && calls.len() > 2,
            "copies overlap, or fewer than two are written: {calls:?}"
        );

        // S2 has missed everything, so it gets one of these snapshots.
        group.start_server(2);
        group.connect_one(2);
        let Observed { count, calls } = observe(&servers, 2);
        assert_eq!(
            &calls[..2],
            [Call::Discard, Call::Restore],
            "the calls for a delivered snapshot"
        );
        assert_eq!(count, REQUESTS, "S2 has the wrong state after it has restored a snapshot");

        // If a snapshot had the wrong index, a restart would skip or repeat requests.
        restart_all(&group);
        assert_eq!(clerk.call(FREES_NOTHING), Ok(REQUESTS + 1));
        for server in 0..GROUP_SIZE {
            assert_eq!(observe(&servers, server).count, REQUESTS + 1);
        }
        cluster.end();
    });
}

#[test]
fn a_demand_and_freed_bytes_each_cause_one_snapshot() {
    lab_test!(|| {
        let (cluster, servers, clerk) = start_cluster(LARGE_LIMIT);

        // An ordinary request follows each one, and must not cause another snapshot.
        let snapshots_after = |first_request| {
            for request in [first_request, FREES_NOTHING] {
                clerk.call(request).unwrap();
                labrt::sleep(Duration::from_secs(1));
            }
            observe(&servers, 0).snapshots()
        };

        assert_eq!(snapshots_after(FREES_NOTHING), 0);
        servers.get(0).rsm().take_snapshot();
        assert_eq!(snapshots_after(FREES_NOTHING), 1, "snapshots after a demand");
        assert_eq!(snapshots_after(FREES_MUCH), 2, "snapshots after freed bytes");
        cluster.end();
    });
}

/// The second request arrives while the first one's snapshot is being written, and is the last.
#[test]
fn a_snapshot_that_is_due_during_another_needs_no_further_request() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (cluster, servers, clerk) = start_cluster(LARGE_LIMIT);
        let server = servers.get(0);
        let check_snapshots = |expected: usize| {
            assert_eq!(observe(&servers, 0).snapshots(), expected, "the number of snapshots");
            let (base, last) = server.rsm().raft().inspect(|node| (node.base(), node.last()));
            assert_eq!(base, last, "the second snapshot must cover the whole log");
        };

        // The second snapshot is caused by freed bytes.
        clerk.call(FREES_MUCH).unwrap();
        clerk.call(FREES_MUCH).unwrap();
        check_snapshots(2);

        // Of the next two, the second is caused by a demand.
        clerk.call(FREES_MUCH).unwrap();
        labrt::sleep(FOLLOWER_LAG);
        server.rsm().take_snapshot();
        clerk.call(FREES_NOTHING).unwrap();
        check_snapshots(4);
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
        clerk.call(FREES_MUCH).unwrap();
        clerk.call(FREES_MUCH).unwrap();
        labrt::sleep(FOLLOWER_LAG);
        server.rsm().take_snapshot();
        assert_eq!(observe(&servers, 0).snapshots(), 2, "the snapshots before the next entry");

        clerk.call(FREES_NOTHING).unwrap();
        assert_eq!(observe(&servers, 0).snapshots(), 3, "the snapshots after it");
        cluster.end();
    });
}

/// `requests!` writes the `impl StateMachine` itself, so it must let its user add optional methods.
#[test]
fn the_macro_for_requests_takes_further_items() {
    #[derive(Default, Serialize, Deserialize)]
    struct Switch(u32);

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    struct Get;

    impl rsm::typed::Request<Switch> for Get {
        type Reply = u32;

        fn execute(self, switch: &mut Switch) -> u32 {
            switch.0
        }
    }

    rsm::requests! {
        enum Request for Switch => Reply { Get(Get) }
        impl {
            const VERSION: u32 = 3;

            fn upgraded(&mut self, versions: std::ops::RangeInclusive<u32>) {
                self.0 = *versions.end();
            }
        }
    }

    let mut switch = Switch::default();
    switch.upgraded(1..=Switch::VERSION);
    assert_eq!(switch.do_op(Request::Get(Get)), Reply::Get(3));
}
