//! Every restore resets a field that snapshots lack. So that all servers agree on it, they also
//! reset it when they start.

use std::time::Duration;

use labrt::Persister;
use raft::offline::{Basis, begin_group};
use rsm::exactly_once::{Clerk, ExactlyOnce, Server, Service};
use rsm::internal::Checks;
use rsm::{Options, Rsm, StateMachine};
use serde::{Deserialize, Serialize};

use crate::seeds::for_seeds;
use crate::support::{GROUP_SIZE, empty_service, wait_for_leader};

const MAX_RAFT_STATE: usize = 1000;

/// Enough requests for several snapshots.
const REQUESTS: u64 = 100;

/// Replies with its two settings, of which only the first is stored.
#[derive(Serialize, Deserialize)]
struct Settings {
    stored: u64,
    #[serde(skip)]
    unstored: u64,
}

const SETTINGS: Settings = Settings { stored: 7, unstored: 7 };

impl StateMachine for Settings {
    type Request = ();
    type Reply = (u64, u64);

    fn do_op(&mut self, (): ()) -> (u64, u64) {
        (self.stored, self.unstored)
    }
}

impl Service for Settings {
    const NAME: &'static str = "Settings";
}

fn options(host: &labrpc::Host, max_raft_state: Option<usize>) -> Options {
    let tuning = Default::default();
    Options {
        peers: host.peers(),
        me: host.index(),
        persister: host.disk(),
        max_raft_state,
        tuning,
    }
}

fn start_plain_group(group: &labrpc::Group, max_raft_state: Option<usize>) -> Vec<Rsm<Settings>> {
    let start = |host| {
        let server = Rsm::start(options(host, max_raft_state), SETTINGS).unwrap();
        host.serve(server.services(empty_service()));
        server
    };
    group.hosts().iter().map(start).collect()
}

/// The first reply of a service with sessions, whose only server has this `snapshot` of `init`.
fn first_reply_of_service(snapshot: Option<Vec<u8>>) -> (u64, u64) {
    let group = labrpc::Group::new(1);
    let host = &group.hosts()[0];
    if let Some(snapshot) = snapshot {
        begin_group(&host.disk(), Basis::Snapshot(snapshot)).unwrap();
    }
    let checks = Checks { may_follow_init: true, ..Checks::default() };
    let server = Server::launch(options(host, Some(MAX_RAFT_STATE)), None, SETTINGS, checks);
    host.serve(server.unwrap().services());
    Clerk::<Settings>::new(group.ends()).unwrap().call(()).unwrap()
}

#[test]
fn a_server_that_installs_a_snapshot_agrees_with_those_that_have_executed_the_log() {
    for_seeds(3, |_| {
        let group = labrpc::Group::new(GROUP_SIZE);
        let servers = start_plain_group(&group, Some(MAX_RAFT_STATE));
        let leader = wait_for_leader(&servers);

        group.partition(&[(leader + 1) % GROUP_SIZE]);
        for _ in 0..REQUESTS {
            assert_eq!(servers[leader].submit(()), Ok((7, 0)));
        }
        group.partition(&[]);
        labrt::sleep(Duration::from_secs(3));

        for server in &servers {
            assert_eq!(server.with_machine(|state| (state.stored, state.unstored)), (7, 0));
        }
    });
}

/// A program can take a snapshot by hand, or set a limit at its next start.
#[test]
fn a_group_without_a_limit_resets_the_field_too() {
    for_seeds(1, |_| {
        let group = labrpc::Group::new(1);
        let servers = start_plain_group(&group, None);
        let server = &servers[wait_for_leader(&servers)];
        server.take_snapshot();
        assert_eq!(server.submit(()), Ok((7, 0)));

        for max_raft_state in [None, Some(MAX_RAFT_STATE)] {
            let servers = start_plain_group(&group, max_raft_state);
            assert_eq!(servers[wait_for_leader(&servers)].submit(()), Ok((7, 0)));
        }
    });
}

/// The command `restore` must reach the results that the servers had.
#[test]
fn the_replay_of_a_log_without_a_snapshot_resets_the_field_too() {
    for_seeds(1, |_| {
        let group = labrpc::Group::new(1);
        let servers = start_plain_group(&group, None);
        assert_eq!(servers[wait_for_leader(&servers)].submit(()), Ok((7, 0)));
        servers[0].kill();

        let check = |replayed: &mut Settings| assert_eq!(replayed.unstored, 0);
        Rsm::replay(group.hosts()[0].disk().copy(), SETTINGS, check).unwrap();
    });
}

#[test]
fn a_service_with_sessions_resets_the_field_too() {
    for_seeds(1, |_| {
        assert_eq!(first_reply_of_service(None), (7, 0));
        let first_snapshot = Server::<Settings>::initial_snapshot(SETTINGS).unwrap();
        assert_eq!(first_reply_of_service(Some(first_snapshot)), (7, 0));
    });
}

/// That snapshot looks like one that `init` of release 0.2.0 has saved.
#[test]
fn a_snapshot_before_the_first_request_resets_the_field_too() {
    for_seeds(1, |_| {
        let group = labrpc::Group::new(1);
        let host = &group.hosts()[0];
        let first = Server::start(options(host, None), SETTINGS).unwrap();
        host.serve(first.services());
        first.rsm().take_snapshot();
        let clerk = Clerk::<Settings>::new(group.ends()).unwrap();
        assert_eq!(clerk.call(()), Ok((7, 0)));
        assert_eq!(first.rsm().raft().inspect(|node| node.base().index.get()), 1);

        host.serve(Server::start(options(host, None), SETTINGS).unwrap().services());
        assert_eq!(clerk.call(()), Ok((7, 0)));
    });
}

/// Such a cluster has executed its log with the field, so a replay without it would change history.
#[test]
fn a_cluster_that_began_with_release_0_2_0_keeps_the_field_until_its_next_snapshot() {
    for_seeds(1, |_| {
        let machine = ExactlyOnce::new(SETTINGS, rsm::sessions::SESSION_WINDOW);
        let first_snapshot = Rsm::replay(Persister::new(), machine, |_| ()).unwrap();
        assert_eq!(first_reply_of_service(Some(first_snapshot)), (7, 7));
    });
}
