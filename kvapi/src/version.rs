//! The version of a key: the number of its writes.
//!
//! A Get returns the version, and a Put takes effect only if the key still has the version that it
//! names. That makes a Put a compare-and-swap, and makes a duplicate of it harmless.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The number of times that a key was written. The first write gives version 1, and each further
/// write adds 1.
///
/// A stored key never has [`Version::ZERO`]. In a Put it means "only if the key is absent".
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Version(u64);

impl Version {
    /// The version of a key that is absent. A Put names it to create the key.
    pub const ZERO: Version = Version(0);

    /// The version after `count` writes.
    pub const fn new(count: u64) -> Version {
        Version(count)
    }

    /// The number of writes so far.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The version after one more write.
    ///
    /// Stays at `u64::MAX`, which no number of writes can reach.
    #[must_use]
    pub const fn next(self) -> Version {
        Version(self.0.saturating_add(1))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
