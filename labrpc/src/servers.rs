//! The retry loop of clients, which asks the servers of a group in turn until one gives a decisive
//! answer.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use labrt::Instant;

use crate::{CallError, ClientEnd, Method};

/// The servers of one group, for a clerk. Several tasks may use it at the same time.
///
/// A call begins with the server that answered last. If a server is not the leader or does not
/// answer, the next one is asked. After each full round there is a pause. It doubles with each
/// round up to [`LONGEST_PAUSE`], and half of it is random, so that clients do not retry in step.
#[derive(Debug)]
pub struct Servers {
    ends: Vec<ClientEnd>,
    /// The server to ask first: the last one that answered, or the successor of the last one asked.
    first: AtomicUsize,
}

/// The pause after the first round without an answer. An election may be in progress, and asking
/// more often does not shorten it.
const FIRST_PAUSE: Duration = Duration::from_millis(10);

/// Longest pause between two rounds.
pub const LONGEST_PAUSE: Duration = Duration::from_millis(80);

/// How long a client waits for one server. A working server answers within a second, even if it
/// only refers the client to another one. A server that is silent for longer probably hangs, so the
/// client asks the next one.
pub const TRY_TIME: Duration = Duration::from_secs(2);

/// A deadline that does not pass.
pub const NEVER: Instant = Instant::from_nanos(u64::MAX);

/// The list of servers is empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a clerk needs at least one server")]
pub struct NoServers;

/// A decisive answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Answered<R> {
    /// The decisive answer.
    pub answer: R,
    /// Whether this is the answer to the first copy of the request. In that case no other copy was
    /// executed.
    pub first_try: bool,
}

/// The reason why a request has no decisive answer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unanswered {
    /// No server gave a decisive answer in time. The request may have been executed once, or may
    /// still be executed once.
    #[error("no server answered in time: the request may or may not take effect")]
    TimedOut,
    /// The request or its reply cannot be encoded or decoded, for example because it is too large.
    /// Repeating the request will not help. A request that cannot be decoded was not executed.
    #[error("no server can answer such a request: {0}")]
    Rejected(CallError),
}

impl Servers {
    /// Creates the list of the servers at these ends, in any order.
    ///
    /// # Errors
    /// [`NoServers`] if the list is empty.
    pub fn new(ends: Vec<ClientEnd>) -> Result<Servers, NoServers> {
        if ends.is_empty() {
            return Err(NoServers);
        }
        Ok(Servers { ends, first: AtomicUsize::new(0) })
    }

    /// Calls the method `G` on one server after the other until `decide` accepts an answer, or
    /// until `deadline`. `decide` returns `None` for the answer of a server that cannot decide. At
    /// least one server is asked.
    ///
    /// # Errors
    /// [`Unanswered`] if there is no decisive answer; never [`TimedOut`](Unanswered::TimedOut) if
    /// the deadline is [`NEVER`].
    pub fn ask_until<G: Method, R>(
        &self,
        deadline: Instant,
        args: &G::Args,
        decide: impl FnMut(G::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        self.ask_within::<G, R>(deadline, deadline, args, decide)
    }

    /// Like [`ask_until`](Servers::ask_until), but sends no request after `until`. The answer to
    /// the last request may come until `deadline`, so a slow answer does not cause a second
    /// request.
    ///
    /// # Errors
    /// [`Unanswered`] if there is no decisive answer.
    pub fn ask_within<G: Method, R>(
        &self,
        until: Instant,
        deadline: Instant,
        args: &G::Args,
        decide: impl FnMut(G::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        self.ask::<G, R>(until, deadline, args, decide, |_, _| false)
    }

    /// Like [`ask_until`](Servers::ask_until), for a method that the servers may not offer. It
    /// gives up if a majority of them lacks the method when asked twice, and no server has answered
    /// it. Use it only for requests that change nothing, because a silent server may have run one.
    ///
    /// # Errors
    /// [`Unanswered::Rejected`] if the method is missing, and those of `ask_until`.
    pub fn ask_if_offered<G: Method, R>(
        &self,
        deadline: Instant,
        args: &G::Args,
        mut decide: impl FnMut(G::Reply) -> Option<R>,
    ) -> Result<Answered<R>, Unanswered> {
        // During a rolling upgrade, the first server that offers the method may not lead yet.
        let is_offered = std::cell::Cell::new(false);
        let decide = |reply| {
            is_offered.set(true);
            decide(reply)
        };
        let mut refusals = vec![0_usize; self.ends.len()];
        let gives_up = |server: usize, error: &CallError| {
            refusals[server] += usize::from(error.failure() == crate::Failure::NoHandler);
            let lacking = refusals.iter().filter(|refusals| **refusals >= 2).count();
            !is_offered.get() && lacking > refusals.len() / 2
        };
        self.ask::<G, R>(deadline, deadline, args, decide, gives_up)
    }

    /// The retry loop. `gives_up` gets each error that may go away, with the server's position.
    fn ask<G: Method, R>(
        &self,
        until: Instant,
        deadline: Instant,
        args: &G::Args,
        mut decide: impl FnMut(G::Reply) -> Option<R>,
        mut gives_up: impl FnMut(usize, &CallError) -> bool,
    ) -> Result<Answered<R>, Unanswered> {
        // Every server would fail to encode or decode the same values.
        let is_final =
            |failure| matches!(failure, crate::Failure::Arguments { .. } | crate::Failure::Reply);
        let mut server = self.first.load(Ordering::Relaxed) % self.ends.len();
        let mut asked = 0;
        let mut pause = FIRST_PAUSE;
        let mut first_try = true;
        let mut older = Vec::new();
        loop {
            let left = deadline - labrt::now();
            let patience = left.clamp(Duration::from_millis(1), TRY_TIME);
            match self.ends[server].call_within::<G>(patience, args) {
                Ok(reply) => {
                    if let Some(answer) = decide(reply) {
                        self.first.store(server, Ordering::Relaxed);
                        return Ok(Answered { answer, first_try });
                    }
                }
                Err(CallError::NoReply) => {}
                Err(error) if error.known_arguments().is_some() => {
                    match self.ask_older::<G, R>(server, patience, args, error, &mut decide) {
                        Ok(None) => {}
                        Ok(Some(answer)) => {
                            self.first.store(server, Ordering::Relaxed);
                            return Ok(Answered { answer, first_try });
                        }
                        // A server that still refuses was old all the time, so no other server has
                        // accepted the request.
                        Err(CallError::OlderServer { .. }) if !older.contains(&server) => {
                            older.push(server);
                        }
                        Err(error) => return Err(Unanswered::Rejected(error)),
                    }
                }
                Err(error) if is_final(error.failure()) || gives_up(server, &error) => {
                    return Err(Unanswered::Rejected(error));
                }
                // The network was set up wrongly. This may be corrected during the run, so ask
                // again.
                Err(error) => log::error!(target: "rpc", "{}: {error}", G::METHOD),
            }
            // The server may have added the request to its log, whatever it answers.
            first_try = false;
            server = (server + 1) % self.ends.len();
            asked += 1;
            let left = until - labrt::now();
            if left.is_zero() {
                // Later calls begin with the next server. Otherwise calls with short deadlines
                // would ask the same silent server each time.
                self.first.store(server, Ordering::Relaxed);
                return Err(Unanswered::TimedOut);
            }
            if asked % self.ends.len() == 0 {
                let half = pause / 2;
                let random = labrt::random_range(0..=half.as_micros() as u64);
                labrt::sleep((half + Duration::from_micros(random)).min(left));
                pause = (2 * pause).min(LONGEST_PAUSE);
            }
        }
    }

    /// Asks a server again that could not decode the arguments, with the definition that it knows.
    /// Returns `refusal` if that is no older definition of the arguments.
    #[cold]
    fn ask_older<G: Method, R>(
        &self,
        server: usize,
        patience: Duration,
        args: &G::Args,
        refusal: CallError,
        decide: &mut dyn FnMut(G::Reply) -> Option<R>,
    ) -> Result<Option<R>, CallError> {
        let Some(definition) = refusal.known_arguments() else { return Err(refusal) };
        let args = match crate::client_end::Encoded::<G>::older(args, definition) {
            Ok(args) => args,
            Err(source @ labgob::Error::New { .. }) => {
                let server = self.ends[server].server_id().map_or(server + 1, |id| id as usize);
                return Err(CallError::OlderServer { server, source });
            }
            Err(_) => return Err(refusal),
        };
        let (to, reply) = labrt::oneshot::channel();
        self.ends[server].call_encoded_then(&args, move |reply| drop(to.send(reply)));
        match reply.recv_timeout(patience) {
            Ok(Ok(reply)) => Ok(decide(reply)),
            Ok(Err(CallError::NoReply)) | Err(_) => Ok(None),
            Ok(Err(error)) => Err(error),
        }
    }
}
