//! Tests of labgob through its public interface.

// Values come back unchanged, with exactly the documented bytes.
mod known_bytes;
mod roundtrip;
mod size_hints;
mod stream;

// Damaged or oversized input is an error.
mod limits;
mod malformed;
mod nesting;

// Different types are told apart, and unsuitable ones are refused.
mod checked;
mod fingerprints;
mod flaws;
mod panicking;

// Stored values stay readable when their type grows.
mod older;
mod same_name;
mod shallow;

// Types and helpers that several tests share.
mod accounts;
mod frames;
mod samples;
