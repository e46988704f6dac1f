//! Events of a service, as a test observes it from outside.
//!
//! A student's server need not emit any events. These let the timeline show its progress anyway,
//! from what the test can see: its disk, and the channel on which Raft delivers committed entries.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Level, Topic};

/// An observation about a replicated service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Service {
    /// A configuration of shards has become the current one. `owners` has the group of each shard,
    /// or `None` for a shard without an owner.
    Configuration { number: u64, owners: Vec<Option<u64>> },
    /// The test has observed that a rule is broken.
    Finding { rule: String, observed: String },
    /// A new snapshot has appeared on the server's disk. Used for a Raft that does not report its
    /// saves.
    SavedSnapshot { bytes: u64 },
    /// The service has received a snapshot that ends at `index`.
    ReceivedSnapshot { index: u64 },
    /// The number of messages that the service has received on the apply channel since the server
    /// started. Used for a Raft whose applied index is not known.
    Took { messages: u64 },
}

impl Service {
    pub(crate) fn topic(&self) -> Topic {
        match self {
            Service::Configuration { .. } | Service::Finding { .. } => Topic::Service,
            Service::SavedSnapshot { .. } | Service::ReceivedSnapshot { .. } => Topic::Snapshot,
            Service::Took { .. } => Topic::Append,
        }
    }

    pub(crate) fn level(&self) -> Level {
        match self {
            Service::Configuration { .. } | Service::ReceivedSnapshot { .. } => Level::Info,
            Service::SavedSnapshot { .. } => Level::Debug,
            Service::Finding { .. } => Level::Error,
            Service::Took { .. } => Level::Trace,
        }
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Service::Configuration { number, owners } => {
                write!(f, "configuration {number} is current; the owners of the shards:")?;
                for owner in owners {
                    match owner {
                        Some(group) => write!(f, " G{group}")?,
                        None => f.write_str(" -")?,
                    }
                }
                Ok(())
            }
            Service::Finding { rule, observed } => write!(f, "{rule}: {observed}"),
            Service::SavedSnapshot { bytes } => write!(f, "saves a snapshot ({bytes} bytes)"),
            Service::ReceivedSnapshot { index } => {
                write!(f, "gives its service a snapshot up to {index}")
            }
            Service::Took { messages } => {
                write!(f, "messages taken from the apply channel since the start: {messages}")
            }
        }
    }
}
