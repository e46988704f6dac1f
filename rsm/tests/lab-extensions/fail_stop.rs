//! A server whose machine panics must stop, because its state is unknown, while the others go on.
//! These tests run on threads, where a panic ends only one task; in a simulation it would end the
//! run. The last two tests check the errors for an oversized request and for a killed server.

use std::assert_matches;
use std::time::Duration;

use rsm::{Error, MAX_REQUEST_BYTES, Options, Rsm, SubmitError};
use tester::verdicts::Backend;
use tester::{Cluster, ClusterOptions, TestOptions, assert_eq, hosted, lab_test};

use crate::machines::scripted::{INCREMENT, Scripted};
use crate::support::{GROUP_SIZE, Servers, cluster_with_handles, server_options};

/// Long enough for an election and a commit, even on a loaded machine.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether the servers of a test take snapshots.
#[derive(Clone, Copy, PartialEq)]
enum Snapshots {
    Off,
    /// They take frequent ones, and the server with this index panics at its first.
    PanicOn(usize),
}

fn start_cluster(snapshots: Snapshots) -> (Cluster, Servers<Rsm<Scripted>>) {
    let max_raft_state = match snapshots {
        Snapshots::Off => None,
        Snapshots::PanicOn(_) => Some(500),
    };
    let cluster_options = ClusterOptions::new(GROUP_SIZE);
    let (cluster, servers) = cluster_with_handles(cluster_options, move |setup, servers| {
        let me = setup.me;
        let machine = Scripted::default();
        if snapshots == Snapshots::PanicOn(me) {
            // The round trip of the initial state, whose count is 0, must succeed.
            machine.in_snapshot.set(|count| {
                assert_eq!(count, 0, "a fault of snapshots");
                Ok(())
            });
        }
        let rsm = Rsm::start(server_options(setup, max_raft_state), machine)
            .unwrap_or_else(|error| panic!("server {me}: {error}"));
        servers.insert(me, rsm.clone());
        vec![hosted([rsm.raft().service()], move || rsm.kill())]
    });
    cluster.begin("Test: a machine that fails");
    (cluster, servers)
}

/// Tries the servers in turn until one adds to the count, and returns the new count. Gives up after
/// [`REQUEST_TIMEOUT`].
fn add(servers: &Servers<Rsm<Scripted>>) -> Option<u64> {
    let begun = labrt::now();
    while begun.elapsed() < REQUEST_TIMEOUT {
        for server in servers.all() {
            if let Ok(count) = server.submit_within(Duration::from_secs(1), INCREMENT) {
                return Some(count);
            }
        }
        labrt::sleep(Duration::from_millis(20));
    }
    None
}

fn find_leader(servers: &Servers<Rsm<Scripted>>) -> usize {
    servers
        .all()
        .iter()
        .position(|server| server.raft().state().is_leader())
        .expect("somebody leads")
}

fn on_threads(body: impl Fn() + Clone + Send + Sync + 'static) {
    let outcome = tester::verdicts::run(Backend::Threads, 1, &TestOptions::default(), body);
    assert!(outcome.verdict.is_pass(), "{}", outcome.verdict.report());
}

/// The leader's machine panics in `do_op`. Its callers get an error, with and without a deadline.
/// The server no longer leads, and the two others continue.
#[test]
fn a_leader_whose_machine_panics_stops() {
    on_threads(|| {
        let (cluster, servers) = start_cluster(Snapshots::Off);
        assert!(add(&servers).is_some());

        let leader = find_leader(&servers);
        let failing = servers.all()[leader].clone();
        failing.with_machine(|machine| machine.in_do_op.set(|_| panic!("a fault of this machine")));
        let waiting = failing.clone();
        let caller = labrt::spawn(move || waiting.submit(INCREMENT));
        assert_eq!(caller.join().unwrap(), Err(SubmitError::ShutDown));

        assert!(!failing.raft().state().is_leader(), "a server that failed must not lead");
        let later = failing.submit(INCREMENT);
        assert_eq!(later, Err(SubmitError::ShutDown));
        assert!(add(&servers).is_some(), "two of three servers are well");
        cluster.cleanup();
    });
}

/// S0 panics at its first snapshot, which 50 requests are enough to cause. It must stop serving.
#[test]
fn a_server_whose_snapshot_panics_stops() {
    on_threads(|| {
        let (cluster, servers) = start_cluster(Snapshots::PanicOn(0));
        for _ in 0..50 {
            assert!(add(&servers).is_some(), "two of three servers are well");
        }

        // A follower applies commands later than its leader; on a busy machine, much later.
        let failing = servers.all()[0].clone();
        let begun = labrt::now();
        while failing.submit_within(REQUEST_TIMEOUT, INCREMENT) != Err(SubmitError::ShutDown) {
            assert!(begun.elapsed() < REQUEST_TIMEOUT, "it still serves");
            labrt::sleep(Duration::from_millis(20));
        }
        cluster.cleanup();
    });
}

/// Runs a Raft of one server, without a machine, until it has saved a snapshot.
fn save_a_snapshot(peers: Vec<labrpc::ClientEnd>, persister: labrt::Persister) {
    let options = raft::Options { peers, me: 0, persister, tuning: Default::default() };
    let (raft, applied) = raft::Raft::start(options).unwrap();
    while raft.propose("entry").is_err() {
        labrt::sleep(Duration::from_millis(10));
    }
    raft.snapshot(applied.recv().unwrap().index(), b"state".to_vec());
    raft.kill();
}

/// If `restore` panics while a server starts, `Rsm::start` returns the panic's message as an error.
#[test]
fn a_server_whose_restore_panics_does_not_start() {
    on_threads(|| {
        let network = labrpc::Network::new();
        let peers = vec![network.make_end("self").unwrap()];
        let persister = crate::support::new_disk();
        save_a_snapshot(peers.clone(), persister.clone());

        let machine = Scripted::default();
        machine.in_first_restore.set(|_| panic!("a fault of restoring"));
        let options =
            Options { peers, me: 0, persister, max_raft_state: None, tuning: Default::default() };
        match Rsm::start(options, machine) {
            Err(Error::Snapshot(error)) => {
                assert!(error.reason.contains("a fault of restoring"), "{error}");
            }
            other => panic!("{other:?}"),
        }
    });
}

/// anyhow, for one, prints an error together with all its sources.
#[test]
fn an_error_of_a_start_states_its_cause_once() {
    const CAUSE: &str = "the cause";

    let snapshot = Error::from(rsm::RestoreError { reason: CAUSE.to_owned() });
    let log = Error::from(raft::Error::Unreadable(CAUSE.to_owned()));
    for error in [snapshot, log] {
        let first: &dyn std::error::Error = &error;
        let chain = std::iter::successors(Some(first), |error| (*error).source());
        let report: String = chain.map(ToString::to_string).collect();
        assert_eq!(report.matches(CAUSE).count(), 1, "{report}");
    }
}

/// A request above the size limit is rejected before anything happens. A large one below the limit
/// is executed, and is read back after a restart.
#[test]
fn requests_have_a_limit() {
    lab_test!(|| {
        let (cluster, servers) = start_cluster(Snapshots::Off);
        assert_eq!(add(&servers), Some(1));
        let server = servers.all()[find_leader(&servers)].clone();

        let before = server.raft().persist_bytes();
        let large = server.submit(vec![1; MAX_REQUEST_BYTES]);
        assert_matches!(large, Err(SubmitError::TooLarge { limit: MAX_REQUEST_BYTES, .. }));
        assert_eq!(server.raft().persist_bytes(), before, "nothing was proposed");

        // A request of 3 MiB must work, even as a sequence, which takes more memory than bytes do.
        assert_eq!(server.submit(vec![1; 3 << 20]), Ok(2));

        cluster.group(0).shutdown();
        cluster.group(0).start_servers();
        assert_eq!(add(&servers), Some(3));
        cluster.cleanup();
    });
}

/// After a kill, a submit returns an error that says so. The caller need not try other servers.
#[test]
fn a_submit_after_a_kill_is_told() {
    lab_test!(|| {
        let (cluster, servers) = start_cluster(Snapshots::Off);
        assert!(add(&servers).is_some());
        for server in servers.all() {
            server.kill();
            assert_eq!(server.submit(INCREMENT), Err(SubmitError::ShutDown));
            let read = server.read(REQUEST_TIMEOUT, |machine| machine.count);
            assert_eq!(read, Err(rsm::ReadError::ShutDown));
        }
        cluster.cleanup();
    });
}
