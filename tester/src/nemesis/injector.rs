//! Applies the faults of a schedule to one group, when the nemesis's task tells it to.
//!
//! Servers are crashed and restarted directly. Most other faults are [`Conditions`], which are
//! computed anew from all active faults after each change, so that faults can overlap. The group's
//! [oracle](crate::oracle), which checks that clients are served, learns which servers can serve.
//!
//! A fault's `number` is its position in the schedule. A server is *armed* if it is set to crash
//! at a later write or *switch point*, a place at which the simulator may run another task.

use std::sync::Arc;
use std::time::Duration;

use labrt::events::{self, Fault};
use labrt::{Instant, TornWrite, WriteError, channel};
use parking_lot::Mutex;
use runner::spawn_named;
use view::annotation::NEMESIS_ROW;

use super::conditions::{ActiveFault, Conditions, WriteTime};
use super::display::InGroup;
use super::schedule::{FaultKind, Schedule, Target};
use crate::cluster::Cluster;
use crate::cluster::annotations::Kind;
use crate::cluster::group::Group;
use crate::oracle::Situation;

/// How long the nemesis waits to learn who leads while a fault may block a server. Many servers
/// hold their lock while they save, for example, and so answer late. The nemesis cannot wait for
/// them, because it must end other faults on time.
const LEADER_TIMEOUT: Duration = Duration::from_millis(10);

/// Writes and switch points count from 1, so planning a failure for this one cancels the plan.
const NEVER: u64 = 0;

/// Returns the current leader, if the test knows it.
pub(super) type FindLeader = Arc<dyn Fn() -> Option<usize> + Send + Sync>;

/// How a group's faults appear in events and on the timeline.
pub(super) struct Reporting {
    /// The group's number in the names of faults, or `None` if the cluster has no other group.
    pub(super) shown_gid: Option<u64>,
    /// Whether this group reports the cluster-wide faults. Only one group of a nemesis does.
    pub(super) covers_cluster: bool,
}

/// Injects the faults of one group.
pub(super) struct Injector {
    cluster: Cluster,
    group: Group,
    reporting: Reporting,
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
    pub(super) fn new(
        cluster: &Cluster,
        group: Group,
        schedule: &Schedule,
        leader: FindLeader,
        reporting: Reporting,
        situation: Option<Arc<Mutex<Situation>>>,
    ) -> Injector {
        Injector {
            cluster: cluster.clone(),
            down: vec![0; group.n()],
            armed: vec![0; group.n()],
            active: vec![None; schedule.faults.len()],
            group,
            reporting,
            schedule: schedule.clone(),
            leader,
            conditions: Conditions::default(),
            situation,
        }
    }

    pub(super) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    // ---- the life of a fault ----

    /// Activates a fault, and carries out those of its effects that are not conditions.
    pub(super) fn begin(&mut self, number: usize) {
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
            let name = InGroup(&kind, self.reporting.shown_gid);
            let name = match targets[..] {
                [target] if kind.target() == Some(Target::Leader) => format!("{name} S{target}"),
                _ => name.to_string(),
            };
            situation.lock().begin(number, name);
        }
        let fault = ActiveFault { kind, targets, is_suspended: false };
        self.active[number] = Some((labrt::now(), fault));
    }

    /// Cuts or restores the links of a flapping server.
    pub(super) fn toggle(&mut self, number: usize) {
        if let Some((_, fault)) = &mut self.active[number] {
            fault.is_suspended = !fault.is_suspended;
        }
    }

    /// Deactivates a fault, and records its whole duration on the timeline.
    pub(super) fn end(&mut self, number: usize) {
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

    /// The name of a fault in events and on the timeline, or `None` if another group reports it.
    fn name(&self, kind: &FaultKind) -> Option<String> {
        let is_ours = self.reporting.covers_cluster || !kind.is_cluster_wide();
        is_ours.then(|| InGroup(kind, self.reporting.shown_gid).to_string())
    }

    // ---- crashes ----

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

    /// Arms a crash of a running server at a later switch point or write. Returns false if this
    /// kind of crash is immediate, or if the back end cannot defer it.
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

    pub(super) fn has_armed_servers(&self) -> bool {
        self.armed.iter().any(|&faults| faults > 0)
    }

    /// Takes the armed servers that have crashed off the network.
    pub(super) fn take_down_crashed_servers(&mut self) {
        for i in 0..self.group.n() {
            if self.armed[i] > 0 && self.group.is_running(i) && self.group.node(i).is_crashed() {
                self.crash(i);
            }
        }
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

    /// Cancels the crash that [`arm`](Injector::arm) has prepared.
    fn disarm(&mut self, i: usize, kind: &FaultKind) {
        let disk = self.group.persister(i);
        match kind {
            FaultKind::FailingDisk { .. } if disk.failure().is_none() => {
                disk.fail_write(NEVER, WriteError::Io, TornWrite::Nothing);
            }
            FaultKind::CrashAtSwitch { .. } if self.armed[i] > 0 => {
                self.armed[i] -= 1;
                // This cannot fail, because arming has succeeded.
                let _ = self.group.node(i).crash_at_switch_point(NEVER);
            }
            FaultKind::CrashInWrite { .. } if self.armed[i] > 0 => {
                self.armed[i] -= 1;
                self.group.crash_in_write(i, NEVER, TornWrite::Nothing);
            }
            _ => {}
        }
    }

    // ---- conditions ----

    /// Computes the conditions of all active faults and applies the difference.
    pub(super) fn apply_conditions(&mut self) {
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

    /// Removes the latency that the schedule gives all links even without a fault.
    pub(super) fn remove_base_latency(&mut self) {
        self.schedule.latency_ms = 0;
        self.apply_conditions();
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
