//! What the manual teaches, over encrypted, distant and narrow links: every command that uses the
//! network, and every client protocol. The tests check only results, not how long they take.
//!
//! Each server of a [`Site`] is behind two proxies, which impose the conditions of a [`Setting`]:
//!
//! ```text
//!   clients ─────── proxy (for_clients) ──┐
//!                                         ├── server
//!   other servers ─ proxy (for_servers) ──┘
//! ```

mod commands;
mod protocols;

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use rig::{Conditions, Proxy};

/// The longest wait for a start, or for the next byte.
const TIMEOUT: Duration = Duration::from_mins(2);

/// The longest delay that docs/reference/limits.md supports.
const DELAY: Duration = Duration::from_millis(250);

/// The time for a KiB at 8 Mbit/s, the lowest bandwidth that it supports.
const PER_KIB: Duration = Duration::from_micros(1024);

/// How long a reader pauses. This is long enough for a server to fill its socket's buffer.
const PAUSE: Duration = Duration::from_secs(1);

/// Three servers run from the start, and two more may join.
const MAX_ID: usize = 5;

/// The network of one run: whether it has TLS, and the conditions on its two kinds of links.
#[derive(Clone, Copy, Default, Debug)]
struct Setting {
    has_tls: bool,
    for_clients: Conditions,
    for_servers: Conditions,
}

/// Runs all checks in all these settings concurrently, because they mostly wait.
fn check_everything(settings: &[Setting]) {
    let mut tasks = Vec::new();
    for &setting in settings {
        for check in [commands::check_kvd, commands::check_service, protocols::check_all] {
            labrt::sleep(PAUSE / 2); // so that not all servers start at once
            tasks.push((setting, labrt::spawn(move || check(setting))));
        }
    }

    let mut failures = Vec::new();
    for (setting, task) in tasks {
        if let Err(problem) = task.join() {
            failures.push(format!("{setting:?}: {problem}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn everything_works_with_tls_and_a_reader_that_pauses() {
    rig::in_own_process(|| {
        let for_clients = Conditions { pause: PAUSE, ..Conditions::default() };
        check_everything(&[Setting { has_tls: true, for_clients, ..Setting::default() }]);
    });
}

#[test]
#[ignore = "endurance"]
fn everything_works_over_every_supported_link() {
    rig::in_own_process(|| {
        let near = Conditions::default();
        let far = Conditions { delay: DELAY, per_kib: PER_KIB, ..Conditions::default() };
        let near_reader = Conditions { pause: PAUSE, ..near };
        let far_reader = Conditions { pause: PAUSE, ..far };
        check_everything(&[
            Setting { has_tls: false, for_clients: near_reader, for_servers: near },
            Setting { has_tls: false, for_clients: far_reader, for_servers: near },
            Setting { has_tls: true, for_clients: far_reader, for_servers: near },
            Setting { has_tls: false, for_clients: far_reader, for_servers: far },
            Setting { has_tls: true, for_clients: far_reader, for_servers: far },
        ]);
    });
}

/// Repeats `attempt` while the cluster itself reports a passing problem, such as the election that
/// a busy machine can cause. Nothing else is repeated, and least of all a lost connection.
fn retry_while_unsettled(mut attempt: impl FnMut() -> String) -> String {
    let transient =
        ["try again", "may or may not take effect", "none of these servers is the leader"];
    rig::wait_for_ok("a calm cluster", TIMEOUT, || match attempt() {
        text if transient.iter().any(|phrase| text.contains(phrase)) => Err(format!("{text:.500}")),
        text => Ok(text),
    })
}

/// Three servers of kvd or of the service, the addresses of two more, and the links to them.
struct Site {
    rig: rig::Servers,
    /// The command that starts a server: `kvd`, or `service serve`.
    serve_command: &'static str,
    setting: Setting,
    /// Indexed by id, so the first element is unused.
    links: Vec<Links>,
}

/// The proxies in front of one server.
struct Links {
    from_servers: Proxy,
    from_clients: Proxy,
}

impl Links {
    fn start(server: SocketAddr, setting: Setting) -> Links {
        let start_proxy = |conditions| {
            let proxy = Proxy::start();
            proxy.set_target(server);
            proxy.set(conditions);
            proxy
        };
        Links {
            from_servers: start_proxy(setting.for_servers),
            from_clients: start_proxy(setting.for_clients),
        }
    }
}

impl Site {
    /// Starts all proxies and the servers 1 to 3, and waits until those are ready.
    fn start(serve_command: &'static str, setting: Setting) -> Site {
        let rig = rig::Servers::new("links", TIMEOUT);
        let links = (0..=MAX_ID).map(|id| Links::start(rig.addresses[id], setting)).collect();
        let site = Site { rig, serve_command, setting, links };

        let all_servers = site.rig.members(1..=MAX_ID).parse().unwrap();
        let valid_days = 1;
        daemon::certs::create(&site.rig.folder.join("certs"), &all_servers, valid_days).unwrap();

        let members = [1, 2, 3].map(|id| site.member(id)).join(",");
        for id in 1..=3 {
            let options = format!("--id {id} --data {id} --cluster {members}");
            rig::succeeds(&mut site.command(&format!("{} {options}", site.init_command())));
        }
        for id in 1..=3 {
            site.serve(id, &format!("--cluster {members} --metrics {}", site.metrics_address(id)));
        }
        for id in 1..=3 {
            rig::wait_until_ready(site.metrics_address(id), TIMEOUT);
        }
        site
    }

    /// The command `init` of the program whose servers run here.
    fn init_command(&self) -> String {
        format!("{} init", self.serve_command.trim_end_matches(" serve"))
    }

    /// A command line, with the option for TLS if it is on.
    fn command(&self, line: &str) -> Command {
        let mut command = commands::parse_command(&format!("{line} {}", self.tls_option()));
        command.current_dir(&*self.rig.folder);
        command
    }

    fn tls_option(&self) -> &str {
        if self.setting.has_tls { "--tls certs" } else { "" }
    }

    /// The ports for monitoring follow those of the servers. They have neither TLS nor a proxy.
    fn metrics_address(&self, id: usize) -> SocketAddr {
        self.rig.addresses[MAX_ID + id]
    }

    /// Starts a server with these further options.
    fn serve(&self, id: usize, options: &str) {
        let serve = self.serve_command;
        let address = self.rig.addresses[id];
        let line = format!("{serve} --id {id} --data {id} --listen {address} {options}");
        self.rig.spawn(id, &mut self.command(&line));
    }

    /// The address at which clients reach a server.
    fn address(&self, id: usize) -> String {
        self.links[id].from_clients.address.to_string()
    }

    /// A server's entry in the list of members: `ID=ADDRESS_FOR_SERVERS/ADDRESS_FOR_CLIENTS`.
    /// Servers bypass their proxies if those would have no effect.
    fn member(&self, id: usize) -> String {
        let is_near = self.setting.for_servers == Conditions::default();
        let for_servers =
            if is_near { self.rig.addresses[id] } else { self.links[id].from_servers.address };
        format!("{id}={for_servers}/{}", self.address(id))
    }

    /// The first three servers, as a client lists them.
    fn cluster(&self) -> String {
        [1, 2, 3].map(|id| format!("{id}={}", self.address(id))).join(",")
    }

    fn wait_for_leader(&self) -> usize {
        let page = |id: usize| rig::get(self.metrics_address(id), "/metrics").unwrap_or_default();
        self.rig.wait_for("a leader", || (1..=3).find(|id| page(*id).contains("_is_leader 1\n")))
    }

    /// Waits for a leader, and returns the id of another one of the first three servers.
    fn wait_for_follower(&self) -> usize {
        self.wait_for_leader() % 3 + 1
    }
}
