//! Decides when a front end that has been told to stop may close its connections.

use std::time::Duration;

use labrt::Instant;

/// After a stop, the front end keeps serving its connections for this long. So clients learn of the
/// shutdown from an answer, and not from a connection that breaks during a request.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(200);

/// The maximum time from a stop until the front end returns. By then, every forwarded request has
/// an outcome.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(2500);

/// A stopped front end returns once no request has been in progress for this long, because gRPC
/// sends the status of a call shortly after its message.
const SHUTDOWN_QUIET_TIME: Duration = Duration::from_millis(50);

/// A graceful shutdown in progress.
pub(super) struct Shutdown {
    began: Instant,
    /// The last time at which a request was in progress.
    last_busy_at: Instant,
}

impl Shutdown {
    pub(super) fn begin() -> Shutdown {
        let now = labrt::now();
        Shutdown { began: now, last_busy_at: now }
    }

    /// Records that a request is still in progress.
    pub(super) fn note_activity(&mut self) {
        self.last_busy_at = labrt::now();
    }

    /// Whether the clients have had their answers, or the time for that has run out.
    pub(super) fn is_complete(&self) -> bool {
        let elapsed = self.began.elapsed();
        let is_quiet =
            elapsed > SHUTDOWN_GRACE && self.last_busy_at.elapsed() > SHUTDOWN_QUIET_TIME;
        is_quiet || elapsed > SHUTDOWN_TIMEOUT
    }
}
