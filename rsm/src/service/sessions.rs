//! Exactly-once execution: recognises requests that have already been executed.
//!
//! A client that gets no reply sends its request again, and both copies may enter the log. To tell
//! them apart from two requests, each request carries its client's session id and a sequence
//! number. For each session, the replicated state stores the number and the reply of the last
//! executed request:
//!
//! ```text
//!   clerk                          leader                     on every server, in log order
//!     │ request, session, 7          │ submit ──▶ log ──▶ ···    session: 6 → 7     execute
//!     │ ───────────────────────────▶ │
//!     │            reply lost  ╳ ◀── │
//!     │ the same again, to another   │ submit ──▶ log ──▶ ···    session: 7 ≥ 7     done already:
//!     │ ───────────────────────────▶ │                                          the same reply
//!     │ ◀─────────────────── reply   │
//! ```
//! A request is new if its number is *greater* than the last one. Comparing for equality alone
//! would execute an older request a second time, when a copy of it arrives late. One number for
//! each client is enough, because a client sends one request at a time.
//!
//! # When a session expires
//!
//! Clients don't say when they are finished, so sessions expire. Time is counted in applied
//! requests, so that all servers agree on it at each log entry, and is divided into periods of
//! [`SESSION_WINDOW`] requests. The table keeps the sessions of the current and the previous
//! period:
//!
//! ```text
//!   requests 0 ───────── window ───────── 2·window ───────── 3·window ── now
//!            forgotten ─────────────────▶ │ `older`          │ `recent` ▶
//!                                         └ `known_since`
//! ```
//! Each request moves its session to `recent`, so a session expires after its client has been idle
//! for one to two periods. Without any requests, time stands still: no session expires, but the
//! table does not grow either.
//!
//! After a session has expired, a late copy of one of its requests must not be mistaken for the
//! first request of a new client. Each request therefore carries the time at which its session was
//! opened. Every expired session was opened before `known_since`, so the table rejects a request
//! from an unknown session that is this old.
//!
//! A rejected client cannot know whether another copy of its request was executed before the
//! session expired, because the network may have duplicated the message and lost the first reply.
//! To make this rare, [`Client`] asks for the current time when it opens its session, and again
//! after a pause. Its request is then rejected only if a whole period of other requests is applied
//! first, in which case the caller gets an error that says that the outcome is unknown.
//!
//! # Releasing a reply
//!
//! Only the client knows that it will not ask for a reply again. So a clerk that is dropped sends a
//! *release* for each session with a large reply, and the table discards that reply. The session
//! keeps its number, and with it the protection against late copies.
//!
//! A release is a copy of the last request, with the number 0 and a time that no session can have.
//! So it needs no type of its own, and is never executed.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Length of a period, in requests. The state has at most twice as many sessions, each with a few
/// dozen bytes and one reply.
pub const SESSION_WINDOW: u64 = 1 << 16;

/// Identifies a session. The client chooses it at random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct SessionId(u64);

impl SessionId {
    /// Creates an id from a random number.
    pub const fn new(number: u64) -> SessionId {
        SessionId(number)
    }
}

/// A point in time: the number of requests applied before it, including rejected and repeated ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Stamp(u64);

impl Stamp {
    pub const ZERO: Stamp = Stamp(0);

    /// The number of requests that were applied before this time.
    pub const fn get(self) -> u64 {
        self.0
    }
}

/// Identifies one request. All copies have the same id.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RequestId {
    pub session: SessionId,
    /// A lower bound on when the session was opened or renewed. The client did not send the request
    /// with this id, or any retry of it, before this time.
    pub opened: Stamp,
    /// The sequence number within the session, which starts at 1 or higher. A new number means that
    /// the client has stopped waiting for earlier requests.
    pub number: u64,
}

impl RequestId {
    /// The id that releases the reply in this session. Its values are part of the log's format.
    pub(crate) fn release(self) -> RequestId {
        RequestId { session: self.session, opened: Stamp(u64::MAX), number: 0 }
    }

    /// Whether this id marks a release rather than a request to execute.
    pub(crate) fn is_release(self) -> bool {
        self == self.release()
    }
}

/// The decision about a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use = "only an admitted request may be executed"]
pub enum Admission<R = ()> {
    /// The request is new.
    Execute,
    /// The request has already been executed, so it must change nothing. Contains the reply if this
    /// is the last request of its client. No client waits for the reply to an earlier request.
    Duplicate(Option<R>),
    /// The session has ended, or may have ended. The request must change nothing.
    Ended { now: Stamp },
}

/// The sessions of a service, each with the reply to its last request: part of the replicated
/// state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "Saved<R>")]
#[serde(bound(deserialize = "R: Deserialize<'de>"))]
pub struct Sessions<R = ()> {
    /// Length of a period in requests, at least 1. The same on all servers.
    window: u64,
    now: Stamp,
    /// All sessions with a request since this time are in `recent` or `older`. Never decreases.
    known_since: Stamp,
    /// Start of the current period: `known_since <= period <= now < period + window`.
    period: Stamp,
    /// Sessions with a request in this period.
    recent: BTreeMap<SessionId, Last<R>>,
    /// Sessions whose last request was in the previous period. None of them is in `recent`.
    older: BTreeMap<SessionId, Last<R>>,
}

/// The most recently executed request of a session.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Last<R> {
    /// At least 1.
    number: u64,
    /// `None` while the request is being executed, and after the client has released the reply.
    reply: Option<R>,
}

/// [`Sessions`] that have been decoded but not yet validated.
#[derive(Deserialize)]
struct Saved<R> {
    window: u64,
    now: Stamp,
    known_since: Stamp,
    period: Stamp,
    recent: BTreeMap<SessionId, Last<R>>,
    older: BTreeMap<SessionId, Last<R>>,
}

/// A saved state that no sequence of requests can produce.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidSessions {
    /// A period has at least one request.
    #[error("sessions with a window of 0")]
    NoWindow,
    /// The timestamps contradict each other.
    #[error("sessions whose period does not contain the present time")]
    Time,
    /// Requests are numbered from 1.
    #[error("a session whose last request has number 0")]
    Number,
    /// A session can be in only one period.
    #[error("a session that is in two periods at once")]
    TwoPeriods,
}

impl<R> TryFrom<Saved<R>> for Sessions<R> {
    type Error = InvalidSessions;

    fn try_from(saved: Saved<R>) -> Result<Sessions<R>, InvalidSessions> {
        let Saved { window, now, known_since, period, recent, older } = saved;
        if window == 0 {
            return Err(InvalidSessions::NoWindow);
        }
        if known_since > period || period > now || now.0 - period.0 >= window {
            return Err(InvalidSessions::Time);
        }
        if recent.values().chain(older.values()).any(|last| last.number == 0) {
            return Err(InvalidSessions::Number);
        }
        if older.keys().any(|session| recent.contains_key(session)) {
            return Err(InvalidSessions::TwoPeriods);
        }
        Ok(Sessions { window, now, known_since, period, recent, older })
    }
}

impl<R> Default for Sessions<R> {
    fn default() -> Sessions<R> {
        Sessions::new(SESSION_WINDOW)
    }
}

impl<R> Sessions<R> {
    /// Creates an empty table whose periods have `window` requests, at least 1.
    pub fn new(window: u64) -> Sessions<R> {
        Sessions {
            window: window.max(1),
            now: Stamp::ZERO,
            known_since: Stamp::ZERO,
            period: Stamp::ZERO,
            recent: BTreeMap::new(),
            older: BTreeMap::new(),
        }
    }

    /// The present time, counted in requests.
    pub fn now(&self) -> Stamp {
        self.now
    }

    /// The number of sessions.
    pub fn len(&self) -> usize {
        self.recent.len() + self.older.len()
    }

    /// Whether there is no session.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether no request has been executed. A cluster's initial snapshot has the time 0 or 1.
    pub(crate) fn is_unused(&self) -> bool {
        self.now.0 <= 1 && self.is_empty()
    }

    /// The number of the session's most recently executed request; 0 if the session is unknown.
    pub(crate) fn last_number(&self, session: SessionId) -> u64 {
        self.recent.get(&session).or_else(|| self.older.get(&session)).map_or(0, |last| last.number)
    }

    /// Decides whether to execute a request. Call it for every request, in log order. If the
    /// request is admitted, execute it next and pass its reply to [`executed`](Sessions::executed).
    pub fn admit(&mut self, id: RequestId) -> Admission<R>
    where
        R: Clone,
    {
        self.advance();

        // Take the session out of its period. Whatever the decision, it then goes into `recent`.
        let RequestId { session, opened, number } = id;
        let last = self.recent.remove(&session).or_else(|| self.older.remove(&session));
        let (admission, last) = match last {
            // The session may have expired, or this is a release for an unknown session.
            None if opened < self.known_since || number == 0 => {
                return Admission::Ended { now: self.now };
            }
            // A release discards the reply, but the number stays, so late copies are recognised.
            Some(last) if id.is_release() => {
                (Admission::Ended { now: self.now }, Last { reply: None, ..last })
            }
            Some(last) if number <= last.number => {
                let reply = if number == last.number { last.reply.clone() } else { None };
                (Admission::Duplicate(reply), last)
            }
            _ => (Admission::Execute, Last { number, reply: None }),
        };
        self.recent.insert(session, last);
        admission
    }

    /// Stores the reply to the last admitted request of this session.
    pub fn executed(&mut self, session: SessionId, reply: R) {
        if let Some(last) = self.recent.get_mut(&session) {
            last.reply = Some(reply);
        }
    }

    /// Advances the time by one request. At the end of a period, the sessions that had no request
    /// in it expire.
    pub(crate) fn advance(&mut self) {
        self.now = Stamp(self.now.0.saturating_add(1));
        if self.now.0 - self.period.0 >= self.window {
            self.known_since = self.period;
            self.period = self.now;
            self.older = std::mem::take(&mut self.recent);
        }
    }
}

/// The client's side of a session. Assigns the ids of requests.
#[derive(Clone, Debug)]
pub struct Client {
    /// The id of the last request.
    last: RequestId,
    /// When the service last confirmed that it knows the session.
    confirmed_at: Option<labrt::Instant>,
}

/// After a pause of this length, the client renews its session, which costs a round trip. The value
/// is an estimate of the shortest real time that a period can take. If it were longer than that, a
/// request could fail with an unknown outcome.
const RENEWAL_AFTER: Duration = Duration::from_millis(100);

impl Client {
    /// A client with a session of its own.
    pub fn new() -> Client {
        // Two clients have the same session only if they get the same random number out of 2^64.
        let session = SessionId::new(labrt::random_u64());
        Client { last: RequestId { session, opened: Stamp::ZERO, number: 0 }, confirmed_at: None }
    }

    pub(crate) fn session(&self) -> SessionId {
        self.last.session
    }

    /// Whether the session must be opened or renewed before the next request.
    pub fn is_stale(&self) -> bool {
        self.confirmed_at.is_none_or(|time| time.elapsed() > RENEWAL_AFTER)
    }

    /// Opens or renews the session. `now` is a time that the service has reported; it may be out of
    /// date.
    pub fn open(&mut self, now: Stamp) {
        // An earlier time is always safe, and it is the right one after a restore from a backup.
        self.last.opened = now;
    }

    /// The id of the next request. The client no longer waits for earlier ones.
    pub fn next_request(&mut self) -> RequestId {
        self.last.number += 1;
        self.last
    }

    /// Records whether the service that answered the last request knows the session.
    pub fn answered(&mut self, known: bool) {
        self.confirmed_at = known.then(labrt::now);
    }
}

impl Default for Client {
    fn default() -> Client {
        Client::new()
    }
}

#[cfg(test)]
mod tests;
