//! Keeps a request out of the log if its session was opened at a time that has not come yet.
//!
//! Sessions count time in requests. A retry is recognised after its session has expired only
//! because it carries a time from before its first execution. But a restore from a backup sets the
//! time back, so a call that was in progress then carries a time from the future. If the restored
//! group executed it, and its session expired, a retry would pass for a new request.
//!
//! The leader makes this check before it proposes a request. The table of sessions cannot, because
//! it must give the entries of existing logs their old results.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use labrpc::{Refusal, Responder};
use labrt::fine::AtomicU64;

use super::{Answer, Call, Hosts};
use crate::Rsm;
use crate::sessions::{RequestId, Stamp};

/// A time that this server's sessions have reached. It spares most requests a look at the machine.
#[derive(Clone, Default)]
pub(super) struct ReachedTime(Arc<AtomicU64>);

impl ReachedTime {
    /// Returns the present time in `state`, and remembers it.
    pub(super) fn observe(&self, state: &impl Hosts) -> Stamp {
        let now = state.hosted().sessions().now();
        self.0.fetch_max(now.get(), Relaxed);
        now
    }

    /// Whether the request is known not to come from the future. Does not wait.
    pub(super) fn covers<H: Hosts>(&self, rsm: &Rsm<H>, id: RequestId) -> bool {
        if id.opened.get() <= self.0.load(Relaxed) || id.is_release() {
            return true;
        }
        // Another server has opened the session.
        rsm.try_with_machine(|state| self.observe(state)).is_some_and(|now| id.opened <= now)
    }

    /// Passes the caller on to `proceed` if the group has reached the time `opened`, and answers it
    /// otherwise. This takes a linearizable read, because this server may merely lag behind.
    pub(super) fn confirm<H: Hosts>(
        &self,
        rsm: &Rsm<H>,
        opened: Stamp,
        caller: Responder<Call<H::Service>>,
        proceed: impl FnOnce(&Rsm<H>, Responder<Call<H::Service>>) + Send + 'static,
    ) {
        // A strong reference would be a cycle, because `shared` owns Raft, which holds the closure.
        let weak = Arc::downgrade(&rsm.shared);
        let on_outcome = move |caller: Responder<Call<H::Service>>, outcome| {
            let Some(rsm) = Rsm::upgrade_weak(&weak) else { return };
            let refusal = match outcome {
                Ok(Some(now)) if opened <= now => return proceed(&rsm, caller),
                Ok(Some(_)) => return caller.respond(&Answer::SessionEnded),
                // The read was skipped, because of overload or because the caller has left.
                Ok(None) => Refusal::Busy,
                Err(_) => Refusal::NotLeader,
            };
            caller.refusing(Some(refusal)).respond(&Answer::NotLeader);
        };

        let reached = self.clone();
        let read_time = move |state: &H| reached.observe(state);
        rsm.read_for(caller, Responder::is_connected, rsm.shared.timeout(), read_time, on_outcome);
    }
}
