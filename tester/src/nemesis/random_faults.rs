//! Draws single faults, with their targets and parameters, for the generator of schedules.
//!
//! A fault is chosen in two steps. Each seed has a *mix*, a weighted list of [`Family`]s, from
//! which the generator picks one. [`Rng::fault`] then draws a fault of that family.
//!
//! The odds and ranges are heuristics, on which no check depends. `chance(p)` is true in `p`
//! percent of the calls, and `mostly_small(max)` is a number from 1 to `max`. `servers` is the size
//! of the group.
//!
//! Tests name the seeds that once found a bug, so the draws and their order must not change.

use super::limits::Limits;
use super::rng::Rng;
use super::schedule::{Fault, FaultKind, Messages, Target};

/// Related faults that a mix includes or leaves out together. A variant without a comment stands
/// for the [`FaultKind`] of the same name.
#[derive(Clone, Copy, PartialEq, Debug)]
#[cfg_attr(test, derive(serde::Deserialize))] // lets a test enumerate the variants
pub(super) enum Family {
    Crash,
    CrashAtSwitch,
    CrashInWrite,
    SlowDisk,
    /// A disk that hangs or fails.
    BrokenDisk,
    Pause,
    Clock,
    ClockJump,
    Isolate,
    /// Messages are lost in one direction only.
    OneWay,
    Partition,
    /// A random set of links is cut.
    Partial,
    /// A star, a chain, or one missing link.
    Topology,
    Flap,
    SlowLink,
    SlowServer,
    Links,
    Clients,
    /// One of the course's modes of the whole network, such as the unreliable one.
    NetworkMode,
}

/// The families from which a mix is drawn, in the order of the draws.
pub(super) const FAMILIES: &[Family] = &[
    Family::Crash,
    Family::CrashAtSwitch,
    Family::CrashInWrite,
    Family::SlowDisk,
    Family::BrokenDisk,
    Family::Pause,
    Family::Clock,
    Family::ClockJump,
    Family::Isolate,
    Family::OneWay,
    Family::Partition,
    Family::Partial,
    Family::Topology,
    Family::Flap,
    Family::SlowLink,
    Family::SlowServer,
    Family::Links,
    Family::Clients,
    Family::NetworkMode,
];

/// How often a family may occur in a mix. It is absent for half of the seeds, rare for a quarter,
/// and frequent for a quarter.
const WEIGHTS: [usize; 4] = [0, 0, 1, 4];

impl Rng {
    /// A list of families in which each is absent, rare or frequent.
    pub(super) fn mix(&mut self) -> Vec<Family> {
        let mut mix = Vec::new();
        for &family in FAMILIES {
            let weight = WEIGHTS[self.below(WEIGHTS.len() as u64) as usize];
            mix.extend(std::iter::repeat_n(family, weight));
        }
        mix
    }

    /// A fault of this family, with a random target and random parameters.
    pub(super) fn fault(&mut self, family: Family, servers: usize, limits: &Limits) -> FaultKind {
        match family {
            Family::Crash => self.crash(servers, limits),
            Family::CrashAtSwitch => {
                FaultKind::CrashAtSwitch { who: self.target(servers), nth: self.mostly_small(512) }
            }
            Family::CrashInWrite => self.crash_in_write(servers),
            Family::BrokenDisk => self.broken_disk(servers, limits),
            Family::Pause => FaultKind::Pause { who: self.target(servers) },
            Family::ClockJump => self.clock_jump(servers),
            Family::Topology => self.topology(servers),
            Family::SlowDisk => self.slow_disk(servers),
            Family::Clock => self.clock_rate(servers),
            Family::Isolate => FaultKind::Isolate { who: self.target(servers) },
            Family::OneWay => self.one_way_cut(servers),
            Family::Partition => self.partition(servers),
            Family::Partial => self.partial_partition(servers),
            Family::Flap => {
                let who = self.target(servers);
                FaultKind::Flap { who, period_ms: 5 + self.mostly_small(256) }
            }
            Family::SlowLink => self.slow_link(servers),
            Family::SlowServer => FaultKind::SlowServer {
                who: self.target(servers),
                delay_ms: self.mostly_small(256),
            },
            Family::Links => {
                let may_duplicate = true;
                FaultKind::Links { messages: self.messages(may_duplicate) }
            }
            Family::Clients => {
                FaultKind::Clients { messages: self.messages(limits.client_duplicates) }
            }
            Family::NetworkMode => self.network_mode(),
        }
    }

    /// A fault for the moment `at_ms`, at which `who` restarts.
    pub(super) fn follow_up(&mut self, at_ms: u64, who: Target, limits: &Limits) -> Fault {
        let choices = if limits.absences { 6 } else { 5 };
        let kind = match self.below(choices) {
            0 => FaultKind::Crash { who: Target::Leader },
            1 => FaultKind::Isolate { who },
            2 => FaultKind::Deaf { who },
            3 => FaultKind::CrashInWrite {
                who,
                nth: self.mostly_small(4),
                written: self.written_thousandths(),
            },
            4 => FaultKind::CrashAtSwitch { who, nth: self.mostly_small(128) },
            _ => FaultKind::Absent { who },
        };

        // Half of them outlast an election timeout.
        let lasts_ms = if self.chance(50) { self.duration_ms() } else { 600 + self.below(600) };
        Fault { at_ms, lasts_ms: limits.cap_outage(lasts_ms), kind }
    }

    // ---- the families ----

    /// A crash, which now and then hits all servers or destroys a disk.
    fn crash(&mut self, servers: usize, limits: &Limits) -> FaultKind {
        let who = self.target_or_all(servers, 8);
        if limits.empty_disks && who != Target::All && self.chance(10) {
            return FaultKind::EmptyDisk { who };
        }
        FaultKind::Crash { who }
    }

    fn crash_in_write(&mut self, servers: usize) -> FaultKind {
        let who = self.target(servers);
        let written = self.written_thousandths();
        FaultKind::CrashInWrite { who, nth: self.mostly_small(16), written }
    }

    /// A disk that hangs, or on which one of the next writes goes wrong.
    fn broken_disk(&mut self, servers: usize, limits: &Limits) -> FaultKind {
        if self.chance(50) {
            return FaultKind::HangingDisk { who: self.target(servers) };
        }

        let who = self.target(servers);
        let written = self.written_thousandths();
        let nth = self.mostly_small(16);
        if limits.failing_writes {
            FaultKind::FailingDisk { who, nth, written }
        } else {
            FaultKind::CrashInWrite { who, nth, written }
        }
    }

    fn slow_disk(&mut self, servers: usize) -> FaultKind {
        let who = self.target_or_all(servers, 20);
        // Each write takes a random 5 ms to 5 s, or a constant time of up to 41 ms.
        let (write_us, up_to_us) =
            if self.chance(25) { (5_000, 5_000_000) } else { (20 * self.mostly_small(2048), 0) };
        FaultKind::SlowDisk { who, write_us, up_to_us }
    }

    /// A clock that runs up to five times too slow or too fast.
    fn clock_rate(&mut self, servers: usize) -> FaultKind {
        let percent = *self.one_of(&[20, 50, 80, 95, 105, 120, 200, 500]).unwrap_or(&50);
        FaultKind::Clock { who: self.target(servers), percent }
    }

    fn clock_jump(&mut self, servers: usize) -> FaultKind {
        let who = self.target_or_all(servers, 20);
        // Up to 99 days, which overflows a 32-bit count of milliseconds.
        FaultKind::ClockJump { who, forward_ms: self.mostly_small(1 << 33) }
    }

    fn topology(&mut self, servers: usize) -> FaultKind {
        match self.below(3) {
            0 => FaultKind::Star { center: self.server(servers) },
            1 => FaultKind::Chain,
            _ => {
                let (from, to) = self.pair(servers);
                FaultKind::MissingLink { from, to }
            }
        }
    }

    fn one_way_cut(&mut self, servers: usize) -> FaultKind {
        match self.below(3) {
            0 => FaultKind::Mute { who: self.target(servers) },
            1 => FaultKind::Deaf { who: self.target(servers) },
            _ => FaultKind::Cut { pairs: vec![self.pair(servers)] },
        }
    }

    /// Puts each server on a random side.
    fn partition(&mut self, servers: usize) -> FaultKind {
        let one = (0..servers).filter(|_| self.chance(50)).collect();
        FaultKind::Partition { one }
    }

    /// Cuts up to twice as many one-way links as there are servers.
    fn partial_partition(&mut self, servers: usize) -> FaultKind {
        let count = 1 + self.below(servers as u64 * 2);
        FaultKind::Cut { pairs: (0..count).map(|_| self.pair(servers)).collect() }
    }

    fn slow_link(&mut self, servers: usize) -> FaultKind {
        let (from, to) = self.pair(servers);
        FaultKind::SlowLink { from, to, latency_ms: self.mostly_small(512) }
    }

    fn network_mode(&mut self) -> FaultKind {
        match self.below(3) {
            0 => FaultKind::Unreliable,
            1 => FaultKind::Reordering,
            _ => FaultKind::LongDelays,
        }
    }

    // ---- targets and parameters ----

    /// One server. Nearly half of the time it is the leader, whose faults matter most.
    pub(super) fn target(&mut self, servers: usize) -> Target {
        if self.chance(45) { Target::Leader } else { Target::Server(self.server(servers)) }
    }

    /// All servers in `percent_all` percent of the calls, and otherwise one.
    fn target_or_all(&mut self, servers: usize, percent_all: u64) -> Target {
        if self.chance(percent_all) { Target::All } else { self.target(servers) }
    }

    pub(super) fn server(&mut self, servers: usize) -> usize {
        self.below(servers as u64) as usize
    }

    /// Two different servers, if there are two.
    fn pair(&mut self, servers: usize) -> (usize, usize) {
        let from = self.server(servers);
        let step = 1 + self.server(servers.saturating_sub(1).max(1));
        (from, (from + step) % servers)
    }

    /// The duration of a fault in ms, 2 ms to 4 s: each order of magnitude is equally likely.
    pub(super) fn duration_ms(&mut self) -> u64 {
        // Choose a power of two from 4 to 4096, and then a time in its upper half.
        let max = 4 << self.below(11);
        max - self.below(max / 2)
    }

    /// How much of a write reaches the disk, in thousandths: nothing, everything, or a part.
    pub(super) fn written_thousandths(&mut self) -> u16 {
        match self.below(4) {
            0 => 0,
            1 => 1000,
            _ => 1 + self.below(999) as u16,
        }
    }

    /// Faults of messages, each of which is absent about half of the time.
    fn messages(&mut self, may_duplicate: bool) -> Messages {
        let mut percent = |max: u64| if self.chance(50) { self.below(max) as u8 } else { 0 };
        let loss = percent(40);
        let duplicate = if may_duplicate { percent(60) } else { 0 };
        let corrupt = percent(30);
        let held_up = percent(60);
        let timeout_ms = (held_up > 0 && self.chance(70)).then(|| 20 + self.below(500));
        let latency_ms = if self.chance(40) { self.mostly_small(128) } else { 0 };
        Messages { loss, duplicate, corrupt, held_up, latency_ms, patience_ms: timeout_ms }
    }
}
