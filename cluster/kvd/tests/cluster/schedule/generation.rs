//! Derives the faults of a run of real processes from its seed.
//!
//! Real runs are slow, so the seeds go through the kinds of faults in order instead of drawing them
//! at random. Only the targets and the durations are pseudo-random. The result is a [`Schedule`] in
//! the simulator's format, so a failure can also be searched for there.

use tester::nemesis::{Fault, FaultKind, Messages, Schedule, Target};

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

/// The time without a fault before each fault and after the last one.
const QUIET_MS: u64 = 500;

const FAULTS_PER_RUN: u64 = 2;

/// A generated fault lasts for this time, and for a random part of [`MAX_EXTRA_FAULT_MS`].
const MIN_FAULT_MS: u64 = 700;
const MAX_EXTRA_FAULT_MS: u64 = 1500;

/// The multiplier of Fibonacci hashing, which scatters consecutive numbers.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// The pseudo-random choices for one fault, which come from different bits of one hash.
#[derive(Clone, Copy)]
struct Choices {
    bits: u64,
}

impl Choices {
    /// The choices for the fault with this number, counted over the runs of all seeds.
    fn for_fault(serial: u64) -> Choices {
        // The upper half of the product is the well-mixed one.
        Choices { bits: serial.wrapping_mul(GOLDEN_RATIO) >> 32 }
    }

    fn hits_leader(self) -> bool {
        self.bits.is_multiple_of(2)
    }

    fn server(self, servers: usize) -> usize {
        ((self.bits >> 1) % servers as u64) as usize
    }

    /// A duration or a count. It skips the lowest bits, which have already chosen the target.
    fn amount_below(self, limit: u64) -> u64 {
        (self.bits >> 3) % limit
    }
}

/// The schedule of this seed. Successive seeds use different kinds of faults, so that each kind
/// occurs soon. Every fifth run has five servers.
pub fn generate(seed: u64, kinds: &[&str]) -> Schedule {
    let servers = if seed.is_multiple_of(5) { 5 } else { 3 };
    let mut faults = Vec::new();
    let mut at_ms = QUIET_MS;
    for number in 0..FAULTS_PER_RUN {
        let serial = seed * FAULTS_PER_RUN + number;
        let kind_name = kinds[(serial % kinds.len() as u64) as usize];
        let choices = Choices::for_fault(serial);
        let kind = fault_named(kind_name, choices, servers);
        let lasts_ms = MIN_FAULT_MS + choices.amount_below(MAX_EXTRA_FAULT_MS);
        faults.push(Fault { at_ms, lasts_ms, kind });
        at_ms += lasts_ms + QUIET_MS;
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

/// The number of consecutive seeds whose schedules together contain each of these kinds.
pub fn runs_to_cover(kinds: &[&str]) -> u64 {
    (kinds.len() as u64).div_ceil(FAULTS_PER_RUN)
}

/// A fault of one of the [`KINDS`], for a cluster of this many servers.
fn fault_named(name: &str, choices: Choices, servers: usize) -> FaultKind {
    let server = choices.server(servers);
    let next = (server + 1) % servers;
    let who = if choices.hits_leader() { Target::Leader } else { Target::Server(server) };
    match name {
        "crash" => FaultKind::Crash { who },
        "slow-disk" => FaultKind::SlowDisk { who, write_us: 20_000, up_to_us: 500_000 },
        "pause" => FaultKind::Pause { who },
        "isolate" => FaultKind::Isolate { who },
        "failing-disk" => {
            FaultKind::FailingDisk { who, nth: 1 + choices.amount_below(50), written: 0 }
        }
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
    }
}
