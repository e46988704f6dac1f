//! The retry loop of [`Servers`] as an `async fn`, for the clerk (client) of the crate `rsm`. The
//! labs never need this file.
//!
//! Like the blocking loop in `servers.rs`, it asks one server after the other until the caller
//! accepts a reply, and leaves the choice of servers and pauses to [`Attempts`]. It differs in two
//! ways. A [`Waiting`] says whether it blocks or yields to an executor, and a caller can cancel it
//! by dropping its future.

use std::mem::DropGuard;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use labrt::Instant;

use super::older_servers::OlderServers;
use super::retry::{Attempts, Next};
use super::servers::fails_on_every_server;
use super::waiting::{Effect, FirstServer, Waiting};
use crate::client_end::AttemptOutcome;
use crate::{Answered, CallError, ClientEnd, Encoded, Method, Servers, Unanswered};

impl Servers {
    /// [`ask_until`](Servers::ask_until) for a caller that blocks or polls. `decide` also learns
    /// whether the request may take effect.
    #[doc(hidden)] // for rsm's clerk
    pub async fn ask_until_with<G: Method, R>(
        &self,
        waiting: Waiting,
        deadline: Instant,
        args: &G::Args,
        decide: impl FnMut(G::Reply, Effect) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        let gives_up = |_, error: &CallError| fails_on_every_server(error);
        self.ask_with::<G, R>(FirstServer::Unconfirmed, waiting, deadline, args, decide, gives_up)
            .await
    }

    /// The retry loop. `decide` accepts a reply by returning `Some`. `gives_up` gets the server's
    /// position and each error other than a lost message, and ends the loop by returning `true`.
    pub(super) async fn ask_with<G: Method, R>(
        &self,
        first_server: FirstServer,
        waiting: Waiting,
        deadline: Instant,
        args: &G::Args,
        mut decide: impl FnMut(G::Reply, Effect) -> Option<R>,
        mut gives_up: impl FnMut(usize, &CallError) -> bool,
    ) -> Result<Answered<R>, Unanswered> {
        let mut attempts = Attempts::new(self, deadline);
        let mut older = OlderServers::default();
        if first_server == FirstServer::HoldsTheCall {
            attempts.begin_with_long_poll();
        }

        loop {
            let server = attempts.server();
            let timeout = attempts.timeout(self);
            let began = labrt::now();

            // If this future is dropped, later calls begin with another server, as they do after a
            // deadline. Otherwise a caller that always gives up early would never get past a server
            // that hangs.
            let next_server = attempts.server_after_cancellation(self);
            let if_cancelled = DropGuard::new(next_server, |next| self.first.store(next, Relaxed));
            let (outcome, refusal) =
                self.ask_one::<G>(waiting, server, timeout, args, &mut older).await;
            DropGuard::dismiss(if_cancelled);

            let is_all_refused = attempts.is_first_try() && refusal.is_some();
            let effect = if is_all_refused { Effect::Impossible } else { Effect::Possible };
            let outcome = outcome.map(|reply| decide(reply, effect));
            self.track_silence(server, began, &outcome, refusal);
            if let Some(result) = self.conclude::<G, R>(&attempts, outcome, &mut gives_up) {
                return result;
            }

            match attempts.record_failure(self, refusal, deadline) {
                Next::RetryAfter(pause) => waiting.pause(pause).await,
                Next::TimeOutAfter(pause) => {
                    waiting.pause(pause).await;
                    return Err(Unanswered::TimedOut);
                }
            }
        }
    }

    /// Asks one server. If that runs an older build, asks it again in a form that it understands.
    async fn ask_one<G: Method>(
        &self,
        waiting: Waiting,
        server: usize,
        timeout: Duration,
        args: &G::Args,
        older: &mut OlderServers,
    ) -> AttemptOutcome<G> {
        let end = &self.ends[server];
        let mut attempt = match waiting {
            Waiting::Blocking => end.attempt::<G>(timeout, args),
            Waiting::Polled => match Encoded::<G>::new(args) {
                Ok(encoded) => waiting.send(end, timeout, encoded).await,
                Err(error) => (Err(error), None),
            },
        };

        if let Some(converted) =
            older.convert_or_replace_error::<G>(&self.ends, server, args, &mut attempt)
        {
            attempt = waiting.send(end, timeout, converted).await;
        }
        attempt
    }
}

impl Waiting {
    /// Sends one request, and waits until its reply arrives or `timeout` has passed.
    async fn send<M: Method>(
        self,
        end: &ClientEnd,
        timeout: Duration,
        args: Encoded<M>,
    ) -> AttemptOutcome<M> {
        let (sender, reply) = self.channel();
        end.send_then(args, move |outcome, refusal| sender.send((outcome, refusal)));
        reply.recv(Some(timeout)).await.unwrap_or((Err(CallError::NoReply), None))
    }

    /// Waits between two attempts. A pause of zero does not even yield to other tasks.
    async fn pause(self, pause: Duration) {
        if pause.is_zero() {
            return;
        }
        match self {
            Waiting::Blocking => labrt::sleep(pause),
            Waiting::Polled => labrt::future::sleep(pause).await,
        }
    }
}
