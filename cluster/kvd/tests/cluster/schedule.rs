//! The schedules of the simulation, executed on real processes.
//!
//! Signals kill and pause servers, proxies hold back messages, and [a test
//! server](crate::disturbed) injects disk faults. Faults that cannot be injected into real
//! processes are skipped.

use std::collections::BTreeSet;
use std::time::Duration;

use rig::Conditions;
use tester::nemesis::{Fault, FaultKind, Messages, Schedule, Target};

use crate::disturbed::Disturbance;
use crate::processes::Cluster;

/// The kinds of faults from which a seed chooses. Each run has two of them.
pub const KINDS: [&str; 16] = [
    "crash",
    "slow-disk",
    "pause",
    "isolate",
    "failing-disk",
    "mute",
    "majority",
    "deaf",
    "hanging-disk",
    "slow-server",
    "partition",
    "flap",
    "missing-link",
    "links",
    "slow-link",
    "empty-disk",
];

/// The schedule of this seed. Successive seeds use different kinds of faults, so that each kind
/// occurs soon. Every fifth run has five servers.
pub fn generate(seed: u64, kinds: &[&str]) -> Schedule {
    let servers = if seed.is_multiple_of(5) { 5 } else { 3 };
    let mut faults = Vec::new();
    let mut at_ms = 500;
    for number in 0..2 {
        let turn = seed * 2 + number;
        let mixed = turn.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let server = (mixed / 2 % servers as u64) as usize;
        let next = (server + 1) % servers;
        let any = Target::Server(server);
        let who = if mixed.is_multiple_of(2) { Target::Leader } else { any };
        let kind = match kinds[(turn % kinds.len() as u64) as usize] {
            "crash" => FaultKind::Crash { who },
            "slow-disk" => FaultKind::SlowDisk { who, write_us: 20_000, up_to_us: 500_000 },
            "pause" => FaultKind::Pause { who },
            "isolate" => FaultKind::Isolate { who },
            "failing-disk" => FaultKind::FailingDisk { who, nth: 1 + mixed / 8 % 50, written: 0 },
            "mute" => FaultKind::Mute { who },
            "majority" => FaultKind::Crash { who: Target::All },
            "deaf" => FaultKind::Deaf { who },
            "hanging-disk" => FaultKind::HangingDisk { who },
            "slow-server" => FaultKind::SlowServer { who, delay_ms: 40 },
            // List the minority side of the partition.
            "partition" if servers == 5 => FaultKind::Partition { one: vec![server, next] },
            "partition" => FaultKind::Partition { one: vec![server] },
            "flap" => FaultKind::Flap { who, period_ms: 250 },
            "missing-link" => FaultKind::MissingLink { from: server, to: next },
            "slow-link" => FaultKind::SlowLink { from: server, to: next, latency_ms: 40 },
            "empty-disk" => FaultKind::EmptyDisk { who },
            "links" => FaultKind::Links { messages: Messages { loss: 10, ..Messages::default() } },
            other => panic!("{other:?} is not one of {KINDS:?}"),
        };
        let lasts_ms = 700 + mixed / 8 % 1500;
        faults.push(Fault { at_ms, lasts_ms, kind });
        at_ms += lasts_ms + 500;
    }
    Schedule {
        // The test that executes the schedule in the simulation.
        package: "kvd".to_owned(),
        test: "the_store_is_linearizable_under_faults".to_owned(),
        seed,
        servers,
        clients: 4,
        operations: 60,
        duration_ms: at_ms,
        faults,
        ..Schedule::default()
    }
}

/// The name of a kind in a schedule file.
pub fn name(kind: &FaultKind) -> String {
    let value = serde_json::to_value(kind).unwrap();
    value["kind"].as_str().unwrap().to_owned()
}

/// Whether the servers must run the disturbed program.
pub fn needs_disks(schedule: &Schedule) -> bool {
    schedule.faults.iter().any(|fault| name(&fault.kind).ends_with("-disk"))
}

/// A fault in progress, and the affected servers.
struct Active {
    number: usize,
    kind: FaultKind,
    who: Vec<usize>,
}

/// Executes the schedule, and then ends all faults. Returns the kinds that occurred.
pub fn execute(schedule: &Schedule, cluster: &Cluster) -> BTreeSet<String> {
    let began = labrt::now();
    let mut moments = Vec::new();
    for (number, fault) in schedule.faults.iter().enumerate() {
        let (begin, end) = (fault.at_ms, fault.at_ms.saturating_add(fault.lasts_ms));
        let period = match fault.kind {
            FaultKind::Flap { period_ms, .. } => period_ms.max(50),
            // On TCP, lost messages mean a lost connection.
            FaultKind::Links { .. } => 300,
            _ => u64::MAX,
        };
        let mut at = begin;
        while at < end.min(schedule.duration_ms) {
            let until = at.saturating_add(period).min(end).min(schedule.duration_ms);
            moments.extend([(at, true, number), (until, false, number)]);
            at = until.saturating_add(period);
        }
    }
    // If two events have the same time, the end of a fault comes before the start of one.
    moments.sort_unstable();
    let mut active: Vec<Active> = Vec::new();
    let mut occurred = BTreeSet::new();
    for (at, begins, number) in moments {
        labrt::sleep(Duration::from_millis(at).saturating_sub(began.elapsed()));
        if begins {
            let kind = schedule.faults[number].kind.clone();
            let who = match kind.target() {
                None => Vec::new(),
                Some(Target::All) => (0..cluster.len()).collect(),
                Some(Target::Server(server)) => vec![server],
                Some(Target::Leader) => leader_soon(cluster).into_iter().collect(),
            };
            if begin(&kind, &who, cluster) && (kind.target().is_none() || !who.is_empty()) {
                occurred.insert(name(&kind));
            }
            active.push(Active { number, kind, who });
        } else if let Some(place) = active.iter().position(|fault| fault.number == number) {
            let ended = active.remove(place);
            end(&ended, &active, cluster);
        }
        set_links(&active, cluster);
    }
    let left = Duration::from_millis(schedule.duration_ms);
    labrt::sleep(left.saturating_sub(began.elapsed()));
    occurred
}

/// The leader. Waits for an election if there is none. `None` if there is no leader for 3 s.
fn leader_soon(cluster: &Cluster) -> Option<usize> {
    let began = labrt::now();
    loop {
        let leader = cluster.leader();
        if leader.is_some() || began.elapsed() > Duration::from_secs(3) {
            return leader;
        }
        labrt::sleep(Duration::from_millis(20));
    }
}

/// Injects a fault into the servers `who`. Returns `false` if that is impossible with real
/// processes.
fn begin(kind: &FaultKind, who: &[usize], cluster: &Cluster) -> bool {
    for &server in who {
        match *kind {
            FaultKind::Crash { .. }
            | FaultKind::CrashAtSwitch { .. }
            | FaultKind::CrashInWrite { .. } => cluster.kill(server),
            FaultKind::EmptyDisk { .. } => {
                cluster.kill(server);
                std::fs::remove_dir_all(cluster.data_dir(server))
                    .expect("the directory is not in use");
            }
            FaultKind::Pause { .. } => cluster.signal(server, "STOP"),
            FaultKind::SlowDisk { write_us, up_to_us, .. } => {
                cluster.disturb(server, Disturbance::Slow(write_us, up_to_us));
            }
            FaultKind::HangingDisk { .. } => cluster.disturb(server, Disturbance::Hanging(true)),
            FaultKind::FailingDisk { nth, .. } => {
                cluster.disturb(server, Disturbance::Failing(nth));
            }
            _ => {}
        }
    }
    if let FaultKind::Links { .. } = kind {
        for from in 0..cluster.len() {
            (0..cluster.len())
                .filter(|to| *to != from)
                .for_each(|to| cluster.link(from, to).reset());
        }
    }
    let is_known = !matches!(
        kind,
        FaultKind::Clock { .. }
            | FaultKind::ClockJump { .. }
            | FaultKind::Clients { .. }
            | FaultKind::Unreliable
            | FaultKind::Reordering
            | FaultKind::LongDelays
    );
    if !is_known {
        println!("skipped, because it cannot be injected into real processes: {}", name(kind));
    }
    is_known
}

fn end(fault: &Active, others: &[Active], cluster: &Cluster) {
    let is_down = |server| {
        others.iter().any(|other| {
            let kind = name(&other.kind);
            (kind.starts_with("crash") || kind == "empty-disk") && other.who.contains(&server)
        })
    };
    for &server in &fault.who {
        match fault.kind {
            FaultKind::Pause { .. } => cluster.signal(server, "CONT"),
            FaultKind::SlowDisk { .. } => cluster.disturb(server, Disturbance::Slow(0, 0)),
            FaultKind::HangingDisk { .. } => cluster.disturb(server, Disturbance::Hanging(false)),
            FaultKind::FailingDisk { .. } => {
                // The server has stopped by itself, or has not reached the write that was to fail.
                cluster.kill(server);
                if !is_down(server) {
                    cluster.start_server(server);
                }
            }
            FaultKind::Crash { .. }
            | FaultKind::CrashAtSwitch { .. }
            | FaultKind::CrashInWrite { .. }
            | FaultKind::EmptyDisk { .. }
                if !is_down(server) =>
            {
                cluster.start_server(server);
            }
            _ => {}
        }
    }
}

/// Cuts a server off in both directions, or heals all links.
pub fn isolate(cluster: &Cluster, server: Option<usize>) {
    let fault = |server| {
        let kind = FaultKind::Isolate { who: Target::Server(server) };
        Active { number: 0, kind, who: vec![server] }
    };
    set_links(&server.into_iter().map(fault).collect::<Vec<_>>(), cluster);
}

/// Sets each link to the combined effect of all faults in progress.
fn set_links(active: &[Active], cluster: &Cluster) {
    let all = 0..cluster.len();
    for from in all.clone() {
        for to in all.clone().filter(|to| *to != from) {
            let cut = |from, to| active.iter().any(|fault| cuts(fault, from, to));
            cluster.link(from, to).set(Conditions {
                cut_from_caller: cut(from, to),
                cut_to_caller: cut(to, from),
                delay: active.iter().map(|fault| delay(fault, from, to)).sum(),
                per_kib: active.iter().map(|fault| per_kib(fault, from, to)).sum(),
                ..Conditions::default()
            });
        }
    }
}

/// Whether messages from one server to another do not arrive.
fn cuts(fault: &Active, from: usize, to: usize) -> bool {
    let has = |server| fault.who.contains(&server);
    match &fault.kind {
        FaultKind::Isolate { .. } | FaultKind::Flap { .. } => has(from) || has(to),
        FaultKind::Mute { .. } => has(from),
        FaultKind::Deaf { .. } => has(to),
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

fn delay(fault: &Active, from: usize, to: usize) -> Duration {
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
fn per_kib(fault: &Active, from: usize, to: usize) -> Duration {
    match fault.kind {
        FaultKind::SlowLink { from: one, to: other, latency_ms }
            if (from, to) == (one, other) || (to, from) == (one, other) =>
        {
            Duration::from_millis(latency_ms)
        }
        _ => Duration::ZERO,
    }
}
