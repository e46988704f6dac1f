//! The service layer with any machine: no request is executed twice, sessions end, and deadlines
//! are respected.

use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use rsm::exactly_once::{CallError, Clerk, ExactlyOnce, Numbered, Server, Service};
use rsm::sessions::{RequestId, SessionId, Stamp};
use rsm::{Options, Snapshot as _, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, ServerSetup, assert_eq, check_snapshots, hosted, lab_test};

/// Returns consecutive numbers, so that a second execution of a request is visible.
#[derive(Default, Serialize, Deserialize)]
struct Tickets(u64);

impl StateMachine for Tickets {
    type Request = ();
    type Reply = u64;

    fn do_op(&mut self, (): ()) -> u64 {
        self.0 += 1;
        self.0
    }
}

impl Service for Tickets {
    const NAME: &'static str = "Tickets";
}

type Servers = Arc<labrt::Mutex<Vec<Option<Server<Tickets>>>>>;

fn cluster(window: u64, reliable: bool) -> (Cluster, Servers) {
    let servers: Servers = Arc::new(labrt::Mutex::new(vec![None, None, None]));
    let started = Arc::clone(&servers);
    let options = ClusterOptions::new(3).reliable(reliable);
    let cluster = Cluster::new(options, move |setup: ServerSetup| {
        let ServerSetup { peers, me, persister, tuning, .. } = setup;
        let options = Options { peers, me, persister, max_raft_state: Some(1000), tuning };
        let server = Server::start_with_window(options, Tickets::default(), window)
            .unwrap_or_else(|error| panic!("server {me}: {error}"));
        started.lock()[me] = Some(server.clone());
        vec![hosted(server.services(), move || server.kill())]
    });
    cluster.begin("Test: exactly once");
    (cluster, servers)
}

/// The longest time of a call, in which servers restart.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

fn clerk(cluster: &Cluster) -> Clerk<Tickets> {
    let client = cluster.make_client();
    Clerk::new(client.ends_to(&cluster.group(0).server_names())).expect("there are servers")
}

/// On a network that loses and duplicates messages, with restarts. There must be as many tickets as
/// calls, each of them once. Three tasks make the calls with the given clerks.
fn tickets_under_restarts(clerk_of_task: impl Fn(&Cluster) -> Arc<Clerk<Tickets>>) {
    const CALLS: u64 = 40;
    let (cluster, _) = cluster(1000, false);
    let twice = LinkFaults { duplicate: 0.3, ..LinkFaults::default() };
    cluster.set_client_links(twice);
    let clients: Vec<_> = (0..3)
        .map(|_| {
            let clerk = clerk_of_task(&cluster);
            let call = move |_| {
                let answer = clerk.call_until(labrt::now() + CALL_TIMEOUT, ());
                answer.unwrap_or_else(|error| match error {
                    CallError::TimedOut => {
                        panic!("a call has no reply at its deadline, after 60 s")
                    }
                    _ => panic!("a call gave {error:?}: a copy must get the reply to its original"),
                })
            };
            let calls = move || (0..CALLS).map(call).collect::<Vec<_>>();
            tester::spawn(calls)
        })
        .collect();
    for server in 0..3 {
        labrt::sleep(Duration::from_millis(300));
        cluster.group(0).shutdown_server(server);
        cluster.group(0).start_server(server);
        cluster.group(0).connect_one(server);
    }
    let mut tickets: Vec<u64> =
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect();
    tickets.sort_unstable();
    let doubled = tickets.windows(2).find(|pair| pair[0] == pair[1]);
    if let Some([ticket, _]) = doubled {
        panic!("two calls got ticket {ticket}: what was executed before is lost");
    }
    let last = tickets.last().copied().unwrap_or_default();
    assert_eq!(last, 3 * CALLS, "so many tickets for {} calls: one was executed twice", 3 * CALLS);
    cluster.end();
}

/// Each task has a clerk of its own.
#[test]
fn every_call_is_executed_once() {
    lab_test!(|| tickets_under_restarts(|cluster| Arc::new(clerk(cluster))));
}

/// All tasks share a clerk and therefore a session.
#[test]
fn every_call_of_a_shared_clerk_is_executed_once() {
    lab_test!(|| {
        let shared = std::cell::OnceCell::new();
        tickets_under_restarts(|cluster| {
            Arc::clone(shared.get_or_init(|| Arc::new(clerk(cluster))))
        });
    });
}

/// Clients come and go. All servers discard the sessions of clients that have left at the same log
/// entry.
#[test]
fn sessions_of_departed_clients_are_freed() {
    lab_test!(|| {
        const WINDOW: u64 = 10;
        let (cluster, servers) = cluster(WINDOW, true);
        for number in 1..=50 {
            assert_eq!(clerk(&cluster).call(()), Ok(number), "a new client each time");
        }
        labrt::sleep(Duration::from_secs(1));
        let sessions = |server: &Server<Tickets>| {
            server.rsm().with_machine(|machine| machine.sessions().clone())
        };
        let all: Vec<_> = servers.lock().iter().flatten().map(sessions).collect();
        assert!(all[0].len() as u64 <= 2 * WINDOW, "{} sessions", all[0].len());
        assert!(
            all.iter().all(|sessions| *sessions == all[0]),
            "the machines differ after the same commands and snapshots"
        );
        cluster.end();
    });
}

/// Without a majority, a call with a deadline ends at its deadline.
#[test]
fn a_call_ends_at_its_deadline() {
    lab_test!(|| {
        let (cluster, _) = cluster(1000, true);
        let clerk = clerk(&cluster);
        assert_eq!(clerk.call(()), Ok(1));
        cluster.group(0).shutdown_server(0);
        cluster.group(0).shutdown_server(1);
        let begun = labrt::now();
        let outcome = clerk.call_until(begun + Duration::from_millis(700), ());
        assert_eq!(outcome, Err(CallError::TimedOut));
        let took = begun.elapsed().as_millis();
        assert!((690..900).contains(&took), "{took} ms");
        cluster.end();
    });
}

/// A snapshot changes no answer, also not to repeated requests and to those of ended sessions.
#[test]
fn a_snapshot_has_all_answers() {
    lab_test!(|| {
        let new = || ExactlyOnce::new(Tickets::default(), 20);
        let restart = |machine: &ExactlyOnce<Tickets>| {
            let mut restarted = new();
            restarted.restore(&machine.snapshot()).expect("the machine rejects its own snapshot");
            restarted
        };
        let mut numbers = [1; 4];
        let calls = (0..300).map(|_| {
            let session = labrt::random_range(0..numbers.len());
            numbers[session] += labrt::random_range(0..2);
            let (number, opened) = (numbers[session], Stamp::ZERO);
            let session = SessionId::new(session as u64);
            Numbered { id: RequestId { session, opened, number }, request: () }
        });
        check_snapshots(new(), restart, ExactlyOnce::do_op, calls);
    });
}
