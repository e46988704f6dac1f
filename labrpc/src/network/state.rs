//! The network's records of its client ends and servers.
//!
//! An *end* is a caller's connection to one server name. That name has a *slot*, which outlives the
//! servers that are registered under it, so ends stay connected when a server restarts. Each server
//! *instance* has an id of its own, by which a call notices that its server was replaced.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Name;
use super::bandwidth::Link;
use super::calls::{Calls, Recipient};
use super::fault::{Conditions, LinkFaults};
use crate::service::is_same_name;
use crate::{NetworkError, Server};

/// Everything that the network's lock guards. Ends and servers refer to each other by index.
#[derive(Default)]
pub(super) struct State {
    pub(super) conditions: Conditions,
    /// Whether calls to unreachable servers take seconds to fail.
    pub(super) long_delays: bool,
    /// How the network has ended, after which it accepts no calls. Never reset.
    pub(super) shutdown_reason: Option<&'static str>,
    /// The number of calls so far, including lost ones.
    pub(super) call_count: u64,
    /// Bytes of arguments accepted and of replies delivered.
    pub(super) bytes: u64,
    /// The calls in flight.
    pub(super) calls: Calls,
    /// Never shrinks: a deleted end keeps its slot, so that old handles find that it was deleted.
    pub(super) ends: Vec<End>,
    pub(super) servers: Vec<ServerSlot>,
    /// Indexes of the ends that were not deleted.
    pub(super) end_names: BTreeMap<Name, usize>,
    /// Indexes into `servers`. A name keeps its slot when its server is deleted.
    pub(super) server_names: BTreeMap<Name, usize>,
}

impl State {
    /// The index of the end with this name.
    pub(super) fn end_index(&self, name: Name) -> Result<usize, NetworkError> {
        self.end_names.get(&name).copied().ok_or(NetworkError::UnknownEnd(name))
    }

    /// The index into `servers` for this name.
    pub(super) fn find_or_add_slot(&mut self, name: Name) -> usize {
        if let Some(&index) = self.server_names.get(&name) {
            return index;
        }

        let index = self.servers.len();
        self.servers.push(ServerSlot {
            name: name.clone(),
            instance: None,
            server_delay: Duration::ZERO,
            links: BTreeMap::new(),
        });
        self.server_names.insert(name, index);
        index
    }

    /// Whether a successful reply from `recipient` can no longer reach `end`, because the end is
    /// disabled or the server was deleted or replaced.
    #[inline]
    pub(super) fn is_cut_off(&self, end: usize, recipient: Recipient) -> bool {
        let Recipient { slot, instance_id } = recipient;
        !self.ends[end].enabled
            || self.servers[slot].instance.as_ref().is_none_or(|server| server.id != instance_id)
    }
}

/// The network's record of one client end.
#[derive(Default)]
pub(super) struct End {
    /// The name of the node that calls through this end, for events.
    pub(super) owner: Arc<str>,
    /// Always `false` once the end is deleted.
    pub(super) enabled: bool,
    /// The slot to which the end is connected. It need not hold a server yet.
    pub(super) server_slot: Option<usize>,
    /// `None` if the link has no faults of its own.
    pub(super) faults: Option<Box<LinkFaults>>,
    /// The number of calls made through this end, by method.
    pub(super) call_counts: Vec<(&'static str, u64)>,
    /// The bytes of their arguments and of the replies delivered to this end.
    pub(super) bytes: u64,
}

impl End {
    /// Counts a call whose arguments have this size.
    #[inline]
    pub(super) fn count_call(&mut self, method: &'static str, bytes: u64) {
        self.bytes += bytes;
        match self.call_counts.iter_mut().find(|(name, _)| is_same_name(name, method)) {
            Some((_, count)) => *count += 1,
            None => self.call_counts.push((method, 1)),
        }
    }
}

/// The slot for a server name, whether or not a server is currently registered under it.
pub(super) struct ServerSlot {
    pub(super) name: Name,
    /// The server that is registered now.
    pub(super) instance: Option<Arc<Server>>,
    /// The delay that is added to every message to or from this server.
    pub(super) server_delay: Duration,
    /// The links to this server that have a limited bandwidth, by the name of the calling node.
    pub(super) links: BTreeMap<Arc<str>, Arc<Link>>,
}
