//! The trace of a run, as one number and optionally as a list of events.
//!
//! Every decision and every input of a run is recorded here: each switch, clock step, random
//! number, and message with its bytes. Two runs with equal hashes took the same path. If the hashes
//! differ, the lists of events show the first difference.

use std::fmt;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// An event of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// The task with this number (in order of spawning) was scheduled.
    Switch(u64),
    /// Virtual time moved to this many nanoseconds.
    Clock(u64),
    /// The code drew this number from [`rng`](crate::rng).
    Draw(u64),
    /// A message of this kind was given to the network. The number is a hash of its bytes.
    Message(&'static str, u64),
    /// The task with this number was killed.
    Kill(u64),
    /// A timer callback ran. Callbacks are numbered in order of creation.
    Callback(u64),
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Switch(task) => write!(f, "switch to task #{task}"),
            Event::Clock(nanos) => write!(f, "clock moves to {:.6} s", *nanos as f64 / 1e9),
            Event::Draw(value) => write!(f, "random draw {value:#x}"),
            Event::Message(kind, hash) => write!(f, "message {kind} with bytes {hash:016x}"),
            Event::Kill(task) => write!(f, "task #{task} killed"),
            Event::Callback(number) => write!(f, "timer callback {number}"),
        }
    }
}

/// Keeps the hash of a small seed from starting with mostly zero bits. It is 2⁶⁴ divided by the
/// golden ratio.
const SEED_MASK: u64 = 0x9e37_79b9_7f4a_7c15;

/// An odd multiplier that mixes bits well, known from the finaliser of MurmurHash3.
const MULTIPLIER: u64 = 0xff51_afd7_ed55_8ccd;

/// How far the hash is rotated before each event. It is odd, so a bit visits all 64 positions.
const ROTATION: u32 = 23;

/// The hash so far, and the list of events if it was requested.
pub(super) struct Trace {
    pub(super) hash: u64,
    /// The number of [`Event::Message`]s so far.
    pub(super) messages: u64,
    pub(super) events: Option<Vec<Event>>,
}

impl Trace {
    pub(super) fn new(seed: u64, record: bool) -> Trace {
        Trace { hash: seed ^ SEED_MASK, messages: 0, events: record.then(Vec::new) }
    }

    /// Adds an event to the hash. `kind` goes into the top byte, and tells apart different events
    /// with the same value.
    #[inline]
    fn mix(&mut self, kind: u64, value: u64) {
        // The multiplication spreads each event over the whole word. The rotation makes the hash
        // depend on the order.
        let word = (self.hash.rotate_left(ROTATION) ^ value).wrapping_add(kind << 56);
        self.hash = word.wrapping_mul(MULTIPLIER) ^ (word >> 32);
    }

    #[inline]
    pub(super) fn push(&mut self, event: Event) {
        // The kinds are arbitrary, but changing one would change the hash of every recorded run.
        match event {
            Event::Switch(task) => self.mix(1, task),
            Event::Clock(nanos) => self.mix(2, nanos),
            Event::Draw(value) => self.mix(3, value),
            Event::Message(_, hash) => self.mix(4, hash),
            Event::Kill(task) => self.mix(5, task),
            Event::Callback(number) => self.mix(6, number),
        }
        if let Some(events) = &mut self.events {
            events.push(event);
        }
    }

    /// Counts a message, and records a hash of its kind and its bytes.
    #[inline]
    pub(super) fn push_message(&mut self, kind: &'static str, bytes: &[u8]) {
        self.messages += 1;
        let hash = xxh3_64_with_seed(bytes, xxh3_64(kind.as_bytes()));
        self.push(Event::Message(kind, hash));
    }
}

/// The first difference between two runs with the same seed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Divergence {
    pub seed: u64,
    /// Number of the first event that differs, from 0.
    pub event: usize,
    /// That event in the first run, or `None` if the run ended before it.
    pub expected: Option<Event>,
    /// That event in the second run.
    pub got: Option<Event>,
}

impl Divergence {
    /// The first event in which the recorded events of two runs differ.
    pub fn between(seed: u64, first: &[Event], second: &[Event]) -> Option<Divergence> {
        let common_len = first.iter().zip(second).take_while(|(one, other)| one == other).count();
        if common_len == first.len() && common_len == second.len() {
            return None;
        }

        let expected = first.get(common_len).copied();
        let got = second.get(common_len).copied();
        Some(Divergence { seed, event: common_len, expected, got })
    }
}

impl std::error::Error for Divergence {}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |event: &Option<Event>| match event {
            Some(event) => event.to_string(),
            None => "the end of the run".to_owned(),
        };
        write!(
            f,
            "seed {} gave two different runs: event {} was {} and then {}. The code under test is \
             not deterministic; usual causes are the order of a HashMap, a clock or random numbers \
             that are not labrt's, addresses, and state that outlives a run",
            self.seed,
            self.event,
            show(&self.expected),
            show(&self.got)
        )
    }
}
