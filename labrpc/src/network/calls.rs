//! The table of calls in flight. When a server is removed, the calls to fail are found here.

use slab::Slab;

use crate::Refusal;
use crate::transport::Answer;

/// Identifies one call. Using the id after the call has completed has no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CallId {
    key: usize,
    /// Tells this call from later ones that reuse its key in the table.
    pub(super) number: u64,
}

/// A call that is waiting for its reply.
#[derive(Debug)]
pub(super) struct Call {
    /// Wakes the caller. Whoever removes the call from the table must use it.
    pub(super) answer: Answer,
    /// Its position among all calls of the network, counted from 1.
    pub(super) number: u64,
    /// The index of the end through which the call was made.
    pub(super) end: usize,
    /// Size of the encoded arguments.
    pub(super) bytes: u64,
    pub(super) awaits: Awaited,
    /// Whether a check of the server is already scheduled.
    pub(super) is_poll_scheduled: bool,
    /// The refusal that the server has attached to its reply.
    pub(super) refusal: Option<Refusal>,
}

impl Call {
    /// Whether the call waits for a server in this slot of the network.
    pub(super) fn awaits_server_in(&self, slot: usize) -> bool {
        matches!(self.awaits, Awaited::Server(recipient) if recipient.slot == slot)
    }
}

/// What a call is waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Awaited {
    /// The reply of this server. If it crashes or is removed, the call fails.
    Server(Recipient),
    /// A timer that brings an outcome which is already decided: a failure, or a delayed reply.
    Timer,
}

/// The server that a request was sent to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Recipient {
    /// Its index among the network's servers, which a restarted server takes over.
    pub(super) slot: usize,
    pub(super) instance_id: u64,
}

/// The calls of a network, by key. Keys are reused; the numbers of calls are not.
#[derive(Debug, Default)]
pub(super) struct Calls {
    table: Slab<Call>,
}

impl Calls {
    #[inline]
    pub(super) fn insert(&mut self, call: Call) -> CallId {
        let number = call.number;
        CallId { key: self.table.insert(call), number }
    }

    /// The call, unless it has completed.
    #[inline]
    pub(super) fn get_mut(&mut self, id: CallId) -> Option<&mut Call> {
        self.table.get_mut(id.key).filter(|call| call.number == id.number)
    }

    /// Takes the call out, unless it has completed.
    #[inline]
    pub(super) fn remove(&mut self, id: CallId) -> Option<Call> {
        self.get_mut(id)?;
        self.table.try_remove(id.key)
    }

    /// All calls, in the order of their keys.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (CallId, &mut Call)> {
        self.table.iter_mut().map(|(key, call)| (CallId { key, number: call.number }, call))
    }

    /// All calls, in the same order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Call> {
        self.table.iter().map(|(_, call)| call)
    }

    /// Takes all calls out.
    pub(super) fn drain(&mut self) -> Vec<Call> {
        self.table.drain().collect()
    }
}
