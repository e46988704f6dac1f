//! A small service, and a cluster of simulated machines on which tests type its commands.
//!
//! Server N runs on the machine 10.0.0.N, with its directory at `/data`. The test itself runs on
//! another machine, as the operator and as a client. The [`service`] keeps a sum:
//!
//! ```text
//! simulate(PLAIN, |cluster| {
//!     cluster.start(ALL);                       // three servers bootstrap, and become ready
//!     cluster.kill(3);
//!     assert_eq!(cluster.add(&[1, 2], 5), 5);   // the other two still serve
//! });
//! ```

mod service;

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU64;
use std::time::Duration;

use daemon::{Client, Exit, Process};
use labrt::channel::Receiver;
use labrt::files::SimFolder;
use labrt::net::{SimNet, Stream};
use labrt::{Node, channel, sim};
use rsm::exactly_once::{CallError, Clerk};

pub use service::{
    PLAIN, PlainSum, Program, RESTORE_BONUS, SLOW, SLOW_REQUEST_TIME, STUCK, STUCK_REQUEST_TIME,
    Sum, TIMED, TIMED_AS_PLAIN, TimedSum, arguments,
};

/// The members of most clusters.
pub const ALL: &[u8] = &[1, 2, 3];

/// The machine on which the test runs.
pub const TEST_HOST: u8 = 200;

/// A machine outside the cluster, on which a test can open a copy of a directory.
const SPARE: u8 = 9;

pub const SERVER_PORT: u16 = 7001;
const METRICS_PORT: u16 = 9479;

// The documented exit codes of a command.
pub const EXIT_FAILED: u8 = 1;
pub const EXIT_MISCONFIGURED: u8 = 2;
const EXIT_REMOVED: u8 = 3;

/// [`wait_for`] tries this many times at this interval, which makes 30 simulated seconds.
const POLL_ATTEMPTS: u32 = 300;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The padding in each request of [`Cluster::add`], so that a few requests fill a log.
pub const REQUEST_BYTES: usize = 2000;

/// The smallest log, which five requests fill.
pub const TINY_LOG: &str = "--log-bytes 10000";

/// A log with files of 64 KiB, so that about 30 requests begin a second file but cause no snapshot.
pub const SMALL_LOG_FILES: &str = "--log-bytes 262144";

pub fn ip(id: u8) -> IpAddr {
    [10, 0, 0, id].into()
}

/// These servers as the value of `--cluster` or `--join`.
pub fn member_list(ids: &[u8]) -> String {
    ids.iter().map(|id| format!("{id}={}:{SERVER_PORT}", ip(*id))).collect::<Vec<_>>().join(",")
}

/// A command that is running on one of the machines.
pub struct Server {
    pub node: Node,
    process: Process,
    exit: Receiver<Exit>,
}

/// The machines of one simulated run. Tests change the public fields to swap builds and disks.
pub struct Cluster {
    pub net: SimNet,
    /// The build that the next command runs.
    pub program: Program,
    /// The data directory of each machine. A machine without one gets an empty one.
    pub directories: BTreeMap<u8, SimFolder>,
    /// Mounted at `/backup` on every machine.
    pub backup: SimFolder,
    pub servers: BTreeMap<u8, Server>,
}

/// Runs `test` with machines on which nothing runs yet. It takes one seed, or as many as the
/// variable `LAB_SEEDS` says.
pub fn simulate(program: Program, test: fn(&mut Cluster)) {
    let seeds = match std::env::var("LAB_SEEDS").unwrap_or_default().trim() {
        "" => 1,
        count => count.parse::<NonZeroU64>().expect("LAB_SEEDS is a number from 1").get(),
    };
    simulate_seeds(seeds, program, test);
}

/// Like [`simulate`] but always with one seed, for a long test that leaves little to chance.
pub fn simulate_once(program: Program, test: fn(&mut Cluster)) {
    simulate_seeds(1, program, test);
}

fn simulate_seeds(seeds: u64, program: Program, test: fn(&mut Cluster)) {
    for seed in 1..=seeds {
        let run = sim::run(sim::Config::new(seed), move || {
            let mut cluster = Cluster {
                net: SimNet::new(),
                program,
                directories: BTreeMap::new(),
                backup: SimFolder::new(),
                servers: BTreeMap::new(),
            };
            cluster.net.attach(&Node::current(), ip(TEST_HOST));
            test(&mut cluster);
        });
        run.result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
}

/// Starting and stopping servers.
impl Cluster {
    /// Starts a command with the options of server `id`, on its machine.
    pub fn launch(&mut self, id: u8, command: &str, options: &str) {
        let node = Node::new(format!("server-{id}").as_str());
        let process = Process::default();
        self.net.attach(&node, ip(id));
        self.directories.entry(id).or_default().mount(&node, "/data");
        self.backup.mount(&node, "/backup");

        let line = format!("{command} --id {id} --data /data --insecure {options}");
        let (done, exit) = channel::bounded(1);
        let program = self.program;
        node.spawn_detached("main", {
            let process = process.clone();
            move || _ = done.try_send(program(&line, &process))
        });
        self.servers.insert(id, Server { node, process, exit });
    }

    /// Starts one server, without waiting for it.
    pub fn serve(&mut self, id: u8, options: &str) {
        self.launch(id, "serve", &format!("--metrics {}:{METRICS_PORT} {options}", ip(id)));
    }

    /// Starts these servers with the same options, without waiting for them.
    pub fn serve_all(&mut self, ids: &[u8], options: &str) {
        for &id in ids {
            self.serve(id, options);
        }
    }

    /// Runs `init` on machine `id`, for a cluster of `ids`.
    pub fn try_init(&mut self, id: u8, ids: &[u8]) -> Exit {
        self.launch(id, "init", &format!("--cluster {}", member_list(ids)));
        self.wait_for_exit(id)
    }

    /// Runs `init` for each of these servers, which must succeed.
    pub fn init(&mut self, ids: &[u8]) {
        for &id in ids {
            let Exit { code, text, .. } = self.try_init(id, ids);
            assert_eq!(code, 0, "init of server {id}: {text}");
        }
    }

    /// Starts these servers as the members of one cluster, and waits until all are ready. If none
    /// has a directory yet, they get `init` first.
    pub fn start(&mut self, ids: &[u8]) {
        self.start_with(ids, "");
    }

    /// Like [`start`](Cluster::start), with further options for each server.
    pub fn start_with(&mut self, ids: &[u8], options: &str) {
        if ids.iter().all(|id| !self.directories.contains_key(id)) {
            self.init(ids);
        }
        for &id in ids {
            self.serve(id, &format!("--cluster {} {options}", member_list(ids)));
        }
        for &id in ids {
            wait_until_ready(id);
        }
    }

    /// Waits until the command on machine `id` exits.
    pub fn wait_for_exit(&mut self, id: u8) -> Exit {
        let exit = self.servers[&id]
            .exit
            .recv_timeout(Duration::from_secs(60))
            .expect("the command must exit");
        self.kill(id);
        exit
    }

    /// Ends a server as SIGKILL does. Its directory keeps even the writes that were not synced.
    pub fn kill(&mut self, id: u8) {
        let Server { node, .. } = self.servers.remove(&id).unwrap();
        self.net.close(&node);
        node.crash().unwrap();
        self.directories.insert(id, self.directories[&id].after_kill());
    }

    pub fn kill_all(&mut self, ids: &[u8]) {
        for &id in ids {
            self.kill(id);
        }
    }

    /// Kills a server and discards its directory, so that its next start finds an empty one.
    pub fn lose_disk(&mut self, id: u8) {
        self.kill(id);
        self.directories.remove(&id);
    }

    /// Stops a server as SIGTERM does, and checks that it exits cleanly.
    pub fn stop(&mut self, id: u8) {
        assert!(self.servers[&id].process.stop());
        assert_eq!(self.wait_for_exit(id).code, 0);
    }
}

/// The commands of clients and of the operator.
impl Cluster {
    /// Runs a client's command with the addresses of the servers `ids`.
    pub fn try_run(&self, command: &str, ids: &[u8], rest: &str) -> Exit {
        let line = format!("{command} --cluster {} {rest}", member_list(ids));
        (self.program)(&line, &Process::default())
    }

    /// Runs a client's command, which must succeed. Returns its output.
    pub fn run(&self, command: &str, ids: &[u8], rest: &str) -> String {
        let Exit { code, text, .. } = self.try_run(command, ids, rest);
        assert_eq!(code, 0, "{command} {rest}: {text}");
        text
    }

    /// Adds `amount` through the servers `ids`, and returns the new sum. Adding 0 reads the sum.
    pub fn add(&self, ids: &[u8], amount: u64) -> u64 {
        let request = format!("[{amount},{:?}]", "x".repeat(REQUEST_BYTES));
        self.run("call", ids, &request).trim().parse().unwrap()
    }

    /// Adds 1 to the sum in each of `count` requests.
    pub fn increment(&self, ids: &[u8], count: u64) {
        for _ in 0..count {
            self.add(ids, 1);
        }
    }

    /// Replaces a running member through the `others`, and checks that it exits as removed.
    pub fn replace(&mut self, old: u8, new: u8, others: &[u8]) {
        self.serve(new, &format!("--join {}", member_list(others)));
        self.run("member", others, &format!("replace {old} {}", member_list(&[new])));
        assert_eq!(self.wait_for_exit(old).code, EXIT_REMOVED);
        wait_until_ready(new);
    }

    /// Waits until a server leads, and returns its id.
    pub fn leader(&self) -> u8 {
        let leads = |id: &u8| http_get(*id, "/metrics").contains("\nsum_is_leader 1\n");
        wait_for("a leader", || self.servers.keys().copied().find(leads))
    }

    /// Restores `backup` into an empty directory of server `id`, for a cluster of `ids`.
    pub fn restore(&mut self, id: u8, ids: &[u8]) -> Exit {
        self.directories.remove(&id);
        self.launch(id, "restore /backup", &format!("--cluster {}", member_list(ids)));
        self.wait_for_exit(id)
    }
}

/// Restarts a server with the cluster's present program.
pub fn restart(cluster: &mut Cluster, id: u8, members: &[u8]) {
    cluster.kill(id);
    cluster.serve(id, &format!("--cluster {}", member_list(members)));
    wait_until_ready(id);
}

/// Kills these servers, and checks the sum of each separately.
pub fn assert_sums(cluster: &mut Cluster, ids: &[u8], expected: u64) {
    check_each_directory(cluster, ids, &|cluster, id, copy| {
        assert_eq!(cluster.add(&[copy], 0), expected, "server {id}");
    });
}

/// Kills these servers, and restores each one's directory as a new cluster on the [`SPARE`]
/// machine. `check` gets the id of the original, and that of the running copy.
pub fn check_each_directory(cluster: &mut Cluster, ids: &[u8], check: &dyn Fn(&Cluster, u8, u8)) {
    labrt::sleep(Duration::from_secs(2));
    cluster.kill_all(ids);
    for id in ids {
        cluster.backup = cluster.directories[id].after_power_cut();
        assert_eq!(cluster.restore(SPARE, &[SPARE]).code, 0);
        cluster.start(&[SPARE]);
        check(cluster, *id, SPARE);
        cluster.kill(SPARE);
    }
}

/// Checks that a command has failed with this exit code, and that its message contains `reason`.
#[track_caller]
pub fn assert_failed(exit: &Exit, code: u8, reason: &str) {
    assert!(exit.code == code && exit.text.contains(reason), "{}: {}", exit.code, exit.text);
}

/// A client that is given the addresses of these servers.
pub fn connect(ids: &[u8]) -> Client<PlainSum> {
    Client::connect_to("Sum", &member_list(ids), None).unwrap()
}

/// Adds `amount` through a clerk or a client. It tries for 10 s, which is enough for an election.
pub fn try_add(clerk: &Clerk<PlainSum>, amount: u64) -> Result<u64, CallError> {
    clerk.call_until(labrt::now() + Duration::from_secs(10), (amount, String::new()))
}

/// The HTTP response of a server's monitoring port. Empty if nobody listens there.
pub fn http_get(id: u8, path: &str) -> String {
    let address = SocketAddr::new(ip(id), METRICS_PORT);
    let mut page = String::new();
    if let Ok(mut stream) = Stream::connect_timeout(&address, Duration::from_secs(1)) {
        write!(stream, "GET {path} HTTP/1.1\r\n\r\n").unwrap();
        stream.read_to_string(&mut page).unwrap();
    }
    page
}

/// The current value of one of a server's metrics.
pub fn metric(id: u8, name: &str) -> u64 {
    let page = http_get(id, "/metrics");
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap().parse().unwrap()
}

/// Polls `find` until it returns something, for at most 30 simulated seconds.
pub fn wait_for<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    for _ in 0..POLL_ATTEMPTS {
        match find() {
            Some(found) => return found,
            None => labrt::sleep(POLL_INTERVAL),
        }
    }
    panic!("timed out waiting for {what}");
}

/// Waits until a page of a server's monitoring port contains `text`.
pub fn wait_for_page(id: u8, path: &str, text: &str) {
    wait_for(&format!("{text:?} in {path} of server {id}"), || http_get(id, path).find(text));
}

pub fn wait_until_ready(server: u8) {
    wait_for_page(server, "/readyz", "200 OK");
}

/// Another server of [`ALL`]: the one after `id`, or the first one after the last.
pub fn next_server(id: u8) -> u8 {
    id % 3 + 1
}
