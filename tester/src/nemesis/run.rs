//! The task that executes a schedule.
//!
//! The *nemesis* turns the schedule into a list of [`Step`]s, and sleeps from one to the next. It
//! crashes and restarts servers directly. All other faults are [`Conditions`], which it computes
//! anew after each step. It also tells the group's [oracle](crate::oracle) which servers can serve.
//!
//! A fault's `number` is its position in the schedule. A *switch point* is a place at which the
//! simulator may run another task, such as a lock or a send.

use std::sync::Arc;
use std::time::Duration;

use labrt::events::{self, Fault};
use labrt::{Instant, JoinHandle, TornWrite, WriteError, channel};
use parking_lot::Mutex;
use runner::spawn_named;
use view::annotation::NEMESIS_ROW;

use super::conditions::{ActiveFault, Conditions, WriteTime};
use super::display::InGroup;
use super::report::GroupsHit;
use super::schedule::{FaultKind, Schedule, Target};
use crate::cluster::annotations::Kind;
use crate::cluster::group::Group;
use crate::cluster::{Cluster, GROUP_0};
use crate::fatal;
use crate::oracle::{Budgets, Oracle, Situation};

/// How often the nemesis checks whether a server has crashed while it is *armed*, that is, set to
/// crash at a later switch point or write.
const CHECK_INTERVAL: Duration = Duration::from_micros(500);

/// How long the nemesis waits to learn who leads while a fault may block a server. Many servers
/// hold their lock while they save, for example, and so answer late. The nemesis cannot wait for
/// them, because it must end other faults on time.
const LEADER_TIMEOUT: Duration = Duration::from_millis(10);

/// Returns the current leader, if the test knows it.
type FindLeader = Arc<dyn Fn() -> Option<usize> + Send + Sync>;

/// A schedule that is being executed on one or more groups of a cluster.
#[must_use = "its faults end, and its servers come back, only while somebody waits for it"]
pub struct Nemesis {
    task: JoinHandle<()>,
    oracles: Vec<Oracle>,
}

impl Nemesis {
    /// Starts to execute `schedule` on group 0. An [oracle](crate::oracle) with the usual budgets
    /// watches the group. `leader` returns the current leader; a server that is down is ignored.
    pub fn start(
        cluster: &Cluster,
        schedule: &Schedule,
        leader: impl Fn() -> Option<usize> + Send + Sync + 'static,
    ) -> Nemesis {
        Nemesis::start_on(cluster, GROUP_0, schedule, leader)
    }

    /// Like [`start`](Nemesis::start), for group `gid`. Faults of the whole network and of clients
    /// affect all groups.
    pub fn start_on(
        cluster: &Cluster,
        gid: u64,
        schedule: &Schedule,
        leader: impl Fn() -> Option<usize> + Send + Sync + 'static,
    ) -> Nemesis {
        Nemesis::start_within(cluster, gid, schedule, usual_budgets(cluster, schedule), leader)
    }

    /// Like [`start_on`](Nemesis::start_on), with the given budgets. `None` disables the oracle.
    pub fn start_within(
        cluster: &Cluster,
        gid: u64,
        schedule: &Schedule,
        budgets: Option<Budgets>,
        leader: impl Fn() -> Option<usize> + Send + Sync + 'static,
    ) -> Nemesis {
        Nemesis::launch(cluster, vec![(cluster.group(gid), Arc::new(leader))], schedule, budgets)
    }

    /// Like [`start`](Nemesis::start), but spreads the faults over the groups `gids`, each of which
    /// gets its own oracle. `leader` returns the current leader of the given group.
    ///
    /// A fault of servers, or of the links between them, hits one group: the one at position
    /// `at_ms % gids.len()`. It therefore stays in its group when the schedule is shrunk. Faults of
    /// the whole network, of clients and of all tasks affect every group.
    ///
    /// The test fails if `gids` is empty, lists a group twice, or lists a group that does not exist
    /// or has fewer servers than the schedule.
    #[track_caller]
    pub fn start_across(
        cluster: &Cluster,
        gids: &[u64],
        schedule: &Schedule,
        leader: impl Fn(u64) -> Option<usize> + Send + Sync + 'static,
    ) -> Nemesis {
        if gids.is_empty() {
            fatal!("a nemesis needs at least one group");
        }

        let leader = Arc::new(leader);
        let mut groups: Vec<(Group, FindLeader)> = Vec::new();
        for (position, &gid) in gids.iter().enumerate() {
            let group = cluster.group(gid);
            let leader = Arc::clone(&leader);
            if gids[..position].contains(&gid) {
                fatal!("the groups of a nemesis must differ, but group {gid} is listed twice");
            }
            let has = group.n();
            let needs = schedule.servers;
            if has < needs {
                fatal!("group {gid} has {has} servers, but the schedule is for {needs}");
            }
            groups.push((group, Arc::new(move || leader(gid))));
        }
        Nemesis::launch(cluster, groups, schedule, usual_budgets(cluster, schedule))
    }

    /// Starts an oracle for each group, if there are `budgets`, and then the nemesis's task.
    fn launch(
        cluster: &Cluster,
        groups: Vec<(Group, FindLeader)>,
        schedule: &Schedule,
        budgets: Option<Budgets>,
    ) -> Nemesis {
        report_missing_faults(schedule);
        let budgets = if labrt::is_simulated() { budgets } else { None };
        let has_several_groups = cluster.groups().len() > 1;
        if has_several_groups {
            let gids = groups.iter().map(|(group, _)| group.gid()).collect();
            runner::current().local::<GroupsHit>().record(gids);
        }

        let mut injectors = Vec::new();
        let mut oracles = Vec::new();
        for (group, leader) in groups {
            let shown_gid = has_several_groups.then(|| group.gid());
            let oracle =
                budgets.clone().map(|budgets| Oracle::start(cluster, &group, shown_gid, budgets));
            injectors.push(Injector {
                cluster: cluster.clone(),
                down: vec![0; group.n()],
                armed: vec![0; group.n()],
                active: vec![None; schedule.faults.len()],
                group,
                shown_gid,
                is_first: injectors.is_empty(),
                schedule: schedule.clone(),
                leader,
                conditions: Conditions::default(),
                situation: oracle.as_ref().map(Oracle::situation),
            });
            oracles.extend(oracle);
        }

        let schedule = schedule.clone();
        let begun = labrt::now();
        let task = spawn_named("nemesis", move || execute(&schedule, begun, injectors));
        Nemesis { task, oracles }
    }

    /// Waits until the last fault has ended: all servers run, and all conditions are normal.
    #[track_caller]
    pub fn finish(self) {
        if let Err(error) = self.task.join() {
            fatal!("the nemesis has failed: {error}");
        }
        for oracle in self.oracles {
            oracle.stop();
        }
    }
}

/// The budgets for this schedule, or `None` if the cluster does not promise to keep any.
fn usual_budgets(cluster: &Cluster, schedule: &Schedule) -> Option<Budgets> {
    // The rules of the paper do not guarantee availability during faults.
    let rules = cluster.tuning().rules;
    let promised = rules.pre_vote && rules.check_quorum;
    // The oracle expects service from a majority of all servers, which does not apply if the
    // membership changes.
    let promised = promised && !schedule.changes_members();
    promised.then(|| Budgets::of(schedule))
}

/// On threads, says how many faults of the schedule will have no effect. If that is all of them,
/// the test is skipped.
fn report_missing_faults(schedule: &Schedule) {
    let missing = schedule.faults.iter().filter(|fault| fault.kind.needs_simulator()).count();
    if labrt::is_simulated() || missing == 0 {
        return;
    }

    let all = schedule.faults.len();
    let what = "pause a server or change its clock";
    if missing == all {
        crate::simulator_can(what);
    } else {
        let line =
            format!("  {missing} of {all} faults are left out: only the simulator can {what}");
        runner::current().line(&line);
    }
}

/// A point in the life of a fault at which the nemesis must act. The order of the fields determines
/// the order of the steps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Step {
    at: Duration,
    number: usize,
    change: Change,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Begin,
    /// A flapping link is cut or restored.
    Toggle,
    End,
}

/// Injects the faults of `schedule`, whose times count from `begun`. `injectors` is not empty.
fn execute(schedule: &Schedule, begun: Instant, mut injectors: Vec<Injector>) {
    labrt::sim::exempt_from_stalls();

    for injector in &mut injectors {
        injector.apply_conditions();
    }

    for Step { at, number, change } in steps(schedule) {
        wait_until(begun + at, &mut injectors);
        let fault = &schedule.faults[number];
        let chosen = fault.position_among(injectors.len());
        let hit =
            if fault.kind.is_cluster_wide() { 0..injectors.len() } else { chosen..chosen + 1 };
        for injector in &mut injectors[hit] {
            match change {
                Change::Begin => injector.begin(number),
                Change::Toggle => injector.toggle(number),
                Change::End => injector.end(number),
            }
            injector.apply_conditions();
        }
    }

    wait_until(begun + schedule.duration(), &mut injectors);
    for injector in &mut injectors {
        injector.schedule.latency_ms = 0;
        injector.apply_conditions();
    }
    injectors[0].cluster.annotations().point_of(
        Kind::Info,
        NEMESIS_ROW,
        "all faults have ended",
        "",
    );
    events::emit(|| Fault::AllEnded);
}

/// Waits until `moment`, and disconnects any servers that crash in the meantime.
fn wait_until(moment: Instant, injectors: &mut [Injector]) {
    while injectors.iter().flat_map(|injector| &injector.armed).any(|armed| *armed > 0) {
        let next = labrt::now() + CHECK_INTERVAL;
        if next >= moment {
            break;
        }
        labrt::sleep_until(next);
        take_down_crashed_servers(injectors);
    }
    labrt::sleep_until(moment);
    take_down_crashed_servers(injectors);
}

/// Takes the armed servers that have crashed off the network.
fn take_down_crashed_servers(injectors: &mut [Injector]) {
    for injector in injectors {
        for i in 0..injector.group.n() {
            if injector.armed[i] > 0
                && injector.group.is_running(i)
                && injector.group.node(i).is_crashed()
            {
                injector.crash(i);
            }
        }
    }
}

/// All changes of all faults, in chronological order.
fn steps(schedule: &Schedule) -> Vec<Step> {
    let mut steps = Vec::new();
    for (number, fault) in schedule.faults.iter().enumerate() {
        let span = schedule.span(fault);
        steps.push(Step { at: span.start, number, change: Change::Begin });
        if let FaultKind::Flap { period_ms, .. } = fault.kind {
            let period = Duration::from_millis(period_ms.max(1));
            let mut at = span.start + period;
            while at < span.end {
                steps.push(Step { at, number, change: Change::Toggle });
                at += period;
            }
        }
        steps.push(Step { at: span.end, number, change: Change::End });
    }
    steps.sort();
    steps
}

/// Injects the faults of one group.
struct Injector {
    cluster: Cluster,
    group: Group,
    /// The group's number in the names of faults, or `None` if the cluster has no other group.
    shown_gid: Option<u64>,
    /// Whether this is the first group of the nemesis, which reports the cluster-wide faults.
    is_first: bool,
    schedule: Schedule,
    leader: FindLeader,
    /// The conditions that have been applied to the group.
    conditions: Conditions,
    /// For each fault, its start time and its state, or `None` if it is not active.
    active: Vec<Option<(Instant, ActiveFault)>>,
    /// For each server, the number of active faults that keep it down.
    down: Vec<usize>,
    /// For each server, the number of active faults that will crash it at a later switch point or
    /// write.
    armed: Vec<usize>,
    /// The faults, as the oracle sees them.
    situation: Option<Arc<Mutex<Situation>>>,
}

#[expect(clippy::disallowed_methods, reason = "`report_missing_faults` covers threads")]
impl Injector {
    /// The name of a fault in events and on the timeline, or `None` if another group reports it.
    fn name(&self, kind: &FaultKind) -> Option<String> {
        let is_ours = self.is_first || !kind.is_cluster_wide();
        is_ours.then(|| InGroup(kind, self.shown_gid).to_string())
    }

    /// The current leader, if it is known in time.
    fn leader(&self) -> Option<usize> {
        if !self.conditions.may_block_servers() {
            return (self.leader)();
        }

        let (sender, receiver) = channel::bounded(1);
        let leader = Arc::clone(&self.leader);
        spawn_named("who-leads", move || {
            labrt::sim::exempt_from_stalls();
            // An answer that comes too late is discarded.
            let _ = sender.send(leader());
        });
        receiver.recv_timeout(LEADER_TIMEOUT).ok().flatten()
    }

    /// The servers that a fault hits if it begins now.
    fn resolve_targets(&self, kind: &FaultKind) -> Vec<usize> {
        match kind.target() {
            None => Vec::new(),
            Some(Target::All) => (0..self.group.n()).collect(),
            Some(Target::Server(server)) => vec![server],
            Some(Target::Leader) => match self.leader() {
                Some(leader) if self.group.is_running(leader) => vec![leader],
                _ => Vec::new(),
            },
        }
    }

    /// Activates a fault, and carries out those of its effects that are not conditions.
    fn begin(&mut self, number: usize) {
        let kind = self.schedule.faults[number].kind.clone();
        let targets = self.resolve_targets(&kind);
        if let Some(name) = self.name(&kind) {
            events::emit(|| Fault::Began { fault: number, name, targets: targets.clone() });
        }

        for &i in &targets {
            match kind {
                FaultKind::Absent { .. } => self.group.begin_absence(i),
                FaultKind::ClockJump { forward_ms, .. } => {
                    self.group.node(i).jump_clock(Duration::from_millis(forward_ms));
                }
                _ if kind.is_crash() => self.bring_down(i, &kind),
                _ => {}
            }
        }

        if let Some(situation) = &self.situation {
            let name = InGroup(&kind, self.shown_gid);
            let name = match targets[..] {
                [target] if kind.target() == Some(Target::Leader) => format!("{name} S{target}"),
                _ => name.to_string(),
            };
            situation.lock().begin(number, name);
        }
        let fault = ActiveFault { kind, targets, is_suspended: false };
        self.active[number] = Some((labrt::now(), fault));
    }

    fn toggle(&mut self, number: usize) {
        if let Some((_, fault)) = &mut self.active[number] {
            fault.is_suspended = !fault.is_suspended;
        }
    }

    /// Deactivates a fault, and records its whole duration on the timeline.
    fn end(&mut self, number: usize) {
        let Some((begun, fault)) = self.active[number].take() else { return };
        let ActiveFault { kind, targets, .. } = fault;
        let name = self.name(&kind);
        if let Some(name) = name.clone() {
            events::emit(|| Fault::Ended { fault: number, name, targets: targets.clone() });
        }

        for &i in &targets {
            match kind {
                FaultKind::Absent { .. } => self.group.end_absence(i),
                _ if kind.is_crash() => self.bring_up(i, &kind),
                _ => {}
            }
        }

        if let Some(situation) = &self.situation {
            situation.lock().end(number);
        }
        let Some(name) = name else { return };
        let details = if targets.is_empty() { String::new() } else { format!("{targets:?}") };
        self.cluster.annotations().interval_of(Kind::Fault, NEMESIS_ROW, begun, &name, &details);
    }

    /// Begins a crash fault: arms the server if possible, and otherwise crashes it now.
    fn bring_down(&mut self, i: usize, kind: &FaultKind) {
        self.down[i] += 1;
        if self.group.is_running(i) {
            let is_armed = self.arm(i, kind);
            if !is_armed {
                self.crash(i);
            }
        }
        if let FaultKind::EmptyDisk { .. } = kind {
            self.group.erase_disk(i);
        }
    }

    /// Arms a crash of a running server at a later switch point or write. Returns false if the back
    /// end cannot do that.
    fn arm(&mut self, i: usize, kind: &FaultKind) -> bool {
        if let FaultKind::FailingDisk { nth, written, .. } = *kind {
            // The server stops by itself, without a crash.
            self.group.persister(i).fail_write(nth, WriteError::Io, torn_write(written));
            return true;
        }
        if !labrt::is_simulated() {
            return false;
        }

        match *kind {
            FaultKind::CrashAtSwitch { nth, .. } => {
                if self.group.node(i).crash_at_switch_point(nth).is_err() {
                    return false;
                }
            }
            FaultKind::CrashInWrite { nth, written, .. } => {
                self.group.crash_in_write(i, nth, torn_write(written));
            }
            _ => return false,
        }
        self.armed[i] += 1;
        true
    }

    /// Crashes a running server. On threads, where no task can be stopped, it is shut down.
    fn crash(&mut self, i: usize) {
        events::emit(|| Fault::Crashes { server: i });
        if self.group.crash_server(i).is_err() {
            self.group.shutdown_server(i);
        }
        self.armed[i] = 0;
    }

    /// Ends a crash fault: disarms it if the server has not crashed yet, and starts the server
    /// again when no active fault keeps it down.
    fn bring_up(&mut self, i: usize, kind: &FaultKind) {
        self.down[i] -= 1;
        if self.group.is_running(i) {
            self.disarm(i, kind);
            // This is checked last, because the server keeps running until it is disarmed.
            if self.group.node(i).is_crashed() || self.group.persister(i).failure().is_some() {
                self.crash(i); // it has stopped, and needs a new start
            }
        }

        if !self.group.is_running(i) && self.down[i] == 0 {
            self.group.start_server(i);
            self.group.connect_one(i);
            // A restarted server has a normal disk and clock, and is not paused.
            self.conditions.write_times.remove(&i);
            self.conditions.hanging.remove(&i);
            self.conditions.clocks.remove(&i);
            self.conditions.paused.remove(&i);
        }
    }

    /// Cancels the crash that [`arm`](Self::arm) has prepared.
    fn disarm(&mut self, i: usize, kind: &FaultKind) {
        let disk = self.group.persister(i);
        match kind {
            FaultKind::FailingDisk { .. } if disk.failure().is_none() => {
                disk.fail_write(0, WriteError::Io, TornWrite::Nothing);
            }
            FaultKind::CrashAtSwitch { .. } if self.armed[i] > 0 => {
                self.armed[i] -= 1;
                // This cannot fail, because arming has succeeded.
                let _ = self.group.node(i).crash_at_switch_point(0);
            }
            FaultKind::CrashInWrite { .. } if self.armed[i] > 0 => {
                self.armed[i] -= 1;
                self.group.crash_in_write(i, 0, TornWrite::Nothing);
            }
            _ => {}
        }
    }

    /// Computes the conditions of all active faults and applies the difference.
    fn apply_conditions(&mut self) {
        let faults: Vec<ActiveFault> =
            self.active.iter().flatten().map(|(_, fault)| fault.clone()).collect();
        let base_latency = Duration::from_millis(self.schedule.latency_ms);
        let wanted = Conditions::of(self.group.n(), base_latency, &faults);
        let before = std::mem::replace(&mut self.conditions, wanted);

        self.apply_to_links(&before);
        self.apply_to_servers(&before);
        self.apply_to_cluster(&before);
        self.report_health();
    }

    fn apply_to_links(&self, before: &Conditions) {
        let wanted = &self.conditions;
        for link @ &(from, to) in before.links.keys().chain(wanted.links.keys()) {
            let faults = wanted.links.get(link);
            if before.links.get(link) != faults {
                self.group.change_link(from, to, faults.cloned().unwrap_or_default());
            }
        }
        for i in 0..self.group.n() {
            self.group.uplinks().set_faults(i, wanted.uplinks.get(&i).cloned().unwrap_or_default());
        }
        for i in before.server_delays.keys().chain(wanted.server_delays.keys()) {
            let delay = wanted.server_delays.get(i).copied().unwrap_or_default();
            self.cluster.network().set_server_delay(self.group.server_name(*i), delay);
        }
    }

    /// Updates the disks, the pauses and the clocks of the servers.
    fn apply_to_servers(&self, before: &Conditions) {
        let wanted = &self.conditions;
        for &i in before.write_times.keys().chain(wanted.write_times.keys()) {
            let WriteTime { shortest, longest } =
                wanted.write_times.get(&i).copied().unwrap_or_default();
            self.group.persister(i).set_write_times(shortest..=longest);
        }
        for &i in before.hanging.union(&wanted.hanging) {
            self.group.persister(i).set_hanging(wanted.hanging.contains(&i));
        }

        // Tasks cannot be stopped on threads, so neither call has an effect there.
        for &i in before.paused.difference(&wanted.paused) {
            let _ = self.group.node(i).resume();
        }
        for &i in wanted.paused.difference(&before.paused) {
            let _ = self.group.node(i).pause();
        }

        for &i in before.clocks.keys().chain(wanted.clocks.keys()) {
            if before.clock_rate(i) != wanted.clock_rate(i) {
                self.group.node(i).set_clock_rate(wanted.clock_rate(i));
            }
        }
    }

    /// Updates the conditions that all groups share.
    fn apply_to_cluster(&self, before: &Conditions) {
        let wanted = &self.conditions;
        if before.task_delays != wanted.task_delays {
            labrt::sim::set_pauses(wanted.task_delays);
        }
        if before.clients != wanted.clients {
            self.cluster.set_client_links(wanted.clients.clone());
        }

        let network = self.cluster.network();
        network.set_reliable(!wanted.unreliable);
        network.set_long_reordering(wanted.reordering);
        network.set_long_delays(wanted.long_delays);
    }

    /// Tells the oracle which servers can serve now.
    fn report_health(&self) {
        let Some(situation) = &self.situation else { return };
        let conditions = &self.conditions;
        // Read before the lock is taken, because the group may switch tasks.
        let is_healthy =
            |i: usize| self.down[i] == 0 && self.group.is_running(i) && conditions.is_healthy(i);
        let healthy: Vec<bool> = (0..self.group.n()).map(is_healthy).collect();

        // Under a star or a chain, a server that reaches a majority can lead it, but only if its
        // log is complete. That is certain only if no other server has ever led.
        let one_is_enough = self.schedule.is_constant();
        let can_serve = |servers: &[usize]| {
            let reaches_all =
                |&i: &usize| servers.iter().all(|&j| i == j || conditions.are_linked(i, j));
            let linked = if one_is_enough {
                servers.iter().any(reaches_all)
            } else {
                servers.iter().all(reaches_all)
            };
            linked && servers.iter().all(|&i| healthy[i])
        };

        let reachable = conditions.clients_reach_servers();
        let lossless = conditions.loses_nothing();
        situation.lock().set_health(can_serve, reachable, lossless);
    }
}

/// The torn write of which `written` thousandths reach the disk.
fn torn_write(written: u16) -> TornWrite {
    match written {
        0 => TornWrite::Nothing,
        1000.. => TornWrite::Everything,
        thousandths => TornWrite::Part(thousandths),
    }
}
