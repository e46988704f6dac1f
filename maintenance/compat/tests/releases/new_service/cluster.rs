//! Runs the program of a generated service as three servers, and the commands that a page shows for
//! them.
//!
//! The pages put each server on a host of its own, under systemd. Here a *host* is a folder, which
//! stands for its root directory and for root's home, and [`Servers`] takes the place of systemd.

use std::cell::Cell;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rig::{Process, Servers};

use super::{PASS, run_ok};

/// How long a real server may take to start on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

const SIZE: usize = 3;

/// Real processes of the tutorial's service, which talk over TLS. Their ids start at 1.
pub(super) struct Cluster {
    /// The newest build. Each host has a copy of the build that it runs.
    program: PathBuf,
    pub servers: Servers,
    /// Whether a server gets the variable `RSM_SERVE_DESPITE_DIFFERENCES` when it starts.
    serves_despite_differences: Cell<bool>,
}

impl Cluster {
    pub(super) fn start(program: &Path) -> Cluster {
        let servers = Servers::start("stock", TIMEOUT, |servers| {
            let mut issue = Command::new(program);
            issue.arg("certs").arg(certificates(servers));
            run_ok(issue.args(["--cluster", &servers.members(1..=SIZE)]));

            for id in 1..=SIZE {
                for folder in ["usr/local/bin", "var/lib/stock"] {
                    fs::create_dir_all(host(servers, id).join(folder)).unwrap();
                }
                install(program, &installed_program(servers, id));
                servers.spawn_founder(id, &mut serve(servers, id));
            }
        });
        let serves_despite_differences = Cell::new(false);
        Cluster { program: program.to_owned(), servers, serves_despite_differences }
    }

    /// Copies the newest build to every host, under this name.
    pub(super) fn upload(&self, name: &str) {
        for id in 1..=SIZE {
            install(&self.program, &host(&self.servers, id).join(name));
        }
    }

    /// Stops a server cleanly, and starts it with the newest build, without waiting for it.
    pub(super) fn upgrade(&self, id: usize) {
        install(&self.program, &installed_program(&self.servers, id));
        self.restart(id);
    }

    /// Gives one server after the other the newest build.
    pub(super) fn roll_out(&self) {
        for id in 1..=SIZE {
            self.upgrade(id);
            self.wait_until_ready(id);
        }
    }

    pub(super) fn restart(&self, id: usize) {
        self.stop(id);
        self.spawn(id);
    }

    pub(super) fn stop(&self, id: usize) {
        if self.servers.is_running(id) {
            self.servers.signal(id, "TERM");
            assert_eq!(self.servers.exit_code(id), Some(PASS));
        }
    }

    fn spawn(&self, id: usize) {
        // The log gets the standard output too, as systemd's journal does.
        let command = serve(&self.servers, id);
        let mut server = Command::new("sh");
        server.args(["-c", r#"exec "$@" >&2"#, "sh"]);
        server.arg(command.get_program()).args(command.get_args());
        if self.serves_despite_differences.get() {
            server.env("RSM_SERVE_DESPITE_DIFFERENCES", "1");
        }
        self.servers.spawn(id, &mut server);
    }

    pub(super) fn wait_until_ready(&self, id: usize) {
        rig::wait_until_ready(metrics_address(&self.servers, id), TIMEOUT);
    }

    pub(super) fn wait_until_withdrawn(&self, id: usize) {
        self.servers.wait_until("a withdrawal", || self.shows(id, "/readyz", "has withdrawn"));
    }

    /// Restarts the leader until it has handed over to this server.
    pub(super) fn let_lead(&self, id: usize) {
        let leads = |server: &usize| self.shows(*server, "/metrics", "_is_leader 1\n");
        loop {
            let leader = self.servers.wait_for("a leader", || (1..=SIZE).find(leads));
            if leader == id {
                return;
            }
            self.restart(leader);
            self.wait_until_ready(leader);
        }
    }

    fn shows(&self, id: usize, path: &str, text: &str) -> bool {
        rig::get(metrics_address(&self.servers, id), path).is_some_and(|page| page.contains(text))
    }

    /// Empties the logs, which takes the place of journalctl's option `--since`.
    pub(super) fn clear_logs(&self) {
        for id in 1..=SIZE {
            fs::write(self.servers.folder.join(format!("{id}.log")), "").unwrap();
        }
    }

    /// The value of the option `--cluster`.
    pub(super) fn members(&self) -> String {
        self.servers.members(1..=SIZE)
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

    /// Runs a command that a page shows with the prompt `$`, and returns its output.
    pub(super) fn run_on_workstation(&self, command: &str) -> String {
        let arguments = command.strip_prefix("stock ").expect("it is the service's program");
        self.run_script(&self.servers.folder, &format!("\"$program\" {arguments}"))
    }

    /// Runs a command that a page shows with a prompt such as `host1#`, and returns its output.
    pub(super) fn run_on_host(&self, id: usize, command: &str) -> String {
        match command.strip_prefix("systemctl ") {
            Some("start stock") => self.spawn(id),
            Some("stop stock") => self.stop(id),
            Some("restart stock") => self.restart(id),
            Some("set-environment RSM_SERVE_DESPITE_DIFFERENCES=1") => {
                self.serves_despite_differences.set(true);
            }
            Some("unset-environment RSM_SERVE_DESPITE_DIFFERENCES") => {
                self.serves_despite_differences.set(false);
            }
            Some(other) => panic!("this test cannot imitate `systemctl {other}`"),
            None => {
                let metrics = metrics_address(&self.servers, id).to_string();
                let local = command.replace(" /usr/", " usr/").replace(" /var/", " var/");
                let local = local.replace("127.0.0.1:9479", &metrics);
                let script = format!("journalctl() {{ cat ../{id}.log; }}\n{local}");
                return self.run_script(&host(&self.servers, id), &script);
            }
        }
        String::new()
    }

    fn run_script(&self, folder: &Path, script: &str) -> String {
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("exec >output 2>&1\n{script}")).current_dir(folder);
        shell.env("program", &self.program).env("members", self.members()).env("no_proxy", "*");
        Process::spawn(&mut shell).exit_code(TIMEOUT);
        fs::read_to_string(folder.join("output")).unwrap()
    }
}

/// The command that starts a server with the build on its host.
fn serve(servers: &Servers, id: usize) -> Command {
    let mut server = Command::new(installed_program(servers, id));
    server.args(["serve", "--id", &id.to_string(), "--cluster", &servers.members(1..=SIZE)]);
    server.arg("--data").arg(host(servers, id).join("var/lib/stock/data"));
    server.arg("--metrics").arg(metrics_address(servers, id).to_string());
    server.arg("--tls").arg(certificates(servers));
    server
}

/// Replaces a program even while it runs, which `fs::copy` cannot.
fn install(program: &Path, destination: &Path) {
    run_ok(Command::new("install").arg(program).arg(destination));
}

fn host(servers: &Servers, id: usize) -> PathBuf {
    servers.folder.join(format!("host{id}"))
}

fn installed_program(servers: &Servers, id: usize) -> PathBuf {
    host(servers, id).join("usr/local/bin/stock")
}

fn metrics_address(servers: &Servers, id: usize) -> SocketAddr {
    servers.addresses[SIZE + id]
}

pub(super) fn certificates(servers: &Servers) -> PathBuf {
    servers.folder.join("certs")
}
