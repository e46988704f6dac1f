//! The memory that a server uses for clients that no longer exist. This test has a process of its
//! own, because it counts all allocated memory.
//!
//! To detect duplicates, a server keeps a *session* for each client. Its logical time counts
//! writes, and it ends a session that has been idle for one to two *windows* of [`SESSION_WINDOW`]
//! writes. So its memory must stay bounded, however many clients come and go.

use std::sync::Arc;
use std::time::Duration;

use cap::Cap;
use kvraft::append::{
    Change, KvServer, Options, PutAppendArgs, Reply, Request, RequestId, SESSION_WINDOW, SessionId,
    Stamp,
};
use tester::{Cluster, ClusterOptions, ServerSetup, TestOptions, hosted, lab_test};

#[global_allocator]
static MEMORY: Cap<std::alloc::System> = Cap::new(std::alloc::System, usize::MAX);

const CLIENTS: u64 = 1_000_000;
/// After this many clients, the test lets time pass and looks at the server's sessions.
const CLIENTS_PER_SAMPLE: u64 = 1000;
/// What the server may hold for all these clients in the end: 64 MiB.
const MAX_KEPT_BYTES: usize = 64 << 20;
/// Snapshots keep the log below 1 MiB, so that it hardly counts.
const MAX_RAFT_STATE: usize = 1 << 20;
/// On threads, a million Puts in a row take a long time.
const TIME_LIMIT: Duration = Duration::from_mins(10);

/// A million clients make one Put each and then stay silent. The test counts all memory that the
/// server holds for them in the end: sessions, log, snapshot and everything else.
#[test]
#[ignore = "endurance"]
fn a_million_idle_clients_leave_little_behind() {
    let options = TestOptions::default().time_limit(TIME_LIMIT).without_pauses();
    lab_test!(options.one_run_at_a_time(), || {
        let (cluster, server) = start_single_server("Test: memory of a million idle clients");
        let allocated_before = MEMORY.allocated();

        let peak_sessions = run_clients(&server);
        labrt::sleep(Duration::from_secs(1));

        let kept = MEMORY.allocated().saturating_sub(allocated_before);
        println!(
            "at most {peak_sessions} sessions, now {}; {} KiB kept",
            session_count(&server),
            kept / 1024
        );
        assert!(kept < MAX_KEPT_BYTES, "{kept} bytes kept for idle clients");

        // The server must not save memory by ending sessions before their window has passed.
        let windows = SESSION_WINDOW + 1..=2 * SESSION_WINDOW;
        assert!(
            windows.contains(&(peak_sessions as u64)),
            "one to two windows are known, not {peak_sessions}"
        );

        drop(server);
        cluster.cleanup();
    });
}

/// Lets each client make its Put, and returns the largest number of sessions that was seen.
fn run_clients(server: &KvServer) -> usize {
    let logical_time = || server.rsm().with_machine(|machine| machine.sessions().now());

    let mut peak_sessions = 0;
    let mut now = logical_time();
    for client in 0..CLIENTS {
        if client % CLIENTS_PER_SAMPLE == 0 {
            labrt::sleep(Duration::from_millis(1));
            // A real clerk asks for the time before its first write, too.
            now = logical_time();
            peak_sessions = peak_sessions.max(session_count(server));
        }
        put_in_new_session(server, now);
    }
    peak_sessions
}

fn session_count(server: &KvServer) -> usize {
    server.rsm().with_machine(|machine| machine.sessions().len())
}

/// Starts a group of one server, and waits until it has elected itself.
fn start_single_server(title: &str) -> (Cluster, KvServer) {
    let started = Arc::new(labrt::Mutex::new(None));
    let cluster = Cluster::new(ClusterOptions::new(1).time_limit(TIME_LIMIT), {
        let started = Arc::clone(&started);
        move |setup| {
            let ServerSetup { peers, me, persister, tuning, .. } = setup;
            let max_raft_state = Some(MAX_RAFT_STATE);
            let replica = rsm::Options { peers, me, persister, max_raft_state, tuning };
            let server = KvServer::start(Options::new(replica)).expect("an empty disk");
            *started.lock() = Some(server.clone());
            vec![hosted(server.services(), move || server.kill())]
        }
    });
    cluster.begin(title);

    let server: KvServer = started.lock().clone().expect("it was started");
    while !server.rsm().raft().state().is_leader() {
        labrt::sleep(Duration::from_millis(10));
    }
    (cluster, server)
}

/// Makes the first write of a new client, without the cost of a clerk and its RPCs.
fn put_in_new_session(server: &KvServer, opened: Stamp) {
    let write = RequestId { session: SessionId::new(labrt::random_u64()), opened, number: 1 };
    let put = PutAppendArgs { write, key: "k".to_owned(), change: Change::Put("v".to_owned()) };
    assert_eq!(server.rsm().submit(Request::Write(put)), Ok(Reply::Write(Ok(()))));
}
