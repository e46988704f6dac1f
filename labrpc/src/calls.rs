//! The table of calls in flight. When a server is removed, the calls to fail are found here.

use slab::Slab;

use crate::Refusal;
use crate::transport::Answer;

/// Identifies one call. Using the id after the call has completed has no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CallId {
    slot: usize,
    pub(crate) number: u64,
}

/// A call that is waiting for its reply.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) answer: Answer,
    pub(crate) number: u64,
    /// The index of the end through which the call was made.
    pub(crate) end: usize,
    /// Size of the encoded arguments.
    pub(crate) bytes: u64,
    /// The server that the request was sent to.
    pub(crate) to: Recipient,
    /// Whether a check of the server is already scheduled.
    pub(crate) poll_due: bool,
    /// The refusal that the server has attached to its reply.
    pub(crate) refusal: Option<Refusal>,
}

/// The server that a call is waiting for. If it crashes or is removed, the call fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Recipient {
    /// The object with this id, registered under the server name of this index.
    Server { index: usize, id: u64 },
    /// No server: none was connected, or its reply is already in flight. A timer ends the call.
    Nobody,
}

/// The calls of a network, by slot. Slots are reused; the numbers of calls are not.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    slots: Slab<Call>,
}

impl Calls {
    #[inline]
    pub(crate) fn insert(&mut self, call: Call) -> CallId {
        let number = call.number;
        CallId { slot: self.slots.insert(call), number }
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: CallId) -> Option<&mut Call> {
        self.slots.get_mut(id.slot).filter(|call| call.number == id.number)
    }

    #[inline]
    pub(crate) fn remove(&mut self, id: CallId) -> Option<Call> {
        self.get_mut(id)?;
        self.slots.try_remove(id.slot)
    }

    /// All calls, in the order of their slots.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (CallId, &mut Call)> {
        self.slots.iter_mut().map(|(slot, call)| (CallId { slot, number: call.number }, call))
    }

    /// All calls, in the same order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Call> {
        self.slots.iter().map(|(_, call)| call)
    }

    /// Takes all calls out.
    pub(crate) fn drain(&mut self) -> Vec<Call> {
        self.slots.drain().collect()
    }
}
