//! The table of calls in flight. When a server is removed, the calls to fail are found here.

use slab::Slab;

use crate::Refusal;
use crate::transport::Answer;

/// Identifies one call. Using the id after the call has completed has no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CallId {
    slot: usize,
    /// Tells this call from later ones that reuse its slot.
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
    /// The server that the request was sent to.
    pub(super) to: Recipient,
    /// Whether a check of the server is already scheduled.
    pub(super) is_poll_scheduled: bool,
    /// The refusal that the server has attached to its reply.
    pub(super) refusal: Option<Refusal>,
}

impl Call {
    /// Whether the call waits for a server in the network's slot `server`.
    pub(super) fn is_to(&self, server: usize) -> bool {
        matches!(self.to, Recipient::Server { index, .. } if index == server)
    }
}

/// The server that a call is waiting for. If it crashes or is removed, the call fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Recipient {
    /// The server instance with this id, which is registered in the network's slot `index`.
    Server { index: usize, id: u64 },
    /// No server: none was connected, or its reply is already in flight. A timer ends the call.
    Nobody,
}

/// The calls of a network, by slot. Slots are reused; the numbers of calls are not.
#[derive(Debug, Default)]
pub(super) struct Calls {
    slots: Slab<Call>,
}

impl Calls {
    #[inline]
    pub(super) fn insert(&mut self, call: Call) -> CallId {
        let number = call.number;
        CallId { slot: self.slots.insert(call), number }
    }

    /// The call, unless it has completed.
    #[inline]
    pub(super) fn get_mut(&mut self, id: CallId) -> Option<&mut Call> {
        self.slots.get_mut(id.slot).filter(|call| call.number == id.number)
    }

    /// Takes the call out, unless it has completed.
    #[inline]
    pub(super) fn remove(&mut self, id: CallId) -> Option<Call> {
        self.get_mut(id)?;
        self.slots.try_remove(id.slot)
    }

    /// All calls, in the order of their slots.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (CallId, &mut Call)> {
        self.slots.iter_mut().map(|(slot, call)| (CallId { slot, number: call.number }, call))
    }

    /// All calls, in the same order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Call> {
        self.slots.iter().map(|(_, call)| call)
    }

    /// Takes all calls out.
    pub(super) fn drain(&mut self) -> Vec<Call> {
        self.slots.drain().collect()
    }
}
