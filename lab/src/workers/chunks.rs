//! Chooses the next test and its seeds.
//!
//! A worker process gets a chunk of seeds of one test. Chunks grow until one takes about a second.
//! So starting processes costs little, and a sweep that is stopped early has run all tests about
//! equally often.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::range::Range;

/// The target duration of a chunk, in seconds of wall-clock time.
const TARGET_SECONDS: f64 = 1.0;

/// The number of seeds in a test's first chunk. It is small because the cost of a run is not known
/// yet.
const FIRST_CHUNK_SIZE: u64 = 2;

/// The factor by which a chunk may exceed the one before, whose runs may have been unusually short.
const MAX_GROWTH: u64 = 8;

/// A test's seeds are spread over at least this many chunks, unless those would be very short.
const MIN_CHUNKS: u64 = 8;

/// Avoids a division by zero for runs that take no measurable time.
const MIN_SECONDS_PER_RUN: f64 = 1e-6;

/// The seeds that have not been assigned to a worker yet, for all tests.
pub struct Chunks {
    tests: Vec<Queue>,
}

/// The remaining seeds of one test, and what is known about the cost of its runs.
struct Queue {
    /// The seeds that no worker has. None of the ranges is empty.
    unassigned: VecDeque<Range<u64>>,
    total_seeds: u64,
    last_chunk_size: u64,
    /// The number of finished runs, which together have taken `wall_s` seconds.
    runs: u64,
    wall_s: f64,
}

/// The work of one process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Chunk {
    /// The index of the test in the sweep.
    pub test: usize,
    pub seeds: Range<u64>,
}

impl Chunks {
    /// These `seeds`, for each of `tests` tests.
    pub fn new(tests: usize, seeds: Range<u64>) -> Chunks {
        let queue = || Queue {
            unassigned: if seeds.is_empty() { VecDeque::new() } else { [seeds].into() },
            total_seeds: seeds.end - seeds.start,
            last_chunk_size: 0,
            runs: 0,
            wall_s: 0.0,
        };
        Chunks { tests: (0..tests).map(|_| queue()).collect() }
    }

    /// The next chunk. It belongs to the first of the tests with the most unassigned seeds.
    pub fn take(&mut self) -> Option<Chunk> {
        let (test, queue) = self
            .tests
            .iter_mut()
            .enumerate()
            .filter(|(_, queue)| !queue.unassigned.is_empty())
            .max_by_key(|(test, queue)| (queue.unassigned_count(), Reverse(*test)))?;
        let size = queue.next_size();
        queue.last_chunk_size = size;

        let range = queue.unassigned.pop_front()?;
        let end = range.end.min(range.start.saturating_add(size));
        if end < range.end {
            queue.unassigned.push_front(Range { start: end, ..range });
        }
        Some(Chunk { test, seeds: Range { end, ..range } })
    }

    /// Returns seeds that a worker has not run.
    pub fn put_back(&mut self, test: usize, seeds: Range<u64>) {
        if !seeds.is_empty() {
            self.tests[test].unassigned.push_front(seeds);
        }
    }

    /// Abandons the rest of a test's seeds.
    pub fn give_up(&mut self, test: usize) {
        self.tests[test].unassigned.clear();
    }

    /// Records that a run of `test` took `wall_s` seconds, which decides the size of later chunks.
    pub fn took(&mut self, test: usize, wall_s: f64) {
        let queue = &mut self.tests[test];
        queue.runs += 1;
        queue.wall_s += wall_s;
    }

    /// An estimate of the wall-clock time that one process needs for the remaining seeds, in
    /// seconds.
    pub fn seconds_left(&self) -> f64 {
        // A test that has not run yet is assumed to be as fast as the average.
        let runs: u64 = self.tests.iter().map(|queue| queue.runs).sum();
        let wall_s: f64 = self.tests.iter().map(|queue| queue.wall_s).sum();
        let average = wall_s / runs.max(1) as f64;

        self.tests
            .iter()
            .map(|queue| {
                queue.unassigned_count() as f64 * queue.seconds_per_run().unwrap_or(average)
            })
            .sum()
    }
}

impl Queue {
    fn unassigned_count(&self) -> u64 {
        self.unassigned.iter().map(|range| range.end - range.start).sum()
    }

    fn seconds_per_run(&self) -> Option<f64> {
        (self.runs > 0).then(|| self.wall_s / self.runs as f64)
    }

    /// The number of seeds for the next chunk.
    fn next_size(&self) -> u64 {
        let Some(seconds_per_run) = self.seconds_per_run() else { return FIRST_CHUNK_SIZE };
        let target_size = (TARGET_SECONDS / seconds_per_run.max(MIN_SECONDS_PER_RUN)) as u64;

        // Leave seeds for other workers, but do not go below a quarter of the target for that,
        // because starting the process would then cost too much.
        let sharing_limit = self.total_seeds.div_ceil(MIN_CHUNKS).max(target_size / 4);
        let growth_limit = self.last_chunk_size.saturating_mul(MAX_GROWTH);
        target_size.min(growth_limit).min(sharing_limit).max(1)
    }
}
