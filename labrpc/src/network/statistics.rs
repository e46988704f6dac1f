//! Counts of calls and bytes, with which tests check that a protocol does not send too much.
//!
//! The network counts for each client end. Every end has an *owner*, the name of the node that
//! calls through it. A deleted end keeps its counts, so those of an owner survive its restarts.

use super::{Name, Network};
use crate::NetworkError;

/// The RPC statistics of one node: its totals so far, and its calls in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Traffic {
    /// The number of calls that the node has made, including lost ones. Never decreases.
    pub calls: u64,
    /// The bytes of their arguments and of the received replies. Never decreases.
    pub bytes: u64,
    /// The number of its calls that are still in flight.
    pub open_calls: u64,
    /// The size of the arguments of those open calls, in bytes.
    pub open_bytes: u64,
}

impl Network {
    /// The number of requests accepted from callers, including those that were lost or went to
    /// disabled ends.
    pub fn total_count(&self) -> u64 {
        self.lock().call_count
    }

    /// The encoded size of all accepted arguments and all delivered replies, in bytes.
    pub fn total_bytes(&self) -> u64 {
        self.lock().bytes
    }

    /// The number of requests that have reached the server of this name since it was added.
    /// Requests whose reply was lost are included.
    ///
    /// # Errors
    /// [`NetworkError::UnknownServer`] if no server has this name now.
    pub fn count(&self, server: impl Into<Name>) -> Result<u64, NetworkError> {
        let name = server.into();
        let state = self.lock();
        let slot = state.server_names.get(&name).map(|&index| &state.servers[index]);
        match slot.and_then(|slot| slot.instance.as_ref()) {
            Some(server) => Ok(server.rpc_count()),
            None => Err(NetworkError::UnknownServer(name)),
        }
    }

    /// How many times the node named `owner` has called `method`, summed over its restarts.
    pub fn calls_of(&self, owner: &str, method: &str) -> u64 {
        let state = self.lock();
        let ends = state.ends.iter().filter(|end| &*end.owner == owner);
        let counts = ends.flat_map(|end| &end.call_counts).filter(|(name, _)| *name == method);
        counts.map(|(_, count)| count).sum()
    }

    /// The RPC statistics of the node named `owner`, summed over its restarts.
    pub fn traffic_of(&self, owner: &str) -> Traffic {
        let state = self.lock();
        let mut traffic = Traffic::default();
        for end in state.ends.iter().filter(|end| &*end.owner == owner) {
            traffic.calls += end.call_counts.iter().map(|(_, count)| count).sum::<u64>();
            traffic.bytes += end.bytes;
        }
        for call in state.calls.iter().filter(|call| &*state.ends[call.end].owner == owner) {
            traffic.open_calls += 1;
            traffic.open_bytes += call.bytes;
        }
        traffic
    }

    /// The bytes of the arguments and of the received replies of one end, if it still exists.
    #[doc(hidden)] // for the test framework
    pub fn bytes_of_end(&self, end: impl Into<Name>) -> Option<u64> {
        let state = self.lock();
        let index = *state.end_names.get(&end.into())?;
        Some(state.ends[index].bytes)
    }
}
