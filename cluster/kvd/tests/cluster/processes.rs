//! Servers as processes, each with its own folder, and links between them that can be disturbed.

use std::cell::Cell;
use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use daemon::certs;
use kvd::client::{Client, Credentials, number};
use labrt::Mutex;
use serde_json::json;

use crate::disturbed::{self, Bug, Disturbance, Setup};
use crate::protocols::get;
use crate::proxy::Proxy;

/// The token of clusters with TLS.
pub const TOKEN: &str = "a-token-for-the-tests";

pub struct Cluster {
    folder: PathBuf,
    servers: Vec<Server>,
    /// The links by calling and called server; none from a server to itself.
    links: Vec<Vec<Option<Proxy>>>,
    keep: Cell<bool>,
    /// The credentials that clients need with TLS.
    credentials: Option<Credentials>,
    program: Program,
}

/// The program that the servers run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    Kvd,
    /// The same code with a disk that can be disturbed, with or without a bug.
    Disturbed(Option<Bug>),
}

struct Server {
    process: Mutex<Option<Child>>,
    /// Takes commands for the disk.
    input: Mutex<Option<ChildStdin>>,
    /// It changes with each start.
    address: Addresses,
}

/// The present address of a server, for clients.
pub type Addresses = Arc<Mutex<SocketAddr>>;

impl Cluster {
    /// Starts `count` servers and waits until one leads.
    pub fn start(count: usize) -> Cluster {
        Cluster::start_with(count, false, Program::Kvd)
    }

    /// Starts servers with certificates in the folder `certs` and a token in the file `token`.
    pub fn start_secure(count: usize) -> Cluster {
        Cluster::start_with(count, true, Program::Kvd)
    }

    /// The same, where the servers run this program.
    pub fn running(program: Program, count: usize) -> Cluster {
        Cluster::start_with(count, false, program)
    }

    fn start_with(count: usize, secure: bool, program: Program) -> Cluster {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("kvd-test-{}-{number}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&folder).unwrap();
        let link = |from, to| (from != to).then(Proxy::start);
        let links = (0..count).map(|from| (0..count).map(|to| link(from, to)).collect()).collect();
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 0));
        let server = |_| Server {
            process: Mutex::new(None),
            input: Mutex::new(None),
            address: Arc::new(Mutex::new(nowhere)),
        };
        let servers = (0..count).map(server).collect();
        let credentials = secure.then(|| {
            let members: Vec<String> = (1..=count).map(|id| format!("{id}=localhost:0")).collect();
            let certs = folder.join("certs");
            certs::create(&certs, &members.join(",").parse().unwrap(), 1).unwrap();
            std::fs::write(folder.join("token"), format!("{TOKEN}\n")).unwrap();
            Credentials::load(&certs, None).unwrap()
        });
        let keep = Cell::new(false);
        let cluster = Cluster { folder, servers, links, keep, credentials, program };
        for server in 0..count {
            cluster.start_server(server);
        }
        cluster.wait_for_leader();
        if !secure && program == Program::Kvd {
            cluster.wait_until_all_vote();
        }
        cluster
    }

    /// A server that meets its first leader late cannot vote until it has caught up, so until then
    /// the cluster would not survive the loss of that leader.
    fn wait_until_all_vote(&self) {
        let began = labrt::now();
        let is_ready = |server| get(self.address(server), "/readyz").starts_with("HTTP/1.1 200");
        while !(0..self.len()).all(is_ready) {
            let is_in_time = began.elapsed() < Duration::from_secs(30);
            assert!(is_in_time, "a server is not ready: {}", self.keep().display());
            labrt::sleep(Duration::from_millis(20));
        }
    }

    pub fn len(&self) -> usize {
        self.servers.len()
    }

    /// Keeps the folder, so that users can investigate a failure.
    pub fn keep(&self) -> &Path {
        self.keep.set(true);
        &self.folder
    }

    /// A file in the folder of the cluster.
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// The folder with a server's data.
    pub fn folder(&self, server: usize) -> PathBuf {
        self.file(&(server + 1).to_string())
    }

    pub fn addresses(&self) -> Vec<Addresses> {
        self.servers.iter().map(|server| Arc::clone(&server.address)).collect()
    }

    pub fn address(&self, server: usize) -> SocketAddr {
        *self.servers[server].address.lock()
    }

    pub fn link(&self, from: usize, to: usize) -> &Proxy {
        self.links[from][to].as_ref().expect("a server has no link to itself")
    }

    /// Starts a server with the data in its folder. It gets a new port.
    pub fn start_server(&self, server: usize) {
        let member = |other: usize| match &self.links[server][other] {
            Some(link) => format!("{}={}", other + 1, link.address),
            None => format!("{}=127.0.0.1:0", other + 1),
        };
        let members: Vec<String> = (0..self.len()).map(member).collect();
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.folder.join(format!("{}.log", server + 1)))
            .unwrap();
        let (certs, token) = (self.folder.join("certs"), self.folder.join("token"));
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
                    .arg(self.folder(server));
                command
            }
            Program::Disturbed(bug) => {
                let (id, data) = (server as u32 + 1, self.folder(server));
                let (members, record) = (members.join(","), self.file("events"));
                disturbed::command(&Setup { id, members, data, record, bug })
            }
        };
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .expect("the test builds kvd");
        let output = BufReader::new(process.stdout.take().expect("it is piped"));
        let mut lines = output.lines().map_while(Result::ok);
        let address = lines.find_map(|line| Some(line.split_once(" listens at ")?.1.parse()));
        let Some(Ok(address)) = address else {
            let log = std::fs::read_to_string(self.folder.join(format!("{}.log", server + 1)));
            panic!("server {} does not start: {}", server + 1, log.unwrap_or_default());
        };
        *self.servers[server].input.lock() = process.stdin.take();
        *self.servers[server].address.lock() = address;
        for from in (0..self.len()).filter(|from| *from != server) {
            self.link(from, server).aim(address);
        }
        *self.servers[server].process.lock() = Some(process);
    }

    /// Fills the empty folder of a stopped server from a backup, with `kvd restore`.
    pub fn restore(&self, server: usize, backup: &Path) {
        self.restore_to(&self.folder(server), server, backup);
    }

    /// The same for another folder.
    pub fn restore_to(&self, folder: &Path, server: usize, backup: &Path) {
        let member = |id| format!("{id}=127.0.0.1:0");
        let members: Vec<String> = (1..=self.len()).map(member).collect();
        let output = Command::new(env!("CARGO_BIN_EXE_kvd"))
            .arg("restore")
            .arg(backup)
            .args(["--id", &(server + 1).to_string(), "--cluster", &members.join(",")])
            .arg("--data")
            .arg(folder)
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Changes the disk of a [`Program::Disturbed`] server.
    pub fn disturb(&self, server: usize, disturbance: Disturbance) {
        if let Some(input) = &mut *self.servers[server].input.lock() {
            let line = serde_json::to_string(&disturbance).unwrap();
            let _ = writeln!(input, "{line}"); // it may have been killed
        }
    }

    pub fn is_running(&self, server: usize) -> bool {
        let mut process = self.servers[server].process.lock();
        process.as_mut().is_some_and(|process| process.try_wait().unwrap().is_none())
    }

    /// SIGKILL.
    pub fn kill(&self, server: usize) {
        if let Some(mut process) = self.servers[server].process.lock().take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// Sends a signal by name, such as `STOP`.
    pub fn signal(&self, server: usize, signal: &str) {
        let process = self.servers[server].process.lock();
        let Some(process) = &*process else { return };
        let status =
            Command::new("kill").args([format!("-{signal}"), process.id().to_string()]).status();
        assert!(status.unwrap().success());
    }

    /// Waits for the end of a server that was asked to stop. Returns its exit code.
    pub fn wait(&self, server: usize) -> Option<i32> {
        let mut process = self.servers[server].process.lock().take()?;
        process.wait().unwrap().code()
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
        let began = labrt::now();
        loop {
            if let Some(leader) = self.leader() {
                return leader;
            }
            assert!(
                began.elapsed() < Duration::from_secs(30),
                "nobody leads: {}",
                self.keep().display()
            );
            labrt::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for server in 0..self.len() {
            self.signal(server, "CONT");
            self.kill(server);
        }
        if !self.keep.get() && !std::thread::panicking() {
            let _ = std::fs::remove_dir_all(&self.folder); // nobody needs it
        }
    }
}
