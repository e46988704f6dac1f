//! Reports what happens to each call as events, from which a run's log and timeline are built.
//! Most runs have no listener, so names and texts are prepared only if there is one.

use std::sync::Arc;

use labrt::events::{self, Parts, Rpc, rpc};

use super::State;
use super::calls::CallId;
use crate::transport::Request;

/// Who calls whom, as the trace shows it.
pub(super) struct Names {
    from: Arc<str>,
    /// `None` if the end is not connected.
    to: Option<Arc<str>>,
}

impl State {
    /// The names of the node that calls through this end and of its server. `None` if there is no
    /// listener.
    #[inline]
    pub(super) fn trace_names(&self, end: usize) -> Option<Names> {
        if !events::listening(Parts::RPC) {
            return None;
        }
        let end = &self.ends[end];
        let to = end.server_slot.map(|index| self.servers[index].name.to_shared());
        Some(Names { from: Arc::clone(&end.owner), to })
    }
}

/// Adds a request to the trace. `names` comes from [`State::trace_names`], and is `None` if nothing
/// listens.
pub(super) fn emit_sent(call: CallId, names: Option<Names>, request: &Request, fate: rpc::Fate) {
    let Some(Names { from, to }) = names else { return };
    emit(call, || rpc::What::Sent {
        from,
        to,
        service: request.service.into(),
        method: request.method.into(),
        bytes: request.args.len() as u64,
        fate,
    });
    if let Some(text) = (request.describe_args)(&request.args) {
        emit(call, || rpc::What::Request { text });
    }
}

/// Adds an event to the trace. The event is built only if something listens.
#[inline]
pub(super) fn emit(call: CallId, what: impl FnOnce() -> rpc::What) {
    events::emit(|| Rpc { call: call.number, what: what() });
}
