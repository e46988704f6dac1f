//! A simulated machine: its address, the options of its server, its data directory, and systemd.
//!
//! Each process on a machine is a [`Node`] of the simulator. It is crashed when the process exits,
//! whereas the data directory, a [`SimFolder`], outlives it.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use daemon::config::Members;
use daemon::{Exit, Process};
use labrt::channel::{self, Receiver};
use labrt::events::{self, Cluster as Event, Member};
use labrt::files::SimFolder;
use labrt::net::SimNet;
use labrt::{Instant, Node};

use super::program::{Addresses, DATA, Program};

/// The host of the operator and the clients. No fault cuts it off.
pub const OPERATOR: u8 = 200;

/// A machine that moves to another address flips this bit of its host number.
pub const MOVED: u8 = 64;

/// Servers remember another server's handshake for 5 s, so their advice may be this much out of
/// date.
const OUT_OF_DATE: Duration = Duration::from_secs(6);

/// `RestartSec` in kvd.service.
pub const RESTART_PAUSE: Duration = Duration::from_secs(1);

const METRICS_PORT: u16 = 9479;

/// The exit code of a server that systemd should restart. It does not after a higher one.
pub const EXIT_RESTART: u8 = 1;

/// The exit code of a server whose options or data directory are wrong.
pub const EXIT_MISMATCH: u8 = 2;

/// The exit code of a server that was removed from its cluster.
pub const EXIT_REMOVED: u8 = 3;

pub fn ip(host: u8) -> IpAddr {
    [10, 0, 0, host].into()
}

/// A new volume for server `id`. For even ids, it already contains an unrelated file.
pub fn empty_volume(id: u32) -> SimFolder {
    let volume = SimFolder::new();
    if id.is_multiple_of(2) {
        volume.put(".keep", Vec::new());
    }
    volume
}

/// A process that runs one command and then exits.
pub struct Job<T> {
    pub node: Node,
    pub result: Receiver<T>,
    net: SimNet,
}

impl<T: Send + 'static> Job<T> {
    /// Runs `command` on a new `node` of the machine `host`.
    pub fn start(
        node: Node,
        net: &SimNet,
        host: u8,
        command: impl FnOnce() -> T + Send + 'static,
    ) -> Job<T> {
        net.attach(&node, ip(host));
        let (done, result) = channel::bounded(1);
        let own_net = net.clone();
        node.spawn_detached("main", move || {
            let _ = done.try_send(command()); // the operator may have stopped waiting
            kill(&own_net, &Node::current());
        });
        Job { node, result, net: net.clone() }
    }

    /// Takes the machine off the network after a fault has crashed this process. The crash alone
    /// stops only the tasks, and would leave their sockets open.
    pub fn lose_power(&self) {
        self.net.vanish(&self.node);
    }
}

/// Kills a process. Its machine keeps running.
pub fn kill(net: &SimNet, node: &Node) {
    net.close(node);
    node.crash().expect("the run is simulated");
}

/// A server's process, from one start until it exits or is killed.
pub struct ServerProcess {
    pub job: Job<Exit>,
    /// The handle through which the server is asked to stop.
    pub process: Process,
}

/// A machine, together with what the test knows about it.
pub struct Machine {
    /// The id of its server. After a mistake or a restore, several machines may have the same.
    pub id: u32,
    /// The name of its nodes.
    pub name: String,
    /// The last byte of its IP address.
    pub host: u8,
    pub port: u16,

    /// The servers in `--join` if it `joins`, otherwise those in `--cluster`.
    pub listed: Addresses,
    /// Whether the server has `--join` in place of `--cluster`.
    pub joins: bool,
    /// Whether `--listen` names the machine's own address, as in a container.
    pub listens: bool,

    /// The volume that is currently mounted as the data directory.
    pub dir: SimFolder,
    /// Since when the machine has had the correct data directory for this server of the current
    /// cluster, which includes an empty one that is yet to recover. `None` while it has a wrong
    /// one.
    pub correct_since: Option<Instant>,
    /// The server's own data directory, while a wrong one is mounted.
    pub aside: Option<SimFolder>,
    /// Whether the operator regards it as a member of the current cluster.
    pub is_member: bool,

    /// The server's process. After an exit, it stays here until [`Machine::reap`] notices.
    pub running: Option<ServerProcess>,
    /// When systemd starts the server next.
    pub starts_at: Option<Instant>,
    /// The result of the last process, if it exited by itself.
    pub exit: Option<Exit>,
    /// When a process last exited by itself. Unlike `exit`, this survives the restart.
    pub exited_at: Option<Instant>,
}

/// Addresses and options.
impl Machine {
    /// A machine with an empty data directory, whose server is not a member yet.
    pub fn new(id: u32, host: u8, is_first_with_id: bool) -> Machine {
        // Use wire's name for the server, so that the timeline can draw calls between the nodes.
        let name = wire::tls::server_name(id);
        let machine = Machine {
            id,
            name: if is_first_with_id { name } else { format!("{name} at {}", ip(host)) },
            host,
            port: 7001,
            listed: Addresses::new(),
            joins: false,
            listens: false,
            dir: empty_volume(id),
            correct_since: Some(labrt::now()),
            aside: None,
            is_member: false,
            running: None,
            starts_at: None,
            exit: None,
            exited_at: None,
        };

        // Announce the machine to the timeline, which numbers its servers from 0.
        let member = Member::Server { group: 0, server: u64::from(host) - 1 };
        events::emit(|| Event::Member { node: machine.name.clone(), member });
        machine
    }

    pub fn address(&self) -> String {
        SocketAddr::new(ip(self.host), self.port).to_string()
    }

    /// The server as the command `member` names it: `ID=ADDRESS`.
    pub fn member_entry(&self) -> String {
        format!("{}={}", self.id, self.address())
    }

    /// The address at which the server answers `/readyz`.
    pub fn metrics(&self) -> SocketAddr {
        SocketAddr::new(ip(self.host), METRICS_PORT)
    }

    /// Puts `--cluster` with these servers into the options.
    pub fn set_cluster(&mut self, servers: Addresses) {
        self.listed = servers;
        self.joins = false;
    }

    /// Puts `--join` with these servers into the options.
    pub fn set_join(&mut self, servers: Addresses) {
        self.listed = servers;
        self.joins = true;
    }

    /// The options that all commands of its server have.
    pub fn options(&self) -> String {
        let id = self.id;
        let listed = Members(self.listed.clone());
        let list = if self.joins { "--join" } else { "--cluster" };
        let listen =
            if self.listens { format!("--listen {}", self.address()) } else { String::new() };
        format!("--id {id} {list} {listed} --data {DATA} --log-bytes 10000 --insecure {listen}")
    }
}

/// The server's process.
impl Machine {
    pub fn running_node(&self) -> Option<&Node> {
        self.running.as_ref().map(|running| &running.job.node)
    }

    /// The code with which the last process has exited by itself, until the next one starts.
    pub fn exit_code(&self) -> Option<u8> {
        self.exit.as_ref().map(|exit| exit.code)
    }

    /// A node for a new process, with the data directory.
    pub fn node(&self) -> Node {
        let node = Node::new(self.name.as_str());
        node.restart_clock();
        self.dir.mount(&node, DATA);
        node
    }

    /// Starts the server on `node`.
    pub fn start(&mut self, node: Node, net: &SimNet, program: Program) {
        let options = format!("{} --metrics {}", self.options(), self.metrics());
        log::info!(target: "operator", "starts {}: {options}", self.name);
        events::emit(|| Event::Started { node: self.name.clone() });

        let process = Process::default();
        let serve = {
            let process = process.clone();
            move || program.serve(&options, &process)
        };
        let job = Job::start(node, net, self.host, serve);
        self.running = Some(ServerProcess { job, process });
        self.starts_at = None;
        self.exit = None;
    }

    /// Kills the server's process. Returns whether there was one.
    pub fn kill(&mut self, net: &SimNet) -> bool {
        let Some(ServerProcess { job, .. }) = self.running.take() else { return false };
        kill(net, &job.node);
        self.dir = self.dir.after_kill();
        true
    }

    /// Cuts the machine's power. Returns whether the server was running.
    pub fn cut_power(&mut self, net: &SimNet) -> bool {
        if let Some(running) = &self.running {
            events::emit(|| Event::Crashed { node: self.name.clone() });
            net.vanish(&running.job.node);
        }
        let was_running = self.kill(net);
        self.dir = self.dir.after_power_cut();
        was_running
    }

    /// If the process has exited, schedules its restart as systemd would, and returns its result.
    pub fn reap(&mut self, net: &SimNet) -> Option<Exit> {
        let job = &self.running.as_ref()?.job;
        if !job.node.is_crashed() {
            return None;
        }

        self.exit = job.result.try_recv().ok();
        self.exited_at = self.exit.is_some().then(labrt::now);
        match &self.exit {
            Some(Exit { code, text, .. }) => {
                log::info!(target: "operator", "{} exited with code {code}: {text}", self.name);
                events::emit(|| Event::ShutDown { node: self.name.clone() });
                self.kill(net)
            }
            // A process without a result was crashed by a fault that imitates a power cut.
            None => self.cut_power(net),
        };

        let is_final = self.exit_code().is_some_and(|code| code > EXIT_RESTART);
        self.starts_at = (!is_final).then(|| labrt::now() + RESTART_PAUSE);
        self.exit.clone()
    }
}

/// The data directory.
impl Machine {
    /// A field of `identity.json` in the data directory, or null if there is no such file or field.
    pub fn identity(&self, field: &str) -> serde_json::Value {
        let text = self.dir.read("identity.json").unwrap_or_default();
        serde_json::from_slice::<serde_json::Value>(&text).unwrap_or_default()[field].clone()
    }

    /// Whether the server has had its data for so long that no other server remembers an earlier
    /// directory of it.
    pub fn is_established(&self) -> bool {
        self.correct_since.is_some_and(|since| since.elapsed() > OUT_OF_DATE) && self.has_its_data()
    }

    /// Whether the data directory is the server's own, and already belongs to the cluster.
    pub fn has_its_data(&self) -> bool {
        self.correct_since.is_some() && self.identity("is_new") == false
    }
}
