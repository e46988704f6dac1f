//! Faults that last for a whole run, as outages in a real cluster often do.
//!
//! A random schedule mostly tests whether a cluster recovers once its faults have ended. These
//! schedules test whether it keeps serving, without wasting resources, while one fault persists.

use std::fmt;

use super::rng::Rng;
use super::schedule::{Fault, FaultKind, Messages, Schedule, Target};

/// Defines [`Lasting`] and the list of its variants, with a description of each.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident: $words:literal,)*) => {
        /// One way in which a cluster is degraded from the beginning to the end of a run. A
        /// majority stays healthy and connected under each, so the cluster must serve.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum Lasting {
            $($(#[$doc])* $kind,)*
        }

        impl Lasting {
            pub const ALL: [Lasting; [$($words),*].len()] = [$(Lasting::$kind),*];
        }

        /// A short description of the fault.
        impl fmt::Display for Lasting {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $(Lasting::$kind => $words,)*
                })
            }
        }
    };
}

kinds! {
    /// A server never starts.
    DeadServer: "a dead server",
    /// A server can send messages but not receive them.
    DeafServer: "a deaf server",
    /// The first leader can send messages but not receive them.
    DeafLeader: "a deaf leader",
    /// The first leader can receive messages but not send them.
    MuteLeader: "a mute leader",
    /// One server reaches all others. The others reach only this server.
    Star: "a star",
    /// Each server reaches only its neighbours.
    Chain: "a chain",
    /// Two servers cannot reach each other.
    MissingLink: "a missing link",
    /// A server is repeatedly cut off and connected again.
    FlappingServer: "a flapping server",
    /// Each write of one server takes 5 ms to 5 s.
    SlowDisk: "a slow disk",
    /// The disk of the first leader hangs.
    HangingDisk: "a hanging disk",
    /// The disk of a server fails.
    FailedDisk: "a failed disk",
    /// The servers, including the leader, take turns to crash and lose their disks.
    EmptiedDisks: "emptied disks",
    /// A server repeatedly loses power during a write.
    PowerCuts: "power cuts",
    /// The first leader is paused.
    FrozenLeader: "a frozen leader",
    /// The clock of one server runs five times as fast as the others'.
    FastClock: "a fast clock",
    /// The servers have been up for 100 days; then the leader crashes.
    HundredDays: "100 days of uptime",
    /// Every message takes 500 ms.
    DistantServers: "distant servers",
    /// One message in twenty is corrupted.
    CorruptedMessages: "corrupted messages",
    /// A server is cut off most of the time and needs large snapshots when it returns.
    LargeSnapshots: "large snapshots",
    /// 150 clients, and a server that is slow to answer.
    Crowd: "a crowd of clients",
}

/// The length of every schedule here.
const DURATION_MS: u64 = 20_000;
/// The time in ms until the first leader is elected and serves.
const SETTLED_MS: u64 = 1500;
const DAY_MS: u64 = 24 * 3600 * 1000;

impl Lasting {
    /// The schedule for this seed. The seed also chooses the number of servers, from `servers`, and
    /// the server with the fault.
    pub fn schedule(self, seed: u64, servers: &[usize]) -> Schedule {
        let mut rng = Rng::new(seed);
        let servers = *rng.one_of(servers).unwrap_or(&3);
        let server = rng.server(servers);
        let who = Target::Server(server);
        let leader = Target::Leader;
        let neighbour = (server + 1) % servers;

        let mut schedule = Schedule {
            seed,
            servers,
            clients: 3,
            operations: 60,
            duration_ms: DURATION_MS,
            ..Schedule::default()
        };
        match self {
            Lasting::DeadServer => schedule.add_until_end(0, FaultKind::Crash { who }),
            Lasting::DeafServer => schedule.add_until_end(0, FaultKind::Deaf { who }),
            Lasting::DeafLeader => {
                schedule.add_until_end(SETTLED_MS, FaultKind::Deaf { who: leader })
            }
            Lasting::MuteLeader => {
                schedule.add_until_end(SETTLED_MS, FaultKind::Mute { who: leader })
            }
            Lasting::Star => schedule.add_until_end(0, FaultKind::Star { center: server }),
            Lasting::Chain => schedule.add_until_end(0, FaultKind::Chain),
            Lasting::MissingLink => {
                schedule.add_until_end(0, FaultKind::MissingLink { from: server, to: neighbour });
            }
            Lasting::FlappingServer => {
                schedule.add_until_end(0, FaultKind::Flap { who, period_ms: 50 + rng.below(1500) });
            }
            Lasting::SlowDisk => {
                schedule.add_until_end(
                    0,
                    FaultKind::SlowDisk { who, write_us: 5_000, up_to_us: 5_000_000 },
                );
            }
            Lasting::HangingDisk => {
                schedule.add_until_end(SETTLED_MS, FaultKind::HangingDisk { who: leader })
            }
            Lasting::FailedDisk => {
                let nth = 1 + rng.below(40);
                let written = rng.written();
                schedule.add_until_end(0, FaultKind::FailingDisk { who, nth, written });
            }
            Lasting::EmptiedDisks => {
                schedule.faults = disk_losses([who, leader, Target::Server(neighbour)], &mut rng);
            }
            Lasting::PowerCuts => {
                schedule.operations = 200;
                schedule.faults = power_cuts(who, &mut rng);
            }
            Lasting::FrozenLeader => {
                schedule.add_until_end(SETTLED_MS, FaultKind::Pause { who: leader })
            }
            Lasting::FastClock => schedule.add_until_end(0, FaultKind::Clock { who, percent: 500 }),
            Lasting::HundredDays => {
                let forward_ms = 100 * DAY_MS;
                schedule.add_until_end(
                    SETTLED_MS,
                    FaultKind::ClockJump { who: Target::All, forward_ms },
                );
                schedule.add_until_end(3 * SETTLED_MS, FaultKind::Crash { who: leader });
            }
            Lasting::DistantServers => {
                schedule.latency_ms = 500;
                schedule.operations = 10;
            }
            Lasting::CorruptedMessages => {
                let messages = Messages { corrupt: 5, ..Messages::default() };
                schedule.add_until_end(0, FaultKind::Links { messages });
                schedule.add_until_end(0, FaultKind::Clients { messages });
            }
            Lasting::LargeSnapshots => {
                schedule.operations = 20;
                schedule.value_bytes = 20_000;
                schedule.add_until_end(0, FaultKind::Flap { who, period_ms: 3000 });
            }
            Lasting::Crowd => {
                schedule.clients = 150;
                schedule.operations = 8;
                schedule.add_until_end(0, FaultKind::SlowServer { who, delay_ms: 200 });
            }
        }
        schedule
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
        let kind = FaultKind::CrashInWrite { who, nth: 1 + rng.below(16), written: rng.written() };
        faults.push(Fault { at_ms, lasts_ms: PERIOD_MS - 50, kind });
    }
    faults
}
