//! Faults that last for a whole run, as outages in a real cluster often do.
//!
//! A random schedule mostly tests whether a cluster recovers once its faults have ended. These
//! schedules test whether it keeps serving, without wasting resources, while one fault persists.

use std::fmt;

use super::rng::Rng;
use super::schedule::{Fault, FaultKind, Messages, Schedule, Target};

/// One way in which a cluster is degraded from the beginning to the end of a run. A majority stays
/// healthy and connected under each, so the cluster must serve.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(serde::Deserialize))] // lets a test enumerate the variants
#[non_exhaustive]
pub enum Lasting {
    /// A server never starts.
    DeadServer,
    /// A server can send messages but not receive them.
    DeafServer,
    /// The first leader can send messages but not receive them.
    DeafLeader,
    /// The first leader can receive messages but not send them.
    MuteLeader,
    /// One server reaches all others. The others reach only this server.
    Star,
    /// Each server reaches only its neighbours.
    Chain,
    /// Two servers cannot reach each other.
    MissingLink,
    /// A server is repeatedly cut off and connected again.
    FlappingServer,
    /// Each write of one server takes 5 ms to 5 s.
    SlowDisk,
    /// The disk of the first leader hangs.
    HangingDisk,
    /// The disk of a server fails.
    FailedDisk,
    /// The servers, including the leader, take turns to crash and lose their disks.
    EmptiedDisks,
    /// A server repeatedly loses power during a write.
    PowerCuts,
    /// The first leader is paused.
    FrozenLeader,
    /// The clock of one server runs five times as fast as the others'.
    FastClock,
    /// The servers have been up for 100 days; then the leader crashes.
    HundredDays,
    /// Every message takes 500 ms.
    DistantServers,
    /// One message in twenty is corrupted.
    CorruptedMessages,
    /// A server is cut off most of the time and needs large snapshots when it returns.
    LargeSnapshots,
    /// 150 clients, and a server that is slow to answer.
    Crowd,
}

/// The length of every schedule here.
const DURATION_MS: u64 = 20_000;
/// The time in ms until the first leader is elected and serves.
const SETTLED_MS: u64 = 1500;
const DAY_MS: u64 = 24 * 3600 * 1000;

impl Lasting {
    /// Every variant, in the order of their declaration.
    pub const ALL: [Lasting; 20] = [
        Lasting::DeadServer,
        Lasting::DeafServer,
        Lasting::DeafLeader,
        Lasting::MuteLeader,
        Lasting::Star,
        Lasting::Chain,
        Lasting::MissingLink,
        Lasting::FlappingServer,
        Lasting::SlowDisk,
        Lasting::HangingDisk,
        Lasting::FailedDisk,
        Lasting::EmptiedDisks,
        Lasting::PowerCuts,
        Lasting::FrozenLeader,
        Lasting::FastClock,
        Lasting::HundredDays,
        Lasting::DistantServers,
        Lasting::CorruptedMessages,
        Lasting::LargeSnapshots,
        Lasting::Crowd,
    ];

    /// The schedule for this seed. The seed also chooses the number of servers, from `servers`, and
    /// the server with the fault.
    pub fn schedule(self, seed: u64, servers: &[usize]) -> Schedule {
        let mut rng = Rng::new(seed);
        let servers = *rng.one_of(servers).unwrap_or(&3);
        let mut schedule = Schedule {
            seed,
            servers,
            clients: 3,
            operations: 60,
            duration_ms: DURATION_MS,
            ..Schedule::default()
        };
        self.add_faults(&mut schedule, &mut rng);
        schedule
    }

    /// Adds the faults of this variant, and adapts the load where they need it.
    fn add_faults(self, schedule: &mut Schedule, rng: &mut Rng) {
        let server = rng.server(schedule.servers);
        let who = Target::Server(server);
        let leader = Target::Leader;
        let neighbour = (server + 1) % schedule.servers;

        match self {
            Lasting::DeadServer => schedule.add_from_start(FaultKind::Crash { who }),
            Lasting::DeafServer => schedule.add_from_start(FaultKind::Deaf { who }),
            Lasting::DeafLeader => schedule.add_once_settled(FaultKind::Deaf { who: leader }),
            Lasting::MuteLeader => schedule.add_once_settled(FaultKind::Mute { who: leader }),
            Lasting::Star => schedule.add_from_start(FaultKind::Star { center: server }),
            Lasting::Chain => schedule.add_from_start(FaultKind::Chain),
            Lasting::MissingLink => {
                schedule.add_from_start(FaultKind::MissingLink { from: server, to: neighbour });
            }
            Lasting::FlappingServer => {
                schedule.add_from_start(FaultKind::Flap { who, period_ms: 50 + rng.below(1500) });
            }
            Lasting::SlowDisk => {
                schedule.add_from_start(FaultKind::SlowDisk {
                    who,
                    write_us: 5_000,
                    up_to_us: 5_000_000,
                });
            }
            Lasting::HangingDisk => {
                schedule.add_once_settled(FaultKind::HangingDisk { who: leader })
            }
            Lasting::FailedDisk => {
                let nth = 1 + rng.below(40);
                let written = rng.written_thousandths();
                schedule.add_from_start(FaultKind::FailingDisk { who, nth, written });
            }
            Lasting::EmptiedDisks => {
                schedule.faults = disk_losses([who, leader, Target::Server(neighbour)], rng);
            }
            Lasting::PowerCuts => {
                schedule.operations = 200;
                schedule.faults = power_cuts(who, rng);
            }
            Lasting::FrozenLeader => schedule.add_once_settled(FaultKind::Pause { who: leader }),
            Lasting::FastClock => schedule.add_from_start(FaultKind::Clock { who, percent: 500 }),
            Lasting::HundredDays => {
                let forward_ms = 100 * DAY_MS;
                schedule.add_once_settled(FaultKind::ClockJump { who: Target::All, forward_ms });
                schedule.add_until_end(3 * SETTLED_MS, FaultKind::Crash { who: leader });
            }
            Lasting::DistantServers => {
                schedule.latency_ms = 500;
                schedule.operations = 10;
            }
            Lasting::CorruptedMessages => {
                let messages = Messages { corrupt: 5, ..Messages::default() };
                schedule.add_from_start(FaultKind::Links { messages });
                schedule.add_from_start(FaultKind::Clients { messages });
            }
            Lasting::LargeSnapshots => {
                schedule.operations = 20;
                schedule.value_bytes = 20_000;
                schedule.add_from_start(FaultKind::Flap { who, period_ms: 3000 });
            }
            Lasting::Crowd => {
                schedule.clients = 150;
                schedule.operations = 8;
                schedule.add_from_start(FaultKind::SlowServer { who, delay_ms: 200 });
            }
        }
    }
}

/// A short description of the fault.
impl fmt::Display for Lasting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Lasting::DeadServer => "a dead server",
            Lasting::DeafServer => "a deaf server",
            Lasting::DeafLeader => "a deaf leader",
            Lasting::MuteLeader => "a mute leader",
            Lasting::Star => "a star",
            Lasting::Chain => "a chain",
            Lasting::MissingLink => "a missing link",
            Lasting::FlappingServer => "a flapping server",
            Lasting::SlowDisk => "a slow disk",
            Lasting::HangingDisk => "a hanging disk",
            Lasting::FailedDisk => "a failed disk",
            Lasting::EmptiedDisks => "emptied disks",
            Lasting::PowerCuts => "power cuts",
            Lasting::FrozenLeader => "a frozen leader",
            Lasting::FastClock => "a fast clock",
            Lasting::HundredDays => "100 days of uptime",
            Lasting::DistantServers => "distant servers",
            Lasting::CorruptedMessages => "corrupted messages",
            Lasting::LargeSnapshots => "large snapshots",
            Lasting::Crowd => "a crowd of clients",
        })
    }
}

impl Schedule {
    /// Adds a fault that lasts for the whole run.
    fn add_from_start(&mut self, kind: FaultKind) {
        self.add_until_end(0, kind);
    }

    /// Adds a fault that begins when there is a leader to hit, and lasts for the rest of the run.
    fn add_once_settled(&mut self, kind: FaultKind) {
        self.add_until_end(SETTLED_MS, kind);
    }
}

/// Faults in which `targets` lose their disks, one after the other.
fn disk_losses(targets: [Target; 3], rng: &mut Rng) -> Vec<Fault> {
    // The next server loses its disk after the previous one has recovered.
    const PERIOD_MS: usize = 6000;

    let mut faults = Vec::new();
    for (at_ms, who) in (SETTLED_MS..).step_by(PERIOD_MS).zip(targets) {
        let lasts_ms = 100 + rng.below(1000);
        faults.push(Fault { at_ms, lasts_ms, kind: FaultKind::EmptyDisk { who } });
    }
    faults
}

/// Faults in which `who` loses power in one of its next few writes, again and again.
fn power_cuts(who: Target, rng: &mut Rng) -> Vec<Fault> {
    // The server is up for long enough to save a few snapshots.
    const PERIOD_MS: u64 = 400;

    let mut faults = Vec::new();
    for at_ms in (SETTLED_MS..DURATION_MS - PERIOD_MS).step_by(PERIOD_MS as usize) {
        let kind = FaultKind::CrashInWrite {
            who,
            nth: 1 + rng.below(16),
            written: rng.written_thousandths(),
        };
        faults.push(Fault { at_ms, lasts_ms: PERIOD_MS - 50, kind });
    }
    faults
}
