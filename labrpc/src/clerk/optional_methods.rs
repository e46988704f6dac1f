//! Calls to a method that the servers may not implement. The labs never need this file.
//!
//! A clerk normally treats "unknown method" like any other failure, and asks the next server. If no
//! server has the method, it would do so until its deadline. The call here gives up sooner, but
//! not at the first such error, because during a rolling upgrade only some servers have the method.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use labrt::Instant;

use super::servers::fails_on_every_server;
use super::waiting::{FirstServer, Waiting};
use crate::{Answered, CallError, Failure, Method, Servers, Unanswered};

/// How often a server must report a method as unknown before it counts as lacking it. Between two
/// reports the clerk asks all other servers, so one that offers the method has had its turn.
const DENIALS_NEEDED: usize = 2;

impl Servers {
    /// Like [`ask_until_with`](Servers::ask_until_with), for a method that the servers may not
    /// implement. It gives up once a majority has twice reported the method as unknown, unless any
    /// server has replied to it. Use it only for read-only requests, because a server whose reply
    /// was lost may have executed the request.
    ///
    /// # Errors
    /// [`Unanswered::Rejected`] if the method is missing; otherwise the same as for `ask_until`.
    #[doc(hidden)] // for rsm's clerk
    pub async fn ask_if_offered<G: Method, R>(
        &self,
        first_server: FirstServer,
        waiting: Waiting,
        deadline: Instant,
        args: &G::Args,
        mut decide: impl FnMut(G::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        // During a rolling upgrade, the first server that offers the method may not lead yet.
        let is_offered = AtomicBool::new(false); // a `Cell` would keep the future on one thread
        let decide = |reply, _| {
            is_offered.store(true, Relaxed);
            decide(reply)
        };

        // For each server, how often it has reported the method as unknown.
        let mut denials = vec![0_usize; self.ends.len()];
        let gives_up = |server: usize, error: &CallError| {
            if error.failure() == Failure::NoHandler {
                denials[server] += 1;
            }
            let servers_lacking = denials.iter().filter(|&&count| count >= DENIALS_NEEDED).count();
            let is_missing = servers_lacking > self.member_count() / 2 && !is_offered.load(Relaxed);
            fails_on_every_server(error) || is_missing
        };
        let answered =
            self.ask_with::<G, R>(first_server, waiting, deadline, args, decide, gives_up);
        match answered.await {
            // The request is read-only, so earlier attempts do not matter.
            Err(Unanswered::Rejected(CallError::Retry(error))) => Err(Unanswered::Rejected(*error)),
            outcome => outcome,
        }
    }

    /// The size of the group. A list may have spare ends for future members, which have no id until
    /// then. If no end has an id, all of them count.
    fn member_count(&self) -> usize {
        let with_id = self.ends.iter().filter(|end| end.server_id().is_some()).count();
        if with_id > 0 { with_id } else { self.ends.len() }
    }
}
