//! Warns when a clerk gets no answers, which it would otherwise hide by retrying.
//!
//! Nothing here is a switch point or draws a random number, so a warning never changes a run.

use std::collections::BTreeMap;
use std::io::Write as _;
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
    /// When the first attempt began, and when the latest ended.
    since: Instant,
    until: Instant,
    /// The latest error and refusal of each server that was asked, by position.
    latest: BTreeMap<usize, (Option<CallError>, Option<Refusal>)>,
    has_warned: bool,
}

impl Servers {
    /// Records the outcome of an attempt. `Ok(None)` is a reply that the clerk does not accept.
    pub(crate) fn note_attempt<R>(
        &self,
        server: usize,
        began: Instant,
        outcome: &Result<Option<R>, CallError>,
        refusal: Option<Refusal>,
    ) {
        if let Ok(Some(_)) = outcome {
            *self.silence.lock() = None;
            return;
        }
        let (now, mut guard) = (labrt::now(), self.silence.lock());
        guard.take_if(|it| began > it.until + LONGEST_GAP && !it.has_warned);
        let silence = guard.get_or_insert_with(|| Silence { since: began, ..Silence::default() });
        silence.until = now;
        silence.latest.insert(server, (outcome.as_ref().err().cloned(), refusal));
        if now - silence.since >= WARN_AFTER && !std::mem::replace(&mut silence.has_warned, true) {
            let silence = silence.clone();
            drop(guard);
            silence.warn(&self.ends);
        }
    }
}

impl Silence {
    /// Logs the warning. It goes to stderr instead if the program has no logger, or if the clerk
    /// can never get an answer and the logger would hide that.
    fn warn(&self, ends: &[ClientEnd]) {
        // Asking for an id may be a switch point.
        let id = |end: &ClientEnd| if labrt::is_simulated() { None } else { end.server_id() };
        let has_ids = ends.iter().any(|end| id(end).is_some());
        let seconds = (self.until - self.since).as_secs();
        let mut text = format!("a clerk has had no answer for {seconds} s");
        for (server, end) in ends.iter().enumerate() {
            let name = match id(end) {
                Some(id) => format!("server {id}"),
                None if has_ids => continue, // a spare end for a future member
                None => format!("S{server}"),
            };
            text += &match (self.latest.get(&server), end.problem()) {
                (_, Some(problem)) => format!("; {name} cannot reply, because {problem}"),
                (None, _) => format!("; {name} was not asked yet"),
                (Some((Some(CallError::NoReply), _)), _) => format!("; {name} did not reply"),
                (Some((Some(error), _)), _) => format!("; {name} failed: {error}"),
                (Some((_, Some(Refusal::Busy))), _) => format!("; {name} was busy"),
                (Some(_), _) => format!("; {name} replied, but not as a leader that can serve"),
            };
        }
        let prints = log::max_level() == log::LevelFilter::Off || text.contains(DROPPED);
        if log::log_enabled!(target: "rpc", log::Level::Warn) {
            log::warn!(target: "rpc", "{text}");
        } else if prints && labrt::is_simulated() {
            eprintln!("warning: {text}"); // which a test captures
        } else if prints {
            let _ = writeln!(std::io::stderr(), "warning: {text}"); // which cannot panic
        }
    }
}
