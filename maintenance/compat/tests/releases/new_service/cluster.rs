//! Runs the program of a generated service as three servers on this machine.
//!
//! The same program issues the certificates (`certs`), serves (`serve`) and acts as a client
//! (`call`). [`Servers`] provides the ports and folders, and owns the processes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rig::Servers;

use super::{ERROR, PASS, run_ok};

/// How long a real server may take to start on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Real processes of the tutorial's service, which talk over TLS. Their ids start at 1.
pub(super) struct Cluster {
    program: PathBuf,
    pub servers: Servers,
}

impl Cluster {
    const SIZE: usize = 3;

    pub(super) fn start(program: &Path) -> Cluster {
        let servers = Servers::start("stock", TIMEOUT, |servers| {
            let mut issue = Command::new(program);
            issue.arg("certs").arg(certificates(servers));
            run_ok(issue.args(["--cluster", &servers.members(1..=Self::SIZE)]));
            for id in 1..=Self::SIZE {
                spawn_server(program, servers, id);
            }
        });
        Cluster { program: program.to_owned(), servers }
    }

    /// Restarts one server after the other. The first line of each must say that it listens.
    pub(super) fn restart_each(&self) {
        for id in 1..=Self::SIZE {
            spawn_server(&self.program, &self.servers, id);
            let line = self.servers.process(id).line_with("", TIMEOUT).unwrap_or_default();
            assert!(line.starts_with(&format!("server {id} listens at ")), "{line}");
        }
    }

    /// Stops a server cleanly, and starts the present program, which must refuse to run. Returns
    /// the last line of its log.
    pub(super) fn refusal_at_restart(&self, id: usize) -> String {
        self.servers.signal(id, "TERM");
        assert_eq!(self.servers.exit_code(id), Some(PASS));

        spawn_server(&self.program, &self.servers, id);
        assert_eq!(self.servers.exit_code(id), Some(ERROR));
        self.servers.log(id).lines().last().unwrap_or_default().to_owned()
    }

    /// The value of the option `--cluster`.
    pub(super) fn members(&self) -> String {
        self.servers.members(1..=Self::SIZE)
    }

    /// Sends a request in JSON, and returns the reply.
    pub(super) fn call(&self, request: &str) -> String {
        self.run(&["call", request])
    }

    /// Runs a command that connects to the servers, and returns its output.
    pub(super) fn run(&self, arguments: &[&str]) -> String {
        let mut command = Command::new(&self.program);
        command.args(arguments).args(["--cluster", &self.members()]);
        run_ok(command.arg("--tls").arg(certificates(&self.servers))).trim_end().to_owned()
    }
}

fn spawn_server(program: &Path, servers: &Servers, id: usize) {
    let mut server = Command::new(program);
    server.arg("serve").args(servers.options(id, Cluster::SIZE));
    servers.spawn_founder(id, server.arg("--tls").arg(certificates(servers)));
}

pub(super) fn certificates(servers: &Servers) -> PathBuf {
    servers.folder.join("certs")
}
