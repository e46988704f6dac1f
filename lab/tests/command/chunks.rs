//! How a sweep divides its seeds into chunks, each of which one worker process runs.

use lab::chunks::{Chunk, Chunks};

/// Takes all chunks like a single worker, on which every run takes the same time.
fn drain(mut chunks: Chunks, seconds_per_run: f64) -> Vec<Chunk> {
    let mut taken = Vec::new();
    while let Some(chunk) = chunks.take() {
        for _ in chunk.seeds {
            chunks.took(chunk.test, seconds_per_run);
        }
        taken.push(chunk);
    }
    taken
}

/// The sizes of the chunks in a sweep of one test.
fn chunk_sizes(seed_count: u64, seconds_per_run: f64) -> Vec<usize> {
    let chunks = drain(Chunks::new(1, (1..1 + seed_count).into()), seconds_per_run);
    chunks.iter().map(|chunk| chunk.seeds.iter().count()).collect()
}

#[test]
fn every_seed_is_handed_out_once() {
    let mut runs: Vec<(usize, u64)> = drain(Chunks::new(3, (10..510).into()), 0.001)
        .iter()
        .flat_map(|chunk| chunk.seeds.iter().map(|seed| (chunk.test, seed)))
        .collect();
    runs.sort_unstable();

    let expected: Vec<(usize, u64)> =
        (0..3).flat_map(|test| (10..510).map(move |seed| (test, seed))).collect();
    assert_eq!(runs, expected);
}

#[test]
fn an_empty_range_has_no_chunks() {
    assert!(Chunks::new(2, (7..7).into()).take().is_none());
}

/// The first chunk has two seeds, and each further one at most eight times as many as the last.
#[test]
fn chunks_grow_to_about_a_second() {
    assert_eq!(chunk_sizes(100_000, 1.0 / 64.0)[..5], [2, 16, 64, 64, 64]);
    assert_eq!(chunk_sizes(100_000, 2.0)[..3], [2, 1, 1]);
}

#[test]
fn a_quick_test_needs_few_processes() {
    // Only the growth limits these chunks, to 2, 16 and the remaining 82 seeds.
    assert_eq!(chunk_sizes(100, 0.001).len(), 3);

    // A slower test is worth sharing among workers, so eight chunks follow the first.
    assert_eq!(chunk_sizes(100, 0.05).len(), 9);
}

#[test]
fn tests_advance_evenly_and_returned_seeds_come_first() {
    let mut chunks = Chunks::new(2, (1..101).into());
    let first = chunks.take().unwrap();
    let second = chunks.take().unwrap();
    assert_eq!((first.test, second.test), (0, 1));

    // The worker of test 0 crashes under its first seed, and test 1 is abandoned.
    chunks.put_back(0, (2..3).into());
    chunks.give_up(1);
    assert_eq!(chunks.take().unwrap(), Chunk { test: 0, seeds: (2..3).into() });
    assert_eq!(chunks.take().unwrap(), Chunk { test: 0, seeds: (3..5).into() });

    // The 96 seeds from 5 to 100 remain.
    chunks.took(0, 0.5);
    assert!((chunks.seconds_left() - 96.0 * 0.5).abs() < 1e-9);
}
