//! The machines of a run, and the passing of time: systemd, planned faults, and the rules that hold
//! at every moment.
//!
//! One task owns the world. All its waits go through [`World::pass_time`] or [`World::wait_for`].
//! A machine is named by its `index` in [`World::machines`], and [`breach`] fails the run.

mod faults;
mod rules;

use std::sync::Arc;
use std::time::Duration;

use daemon::advice::Advice;
use labrt::channel::{self, Receiver, RecvTimeoutError};
use labrt::files::SimFolder;
use labrt::net::SimNet;
use labrt::sim::breach;
use labrt::{Instant, Node};
use parking_lot::Mutex;
use tester::Cluster;

use super::clients::{Board, Clients};
use super::inspector::{Inspector, NodeId};
use super::machines::{Job, Machine, OPERATOR, ServerProcess, ip, kill};
use super::plan::{Load, Plan, Who};
use super::program::{Addresses, Program};
use super::protocols::ask_readiness;
use faults::Planned;
pub use faults::slow_down_disks;

/// The interval at which systemd and the faults act.
const TICK: Duration = Duration::from_millis(50);

/// The longest time from SIGTERM until a server exits: `TimeoutStopSec` in kvd.service.
const STOP_LIMIT: Duration = Duration::from_secs(15);

/// The longest time for an answer of `/readyz`.
const READY_LIMIT: Duration = Duration::from_secs(5);

/// Everything in a run. The other modules add the operator's procedures and mistakes as methods.
pub struct World {
    /// Provides the timeline and the checks of histories. It has no servers of its own.
    pub cluster: Cluster,
    pub inspector: Inspector,
    pub net: SimNet,
    pub program: Program,
    pub load: Load,

    /// All machines that the run has had. None is ever removed, so their indices are stable.
    pub machines: Vec<Machine>,
    /// The state that the operator shares with the clients.
    pub board: Arc<Mutex<Board>>,
    /// `None` during a bootstrap or a restore.
    pub clients: Option<Clients>,
    /// The servers that bootstrapped the current cluster, once it has been ready.
    pub founders: Option<serde_json::Value>,
    /// The data directories of clusters from before a restore, with the ids of their servers.
    pub former_dirs: Vec<(u32, SimFolder)>,
    /// The advice that the operator has not followed yet, with the machine that gave it.
    pub pending_advice: Vec<(usize, Advice)>,

    /// Whether the current step has a fault, so that commands may fail.
    pub commands_may_fail: bool,
    /// Whether the operator crashes servers in the current step, instead of stopping them.
    pub is_rough: bool,
    /// A machine whose address was changed during a step that also crashed servers. If the leader
    /// crashed before the others learned that the change was committed, this machine's server
    /// cannot listen at its new address until they have elected a new leader.
    pub may_lack_address: Option<usize>,

    /// The future events of faults, each with the time at which it is due.
    planned: Vec<(Instant, Planned)>,
    /// The next process that starts is crashed at the simulator's switch point with this number.
    crash_in_next_start: Option<u64>,
    /// The machine of each node that has run a server.
    machine_of_node: Vec<(NodeId, usize)>,
    /// The node that polls `/readyz`.
    monitor: Node,
}

/// The machines, and which of them are members.
impl World {
    pub fn new(cluster: Cluster, inspector: Inspector, program: Program, plan: &Plan) -> World {
        let net = SimNet::new();
        let monitor = Node::new("operator");
        net.attach(&monitor, ip(OPERATOR));
        World {
            cluster,
            inspector,
            net,
            program,
            load: plan.load,
            machines: Vec::new(),
            board: Arc::default(),
            clients: None,
            founders: None,
            former_dirs: Vec::new(),
            pending_advice: Vec::new(),
            commands_may_fail: false,
            is_rough: false,
            may_lack_address: None,
            planned: Vec::new(),
            crash_in_next_start: None,
            machine_of_node: Vec::new(),
            monitor,
        }
    }

    /// Adds a machine with an empty data directory, and returns its index.
    pub fn add_machine(&mut self, id: u32) -> usize {
        let is_first = self.machines.iter().all(|machine| machine.id != id);
        let index = self.machines.len();
        let host = index as u8 + 1;
        self.machines.push(Machine::new(id, host, is_first));
        index
    }

    /// The indices of the current members, in the order of their ids.
    pub fn members(&self) -> Vec<usize> {
        let mut members: Vec<usize> = (0..self.machines.len()).collect();
        members.retain(|index| self.machines[*index].is_member);
        members.sort_by_key(|index| self.machines[*index].id);
        members
    }

    /// The index of the member with this server id.
    pub fn member_with(&self, id: u32) -> Option<usize> {
        self.members().into_iter().find(|index| self.machines[*index].id == id)
    }

    pub fn addresses_of(&self, machines: &[usize]) -> Addresses {
        machines
            .iter()
            .map(|index| (self.machines[*index].id, self.machines[*index].address()))
            .collect()
    }

    /// The addresses of the current members.
    pub fn addresses(&self) -> Addresses {
        self.addresses_of(&self.members())
    }

    /// The member that `who` selects. If no leader is known, the first member stands in for it.
    pub fn choose(&self, who: Who) -> usize {
        let members = self.members();
        let leads = |&index: &usize| {
            let node = self.machines[index].running_node();
            node.is_some_and(|node| self.inspector.has_led_last(node))
        };
        match who {
            Who::Leader => members.iter().copied().find(leads).unwrap_or(members[0]),
            Who::Nth(nth) => members[nth % members.len()],
        }
    }

    /// The members other than `index`.
    pub fn others(&self, index: usize) -> Vec<usize> {
        self.members().into_iter().filter(|other| *other != index).collect()
    }

    /// Whether most members have had their correct data directories for so long that no server
    /// remembers another one.
    pub fn is_majority_established(&self) -> bool {
        let members = self.members();
        let established = members.iter().filter(|&&index| self.machines[index].is_established());
        established.count() > members.len() / 2
    }

    /// Whether a second cluster may currently exist and answer clients.
    pub fn may_have_forked(&self) -> bool {
        self.board.lock().fork_epoch.may_have_forked()
    }

    /// Tells the clients whether a second cluster may answer them. If so, they ignore all answers.
    pub fn set_may_fork(&mut self, may_fork: bool) {
        if may_fork != self.may_have_forked() {
            self.board.lock().fork_epoch.advance();
        }
    }
}

/// Starting, stopping and querying processes.
impl World {
    /// A node for a process of a machine, which the planned fault may crash.
    pub fn node_of(&mut self, index: usize) -> Node {
        let node = self.machines[index].node();
        if let Some(nth) = self.crash_in_next_start.take() {
            node.crash_at_switch_point(nth).expect("the run is simulated");
        }
        node
    }

    /// `systemctl start`.
    pub fn start(&mut self, index: usize) {
        if self.machines[index].running.is_none() {
            let node = self.node_of(index);
            if self.machines[index].correct_since.is_some() {
                self.inspector.add_to_cluster(&node);
            }
            self.machine_of_node.push((node.id(), index));
            self.machines[index].start(node, &self.net, self.program);
        }
    }

    /// Stops a server. In a rough step, the operator uses `kill -9` or the power switch.
    pub fn stop(&mut self, index: usize) {
        if !self.is_rough {
            return self.stop_cleanly(index);
        }
        if labrt::random_bool(0.5) {
            self.machines[index].kill(&self.net);
        } else {
            self.machines[index].cut_power(&self.net);
        }
        self.machines[index].starts_at = None;
    }

    /// `systemctl stop`.
    pub fn stop_cleanly(&mut self, index: usize) {
        if let Some(running) = &self.machines[index].running {
            let node = running.job.node.clone();
            self.send_sigterm(running);
            self.await_stop(index, &node);
        }
        self.machines[index].kill(&self.net); // systemd may already have restarted it
        self.machines[index].starts_at = None;
    }

    /// Asks a server to stop, even a paused one. If it cannot handle the signal yet, it dies.
    fn send_sigterm(&self, server: &ServerProcess) {
        let process = server.process.clone();
        let net = self.net.clone();
        server.job.node.resume().expect("the run is simulated");
        server.job.node.spawn_detached("signal", move || {
            if !process.stop() {
                kill(&net, &Node::current());
            }
        });
    }

    /// Waits until the process `node` has exited after SIGTERM, and lets systemd notice that.
    fn await_stop(&mut self, index: usize, node: &Node) {
        let deadline = labrt::now() + STOP_LIMIT;
        while !node.is_crashed() {
            if labrt::now() > deadline {
                let name = &self.machines[index].name;
                breach("procedures work", &format!("{name} did not exit after SIGTERM"));
            }
            self.pass_time(TICK);
        }
        self.tick();
    }

    /// The machine loses its power, and stays off.
    pub fn switch_off(&mut self, index: usize) {
        self.machines[index].cut_power(&self.net);
        self.machines[index].starts_at = None;
    }

    /// Starts a command on the operator's machine.
    pub fn command<T: Send + 'static>(&self, run: impl FnOnce() -> T + Send + 'static) -> Job<T> {
        Job::start(Node::new("operator"), &self.net, OPERATOR, run)
    }

    /// What `/readyz` of a server answers.
    pub fn readiness(&mut self, index: usize) -> Result<(), String> {
        let machine = &self.machines[index];
        if machine.running.is_none() {
            return Err(match &machine.exit {
                Some(exit) => format!("it has exited: {}", exit.text),
                None => "it is not running".to_owned(),
            });
        }

        let (answer, answered) = channel::bounded(1);
        let address = machine.metrics();
        self.monitor.spawn_detached("readyz", move || {
            let _ = answer.try_send(ask_readiness(address)); // the wait may have timed out
        });
        self.wait_for(&answered, READY_LIMIT).unwrap_or_else(|| Err("no answer".to_owned()))
    }
}

/// The passing of time.
impl World {
    /// Lets time pass, during which systemd and the planned faults act.
    pub fn pass_time(&mut self, time: Duration) {
        let until = labrt::now() + time;
        while labrt::now() < until {
            labrt::sleep_until(until.min(labrt::now() + TICK));
            self.tick();
        }
    }

    /// The result of a task. `None` if it is killed, or not finished within `limit`.
    pub fn wait_for<T>(&mut self, result: &Receiver<T>, limit: Duration) -> Option<T> {
        let deadline = labrt::now() + limit;
        loop {
            match result.recv_timeout(TICK) {
                Err(RecvTimeoutError::Timeout) if labrt::now() < deadline => self.tick(),
                outcome => return outcome.ok(),
            }
        }
    }

    /// Does everything that happens without the operator and is due by now.
    fn tick(&mut self) {
        let now = labrt::now();
        self.run_planned_events(now);
        self.collect_advice();
        self.supervise_servers(now);
    }

    /// Plays systemd: notices the servers that have exited, and starts those that are due.
    fn supervise_servers(&mut self, now: Instant) {
        for index in 0..self.machines.len() {
            if let Some(exit) = self.machines[index].reap(&self.net) {
                self.check_exit(index, &exit);
            }
            if self.machines[index].starts_at.is_some_and(|time| time <= now) {
                self.start(index);
            }
        }
    }
}
