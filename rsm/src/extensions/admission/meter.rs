//! The measurements on which admission control relies: how much this server has proposed, and how
//! long the machine takes for an entry and for a read without a log entry.
//!
//! Every server measures every entry, so that a new leader already knows the costs. To keep that
//! cheap, there is no lock: the fields are statistics, and each average has one writer at a time.
//! Nor do they use the atomics of [`labrt::fine`], which would cost an optimised lab 4 about 2 %.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use labrt::Instant;
use raft::{Index, ProposeError, Proposed, Raft};

/// About how many entries make up the average that reacts quickly when requests become expensive.
const SHORT_TERM_ENTRIES: u64 = 8;

/// About how many entries make up the average that remembers rare expensive requests during a run
/// of cheap ones.
const LONG_TERM_ENTRIES: u64 = 256;

/// About how many reads make up the average cost of a read.
const AVERAGED_READS: u64 = 64;

/// The statistics of one server. All times and costs are in nanoseconds.
#[derive(Default)]
pub(crate) struct Meter {
    /// The total size of this server's proposals.
    proposed_bytes: AtomicU64,
    last_proposed_index: AtomicU64,

    latest_entry: LatestEntry,
    short_term_entry_cost: MovingAverage<SHORT_TERM_ENTRIES>,
    long_term_entry_cost: MovingAverage<LONG_TERM_ENTRIES>,

    // Reads without a log entry. Those that are refused arrive, but are never timed.
    reads_arrived: AtomicU64,
    total_read_time: AtomicU64,
    read_cost: MovingAverage<AVERAGED_READS>,
}

/// The latest entry that the machine has begun to execute.
#[derive(Default)]
struct LatestEntry {
    index: AtomicU64,
    bytes: AtomicU64,
    began: AtomicU64,
    /// The value of [`Meter::total_read_time`] when it began.
    read_time_before: AtomicU64,
}

impl Meter {
    /// Proposes a command to Raft, and records its size and its index.
    pub(crate) fn propose(&self, raft: &Raft, command: Vec<u8>) -> Result<Proposed, ProposeError> {
        // The bytes count first, because other requests may arrive while this one waits for Raft.
        self.proposed_bytes.fetch_add(command.len() as u64, Relaxed);
        let proposed = raft.propose(command)?;
        self.last_proposed_index.store(proposed.index.get(), Relaxed);
        Ok(proposed)
    }

    pub(crate) fn proposed_bytes(&self) -> u64 {
        self.proposed_bytes.load(Relaxed)
    }

    pub(crate) fn total_read_time(&self) -> Duration {
        Duration::from_nanos(self.total_read_time.load(Relaxed))
    }

    /// Runs a read, and records how long it takes.
    pub(crate) fn time_read<R>(&self, read: impl FnOnce() -> R) -> R {
        let began = labrt::now();
        let result = read();
        let cost = began.elapsed().as_nanos() as u64;

        self.total_read_time.fetch_add(cost, Relaxed);
        self.read_cost.add(cost);
        result
    }

    /// Counts a read that has arrived, and returns its number.
    pub(super) fn count_read(&self) -> u64 {
        self.reads_arrived.fetch_add(1, Relaxed) + 1
    }

    /// The expected time for the reads after read `number`, and for the unexecuted entries.
    pub(super) fn work_after_read(&self, number: u64) -> Duration {
        let later_reads = self.reads_arrived.load(Relaxed).saturating_sub(number);
        let read_time = Duration::from_nanos(later_reads.saturating_mul(self.read_cost.get()));
        read_time + self.time_to_execute(self.unexecuted_entries())
    }

    /// Starts timing the entry at `index`.
    pub(crate) fn begin_entry(&self, index: Index, bytes: usize) {
        self.latest_entry.index.store(index.get(), Relaxed);
        self.latest_entry.bytes.store(bytes as u64, Relaxed);
        self.latest_entry.began.store(labrt::now().as_nanos(), Relaxed);
        self.latest_entry.read_time_before.store(self.total_read_time.load(Relaxed), Relaxed);
    }

    /// Records the cost of the current entry, without the reads that ran meanwhile. It counts as at
    /// most `max_cost`, so that a pause of the process is soon forgotten.
    pub(crate) fn end_entry(&self, max_cost: Duration) {
        let read_time =
            self.total_read_time.load(Relaxed) - self.latest_entry.read_time_before.load(Relaxed);
        let elapsed = labrt::now().as_nanos().saturating_sub(self.latest_entry.began.load(Relaxed));
        let cost = elapsed.saturating_sub(read_time).min(max_cost.as_nanos() as u64);

        self.short_term_entry_cost.add(cost);
        self.long_term_entry_cost.add(cost);
    }

    pub(crate) fn latest_entry_began(&self) -> Instant {
        Instant::from_nanos(self.latest_entry.began.load(Relaxed))
    }

    pub(crate) fn latest_entry_bytes(&self) -> u64 {
        self.latest_entry.bytes.load(Relaxed)
    }

    /// Counts the entries up to this server's latest proposal, whichever leader has added them.
    pub(super) fn unexecuted_entries(&self) -> u64 {
        self.last_proposed_index.load(Relaxed).saturating_sub(self.latest_entry.index.load(Relaxed))
    }

    /// The expected time for this many entries, by the more pessimistic of the two averages.
    pub(super) fn time_to_execute(&self, entries: u64) -> Duration {
        let cost = self.short_term_entry_cost.get().max(self.long_term_entry_cost.get());
        Duration::from_nanos(entries.saturating_mul(cost))
    }
}

/// An exponential moving average, in which a new value has the weight `1 / SPAN`. Until there have
/// been `SPAN` values, they weigh equally.
#[derive(Default)]
struct MovingAverage<const SPAN: u64> {
    average: AtomicU64,
    samples: AtomicU64,
}

impl<const SPAN: u64> MovingAverage<SPAN> {
    fn get(&self) -> u64 {
        self.average.load(Relaxed)
    }

    fn add(&self, value: u64) {
        let samples = (self.samples.load(Relaxed) + 1).min(SPAN);
        self.samples.store(samples, Relaxed);
        self.average.store((self.get() * (samples - 1) + value) / samples, Relaxed);
    }
}
