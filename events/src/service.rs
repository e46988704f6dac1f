//! Events of a service, as a test observes it from outside.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Level;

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
}

impl Service {
    pub(crate) fn level(&self) -> Level {
        match self {
            Service::Configuration { .. } => Level::Info,
            Service::Finding { .. } => Level::Error,
        }
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Service::Configuration { number, owners } => {
                write!(f, "configuration {number} is current; the owners of the shards:")?;
                owners.iter().try_for_each(|owner| match owner {
                    Some(group) => write!(f, " G{group}"),
                    None => f.write_str(" -"),
                })
            }
            Service::Finding { rule, observed } => write!(f, "{rule}: {observed}"),
        }
    }
}
