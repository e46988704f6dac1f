//! Servers of this build are upgraded to the next one, and back, while clients write.
//!
//! In unit tests, the store has parts that the program kvd lacks: two steps, a field of each entry,
//! and a field of the store that old requests change. So this test is a next release of kvd. It
//! also runs as a server.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Parser;
use labrt::JoinHandle;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::client::{Client, Error, base64, number};
use crate::config::Settings;
use crate::front::Limits;
use crate::router::{Failure, Outcome, forward};
use crate::server;
use crate::store::{Op, OpResult, Range, Txn};

/// The environment of a server process: its options.
const SERVER: &str = "KVD_NEXT_RELEASE";

/// The longest time for an election, a start or a refusal.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Parser)]
struct Options {
    #[command(flatten)]
    settings: Settings,
}

/// Not a test, but the process of a server of the next release, which this file starts.
#[test]
fn server_process() {
    let Ok(options) = std::env::var(SERVER) else { return };
    let options = Options::parse_from(["kvd"].into_iter().chain(options.split(' ')));
    daemon::logs::start(daemon::logs::Form::Text);
    let config = options.settings.complete().unwrap();
    let (front, service) = server::start(&config, Limits::default()).unwrap();
    let (stopper, rsm) = (front.stopper(), service.router.rsm().clone());
    let stop = move || {
        rsm.shutdown();
        stopper.stop();
    };
    ctrlc::set_handler(stop).unwrap();
    println!("listens at {}", front.address().unwrap());
    front.run().unwrap();
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Build {
    /// The program kvd, without the parts for tests.
    Present,
    Next,
}

struct Cluster {
    folder: PathBuf,
    addresses: Vec<String>,
    servers: Vec<Option<Child>>,
}

impl Cluster {
    fn start() -> Cluster {
        let ports: Vec<TcpListener> =
            (0..3).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let address = |port: &TcpListener| port.local_addr().unwrap().to_string();
        let folder = std::env::temp_dir().join(format!("kvd-next-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let addresses = ports.iter().map(address).collect();
        drop(ports);
        let mut cluster = Cluster { folder, addresses, servers: vec![None, None, None] };
        (0..3).for_each(|server| cluster.run(server, Build::Present));
        (0..3).for_each(|server| cluster.wait_for(server));
        cluster
    }

    fn members(&self) -> String {
        let member = |(id, address): (usize, &String)| format!("{id}={address}");
        (1..).zip(&self.addresses).map(member).collect::<Vec<String>>().join(",")
    }

    fn run(&mut self, server: usize, build: Build) {
        let (id, members) = (server + 1, self.members());
        let data = self.folder.join(id.to_string());
        let options =
            format!("--id {id} --cluster {members} --data {} --log-bytes 20000", data.display());
        let this = std::env::current_exe().unwrap();
        let mut command = match build {
            Build::Present => {
                // target/debug/deps/kvd-…
                let mut kvd = Command::new(this.ancestors().nth(2).unwrap().join("kvd"));
                kvd.args(options.split(' '));
                kvd
            }
            Build::Next => {
                let mut next = Command::new(this);
                next.args(["--exact", "next_tests::server_process", "--nocapture"])
                    .env(SERVER, options);
                next
            }
        };
        let log = format!("{}.log", data.display());
        let file = std::fs::OpenOptions::new().create(true).append(true).open(&log).unwrap();
        let process = command.stdout(Stdio::piped()).stderr(file).spawn();
        let mut process = process.expect("`cargo test -p kvd` has built the program");
        let mut output = BufReader::new(process.stdout.take().unwrap());
        let mut line = String::new();
        while !line.contains("listens at ") {
            line.clear();
            assert_ne!(output.read_line(&mut line).unwrap(), 0, "{build:?}: see {log}");
        }
        process.stdout = Some(output.into_inner()); // a test fails without it
        self.servers[server] = Some(process);
    }

    /// As `systemctl restart` does it, with another program.
    fn replace(&mut self, server: usize, build: Build) {
        let mut process = self.servers[server].take().unwrap();
        assert!(process.try_wait().unwrap().is_none(), "server {} has stopped", server + 1);
        kill_process(Pid::from_child(&process), Signal::TERM).unwrap();
        assert!(process.wait().unwrap().success());
        self.run(server, build);
        self.wait_for(server);
    }

    /// Waits until the server counts and reaches the leader.
    fn wait_for(&self, server: usize) {
        let is_ready = || {
            let mut stream = TcpStream::connect(&self.addresses[server]).ok()?;
            stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").ok()?;
            let mut status = [0; 12];
            stream.read_exact(&mut status).ok()?;
            status.ends_with(b"200").then_some(())
        };
        let began = labrt::now();
        while is_ready().is_none() {
            assert!(began.elapsed() < STEP_TIMEOUT, "server {} is not ready", server + 1);
            labrt::sleep(Duration::from_millis(20));
        }
    }

    /// Sends a transaction of the next release to one server after the other.
    fn call(&self, op: Op) -> Outcome {
        let members = Options::parse_from(["kvd", "--cluster", &self.members()]);
        let endpoint = wire::Endpoint::start(members.settings.client().unwrap()).unwrap();
        let began = labrt::now();
        for end in endpoint.ends().iter().cycle() {
            let (to, outcome) = labrt::oneshot::channel();
            forward(end, Txn::of(op.clone()), move |outcome| drop(to.send(outcome)));
            match outcome.recv().unwrap() {
                Err(Failure::Unavailable | Failure::Unknown) if began.elapsed() < STEP_TIMEOUT => {}
                outcome => return outcome,
            }
            labrt::sleep(Duration::from_millis(20));
        }
        unreachable!("there are servers")
    }

    /// Writes keys one after the other through this server first, until the test is over. Returns
    /// their number.
    fn write(&self, first: usize, is_over: &Arc<AtomicBool>) -> JoinHandle<u64> {
        let (mut servers, is_over) = (self.addresses.clone(), Arc::clone(is_over));
        servers.rotate_left(first);
        labrt::spawn(move || {
            let (mut client, mut written) = (Client::new(servers, STEP_TIMEOUT), 0);
            let mut is_first_loss = true;
            while !is_over.load(Ordering::Relaxed) {
                let put = json!({
                    "key": base64(format!("client {first}/{written}")),
                    "value": base64("v".repeat(50)),
                });
                let began = labrt::now();
                loop {
                    match client.call("/v3/kv/put", &put) {
                        Ok(_) => break,
                        Err(Error::Unavailable(_)) if began.elapsed() < STEP_TIMEOUT => {}
                        // On a busy machine, there may be an election beside the transfers.
                        Err(Error::Unknown(_)) if is_first_loss => is_first_loss = false,
                        Err(problem) => panic!("client {first}, write {written}: {problem}"),
                    }
                }
                written += 1;
            }
            written
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for server in self.servers.iter_mut().flatten() {
            let _ = server.kill(); // it may have ended
            let _ = server.wait();
        }
        if !std::thread::panicking() {
            let _ = std::fs::remove_dir_all(&self.folder); // the system removes it, too
        }
    }
}

#[test]
fn servers_get_the_next_release_while_clients_write() {
    let mut cluster = Cluster::start();
    let is_over = Arc::default();
    let clients: Vec<JoinHandle<u64>> =
        (0..3).map(|first| cluster.write(first, &is_over)).collect();
    let lease = || Op::Lease { key: "client 0/0".into(), lease: 7 };
    // Some server does not know the request. The error names this server.
    let check_rejected = |cluster: &Cluster| {
        let outcome = cluster.call(lease());
        let text = outcome.as_ref().map_or_else(ToString::to_string, |reply| format!("{reply:?}"));
        let names_a_server = (1..=3).any(|id| text.contains(&format!("server {id} ")));
        assert!(matches!(outcome, Err(Failure::NotYet(_))) && names_a_server, "{text}");
    };
    // Before the first new request, the servers can go back.
    for build in [Build::Next, Build::Present] {
        for server in [0, 1] {
            cluster.replace(server, build);
            check_rejected(&cluster);
        }
    }
    for server in 0..3 {
        check_rejected(&cluster);
        cluster.replace(server, Build::Next);
    }
    assert!(matches!(cluster.call(lease()), Ok(reply) if reply.succeeded));
    is_over.store(true, Ordering::Relaxed);
    let written: Vec<u64> = clients.into_iter().map(|client| client.join().unwrap()).collect();

    // All data is there, and the new field counts from the same entry on all servers.
    let writes = cluster.call(Op::Writes).unwrap().results;
    let mut readers = Client::new(cluster.addresses.clone(), STEP_TIMEOUT);
    for (client, written) in written.iter().enumerate() {
        let [from, to] = ["/", "0"].map(|end| base64(format!("client {client}{end}")));
        let range = json!({ "key": from, "range_end": to, "count_only": true });
        let found = readers.call("/v3/kv/range", &range).unwrap();
        assert_eq!(number(&found["count"]), *written, "client {client}");
    }
    for server in 0..3 {
        cluster.replace(server, Build::Next);
        assert_eq!(cluster.call(Op::Writes).unwrap().results, writes, "after server {server}");
    }
    let read = cluster.call(Op::Range(Range::one("client 0/0".into()))).unwrap();
    let OpResult::Range(found) = &read.results[0] else { panic!("{read:?}") };
    assert_eq!(found.entries[0].1.lease, 7);
}
