//! The format: round trips, exact bytes, types that must not be confused, and damaged input.

mod checked;
mod fingerprints;
mod flaws;
mod known_bytes;
mod limits;
mod malformed;
mod nesting;
mod older;
mod roundtrip;
mod same_name;
mod samples;
mod stream;
