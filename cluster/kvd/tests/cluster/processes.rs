//! Servers as processes, each with its own data directory, and links between them into which faults
//! can be injected.

use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use daemon::certs;
use kvd::client::{Client, Credentials, number};
use labrt::Mutex;
use rig::Proxy;
use serde_json::json;

use crate::disturbed::{self, Bug, Disturbance, Setup};

/// The token of clusters with TLS.
pub const TOKEN: &str = "a-token-for-the-tests";

/// The longest time for an election, a start, or a stop.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The size of the log at which a server takes a snapshot. It is small, so that tests have many.
pub const LOG_BYTES: &str = "100000";

/// A cluster whose servers call each other through proxies. The methods number the servers from 0,
/// as schedules do. Their ids are higher by one.
pub struct Cluster {
    /// Owns the processes, their logs and their directory. Its methods take ids.
    pub rig: rig::Servers,
    /// The addresses change with each start.
    addresses: Vec<SharedAddress>,
    /// The links, indexed by caller and then by callee. A server has no link to itself.
    links: Vec<Vec<Option<Proxy>>>,
    /// The credentials that clients need with TLS.
    credentials: Option<Credentials>,
    program: Program,
}

/// The id by which options, logs and messages name the server with this number.
pub fn id_of(server: usize) -> usize {
    server + 1
}

/// The program that the servers run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    Kvd,
    /// The same code with fault injection for the disk, and optionally a planted bug.
    Disturbed(Option<Bug>),
}

/// The current address of a server, for clients.
pub type SharedAddress = Arc<Mutex<SocketAddr>>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Security {
    Plain,
    Tls,
}

/// Writes certificates for `count` servers, and the token. Returns the credentials for a client.
fn create_credentials(rig: &rig::Servers, count: usize) -> Credentials {
    let members: Vec<String> = (1..=count).map(|id| format!("{id}=localhost:0")).collect();
    let certs = rig.folder.join("certs");
    certs::create(&certs, &members.join(",").parse().unwrap(), 1).unwrap();
    std::fs::write(rig.folder.join("token"), format!("{TOKEN}\n")).unwrap();
    Credentials::load(&certs, None).unwrap()
}

/// Starting a cluster, and reaching its parts.
impl Cluster {
    /// Starts `count` servers and waits until one leads.
    pub fn start(count: usize) -> Cluster {
        Cluster::start_with(count, Security::Plain, Program::Kvd)
    }

    /// Starts servers with certificates in the directory `certs` and a token in the file `token`.
    pub fn start_secure(count: usize) -> Cluster {
        Cluster::start_with(count, Security::Tls, Program::Kvd)
    }

    /// Like `start`, with servers that run this program.
    pub fn start_program(program: Program, count: usize) -> Cluster {
        Cluster::start_with(count, Security::Plain, program)
    }

    fn start_with(count: usize, security: Security, program: Program) -> Cluster {
        let rig = rig::Servers::new("kvd-test", TIMEOUT);
        let link = |from, to| (from != to).then(Proxy::start);
        let links = (0..count).map(|from| (0..count).map(|to| link(from, to)).collect()).collect();
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 0));
        let addresses = (0..count).map(|_| Arc::new(Mutex::new(nowhere))).collect();
        let credentials = (security == Security::Tls).then(|| create_credentials(&rig, count));
        let cluster = Cluster { rig, addresses, links, credentials, program };

        for server in 0..count {
            cluster.start_server(server);
        }
        cluster.wait_for_leader();
        if security == Security::Plain && program == Program::Kvd {
            // A server that meets its first leader late cannot vote until it has caught up, so
            // until then the cluster would not survive the loss of that leader.
            for server in 0..count {
                rig::wait_until_ready(cluster.address(server), TIMEOUT);
            }
        }
        cluster
    }

    pub fn len(&self) -> usize {
        self.addresses.len()
    }

    /// A file in the cluster's directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.rig.folder.join(name)
    }

    /// A server's data directory.
    pub fn data_dir(&self, server: usize) -> PathBuf {
        self.rig.data(id_of(server))
    }

    pub fn addresses(&self) -> Vec<SharedAddress> {
        self.addresses.clone()
    }

    pub fn address(&self, server: usize) -> SocketAddr {
        *self.addresses[server].lock()
    }

    /// A client without TLS, for the current addresses of these servers.
    pub fn client_of(&self, servers: &[usize]) -> Client {
        let addresses = servers.iter().map(|server| self.address(*server).to_string()).collect();
        Client::new(addresses, Duration::from_secs(10))
    }

    /// Like `client_of`, for all servers.
    pub fn client(&self) -> Client {
        self.client_of(&Vec::from_iter(0..self.len()))
    }

    /// The proxy that carries the calls from one server to another, and their replies.
    pub fn link(&self, from: usize, to: usize) -> &Proxy {
        self.links[from][to].as_ref().expect("a server has no link to itself")
    }
}

/// Controlling single servers.
impl Cluster {
    /// The command that runs a server. Its options name the proxies in place of the other servers.
    fn server_command(&self, server: usize) -> Command {
        match self.program {
            Program::Kvd => self.kvd_command(server),
            Program::Disturbed(bug) => disturbed::command(&Setup {
                id: id_of(server) as u32,
                members: self.members_seen_by(server),
                data: self.data_dir(server),
                record: self.file("events"),
                bug,
                is_new: self.rig.is_new(id_of(server)),
            }),
        }
    }

    fn kvd_command(&self, server: usize) -> Command {
        let mut kvd = Command::new(rig::program("kvd"));
        kvd.arg("--id").arg(id_of(server).to_string());
        if self.credentials.is_some() {
            kvd.arg("--tls").arg(self.file("certs"));
            kvd.arg("--token-file").arg(self.file("token"));
        }
        kvd.arg("--cluster").arg(self.members_seen_by(server));
        kvd.args(["--listen", "127.0.0.1:0", "--log-bytes", LOG_BYTES]);
        kvd.arg("--record").arg(self.file("events"));
        kvd.arg("--data").arg(self.data_dir(server));
        kvd
    }

    /// The value of `--cluster` for one server: its proxies to the others, and any port for itself.
    fn members_seen_by(&self, server: usize) -> String {
        let member = |other: usize| match &self.links[server][other] {
            Some(link) => format!("{}={}", id_of(other), link.address),
            None => format!("{}=127.0.0.1:0", id_of(other)),
        };
        (0..self.len()).map(member).collect::<Vec<_>>().join(",")
    }

    /// Starts a server from its data directory. It gets a new port, to which its links then lead.
    pub fn start_server(&self, server: usize) {
        let mut command = self.server_command(server);
        match self.program {
            Program::Kvd => self.rig.spawn_founder(id_of(server), &mut command),
            Program::Disturbed(_) => self.rig.spawn(id_of(server), &mut command),
        }
        let address = self.rig.listens_at(id_of(server));
        *self.addresses[server].lock() = address;
        for from in (0..self.len()).filter(|from| *from != server) {
            self.link(from, server).set_target(address);
        }
    }

    /// Fills the empty data directory of a stopped server from a backup, with `kvd restore`.
    pub fn restore(&self, server: usize, backup: &Path) {
        self.restore_to(&self.data_dir(server), server, backup);
    }

    /// Like `restore`, into another directory.
    pub fn restore_to(&self, folder: &Path, server: usize, backup: &Path) {
        let member = |id| format!("{id}=127.0.0.1:0");
        let members: Vec<String> = (1..=self.len()).map(member).collect();
        let mut restore = Command::new(rig::program("kvd"));
        restore.arg("restore").arg(backup).arg("--data").arg(folder);
        restore.args(["--id", &id_of(server).to_string(), "--cluster", &members.join(",")]);
        rig::succeeds(&mut restore);
    }

    /// Changes the disk of a [`Program::Disturbed`] server.
    pub fn disturb(&self, server: usize, disturbance: Disturbance) {
        if self.is_running(server)
            && let Some(input) = &mut self.rig.process(id_of(server)).child.stdin
        {
            let line = serde_json::to_string(&disturbance).unwrap();
            let _ = writeln!(input, "{line}"); // it may just have exited
        }
    }

    pub fn is_running(&self, server: usize) -> bool {
        self.rig.is_running(id_of(server))
    }

    /// What a server has logged so far, over all its starts.
    pub fn log(&self, server: usize) -> String {
        self.rig.log(id_of(server))
    }

    /// Kills a server with SIGKILL.
    pub fn kill(&self, server: usize) {
        self.rig.kill(id_of(server));
    }

    pub fn kill_all(&self) {
        for server in 0..self.len() {
            self.kill(server);
        }
    }

    /// Sends a signal by name, such as `STOP`.
    pub fn signal(&self, server: usize, signal: &str) {
        self.rig.signal(id_of(server), signal);
    }

    /// Sends SIGTERM, after which the server must exit with code 0.
    #[track_caller]
    pub fn stop(&self, server: usize) {
        self.signal(server, "TERM");
        assert_eq!(self.rig.exit_code(id_of(server)), Some(0));
    }
}

/// Finding the leader.
impl Cluster {
    /// The server that claims to lead in the highest term.
    pub fn leader(&self) -> Option<usize> {
        let claims =
            (0..self.len()).filter_map(|server| Some((self.term_as_leader(server)?, server)));
        claims.max().map(|(_, server)| server)
    }

    /// The term of a server, if it answers promptly that it leads.
    fn term_as_leader(&self, server: usize) -> Option<u64> {
        let address = self.address(server).to_string();
        let mut client = Client::new(vec![address], Duration::from_millis(200))
            .with_credentials(self.credentials.clone());
        let status = client.call_here("/v3/maintenance/status", &json!({})).ok()?;
        let leads = number(&status["leader"]) == id_of(server) as u64;
        leads.then(|| number(&status["raftTerm"]))
    }

    pub fn wait_for_leader(&self) -> usize {
        self.rig.wait_for("a leader", || self.leader())
    }

    /// Waits for a leader, and returns another server.
    pub fn wait_for_follower(&self) -> usize {
        (self.wait_for_leader() + 1) % self.len()
    }
}

/// The other two servers in a cluster of three.
pub fn followers_of(leader: usize) -> [usize; 2] {
    [(leader + 1) % 3, (leader + 2) % 3]
}
