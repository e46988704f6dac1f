//! A hundred thousand inputs with random data or flipped bits. There must be no panic, no value of
//! another type, and no memory for elements whose bytes are missing.
//!
//! The test measures the largest size that the process has ever had (`VmPeak`). It may grow only by
//! the amount that the bytes of an input justify, and a small reserve. Address space counts even if
//! it is not used, so a vector that only reserves memory is detected, too. The test has no test
//! harness, because the allocations of other threads would disturb it. In the main thread, growth
//! of the heap is visible.

#[path = "../format/frames.rs"]
mod frames;
#[path = "../format/samples.rs"]
mod samples;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, RngExt, SeedableRng};

use frames::{FINGERPRINT_BYTES, HEADER_BYTES, SINGLE_BYTE_MAX, frame_like, wide_number};
use samples::{Sample, samples};

const INPUTS: usize = 100_000;

/// The decoders' limit, in bytes.
const LIMIT: usize = 64 << 10;

/// The largest element. A single byte of input may stand for it.
type LargeElement = Option<[[u64; 16]; 16]>;

/// The growth that a short body can justify: each of its bytes is an element of a vector. While the
/// vector doubles, it needs its old and its new memory, which is three times its size.
const JUSTIFIED_BYTES: u64 = (SINGLE_BYTE_MAX * 3 * size_of::<LargeElement>()) as u64;

/// The reserve for the test itself and for the allocator, in bytes.
const SLACK_BYTES: u64 = 384 << 10;

/// Answers like a test harness, for `make test` and `cargo nextest run`.
fn main() {
    let has_option = |option: &str| std::env::args().any(|argument| argument == option);
    if has_option("--list") {
        // The only test is not an ignored one.
        if !has_option("--ignored") {
            println!("damaged_inputs: test");
        }
        return;
    }

    damaged_inputs();
    println!("test result: ok. 1 passed; 0 failed; 0 ignored");
}

fn damaged_inputs() {
    // The seed is fixed, so that a failure is the same every time.
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(6_5840);
    let samples = warmed_up_samples();

    let before = peak_process_size();
    let mut decoded = 0;
    for _ in 0..INPUTS {
        if decode_damaged_sample(&samples, &mut rng) {
            decoded += 1;
        }
    }
    let after = peak_process_size();

    // A flipped bit inside a string or a number still gives a value. If all inputs gave values, or
    // none, the test would prove nothing.
    assert!((INPUTS / 100..INPUTS / 2).contains(&decoded), "{decoded} of {INPUTS} were values");

    let (Some(before), Some(after)) = (before, after) else { return };
    let growth = after - before;
    let max_growth = JUSTIFIED_BYTES + SLACK_BYTES;
    assert!(growth <= max_growth, "the process grew by {growth} bytes, more than {max_growth}");

    assert_reserved_memory_is_visible(after);
    println!("memory: {INPUTS} inputs, {decoded} values, grew by {} KiB", growth >> 10);
}

/// Returns the values to damage. Each has been decoded once, so that the memory for intact values
/// is already allocated when the measurement begins.
fn warmed_up_samples() -> Vec<Sample> {
    let large_elements: Vec<LargeElement> = vec![Some([[7; 16]; 16]), None];
    let mut samples = samples();
    samples.push(Sample::new("Vec<LargeElement>", large_elements));

    for sample in &samples {
        assert_eq!(sample.recode(&sample.bytes, LIMIT).as_ref(), Ok(&sample.bytes));
    }
    samples
}

/// Checks the measurement itself: at least half of a large, unused reservation must show.
fn assert_reserved_memory_is_visible(peak_before: u64) {
    let reserved: Vec<u8> = std::hint::black_box(Vec::with_capacity(64 << 20));
    let seen = peak_process_size().unwrap() - peak_before;
    assert!(seen >= 32 << 20, "only {seen} bytes seen of {}", reserved.capacity());
}

/// Damages a sample and decodes it as its own type and as another one. Returns whether its own type
/// gave a value.
fn decode_damaged_sample(samples: &[Sample], rng: &mut Xoshiro256PlusPlus) -> bool {
    let sample = &samples[rng.random_range(0..samples.len())];
    let bytes = damaged(&sample.bytes, rng);

    let other = &samples[rng.random_range(0..samples.len())];
    if other.name != sample.name {
        let as_other = other.recode(&bytes, LIMIT);
        assert!(as_other.is_err(), "{:02x?} of {} as {}", bytes, sample.name, other.name);
    }
    match sample.recode(&bytes, LIMIT) {
        // A value of the type: it can be encoded, and decoding the result gives the same value.
        Ok(recoded) => {
            assert_eq!(sample.recode(&recoded, LIMIT), Ok(recoded));
            true
        }
        Err(_) => false,
    }
}

/// Derives an input from the encoded value `original`, in one of four ways.
fn damaged(original: &[u8], rng: &mut Xoshiro256PlusPlus) -> Vec<u8> {
    match rng.random_range(0..4) {
        0 => random_bytes(rng),
        1 => frame_like(original, &random_body(rng)),
        2 => with_flipped_bits(original, rng),
        _ => with_huge_number(original, rng),
    }
}

fn random_bytes(rng: &mut Xoshiro256PlusPlus) -> Vec<u8> {
    let mut bytes = vec![0; rng.random_range(0..200)];
    rng.fill_bytes(&mut bytes);
    bytes
}

/// A short random body in which bytes with a special meaning are common.
fn random_body(rng: &mut Xoshiro256PlusPlus) -> Vec<u8> {
    let mut body = vec![0; rng.random_range(0..SINGLE_BYTE_MAX)];

    // Leave a run of zeros after the first byte. Read as a `Vec<LargeElement>`, that is a length
    // and many `None`s, which are short in the message and large in memory.
    let zeros = 1..rng.random_range(0..=body.len());
    for (position, byte) in body.iter_mut().enumerate() {
        if zeros.contains(&position) {
            continue;
        }
        *byte = match rng.random_range(0..4) {
            0 => rng.random_range(250..=255), // a long length, or the marker of a wider one
            1 => rng.random_range(0..4),      // a tag, or a short length
            _ => rng.random(),
        };
    }
    body
}

/// Flips one to four bits after the fingerprint.
fn with_flipped_bits(original: &[u8], rng: &mut Xoshiro256PlusPlus) -> Vec<u8> {
    let mut bytes = original.to_vec();
    for _ in 0..rng.random_range(1..=4) {
        let position = rng.random_range(FINGERPRINT_BYTES..bytes.len());
        bytes[position] ^= 1 << rng.random_range(0..8);
    }
    bytes
}

/// Replaces one byte of the body, which may be a length, with a huge number. The frame stays valid.
fn with_huge_number(original: &[u8], rng: &mut Xoshiro256PlusPlus) -> Vec<u8> {
    let mut body = original[HEADER_BYTES..].to_vec();
    let start = rng.random_range(0..=body.len());
    let end = (start + 1).min(body.len());
    let huge = rng.random_range(1..=u64::MAX) >> rng.random_range(0..40);

    body.splice(start..end, wide_number(huge));
    body.truncate(SINGLE_BYTE_MAX);
    frame_like(original, &body)
}

/// The largest size of the process so far, in bytes; `None` if the system does not report it.
fn peak_process_size() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmPeak:"))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
}
