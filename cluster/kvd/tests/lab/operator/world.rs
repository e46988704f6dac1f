//! The machines of a run, and the passing of time: systemd, planned faults, and the rules that hold
//! at every moment.
//!
//! One task owns the world. All its waits go through [`World::pass_time`] or [`World::wait_for`].
//! A machine is named by its `index` in [`World::machines`], and [`breach`] fails the run.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use daemon::Exit;
use daemon::advice::Advice;
use labrt::channel::{self, Receiver, RecvTimeoutError};
use labrt::files::SimFolder;
use labrt::net::SimNet;
use labrt::sim::{Stalls, breach};
use labrt::{Instant, Node};
use parking_lot::Mutex;
use tester::{Cluster, FAULT_ROW, Kind};

use super::clients::{Board, Clients};
use super::inspector::Inspector;
use super::machines::{EXIT_MISMATCH, EXIT_RESTART, Job, MOVED, Machine, OPERATOR, ip, kill};
use super::plan::{Fault, FaultKind, Load, Plan, Step, Who};
use super::program::{Addresses, Program};
use super::protocols::ask_readiness;

/// The interval at which systemd and the faults act.
const TICK: Duration = Duration::from_millis(50);

/// The longest time from SIGTERM until a server exits: `TimeoutStopSec` in kvd.service.
const STOP_LIMIT: Duration = Duration::from_secs(15);

/// The longest time for an answer of `/readyz`.
const READY_LIMIT: Duration = Duration::from_secs(5);

/// The time that a packet takes.
const USUAL_DELAY: Range<Duration> = Duration::from_micros(100)..Duration::from_millis(1);

/// The longest delay of a packet in a slow network, and of a slow task.
const SLOW_DELAY: Duration = Duration::from_millis(400);

/// A slow task stalls at one in this many of the points at which the simulator can pause it.
const SLOW_TASK_ODDS: u32 = 30;

/// The operator's lane on the timeline.
const OPERATOR_ROW: &str = "$ Operator";

/// Makes each change of a file take 125 to 250 ms. A write to the log and its sync count as two
/// changes.
pub fn slow_down_disks() {
    labrt::sim::set_stalls(Some(Stalls::new("labrt/src/files", 1, Duration::from_millis(250))));
}

/// A future event in the course of a fault.
enum Planned {
    Begin(Fault),
    /// Ends a fault of the network, the tasks or the disks.
    Heal,
    /// Marks the end of the fault on the timeline.
    Over,
    Resume(Node),
}

/// Everything in a run. The other modules add the operator's procedures and mistakes as methods.
pub struct World {
    /// Provides the timeline and the checks of histories. It has no servers of its own.
    pub cluster: Cluster,
    pub inspector: Inspector,
    pub net: SimNet,
    pub program: Program,
    pub load: Load,
    /// See [`Plan::waits_for_all`].
    pub waits_for_all: bool,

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
    /// See [`Step::is_rough`].
    pub is_rough: bool,
    /// A machine whose address was changed during a step that also crashed servers. If the leader
    /// crashed before the others learned that the change was committed, this machine's server
    /// cannot listen at its new address until they have elected a new leader.
    pub may_lack_address: Option<usize>,

    /// The future events of faults, each with the time at which it is due.
    planned: Vec<(Instant, Planned)>,
    /// See [`FaultKind::InNextStart`].
    crash_in_next_start: Option<u64>,
    /// The machine of each node that has run a server.
    machine_of_node: Vec<(u64, usize)>,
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
            waits_for_all: plan.waits_for_all,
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
        self.machines.push(Machine::new(id, self.machines.len() as u8 + 1, is_first));
        self.machines.len() - 1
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
        let leads = |index: &&usize| {
            let running = self.machines[**index].running.as_ref();
            running.is_some_and(|running| self.inspector.has_led_last(&running.job.node))
        };
        match who {
            Who::Leader => *members.iter().find(leads).unwrap_or(&members[0]),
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
        members.iter().filter(|index| self.machines[**index].is_established()).count()
            > members.len() / 2
    }

    /// Whether a second cluster may currently exist and answer clients.
    pub fn may_have_forked(&self) -> bool {
        self.board.lock().fork_epoch.may_have_forked()
    }

    pub fn set_may_fork(&mut self, may_fork: bool) {
        if may_fork != self.may_have_forked() {
            self.board.lock().fork_epoch.advance();
        }
    }
}

/// Steps and their faults.
impl World {
    /// Shows a step on the timeline, and schedules its fault.
    pub fn begin(&mut self, step: &Step) {
        self.note(&step.to_string());
        self.is_rough = step.is_rough;
        self.may_lack_address = None;
        self.plan_fault(step.meanwhile);
    }

    /// Shows what the operator does, in the log and on the timeline.
    pub fn note(&self, text: &str) {
        log::info!(target: "operator", "{text}");
        self.cluster.annotations().point_of(Kind::Info, OPERATOR_ROW, text, "");
    }

    /// Schedules the fault of the current step, if it has one.
    pub fn plan_fault(&mut self, fault: Option<Fault>) {
        self.commands_may_fail = fault.is_some();
        match fault {
            Some(Fault { kind: FaultKind::InNextStart(nth), .. }) => {
                self.crash_in_next_start = Some(nth);
            }
            Some(fault) => self.plan_at(fault.at_ms, Planned::Begin(fault)),
            None => {}
        }
    }

    fn plan_at(&mut self, after_ms: u64, planned: Planned) {
        self.planned.push((labrt::now() + Duration::from_millis(after_ms), planned));
    }

    /// Waits until the planned faults are over.
    pub fn await_end_of_faults(&mut self) {
        let is_down = |machine: &Machine| machine.starts_at.is_some() && machine.exit.is_none();
        while !self.planned.is_empty() || self.machines.iter().any(is_down) {
            self.pass_time(TICK);
        }
        self.crash_in_next_start = None;
    }

    fn run_planned_events(&mut self, now: Instant) {
        let due: Vec<_> = self.planned.extract_if(.., |(time, _)| *time <= now).collect();
        for (_, planned) in due {
            match planned {
                Planned::Begin(fault) => self.inject(fault),
                Planned::Heal => {
                    self.net.heal_all();
                    self.net.set_delay(USUAL_DELAY);
                    labrt::sim::set_stalls(None);
                }
                Planned::Over => self.cluster.annotations().continuous_end(FAULT_ROW),
                Planned::Resume(node) => node.resume().expect("the run is simulated"),
            }
        }
    }

    /// Begins a fault, and schedules its end.
    fn inject(&mut self, Fault { kind, who, lasts_ms, .. }: Fault) {
        let index = self.choose(who);
        let lasts = Duration::from_millis(lasts_ms);
        let text = format!("{kind:?} of {}", self.machines[index].name);
        log::info!(target: "operator", "fault: {text}");
        self.cluster.annotations().continuous(Kind::Fault, FAULT_ROW, &text, "");
        self.plan_at(lasts_ms, Planned::Over);

        let machine = &mut self.machines[index];
        match (kind, machine.running.as_ref().map(|running| running.job.node.clone())) {
            (FaultKind::CutOff, _) => {
                self.cut_off(&[index]);
                self.plan_at(lasts_ms, Planned::Heal);
            }
            (FaultKind::SlowNetwork, _) => {
                self.net.set_delay(USUAL_DELAY.start..SLOW_DELAY);
                self.plan_at(lasts_ms, Planned::Heal);
            }
            (FaultKind::SlowTasks, _) => {
                labrt::sim::set_stalls(Some(Stalls::new("cluster/", SLOW_TASK_ODDS, SLOW_DELAY)));
                self.plan_at(lasts_ms, Planned::Heal);
            }
            (FaultKind::SlowDisks, _) => {
                slow_down_disks();
                self.plan_at(lasts_ms, Planned::Heal);
            }
            (FaultKind::Pause, Some(node)) => {
                node.pause().expect("the run is simulated");
                self.plan_at(lasts_ms, Planned::Resume(node));
            }
            (FaultKind::Kill | FaultKind::PowerCut, Some(_)) => {
                match kind {
                    FaultKind::Kill => machine.kill(&self.net),
                    _ => machine.cut_power(&self.net),
                };
                machine.starts_at = Some(labrt::now() + lasts);
            }
            _ => {} // the server does not run
        }
    }

    /// Cuts the links between these machines and all others.
    pub fn cut_off(&self, side: &[usize]) {
        let hosts: Vec<u8> = side.iter().map(|index| self.machines[*index].host).collect();
        // Include two more hosts, because machines may be added while the links are cut.
        let all = (1..=self.machines.len() as u8 + 2).flat_map(|host| [host, host + MOVED]);
        for other in all.filter(|other| !hosts.contains(other)) {
            for &host in &hosts {
                self.net.cut(ip(host), ip(other));
            }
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
                self.inspector.expect(&node);
            }
            self.machine_of_node.push((node.id(), index));
            self.machines[index].start(node, &self.net, self.program, self.waits_for_all);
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
            let process = running.process.clone();
            let node = running.job.node.clone();
            let net = self.net.clone();
            node.resume().expect("the run is simulated");
            node.spawn_detached("signal", move || {
                if !process.stop() {
                    kill(&net, &Node::current());
                }
            });

            let deadline = labrt::now() + STOP_LIMIT;
            while !node.is_crashed() {
                if labrt::now() > deadline {
                    let name = self.machines[index].name.clone();
                    breach("procedures work", &format!("{name} did not exit after SIGTERM"));
                }
                self.pass_time(TICK);
            }
            self.tick();
        }
        self.machines[index].kill(&self.net); // systemd may already have restarted it
        self.machines[index].starts_at = None;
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
            let end = machine.exit.as_ref().map(|exit| format!("it has exited: {}", exit.text));
            return Err(end.unwrap_or_else(|| "it is not running".to_owned()));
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

/// The rules that hold at every moment: advice is harmless, and healthy servers keep running.
impl World {
    /// Records the advice that servers have logged since the last tick.
    fn collect_advice(&mut self) {
        for (node, advice) in self.inspector.take_advice() {
            let adviser = self.machine_of_node.iter().rfind(|(other, _)| *other == node);
            if let Some(&(_, index)) = adviser
                && advice != Advice::Wait
            {
                self.record_advice(index, advice);
            }
        }
    }

    /// Keeps a piece of advice for the operator. Fails the run if following it would do harm.
    fn record_advice(&mut self, from: usize, advice: Advice) {
        let adviser = &self.machines[from];
        let fail =
            |harm: &str| breach("harmless advice", &format!("{} advises {harm}", adviser.name));
        match advice {
            Advice::Refill(id) => {
                if let Some(member) = self.member_with(id).map(|index| &self.machines[index])
                    && member.has_its_data()
                {
                    if !member.is_established() {
                        return; // the advice is about an older directory
                    }
                    fail(&format!("discarding the correct data directory of {}", member.name));
                }
            }
            Advice::Restore
                if adviser.is_member
                    && self.founders.is_some()
                    && self.is_majority_established() =>
            {
                fail("a restore, although no data is lost");
            }
            // The message first describes how to keep the second history, which means giving up the
            // first.
            Advice::Choose(first, _)
                if adviser.is_established()
                    && self.is_majority_established()
                    && first.server == adviser.id =>
            {
                fail("discarding its own data as the first choice");
            }
            _ => {}
        }

        if !self.pending_advice.contains(&(from, advice.clone())) {
            self.pending_advice.push((from, advice));
        }
    }

    /// Fails the run if a member with its correct data directory has exited without a good reason.
    fn check_exit(&self, index: usize, exit: &Exit) {
        let machine = &self.machines[index];
        let is_asked = exit.code == 0;
        let is_restart = exit.code == EXIT_RESTART
            && exit.text.ends_with(&Advice::Restart(machine.id).to_string());
        let lacks_address = exit.code == EXIT_RESTART
            && self.may_lack_address == Some(index)
            && exit.text.starts_with("cannot listen at");
        let is_outvoted =
            exit.code == EXIT_MISMATCH && self.may_have_forked() && !self.is_majority_established();
        let has_good_reason = is_asked || is_restart || lacks_address || is_outvoted;

        let is_healthy = machine.is_member && machine.correct_since.is_some();
        if is_healthy && !has_good_reason {
            let name = machine.name.clone();
            let Exit { code, text, .. } = exit;
            let detail = format!(
                "{name} has its correct data directory, but exited with code {code}: {text}"
            );
            breach("healthy servers keep running", &detail);
        }
    }
}
