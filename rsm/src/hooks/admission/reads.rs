//! A look at the machine that an overload does not starve.

use std::sync::Arc;

use labrpc::{Method, Responder};

use crate::{Rsm, StateMachine};

impl<M: StateMachine> Rsm<M> {
    /// Replies with what `read` finds in the machine. A busy reader hardly ever releases the
    /// machine's lock, so instead of a task that waits for it, the reader then replies itself.
    pub(crate) fn between_entries<G: Method>(
        &self,
        read: fn(&M) -> G::Reply,
        caller: Responder<G>,
    ) {
        if let Some(reply) = self.shared.machine.try_lock().map(|machine| read(&machine)) {
            return caller.respond(&reply);
        }
        let next = self.shared.pending.lock().applied.next();
        let state = self.shared.hooks.admission.state.lock();
        // One of them may have been executed just now.
        let has_more = state.admitted.len() + state.queue.len() > 1;
        drop(state);
        if !has_more {
            return caller.respond(&self.with_machine(read));
        }
        let weak = Arc::downgrade(&self.shared);
        self.shared.when_executed(next, move |executed| {
            if let (Ok(()), Some(rsm)) = (executed, Rsm::upgrade_weak(&weak)) {
                caller.respond(&rsm.with_machine(read));
            }
        });
    }
}
