//! Forwards a client's calls to the leader if the client cannot reach the leader itself.
//!
//! A client knows the servers that existed when it was configured. Once one of them is replaced,
//! the leader may be a server that the client has never heard of, and every server in its list
//! would answer "not the leader" for ever.
//!
//! ```text
//!   client ── call ──▶ follower: "not the leader"      the client tries its other servers
//!   client ── call ──▶ follower ── call ──▶ leader     it is back, so it cannot reach the leader
//! ```
//! The first call is answered locally, so a client that does know the leader finds it and saves
//! the extra hop. Only calls of clients are forwarded, which rules out loops.

use std::sync::Arc;

use crate::link_handle::LinkHandle;
use crate::shared::Shared;

/// The arguments of [`Endpoint::forward`](crate::Endpoint::forward).
pub(crate) struct Forwarding {
    pub(crate) names: Vec<String>,
    pub(crate) leader: Box<dyn Fn() -> Option<u32> + Send + Sync>,
}

impl Forwarding {
    /// Whether one of `names` is `service` or `service.method`.
    fn covers(&self, service: &str, method: &str) -> bool {
        self.names.iter().any(|name| match name.split_once('.') {
            Some(names) => names == (service, method),
            None => name == service,
        })
    }
}

/// Decides where the calls of one client connection go.
#[derive(Default)]
pub(crate) struct Route {
    /// The leader at the time of the previous call.
    leader: Option<u32>,
}

impl Route {
    /// The link over which to forward a call of this size, or `None` to handle it here.
    pub(crate) fn choose_link(
        &mut self,
        shared: &Shared,
        service: &str,
        method: &str,
        bytes: usize,
    ) -> Option<Arc<LinkHandle>> {
        let forwarding = shared.forwarding.lock().clone()?;
        if !forwarding.covers(service, method) {
            return None;
        }

        // The client gets one chance to find each new leader by itself.
        let previous = std::mem::replace(&mut self.leader, (forwarding.leader)());
        if self.leader != previous {
            return None;
        }
        shared.link(self.leader?).filter(|link| link.can_forward(bytes))
    }
}
