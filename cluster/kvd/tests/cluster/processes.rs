//! Servers as processes, each with its own data directory, and links between them into which faults
//! can be injected.

use std::ffi::OsStr;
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

/// The methods number the servers from 0, as schedules do. Their ids are higher by one.
pub struct Cluster {
    pub rig: rig::Servers,
    /// The addresses change with each start.
    addresses: Vec<Addresses>,
    /// The links, indexed by caller and then by callee. A server has no link to itself.
    links: Vec<Vec<Option<Proxy>>>,
    /// The credentials that clients need with TLS.
    credentials: Option<Credentials>,
    program: Program,
}

/// The program that the servers run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    Kvd,
    /// The same code with fault injection for the disk, and optionally a planted bug.
    Disturbed(Option<Bug>),
}

/// The current address of a server, for clients.
pub type Addresses = Arc<Mutex<SocketAddr>>;

impl Cluster {
    /// Starts `count` servers and waits until one leads.
    pub fn start(count: usize) -> Cluster {
        Cluster::start_with(count, false, Program::Kvd)
    }

    /// Starts servers with certificates in the directory `certs` and a token in the file `token`.
    pub fn start_secure(count: usize) -> Cluster {
        Cluster::start_with(count, true, Program::Kvd)
    }

    /// Like `start`, with servers that run this program.
    pub fn running(program: Program, count: usize) -> Cluster {
        Cluster::start_with(count, false, program)
    }

    fn start_with(count: usize, secure: bool, program: Program) -> Cluster {
        let rig = rig::Servers::new("kvd-test", TIMEOUT);
        let link = |from, to| (from != to).then(Proxy::start);
        let links = (0..count).map(|from| (0..count).map(|to| link(from, to)).collect()).collect();
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 0));
        let addresses = (0..count).map(|_| Arc::new(Mutex::new(nowhere))).collect();
        let credentials = secure.then(|| {
            let members: Vec<String> = (1..=count).map(|id| format!("{id}=localhost:0")).collect();
            let certs = rig.folder.join("certs");
            certs::create(&certs, &members.join(",").parse().unwrap(), 1).unwrap();
            std::fs::write(rig.folder.join("token"), format!("{TOKEN}\n")).unwrap();
            Credentials::load(&certs, None).unwrap()
        });
        let cluster = Cluster { rig, addresses, links, credentials, program };
        for server in 0..count {
            cluster.start_server(server);
        }
        cluster.wait_for_leader();
        if !secure && program == Program::Kvd {
            // A server that meets its first leader late cannot vote until it has caught up, so
            // until then the cluster would not survive the loss of that leader.
            (0..count).for_each(|server| rig::wait_until_ready(cluster.address(server), TIMEOUT));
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
        self.rig.data(server + 1)
    }

    pub fn addresses(&self) -> Vec<Addresses> {
        self.addresses.clone()
    }

    pub fn address(&self, server: usize) -> SocketAddr {
        *self.addresses[server].lock()
    }

    pub fn link(&self, from: usize, to: usize) -> &Proxy {
        self.links[from][to].as_ref().expect("a server has no link to itself")
    }

    /// Starts a server from its data directory. It gets a new port.
    pub fn start_server(&self, server: usize) {
        let member = |other: usize| match &self.links[server][other] {
            Some(link) => format!("{}={}", other + 1, link.address),
            None => format!("{}=127.0.0.1:0", other + 1),
        };
        let members: Vec<String> = (0..self.len()).map(member).collect();
        let (certs, token) = (self.file("certs"), self.file("token"));
        let access = [OsStr::new("--tls"), certs.as_ref(), "--token-file".as_ref(), token.as_ref()];
        let access = if self.credentials.is_some() { &access[..] } else { &[] };
        let mut command = match self.program {
            Program::Kvd => {
                let mut command = Command::new(env!("CARGO_BIN_EXE_kvd"));
                command
                    .args(access)
                    .args(["--id", &(server + 1).to_string(), "--cluster", &members.join(",")])
                    .args(["--listen", "127.0.0.1:0", "--log-bytes", "100000", "--record"])
                    .arg(self.file("events"))
                    .arg("--data")
                    .arg(self.data_dir(server));
                command
            }
            Program::Disturbed(bug) => {
                let (id, data) = (server as u32 + 1, self.data_dir(server));
                let (members, record) = (members.join(","), self.file("events"));
                disturbed::command(&Setup { id, members, data, record, bug })
            }
        };
        self.rig.spawn(server + 1, &mut command);
        let address = self.rig.listens_at(server + 1);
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
        let mut restore = Command::new(env!("CARGO_BIN_EXE_kvd"));
        restore.arg("restore").arg(backup).arg("--data").arg(folder);
        rig::succeeds(restore.args([
            "--id",
            &(server + 1).to_string(),
            "--cluster",
            &members.join(","),
        ]));
    }

    /// Changes the disk of a [`Program::Disturbed`] server.
    pub fn disturb(&self, server: usize, disturbance: Disturbance) {
        if self.is_running(server)
            && let Some(input) = &mut self.rig.process(server + 1).child.stdin
        {
            let line = serde_json::to_string(&disturbance).unwrap();
            let _ = writeln!(input, "{line}"); // it may just have exited
        }
    }

    pub fn is_running(&self, server: usize) -> bool {
        self.rig.is_running(server + 1)
    }

    /// Kills a server with SIGKILL.
    pub fn kill(&self, server: usize) {
        self.rig.kill(server + 1);
    }

    /// Sends a signal by name, such as `STOP`.
    pub fn signal(&self, server: usize, signal: &str) {
        self.rig.signal(server + 1, signal);
    }

    /// Sends SIGTERM, after which the server must exit with code 0.
    #[track_caller]
    pub fn stop(&self, server: usize) {
        self.signal(server, "TERM");
        assert_eq!(self.rig.exit_code(server + 1), Some(0));
    }

    /// The server that claims to lead in the highest term.
    pub fn leader(&self) -> Option<usize> {
        let leads = |server: &usize| {
            let address = self.address(*server).to_string();
            let mut client = Client::new(vec![address], Duration::from_millis(200))
                .with_credentials(self.credentials.clone());
            let status = client.call_here("/v3/maintenance/status", &json!({})).ok()?;
            let leads = number(&status["leader"]) == *server as u64 + 1;
            leads.then(|| number(&status["raftTerm"]))
        };
        let leaders = (0..self.len()).filter_map(|server| Some((leads(&server)?, server)));
        leaders.max().map(|(_, server)| server)
    }

    pub fn wait_for_leader(&self) -> usize {
        self.rig.wait_for("a leader", || self.leader())
    }
}
