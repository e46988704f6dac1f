//! The task that executes a schedule.
//!
//! The *nemesis* turns the schedule into a list of [`Step`]s, and sleeps from one to the next. At
//! each step, the [`Injector`] of the affected group begins or ends a fault. Meanwhile, an
//! [`Oracle`] checks that the group serves its clients whenever the faults allow it.
//!
//! A fault's `number` is its position in the schedule. A *switch point* is a place at which the
//! simulator may run another task, such as a lock or a send.

use std::sync::Arc;
use std::time::Duration;

use labrt::events;
use labrt::{Instant, JoinHandle};
use runner::spawn_named;
use view::annotation::NEMESIS_ROW;

use super::injector::{FindLeader, Injector, Reporting};
use super::report::GroupsHit;
use super::schedule::{Fault, FaultKind, Schedule};
use crate::cluster::annotations::Kind;
use crate::cluster::group::Group;
use crate::cluster::{Cluster, GROUP_0};
use crate::fatal;
use crate::oracle::{Budgets, Oracle};

/// How often the nemesis checks whether a server has crashed while it is *armed*, that is, set to
/// crash at a later switch point or write.
const CHECK_INTERVAL: Duration = Duration::from_micros(500);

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
            let size = group.n();
            let needed = schedule.servers;
            if size < needed {
                fatal!("group {gid} has {size} servers, but the schedule is for {needed}");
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

        // On real threads, a busy machine can cause delays, so no oracle runs there.
        let budgets = if labrt::is_simulated() { budgets } else { None };

        // Reports name the group of a fault only if there is more than one.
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
            let reporting = Reporting { shown_gid, covers_cluster: injectors.is_empty() };
            let situation = oracle.as_ref().map(Oracle::situation);
            injectors.push(Injector::new(cluster, group, schedule, leader, reporting, situation));
            oracles.extend(oracle);
        }

        let schedule = schedule.clone();
        let begun = labrt::now();
        runner::current().begins_schedule();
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
    if !promised || schedule.changes_members() {
        return None;
    }
    Some(Budgets::of(schedule))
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
        crate::verdicts::simulator_can(what); // it cannot, so this reports the test as skipped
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
        for injector in injectors_hit(&schedule.faults[number], &mut injectors) {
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
        injector.remove_base_latency();
    }
    let timeline = injectors[0].cluster().annotations();
    timeline.point_of(Kind::Info, NEMESIS_ROW, "all faults have ended", "");
    events::emit(|| events::Fault::AllEnded);
}

/// The injectors of the groups that `fault` affects, which are either all of them or one.
fn injectors_hit<'a>(fault: &Fault, injectors: &'a mut [Injector]) -> &'a mut [Injector] {
    if fault.kind.is_cluster_wide() {
        return injectors;
    }
    let position = fault.position_among(injectors.len());
    &mut injectors[position..=position]
}

/// Waits until `moment`, and disconnects any servers that crash in the meantime.
fn wait_until(moment: Instant, injectors: &mut [Injector]) {
    while injectors.iter_mut().any(|injector| injector.crashes().has_armed_servers()) {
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

fn take_down_crashed_servers(injectors: &mut [Injector]) {
    for injector in injectors {
        injector.crashes().take_down_crashed_servers();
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
