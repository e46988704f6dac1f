//! Emits the steps of a call as [events](labrt::events), so that a recording shows the messages
//! between servers.

use labrt::events::{self, Rpc, rpc};

/// The caller and the callee of the calls on one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Direction {
    pub(crate) from: u32,
    pub(crate) to: u32,
}

impl Direction {
    /// Emits an event for the call with this id. Both sides derive the same number for the call,
    /// from four bits of each server's id and 40 bits of the call's id. That is small enough for
    /// the timeline's JavaScript to represent exactly.
    pub(crate) fn emit(self, id: u64, what: impl FnOnce() -> rpc::What) {
        events::emit(|| {
            let direction = (u64::from(self.from % 16) << 4) | u64::from(self.to % 16);
            Rpc { call: (direction << 40) | (id % (1 << 40)), what: what() }
        });
    }

    pub(crate) fn failed(self, id: u64) {
        self.emit(id, || rpc::What::Failed { error: "no reply".to_owned() });
    }
}
