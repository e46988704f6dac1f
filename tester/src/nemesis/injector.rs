//! Applies the faults of a schedule to one group, when the nemesis's task (`run.rs`) tells it to.
//!
//! There are two sorts of fault. [`Crashes`] stop a server when they begin, and restart it when
//! they end. Most others, such as cut links and slow disks, are [`Conditions`]. After each call of
//! `begin`, `toggle` or `end`, the task calls `apply_conditions`, which computes the conditions
//! anew from all active faults, so that faults can overlap. It also tells the group's
//! [oracle](crate::oracle), which checks that clients are served, which servers can serve now.
//!
//! A fault's `number` is its position in the schedule.

use std::sync::Arc;
use std::time::Duration;

use labrt::events::{self, Fault};
use labrt::{Instant, channel};
use parking_lot::Mutex;
use runner::spawn_named;
use view::annotation::NEMESIS_ROW;

use super::conditions::{ActiveFault, Conditions, WriteTime};
use super::crashes::Crashes;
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
    crashes: Crashes,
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
            crashes: Crashes::new(group.clone()),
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

    pub(super) fn crashes(&mut self) -> &mut Crashes {
        &mut self.crashes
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
                _ if kind.is_crash() => self.crashes.begin(i, &kind),
                _ => {}
            }
        }

        if let Some(situation) = &self.situation {
            situation.lock().begin(number, self.name_for_oracle(&kind, &targets));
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
                _ if kind.is_crash() => self.end_crash(i, &kind),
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

    /// Ends a crash fault. A restarted server has a normal disk and clock, and is not paused, so
    /// those conditions no longer count as applied.
    fn end_crash(&mut self, i: usize, kind: &FaultKind) {
        let has_restarted = self.crashes.end(i, kind);
        if has_restarted {
            self.conditions.write_times.remove(&i);
            self.conditions.hanging.remove(&i);
            self.conditions.clocks.remove(&i);
            self.conditions.paused.remove(&i);
        }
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

    /// The name of a fault in the oracle's messages, which also says who "the leader" was.
    fn name_for_oracle(&self, kind: &FaultKind, targets: &[usize]) -> String {
        let name = InGroup(kind, self.reporting.shown_gid);
        match targets {
            [target] if kind.target() == Some(Target::Leader) => format!("{name} S{target}"),
            _ => name.to_string(),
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

    /// Updates the links within the group, those to other groups, and the delays of slow servers.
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
        let is_healthy = |i: usize| {
            !self.crashes.has_fault(i) && self.group.is_running(i) && conditions.is_healthy(i)
        };
        let healthy: Vec<bool> = (0..self.group.n()).map(is_healthy).collect();

        let can_serve = |majority: &[usize]| {
            majority.iter().all(|&i| healthy[i]) && self.is_connected(majority)
        };

        let reachable = conditions.clients_reach_servers();
        let lossless = conditions.loses_nothing();
        situation.lock().set_health(can_serve, reachable, lossless);
    }

    /// Whether the links within `majority` are good enough that it must serve.
    fn is_connected(&self, majority: &[usize]) -> bool {
        let reaches_all =
            |&i: &usize| majority.iter().all(|&j| i == j || self.conditions.are_linked(i, j));

        // Under a star or a chain, a server that reaches a majority can lead it, but only if its
        // log is complete. That is certain only if the faults never change, so that no other server
        // has ever led.
        if self.schedule.is_constant() {
            majority.iter().any(reaches_all)
        } else {
            majority.iter().all(reaches_all)
        }
    }
}
