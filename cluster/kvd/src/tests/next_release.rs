//! Servers of this build are upgraded to the next one, and back, while clients write.
//!
//! When it is compiled for unit tests, the store has features that the program kvd lacks: two more
//! operations, a field in each entry, and a field of the store that existing requests change. So
//! this test program can play the next release of kvd, and it also runs as a server. It cannot move
//! to `tests/`, where the library is built without those features.

#[path = "../../tests/execute/mod.rs"]
mod execute;

use std::assert_matches;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Parser;
use labrt::JoinHandle;
use labrt::net::Listener;
use rig::Servers;
use serde_json::json;

use crate::client::{Client, Error, base64, number};
use crate::config::Settings;
use crate::front::Limits;
use crate::router::{Failure, Outcome, Router};
use crate::server;
use crate::store::{Op, OpResult, Range, Txn};
use execute::{Execute, kvd_front};

const SERVER_IDS: RangeInclusive<usize> = 1..=3;

/// The environment variable that holds the options of a server process.
const OPTIONS_VARIABLE: &str = "KVD_NEXT_RELEASE";

/// The longest time for a start or a refusal. When a server first meets a type of the other build,
/// it searches for that definition. An unoptimised build computes for seconds then, and the wait
/// grows with the load of the machine.
const STEP_TIMEOUT: Duration = Duration::from_mins(3);

/// A write that takes longer than this shows that the machine is overloaded.
const STALL_TIME: Duration = Duration::from_millis(100);

#[derive(Parser)]
struct Options {
    #[command(flatten)]
    settings: Settings,
    /// Where the server accepts [`Execute`].
    #[arg(long)]
    execute_at: SocketAddr,
}

/// The address at which a server of the next release accepts [`Execute`].
fn execute_address(servers: &Servers, id: usize) -> SocketAddr {
    servers.addresses[SERVER_IDS.end() + id]
}

/// Passes the transactions that arrive at `address` to the router, as the front end does.
fn serve_execute(id: u32, address: SocketAddr, router: &Router) -> wire::Endpoint {
    let options = wire::Options::new("front", id, [(id, address.to_string())].into());
    let endpoint = wire::Endpoint::start(options).unwrap();
    endpoint.serve(labrpc::Server::new().add(kvd_front(router)));
    endpoint.listen_on(Listener::bind(&[address]).unwrap()).unwrap();
    endpoint
}

/// Not a test, but the process of a server of the next release, which this file starts.
#[test]
fn server_process() {
    let Ok(options) = std::env::var(OPTIONS_VARIABLE) else { return };
    let options = Options::parse_from(["kvd"].into_iter().chain(options.split(' ')));
    daemon::logs::start(daemon::logs::Form::Text);
    let config = options.settings.complete().unwrap();
    let (front, service) = server::start(&config, Limits::default()).unwrap();
    let _endpoint = serve_execute(config.server.id, options.execute_at, &service.router);

    let stopper = front.stopper();
    let rsm = service.router.rsm().clone();
    let stop = move || {
        rsm.shutdown();
        stopper.stop();
    };
    ctrlc::set_handler(stop).unwrap();
    println!("the next release listens at {}", front.address().unwrap());
    front.run().unwrap();
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Build {
    /// The program kvd, without the parts for tests.
    Current,
    /// This test program.
    Next,
}

/// Starts a server. Its log is short, so that the builds also read each other's snapshots.
fn spawn_server(servers: &Servers, id: usize, build: Build) {
    let options = format!("{} --log-bytes 20000", servers.options(id, 3).join(" "));
    match build {
        Build::Current => {
            // `cargo test -p kvd` has built it.
            let kvd = rig::program("kvd");
            servers.spawn_founder(id, Command::new(kvd).args(options.split(' ')));
        }
        Build::Next => {
            let mut next = rig::this_test("tests::next_release::server_process");
            let options = format!("{options} --execute-at {}", execute_address(servers, id));
            servers.spawn(id, next.env(OPTIONS_VARIABLE, options));
        }
    }
}

/// Three server processes, which begin with the present build.
struct Cluster {
    servers: Servers,
}

impl Cluster {
    fn start() -> Cluster {
        let servers = Servers::start("kvd-next", STEP_TIMEOUT, |servers: &Servers| {
            for id in SERVER_IDS {
                spawn_server(servers, id, Build::Current);
            }
        });
        for id in SERVER_IDS {
            rig::wait_until_ready(servers.addresses[id], STEP_TIMEOUT);
        }
        Cluster { servers }
    }

    fn addresses(&self) -> Vec<String> {
        self.servers.addresses[SERVER_IDS].iter().map(ToString::to_string).collect()
    }

    /// Restarts a server with another build, as `systemctl restart` would.
    fn restart_as(&self, id: usize, build: Build) {
        assert!(self.servers.is_running(id), "server {id} has stopped");
        self.servers.signal(id, "TERM");
        assert_eq!(self.servers.exit_code(id), Some(0));
        spawn_server(&self.servers, id, build);
        self.servers.listens_at(id);
        rig::wait_until_ready(self.servers.addresses[id], STEP_TIMEOUT);
    }

    /// Sends a transaction to one server after the other, until one of the next release answers.
    fn call(&self, op: Op) -> Outcome {
        let front = |id| (id as u32, execute_address(&self.servers, id).to_string());
        let options = wire::Options::new("front", wire::CLIENT, SERVER_IDS.map(front).collect());
        let endpoint = wire::Endpoint::start(options).unwrap();
        let began = labrt::now();
        for end in endpoint.ends().iter().cycle() {
            match end.call::<Execute>(&Txn::of(op.clone())).unwrap_or(Err(Failure::Unknown)) {
                Err(Failure::Unavailable | Failure::Unknown) if began.elapsed() < STEP_TIMEOUT => {}
                outcome => return outcome,
            }
            labrt::sleep(Duration::from_millis(20));
        }
        unreachable!("there are servers")
    }

    /// Writes one key after another until the test is over, trying server `first` first. Returns
    /// the number of keys.
    fn spawn_writer(&self, first: usize, is_over: &Arc<AtomicBool>) -> JoinHandle<u64> {
        let is_over = Arc::clone(is_over);
        let mut servers = self.addresses();
        servers.rotate_left(first);
        labrt::spawn(move || {
            let client = Client::new(servers, STEP_TIMEOUT);
            let mut writer = Writer { client, id: first, written: 0, has_lost_outcome: false };
            while !is_over.load(Ordering::Relaxed) {
                writer.write_next_key();
            }
            writer.written
        })
    }
}

/// A client that writes the keys `client ID/0`, `client ID/1` and so on.
struct Writer {
    client: Client,
    id: usize,
    written: u64,
    /// Whether an outcome was unknown without a stall to explain it. That is tolerated once.
    has_lost_outcome: bool,
}

impl Writer {
    /// Repeats a write until it is acknowledged. Fails the test if restarts disturb it too much.
    fn write_next_key(&mut self) {
        let Writer { id, written, .. } = *self;
        let key = format!("client {id}/{written}");
        let put = json!({ "key": base64(key), "value": base64("v".repeat(50)) });

        let began = labrt::now();
        loop {
            let sent = labrt::now();
            let outcome = self.client.call("/v3/kv/put", &put);
            let has_stalled = sent.elapsed() > STALL_TIME && began.elapsed() < STEP_TIMEOUT;
            match outcome {
                Ok(_) => break,
                Err(Error::Unavailable(_)) if began.elapsed() < STEP_TIMEOUT => {}
                // On a busy machine, there may be elections in addition to the leadership
                // transfers. A server that exits without a transfer fails calls quickly.
                Err(Error::Unknown(_)) if has_stalled => {}
                Err(Error::Unknown(_)) if !self.has_lost_outcome => self.has_lost_outcome = true,
                Err(problem) => panic!("client {id}, write {written}: {problem}"),
            }
        }
        self.written += 1;
    }
}

/// The lease that the new operation attaches to the first key of the first writer.
const LEASE_ID: u64 = 7;

/// An operation that only the next release knows.
fn lease() -> Op {
    Op::Lease { key: "client 0/0".into(), lease: LEASE_ID }
}

/// Checks that the new operation is rejected, and that the error names a server that lacks it.
fn check_rejected(cluster: &Cluster) {
    let names_a_server =
        |text: &str| SERVER_IDS.into_iter().any(|id| text.contains(&format!("server {id} ")));
    assert_matches!(cluster.call(lease()), Err(Failure::NotYet(text)) if names_a_server(&text));
}

/// Checks that the store has as many keys of each writer as that writer has `written`.
fn check_key_counts(cluster: &Cluster, written: &[u64]) {
    let mut reader = Client::new(cluster.addresses(), STEP_TIMEOUT);
    for (client, written) in written.iter().enumerate() {
        // `0` follows `/` in ASCII, so this range has exactly the keys of one writer.
        let [from, to] = ["/", "0"].map(|end| base64(format!("client {client}{end}")));
        let range = json!({ "key": from, "range_end": to, "count_only": true });
        // A busy machine may cause an election at any time.
        let read = || reader.call("/v3/kv/range", &range).ok();
        let found = cluster.servers.wait_for("the number of keys", read);
        assert_eq!(number(&found["count"]), *written, "client {client}");
    }
}

#[test]
fn servers_get_the_next_release_while_clients_write() {
    let cluster = Cluster::start();
    let is_over = Arc::default();
    let clients: Vec<JoinHandle<u64>> =
        (0..3).map(|first| cluster.spawn_writer(first, &is_over)).collect();

    // While one server lacks the next release, the others can be rolled back.
    for (server, build) in [(1, Build::Next), (2, Build::Next), (1, Build::Current)] {
        cluster.restart_as(server, build);
        check_rejected(&cluster);
    }
    cluster.restart_as(2, Build::Current);

    // The new operation is accepted only once the last server has been upgraded.
    for server in [1, 2] {
        cluster.restart_as(server, Build::Next);
        check_rejected(&cluster);
    }
    cluster.restart_as(3, Build::Next);
    assert_matches!(cluster.call(lease()), Ok(reply) if reply.succeeded);
    is_over.store(true, Ordering::Relaxed);
    let written: Vec<u64> = clients.into_iter().map(|client| client.join().unwrap()).collect();

    // No data is lost. `Op::Writes` reads a counter that only the next release keeps. All servers
    // must have begun to count at the same log entry, so it is the same whichever of them leads.
    let writes = cluster.call(Op::Writes).unwrap().results;
    check_key_counts(&cluster, &written);
    for server in SERVER_IDS {
        cluster.restart_as(server, Build::Next);
        assert_eq!(cluster.call(Op::Writes).unwrap().results, writes, "after server {server}");
    }

    let read = cluster.call(Op::Range(Range::one("client 0/0".into()))).unwrap();
    let OpResult::Range(found) = &read.results[0] else { panic!("{read:?}") };
    let (_, entry) = &found.entries[0];
    assert_eq!(entry.lease, LEASE_ID);
}
