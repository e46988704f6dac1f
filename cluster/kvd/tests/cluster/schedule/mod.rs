//! The schedules of the simulation, executed on real processes.
//!
//! Signals kill and pause servers, proxies hold back messages, and [a test
//! server](crate::disturbed) injects disk faults. Faults that cannot be injected into real
//! processes are skipped. Servers are numbered from 0, and a fault's `who` are those that it hits.

mod generation;

use std::collections::BTreeSet;
use std::time::Duration;

use rig::Conditions;
use tester::nemesis::{FaultKind, Schedule, Target};

pub use self::generation::{KINDS, generate, runs_to_cover};
use crate::disturbed::Disturbance;
use crate::processes::Cluster;

/// On TCP, lost messages mean a lost connection. So a lossy link is imitated by a fault that resets
/// the connections, and is switched on and off with this period.
const RESET_PERIOD_MS: u64 = 300;

/// A schedule from the simulation may switch a link faster than this, and is then slowed down.
const MIN_FLAP_PERIOD_MS: u64 = 50;

/// A fault that targets the leader hits no server if there is no leader for this long.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// The name of a kind in a schedule file.
pub fn name(kind: &FaultKind) -> String {
    let value = serde_json::to_value(kind).unwrap();
    value["kind"].as_str().unwrap().to_owned()
}

/// Whether the servers must run the disturbed program.
pub fn needs_disks(schedule: &Schedule) -> bool {
    schedule.faults.iter().any(|fault| name(&fault.kind).ends_with("-disk"))
}

// ---- Executing a schedule ----

/// A fault in progress, and the affected servers.
struct ActiveFault {
    /// The fault's position in the schedule.
    number: usize,
    kind: FaultKind,
    who: Vec<usize>,
}

/// The start or the end of a fault. The order of the fields sorts an end before a start that has
/// the same time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Moment {
    at_ms: u64,
    begins: bool,
    /// The fault's position in the schedule.
    number: usize,
}

/// When the faults start and end, in order. A periodic fault does so several times.
fn moments(schedule: &Schedule) -> Vec<Moment> {
    let mut moments = Vec::new();
    for (number, fault) in schedule.faults.iter().enumerate() {
        let begin = fault.at_ms;
        let end = fault.at_ms.saturating_add(fault.lasts_ms).min(schedule.duration_ms);
        let period = match fault.kind {
            FaultKind::Flap { period_ms, .. } => period_ms.max(MIN_FLAP_PERIOD_MS),
            FaultKind::Links { .. } => RESET_PERIOD_MS,
            _ => fault.lasts_ms,
        };

        // The fault is on for one period, and off for the next.
        let mut at_ms = begin;
        while at_ms < end {
            let until = at_ms.saturating_add(period).min(end);
            moments.push(Moment { at_ms, begins: true, number });
            moments.push(Moment { at_ms: until, begins: false, number });
            at_ms = until.saturating_add(period);
        }
    }
    moments.sort_unstable();
    moments
}

/// Executes the schedule, and then ends all faults. Returns the kinds that occurred.
pub fn execute(schedule: &Schedule, cluster: &Cluster) -> BTreeSet<String> {
    let began = labrt::now();
    let mut active: Vec<ActiveFault> = Vec::new();
    let mut occurred = BTreeSet::new();
    for Moment { at_ms, begins, number } in moments(schedule) {
        labrt::sleep(Duration::from_millis(at_ms).saturating_sub(began.elapsed()));
        if begins {
            let kind = schedule.faults[number].kind.clone();
            let who = targeted_servers(&kind, cluster);
            begin_fault(&kind, &who, cluster);
            let has_missed_target = kind.target().is_some() && who.is_empty();
            if !needs_simulator(&kind) && !has_missed_target {
                occurred.insert(name(&kind));
            }
            active.push(ActiveFault { number, kind, who });
        } else if let Some(place) = active.iter().position(|fault| fault.number == number) {
            let ended = active.remove(place);
            end_fault(&ended, &active, cluster);
        }
        set_links(&active, cluster);
    }

    let duration = Duration::from_millis(schedule.duration_ms);
    labrt::sleep(duration.saturating_sub(began.elapsed()));
    occurred
}

/// The servers that a fault hits if it begins now. A fault of particular links has none.
fn targeted_servers(kind: &FaultKind, cluster: &Cluster) -> Vec<usize> {
    match kind.target() {
        None => Vec::new(),
        Some(Target::All) => (0..cluster.len()).collect(),
        Some(Target::Server(server)) => vec![server],
        Some(Target::Leader) => wait_briefly_for_leader(cluster).into_iter().collect(),
    }
}

/// Returns the leader, or `None` if there is none within [`LEADER_TIMEOUT`].
fn wait_briefly_for_leader(cluster: &Cluster) -> Option<usize> {
    let began = labrt::now();
    loop {
        let leader = cluster.leader();
        if leader.is_some() || began.elapsed() > LEADER_TIMEOUT {
            return leader;
        }
        labrt::sleep(Duration::from_millis(20));
    }
}

/// Whether a fault cannot be injected into real processes.
fn needs_simulator(kind: &FaultKind) -> bool {
    matches!(
        kind,
        FaultKind::Clock { .. }
            | FaultKind::ClockJump { .. }
            | FaultKind::Clients { .. }
            | FaultKind::Unreliable
            | FaultKind::Reordering
            | FaultKind::LongDelays
    )
}

/// Whether a fault's servers are dead for as long as it lasts.
fn keeps_server_down(kind: &FaultKind) -> bool {
    matches!(
        kind,
        FaultKind::Crash { .. }
            | FaultKind::CrashAtSwitch { .. }
            | FaultKind::CrashInWrite { .. }
            | FaultKind::EmptyDisk { .. }
    )
}

/// Does what happens once, at the start of a fault. [`set_links`] applies lasting effects on links.
fn begin_fault(kind: &FaultKind, who: &[usize], cluster: &Cluster) {
    if needs_simulator(kind) {
        println!("skipped, because it cannot be injected into real processes: {}", name(kind));
    } else if let FaultKind::Links { .. } = kind {
        for (from, to) in all_links(cluster.len()) {
            cluster.link(from, to).reset();
        }
    } else {
        for &server in who {
            inject_into_server(kind, server, cluster);
        }
    }
}

fn inject_into_server(kind: &FaultKind, server: usize, cluster: &Cluster) {
    if keeps_server_down(kind) {
        cluster.kill(server);
    }
    match *kind {
        FaultKind::EmptyDisk { .. } => {
            std::fs::remove_dir_all(cluster.data_dir(server)).expect("the directory is not in use");
        }
        FaultKind::Pause { .. } => cluster.signal(server, "STOP"),
        FaultKind::SlowDisk { write_us, up_to_us, .. } => {
            let slow = Disturbance::Slow { min_micros: write_us, max_micros: up_to_us };
            cluster.disturb(server, slow);
        }
        FaultKind::HangingDisk { .. } => cluster.disturb(server, Disturbance::Hanging(true)),
        FaultKind::FailingDisk { nth, .. } => cluster.disturb(server, Disturbance::Failing(nth)),
        _ => {}
    }
}

/// Ends a fault, while the `others` remain in progress.
fn end_fault(fault: &ActiveFault, others: &[ActiveFault], cluster: &Cluster) {
    for &server in &fault.who {
        match &fault.kind {
            FaultKind::Pause { .. } => cluster.signal(server, "CONT"),
            FaultKind::SlowDisk { .. } => {
                cluster.disturb(server, Disturbance::Slow { min_micros: 0, max_micros: 0 });
            }
            FaultKind::HangingDisk { .. } => cluster.disturb(server, Disturbance::Hanging(false)),
            FaultKind::FailingDisk { .. } => {
                // The server has stopped by itself, or has not reached the write that was to fail.
                cluster.kill(server);
                restart_unless_kept_down(server, others, cluster);
            }
            kind if keeps_server_down(kind) => restart_unless_kept_down(server, others, cluster),
            _ => {}
        }
    }
}

fn restart_unless_kept_down(server: usize, active: &[ActiveFault], cluster: &Cluster) {
    if !active.iter().any(|fault| keeps_server_down(&fault.kind) && fault.who.contains(&server)) {
        cluster.start_server(server);
    }
}

// ---- The effects of faults on links ----

/// Cuts a server off in both directions, for a test without a schedule. All other links work.
pub fn isolate(cluster: &Cluster, server: usize) {
    let kind = FaultKind::Isolate { who: Target::Server(server) };
    set_links(&[ActiveFault { number: 0, kind, who: vec![server] }], cluster);
}

pub fn heal_links(cluster: &Cluster) {
    set_links(&[], cluster);
}

/// Sets each link to the combined effect of all faults in progress.
fn set_links(active: &[ActiveFault], cluster: &Cluster) {
    let is_cut = |from, to| active.iter().any(|fault| cuts(fault, from, to));
    for (from, to) in all_links(cluster.len()) {
        cluster.link(from, to).set(Conditions {
            cut_from_caller: is_cut(from, to),
            cut_to_caller: is_cut(to, from),
            delay: active.iter().map(|fault| delay(fault, from, to)).sum(),
            per_kib: active.iter().map(|fault| time_per_kib(fault, from, to)).sum(),
            ..Conditions::default()
        });
    }
}

/// Every pair of a caller and another server that it calls.
fn all_links(servers: usize) -> impl Iterator<Item = (usize, usize)> {
    let pairs = (0..servers).flat_map(move |from| (0..servers).map(move |to| (from, to)));
    pairs.filter(|(from, to)| from != to)
}

/// Whether messages from one server to another do not arrive.
fn cuts(fault: &ActiveFault, from: usize, to: usize) -> bool {
    let affects = |server| fault.who.contains(&server);
    match &fault.kind {
        FaultKind::Isolate { .. } | FaultKind::Flap { .. } => affects(from) || affects(to),
        FaultKind::Mute { .. } => affects(from),
        FaultKind::Deaf { .. } => affects(to),
        FaultKind::Partition { one } => one.contains(&from) != one.contains(&to),
        FaultKind::Cut { pairs } => pairs.contains(&(from, to)),
        FaultKind::Star { center } => from != *center && to != *center,
        FaultKind::Chain => from.abs_diff(to) > 1,
        FaultKind::MissingLink { from: one, to: other } => {
            (from, to) == (*one, *other) || (to, from) == (*one, *other)
        }
        _ => false,
    }
}

/// The delay that a fault adds to the link between two servers.
fn delay(fault: &ActiveFault, from: usize, to: usize) -> Duration {
    match fault.kind {
        FaultKind::SlowServer { delay_ms, .. }
            if fault.who.contains(&from) || fault.who.contains(&to) =>
        {
            Duration::from_millis(delay_ms)
        }
        _ => Duration::ZERO,
    }
}

/// A slow link has a low bandwidth here: a KiB takes as long as a message does in the simulation.
fn time_per_kib(fault: &ActiveFault, from: usize, to: usize) -> Duration {
    match fault.kind {
        FaultKind::SlowLink { from: one, to: other, latency_ms }
            if (from, to) == (one, other) || (to, from) == (one, other) =>
        {
            Duration::from_millis(latency_ms)
        }
        _ => Duration::ZERO,
    }
}
