//! The limits that keep clients from exhausting a gRPC server's connections or its memory.

use std::time::Duration;

use crate::budget::Budget;

/// The limits of a [`Server`](crate::Server).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// The largest number of connections.
    pub connections: usize,
    /// The memory for requests and answers. Default: 128 MiB.
    pub budget: Budget,
    /// The largest request, in bytes. Default: 16 MiB.
    pub request_bytes: usize,
    /// The timeout for a request to arrive. A connection whose client reads nothing of its answers
    /// is closed after between one and two such timeouts. Default: 30 s.
    pub timeout: Duration,
}

impl Limits {
    /// The default limits for this number of connections.
    pub fn new(connections: usize) -> Limits {
        Limits {
            connections,
            budget: Budget::new(128 << 20),
            request_bytes: 16 << 20,
            timeout: Duration::from_secs(30),
        }
    }
}
