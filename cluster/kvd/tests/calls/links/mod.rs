//! What the manual teaches, over encrypted, distant and narrow links: every command that uses the
//! network, and every client protocol. The tests check results, and no times.

mod commands;
mod protocols;

use std::process::Command;
use std::time::Duration;

use rig::{Conditions, Proxy};

/// The longest wait for a start, or for the next byte.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The edges of what docs/reference/limits.md supports: the delay, and a KiB's time at 8 Mbit/s.
const DELAY: Duration = Duration::from_millis(250);
const PER_KIB: Duration = Duration::from_micros(1024);

/// Long enough for a server to fill its socket.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Default, Debug)]
struct Setting {
    has_tls: bool,
    for_clients: Conditions,
    for_servers: Conditions,
}

/// Runs all parts in all these settings concurrently, because they mostly wait.
fn run(settings: &[Setting]) {
    let parts = [commands::of_kvd, commands::of_a_service, protocols::of_kvd];
    let start = |&setting: &Setting| {
        parts.map(|part| {
            labrt::sleep(PAUSE / 2); // so that not all servers start at once
            (setting, labrt::spawn(move || part(setting)))
        })
    };
    let tasks: Vec<_> = settings.iter().flat_map(start).collect();
    let failure = |(setting, task): (_, labrt::JoinHandle<()>)| {
        task.join().err().map(|problem| format!("{setting:?}: {problem}"))
    };
    let failures: Vec<String> = tasks.into_iter().filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn everything_works_with_tls_and_a_reader_that_pauses() {
    let for_clients = Conditions { pause: PAUSE, ..Conditions::default() };
    run(&[Setting { has_tls: true, for_clients, ..Setting::default() }]);
}

#[test]
#[ignore = "endurance"]
fn everything_works_over_every_supported_link() {
    let (near, far) = (
        Conditions::default(),
        Conditions { delay: DELAY, per_kib: PER_KIB, ..Conditions::default() },
    );
    let setting = |(has_tls, link, for_servers)| Setting {
        has_tls,
        for_clients: Conditions { pause: PAUSE, ..link },
        for_servers,
    };
    let links = [
        (false, near, near),
        (false, far, near),
        (true, far, near),
        (false, far, far),
        (true, far, far),
    ];
    run(&links.map(setting));
}

/// Repeats `attempt` while the cluster itself reports a passing problem, such as the election that
/// a busy machine can cause. Nothing else is repeated, and least of all a lost connection.
fn settled(mut attempt: impl FnMut() -> String) -> String {
    let passing =
        ["try again", "may or may not take effect", "none of these servers is the leader"];
    rig::wait_for_ok("a calm cluster", TIMEOUT, || match attempt() {
        text if passing.iter().any(|it| text.contains(it)) => Err(format!("{text:.500}")),
        text => Ok(text),
    })
}

/// Three servers of kvd or of the service, the addresses of two more, and the links to them.
struct Site {
    rig: rig::Servers,
    /// `kvd`, or `service serve`.
    server: &'static str,
    setting: Setting,
    /// By id: the link from the other servers, and that from clients.
    links: Vec<[Proxy; 2]>,
}

impl Site {
    fn start(server: &'static str, setting: Setting) -> Site {
        let rig = rig::Servers::new("links", TIMEOUT);
        let link = |id: usize, conditions| {
            let proxy = Proxy::start();
            proxy.set_target(rig.addresses[id]);
            proxy.set(conditions);
            proxy
        };
        let links = |id| [setting.for_servers, setting.for_clients].map(|it| link(id, it));
        let links = (0..=5).map(links).collect();
        let site = Site { rig, server, setting, links };
        let all = site.rig.members(1..=5).parse().unwrap();
        daemon::certs::create(&site.rig.folder.join("certs"), &all, 1).unwrap();
        let members = [1, 2, 3].map(|id| site.member(id)).join(",");
        for id in 1..=3 {
            site.serve(
                id,
                &format!("--cluster {members} --metrics {}", site.rig.addresses[5 + id]),
            );
        }
        (1..=3).for_each(|id| rig::wait_until_ready(site.rig.addresses[5 + id], TIMEOUT));
        site
    }

    /// A command line, with the option for TLS if it is on.
    fn command(&self, line: &str) -> Command {
        let mut command = commands::program(&format!("{line} {}", self.tls()));
        command.current_dir(&*self.rig.folder);
        command
    }

    fn tls(&self) -> &str {
        if self.setting.has_tls { "--tls certs" } else { "" }
    }

    fn serve(&self, id: usize, options: &str) {
        let (server, address) = (self.server, self.rig.addresses[id]);
        let line = format!("{server} --id {id} --data {id} --listen {address} {options}");
        self.rig.spawn(id, &mut self.command(&line));
    }

    /// The address at which clients reach a server.
    fn address(&self, id: usize) -> String {
        self.links[id][1].address.to_string()
    }

    /// A server's entry in the list of members.
    fn member(&self, id: usize) -> String {
        let is_near = self.setting.for_servers == Conditions::default();
        let inner = if is_near { self.rig.addresses[id] } else { self.links[id][0].address };
        format!("{id}={inner}/{}", self.address(id))
    }

    /// The first three servers, as a client lists them.
    fn cluster(&self) -> String {
        [1, 2, 3].map(|id| format!("{id}={}", self.address(id))).join(",")
    }

    fn leader(&self) -> usize {
        let page = |id: usize| rig::get(self.rig.addresses[5 + id], "/metrics").unwrap_or_default();
        self.rig.wait_for("a leader", || (1..=3).find(|id| page(*id).contains("_is_leader 1\n")))
    }
}
