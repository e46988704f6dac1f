//! The service layer with any machine: no request is executed twice, sessions end, and deadlines
//! are respected.
//!
//! A clerk numbers its requests within a *session*. The servers remember each session's latest
//! request and reply, so they can answer a retry without executing it again.

use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use rsm::exactly_once::{CallError, Clerk, ExactlyOnce, Numbered, Server};
use rsm::sessions::{RequestId, SessionId, Stamp};
use rsm::{Snapshot as _, StateMachine};
use tester::safety::check_snapshots;
use tester::{Cluster, ClusterOptions, assert_eq, hosted, lab_test};

use crate::machines::tickets::{Request, Tickets};
use crate::support::{
    GROUP_SIZE, Servers, cluster_with_handles, new_client_ends, restart_server, server_options,
};

/// A session window of more requests than a test sends, so that no session expires.
const LONG_WINDOW: u64 = 1000;

/// So small that the sessions often pass through a snapshot.
const MAX_RAFT_STATE: usize = 1000;

#[derive(PartialEq)]
enum Network {
    Reliable,
    Lossy,
}

/// Starts three servers that take frequent snapshots. An idle session expires after one to two
/// times `window` requests.
fn start_cluster(window: u64, network: Network) -> (Cluster, Servers<Server<Tickets>>) {
    let options = ClusterOptions::new(GROUP_SIZE).reliable(network == Network::Reliable);
    let (cluster, servers) = cluster_with_handles(options, move |setup, servers| {
        let me = setup.me;
        let options = server_options(setup, Some(MAX_RAFT_STATE));
        let server = Server::start_with_window(options, Tickets::default(), window)
            .unwrap_or_else(|error| panic!("server {me}: {error}"));
        servers.insert(me, server.clone());
        vec![hosted(server.services(), move || server.kill())]
    });
    cluster.begin("Test: exactly once");
    (cluster, servers)
}

/// The longest time of a call, in which servers restart.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

fn new_clerk(cluster: &Cluster) -> Clerk<Tickets> {
    Clerk::new(new_client_ends(cluster)).expect("there are servers")
}

/// Makes a call that must succeed, whatever the faults.
fn take_ticket(clerk: &Clerk<Tickets>) -> u64 {
    match clerk.call_until(labrt::now() + CALL_TIMEOUT, Request::Take) {
        Ok(ticket) => ticket,
        Err(CallError::TimedOut) => panic!("a call has no reply at its deadline, after 60 s"),
        Err(error) => panic!("a call gave {error:?}: a copy must get the reply to its original"),
    }
}

/// Takes tickets from several tasks while messages are lost and duplicated, and servers restart.
/// There must be as many tickets as calls, each of them once.
fn tickets_under_restarts(clerk_of_task: impl Fn(&Cluster) -> Arc<Clerk<Tickets>>) {
    const TASKS: u64 = 3;
    const CALLS_PER_TASK: u64 = 40;
    const CALLS: u64 = TASKS * CALLS_PER_TASK;

    let (cluster, _) = start_cluster(LONG_WINDOW, Network::Lossy);
    cluster.set_client_links(LinkFaults { duplicate: 0.3, ..LinkFaults::default() });

    let mut clients = Vec::new();
    for _ in 0..TASKS {
        let clerk = clerk_of_task(&cluster);
        let take_tickets = move || Vec::from_iter((0..CALLS_PER_TASK).map(|_| take_ticket(&clerk)));
        clients.push(tester::spawn(take_tickets));
    }
    for server in 0..GROUP_SIZE {
        labrt::sleep(Duration::from_millis(300));
        restart_server(&cluster.group(0), server);
    }

    let mut tickets: Vec<u64> =
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect();
    tickets.sort_unstable();
    let doubled = tickets.array_windows().find(|[ticket, next]| ticket == next);
    if let Some([ticket, _]) = doubled {
        panic!("two calls got ticket {ticket}: what was executed before is lost");
    }
    let last = tickets.last().copied().unwrap_or_default();
    assert_eq!(last, CALLS, "so many tickets for {CALLS} calls: one was executed twice");
    cluster.end();
}

/// Each task has a clerk of its own.
#[test]
fn every_call_is_executed_once() {
    lab_test!(|| tickets_under_restarts(|cluster| Arc::new(new_clerk(cluster))));
}

/// All tasks share a clerk and therefore a session.
#[test]
fn every_call_of_a_shared_clerk_is_executed_once() {
    lab_test!(|| {
        let shared = std::cell::OnceCell::new();
        tickets_under_restarts(|cluster| {
            Arc::clone(shared.get_or_init(|| Arc::new(new_clerk(cluster))))
        });
    });
}

/// Clients come and go. All servers discard the sessions of clients that have left at the same log
/// entry.
#[test]
fn sessions_of_departed_clients_are_freed() {
    lab_test!(|| {
        const WINDOW: u64 = 10;
        let (cluster, servers) = start_cluster(WINDOW, Network::Reliable);
        for number in 1..=5 * WINDOW {
            assert_eq!(
                new_clerk(&cluster).call(Request::Take),
                Ok(number),
                "a new client each time"
            );
        }

        // Let the followers catch up, and compare their tables.
        labrt::sleep(Duration::from_secs(1));
        let sessions = |server: &Server<Tickets>| {
            server.rsm().with_machine(|machine| machine.sessions().clone())
        };
        let tables = servers.map(sessions);
        assert!(tables[0].len() as u64 <= 2 * WINDOW, "{} sessions", tables[0].len());
        assert!(
            tables.iter().all(|sessions| *sessions == tables[0]),
            "the machines differ after the same commands and snapshots"
        );
        cluster.end();
    });
}

/// Without a majority, a call with a deadline ends at its deadline.
#[test]
fn a_call_ends_at_its_deadline() {
    const TIMEOUT: Duration = Duration::from_millis(700);
    const EARLY_MARGIN: Duration = Duration::from_millis(10);
    const LATE_MARGIN: Duration = Duration::from_millis(200);

    lab_test!(|| {
        let (cluster, _) = start_cluster(LONG_WINDOW, Network::Reliable);
        let clerk = new_clerk(&cluster);
        assert_eq!(clerk.call(Request::Take), Ok(1));

        cluster.group(0).shutdown_server(0);
        cluster.group(0).shutdown_server(1);
        let begun = labrt::now();
        let outcome = clerk.call_until(begun + TIMEOUT, Request::Take);

        assert_eq!(outcome, Err(CallError::TimedOut));
        let took = begun.elapsed();
        let on_time = TIMEOUT - EARLY_MARGIN..TIMEOUT + LATE_MARGIN;
        assert!(on_time.contains(&took), "{} ms", took.as_millis());
        cluster.end();
    });
}

/// A machine that is restored from a snapshot gives the same answers as the original, even to
/// repeated requests and to those of expired sessions.
#[test]
fn a_snapshot_has_all_answers() {
    const WINDOW: u64 = 20;
    const CALLS: u64 = 15 * WINDOW;

    lab_test!(|| {
        let new_machine = || ExactlyOnce::new(Tickets::default(), WINDOW);
        let restart = |machine: &ExactlyOnce<Tickets>| {
            let mut restarted = new_machine();
            restarted.restore(&machine.snapshot()).expect("the machine rejects its own snapshot");
            restarted
        };

        // Four sessions each repeat their last request, or send the next one, at random.
        let mut numbers = [1; 4];
        let calls = (0..CALLS).map(|_| {
            let session = labrt::random_range(0..numbers.len());
            numbers[session] += labrt::random_range(0..2);
            let number = numbers[session];
            let opened = Stamp::ZERO;
            let session = SessionId::new(session as u64);
            Numbered { id: RequestId { session, opened, number }, request: Request::Take }
        });
        check_snapshots(new_machine(), restart, ExactlyOnce::do_op, calls);
    });
}
