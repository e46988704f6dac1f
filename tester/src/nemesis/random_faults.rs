//! Draws single faults, with their targets and parameters.
//!
//! The odds and ranges are heuristics, on which no check depends. `chance(p)` is true in `p`
//! percent of the calls, and `up_to_bits(b)` is a number from 1 to 2^b that is usually small.
//! `servers` is the size of the group.
//!
//! Tests name the seeds that once found a bug, so the draws and their order must not change.

use super::generate::Limits;
use super::rng::Rng;
use super::schedule::{Fault, FaultKind, Messages, Target};

/// Defines the kinds of fault from which a mix is chosen, and a list of them all.
macro_rules! kinds {
    ($($kind:ident),* $(,)?) => {
        #[derive(Clone, Copy)]
        pub(super) enum Kind { $($kind),* }

        const KINDS: &[Kind] = &[$(Kind::$kind),*];
    };
}

kinds!(
    Crash,
    CrashAtSwitch,
    CrashInWrite,
    SlowDisk,
    BrokenDisk,
    Pause,
    Clock,
    ClockJump,
    Isolate,
    OneWay,
    Partition,
    Partial,
    Topology,
    Flap,
    SlowLink,
    SlowServer,
    Links,
    Clients,
    NetworkMode,
);

/// How often a kind may occur in a seed's *mix*, the list from which its faults are chosen. A kind
/// is absent for half of the seeds, rare for a quarter, and frequent for a quarter.
const WEIGHTS: [usize; 4] = [0, 0, 1, 4];

impl Rng {
    /// A list of kinds in which each kind is absent, rare or frequent.
    pub(super) fn mix(&mut self) -> Vec<Kind> {
        let mut mix = Vec::new();
        for &kind in KINDS {
            let weight = WEIGHTS[self.below(WEIGHTS.len() as u64) as usize];
            mix.extend(std::iter::repeat_n(kind, weight));
        }
        mix
    }

    /// A fault of this kind, with a random target and random parameters.
    pub(super) fn fault(&mut self, kind: Kind, servers: usize, limits: &Limits) -> FaultKind {
        match kind {
            Kind::Crash => {
                let who = if self.chance(8) { Target::All } else { self.target(servers) };
                if limits.empty_disks && who != Target::All && self.chance(10) {
                    return FaultKind::EmptyDisk { who };
                }
                FaultKind::Crash { who }
            }
            Kind::CrashAtSwitch => {
                FaultKind::CrashAtSwitch { who: self.target(servers), nth: self.up_to_bits(9) }
            }
            Kind::CrashInWrite => {
                let who = self.target(servers);
                let written = self.written();
                FaultKind::CrashInWrite { who, nth: self.up_to_bits(4), written }
            }
            Kind::BrokenDisk if self.chance(50) => {
                FaultKind::HangingDisk { who: self.target(servers) }
            }
            Kind::BrokenDisk => {
                let who = self.target(servers);
                let written = self.written();
                let nth = self.up_to_bits(4);
                if limits.failing_writes {
                    FaultKind::FailingDisk { who, nth, written }
                } else {
                    FaultKind::CrashInWrite { who, nth, written }
                }
            }
            Kind::Pause => FaultKind::Pause { who: self.target(servers) },
            Kind::ClockJump => {
                let who = if self.chance(20) { Target::All } else { self.target(servers) };
                // Up to 99 days, which overflows a 32-bit count of milliseconds.
                FaultKind::ClockJump { who, forward_ms: self.up_to_bits(33) }
            }
            Kind::Topology => match self.below(3) {
                0 => FaultKind::Star { center: self.server(servers) },
                1 => FaultKind::Chain,
                _ => {
                    let (from, to) = self.pair(servers);
                    FaultKind::MissingLink { from, to }
                }
            },
            Kind::SlowDisk => {
                let who = if self.chance(20) { Target::All } else { self.target(servers) };
                // Each write takes a random 5 ms to 5 s, or a constant time of up to 41 ms.
                let (write_us, up_to_us) = if self.chance(25) {
                    (5_000, 5_000_000)
                } else {
                    (20 * self.up_to_bits(11), 0)
                };
                FaultKind::SlowDisk { who, write_us, up_to_us }
            }
            Kind::Clock => {
                let percent = *self.one_of(&[20, 50, 80, 95, 105, 120, 200, 500]).unwrap_or(&50);
                FaultKind::Clock { who: self.target(servers), percent }
            }
            Kind::Isolate => FaultKind::Isolate { who: self.target(servers) },
            Kind::OneWay => match self.below(3) {
                0 => FaultKind::Mute { who: self.target(servers) },
                1 => FaultKind::Deaf { who: self.target(servers) },
                _ => FaultKind::Cut { pairs: vec![self.pair(servers)] },
            },
            Kind::Partition => {
                let one = (0..servers).filter(|_| self.chance(50)).collect();
                FaultKind::Partition { one }
            }
            Kind::Partial => {
                let count = 1 + self.below(servers as u64 * 2);
                FaultKind::Cut { pairs: (0..count).map(|_| self.pair(servers)).collect() }
            }
            Kind::Flap => {
                let who = self.target(servers);
                FaultKind::Flap { who, period_ms: 5 + self.up_to_bits(8) }
            }
            Kind::SlowLink => {
                let (from, to) = self.pair(servers);
                FaultKind::SlowLink { from, to, latency_ms: self.up_to_bits(9) }
            }
            Kind::SlowServer => {
                FaultKind::SlowServer { who: self.target(servers), delay_ms: self.up_to_bits(8) }
            }
            Kind::Links => FaultKind::Links { messages: self.messages(true) },
            Kind::Clients => {
                FaultKind::Clients { messages: self.messages(limits.client_duplicates) }
            }
            Kind::NetworkMode => match self.below(3) {
                0 => FaultKind::Unreliable,
                1 => FaultKind::Reordering,
                _ => FaultKind::LongDelays,
            },
        }
    }

    /// A fault for the moment `at_ms`, at which `who` restarts.
    pub(super) fn follow_up(&mut self, at_ms: u64, who: Target, limits: &Limits) -> Fault {
        let choices = if limits.absences { 6 } else { 5 };
        let kind = match self.below(choices) {
            0 => FaultKind::Crash { who: Target::Leader },
            1 => FaultKind::Isolate { who },
            2 => FaultKind::Deaf { who },
            3 => FaultKind::CrashInWrite { who, nth: self.up_to_bits(2), written: self.written() },
            4 => FaultKind::CrashAtSwitch { who, nth: self.up_to_bits(7) },
            _ => FaultKind::Absent { who },
        };

        // Half of them outlast an election timeout.
        let lasts_ms = if self.chance(50) { self.duration_ms() } else { 600 + self.below(600) };
        Fault { at_ms, lasts_ms: limits.cap_outage(lasts_ms), kind }
    }

    // ---- targets and parameters ----

    /// One server. Nearly half of the time it is the leader, whose faults matter most.
    pub(super) fn target(&mut self, servers: usize) -> Target {
        if self.chance(45) { Target::Leader } else { Target::Server(self.server(servers)) }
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
    pub(super) fn written(&mut self) -> u16 {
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
        let latency_ms = if self.chance(40) { self.up_to_bits(7) } else { 0 };
        Messages { loss, duplicate, corrupt, held_up, latency_ms, patience_ms: timeout_ms }
    }
}
