//! Warns when a clerk gets no answers, which it would otherwise hide by retrying.
//!
//! A *clerk* is a client that asks the servers of a group in turn. Its retry loop reports each
//! attempt here, and an unbroken series of failures, a [`Silence`], causes one warning:
//!
//! ```text
//!   a clerk has had no answer for 3 s; S0 was busy; S1 did not reply; S2 was not asked yet
//! ```
//!
//! Nothing here lets the simulator switch tasks or draws a random number, so a warning never
//! changes a run.

use std::collections::BTreeMap;
use std::time::Duration;

use labrt::Instant;

use crate::network::DROPPED;
use crate::{CallError, ClientEnd, Refusal, Servers};

/// How long attempts must fail before the clerk warns. An election takes less.
const WARN_AFTER: Duration = Duration::from_secs(3);

/// A longer pause between two attempts means that the clerk was idle, so the time starts again.
const LONGEST_GAP: Duration = Duration::from_secs(2);

/// The failed attempts of all calls of a clerk since its last answer.
#[derive(Clone, Default, Debug)]
pub(crate) struct Silence {
    /// When the first attempt began.
    since: Instant,
    /// When the latest attempt ended.
    until: Instant,
    /// The latest attempt at each server that was asked, by its position in the clerk's list.
    latest: BTreeMap<usize, FailedAttempt>,
    has_warned: bool,
}

/// How an attempt has failed.
#[derive(Clone, Debug)]
enum FailedAttempt {
    Error(CallError),
    Busy,
    /// The server has replied, but the clerk has not accepted the reply.
    NotServing,
}

impl Servers {
    /// Records the outcome of an attempt. `Ok(None)` is a reply that the clerk does not accept.
    pub(crate) fn track_silence<R>(
        &self,
        server: usize,
        began: Instant,
        outcome: &Result<Option<R>, CallError>,
        refusal: Option<Refusal>,
    ) {
        let attempt = match outcome {
            Ok(Some(_)) => {
                *self.silence.lock() = None;
                return;
            }
            Ok(None) if refusal == Some(Refusal::Busy) => FailedAttempt::Busy,
            Ok(None) => FailedAttempt::NotServing,
            Err(error) => FailedAttempt::Error(error.clone()),
        };
        self.extend_silence(server, began, attempt);
    }

    /// Extends the current silence or begins a new one, and warns if it has lasted long enough.
    fn extend_silence(&self, server: usize, began: Instant, attempt: FailedAttempt) {
        let now = labrt::now();
        let mut guard = self.silence.lock();
        if guard.as_ref().is_some_and(|silence| silence.has_lapsed(began)) {
            *guard = None;
        }

        let silence = guard.get_or_insert_with(|| Silence { since: began, ..Silence::default() });
        silence.until = now;
        silence.latest.insert(server, attempt);

        if now - silence.since >= WARN_AFTER && !silence.has_warned {
            silence.has_warned = true;
            // The logger and the transports must not run under the lock.
            let silence = silence.clone();
            drop(guard);
            silence.warn(&self.ends);
        }
    }
}

impl Silence {
    /// Whether the clerk was idle for so long that `next_attempt` begins a new silence. After a
    /// warning, only an answer ends the silence, so that the warning is not repeated.
    fn has_lapsed(&self, next_attempt: Instant) -> bool {
        next_attempt > self.until + LONGEST_GAP && !self.has_warned
    }

    /// Logs the warning. It goes to stderr instead if the program has no logger, or if the clerk
    /// can never get an answer and the logger would hide that.
    fn warn(&self, ends: &[ClientEnd]) {
        let text = self.describe(ends);
        // A simulated network that has gone out of scope gives this reason, and never recovers.
        let is_network_gone = text.contains(DROPPED);
        if is_network_gone && !log::log_enabled!(target: "rpc", log::Level::Warn) {
            labrt::warning::print(&text);
        } else {
            labrt::warning::log_or_print("rpc", &text);
        }
    }

    /// Says how long the silence has lasted, and what each server last did.
    fn describe(&self, ends: &[ClientEnd]) -> String {
        // Asking for an id may let the simulator switch tasks, so a simulation uses positions.
        let id_of = |end: &ClientEnd| if labrt::is_simulated() { None } else { end.server_id() };
        let has_ids = ends.iter().any(|end| id_of(end).is_some());

        let seconds = (self.until - self.since).as_secs();
        let mut text = format!("a clerk has had no answer for {seconds} s");
        for (server, end) in ends.iter().enumerate() {
            let name = match id_of(end) {
                Some(id) => format!("server {id}"),
                None if has_ids => continue, // a spare end for a future member
                None => format!("S{server}"),
            };
            text += &format!("; {name} {}", self.describe_server(server, end));
        }
        text
    }

    fn describe_server(&self, server: usize, end: &ClientEnd) -> String {
        if let Some(problem) = end.problem() {
            return format!("cannot reply, because {problem}");
        }
        match self.latest.get(&server) {
            None => "was not asked yet".to_owned(),
            Some(FailedAttempt::Error(CallError::NoReply)) => "did not reply".to_owned(),
            Some(FailedAttempt::Error(error)) => format!("failed: {error}"),
            Some(FailedAttempt::Busy) => "was busy".to_owned(),
            Some(FailedAttempt::NotServing) => {
                "replied, but not as a leader that can serve".to_owned()
            }
        }
    }
}
