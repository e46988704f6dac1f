//! Emits the steps of a call as [events], so that a recording shows the messages
//! between servers.

use labrt::events::{self, Rpc, rpc};

/// A call's number in a recording has this many bits of each server's id.
const SERVER_BITS: u32 = 4;

/// Below those, it has this many bits of the call's id. The 48 bits in all are few enough for the
/// timeline's JavaScript to represent exactly.
const CALL_BITS: u32 = 40;

/// The caller and the callee of the calls on one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Direction {
    pub(crate) from: u32,
    pub(crate) to: u32,
}

impl Direction {
    /// Emits an event for the call with this id.
    pub(crate) fn emit(self, id: u64, what: impl FnOnce() -> rpc::What) {
        events::emit(|| Rpc { call: self.recorded_number(id), what: what() });
    }

    /// The number of a call in a recording. Both sides derive the same, so their events match up.
    fn recorded_number(self, id: u64) -> u64 {
        let from = u64::from(self.from) % (1 << SERVER_BITS);
        let to = u64::from(self.to) % (1 << SERVER_BITS);
        let servers = (from << SERVER_BITS) | to;
        (servers << CALL_BITS) | (id % (1 << CALL_BITS))
    }

    pub(crate) fn emit_failure(self, id: u64) {
        self.emit(id, || rpc::What::Failed { error: "no reply".to_owned() });
    }
}
