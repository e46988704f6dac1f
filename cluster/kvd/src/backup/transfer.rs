//! The receiving side of a backup, for an operator's command and for a server that relays one.
//!
//! The leader serves one backup at a time. So a client first waits for its turn and gets the first
//! part ([`Waiter::first_part`]), and fetches the rest from the same server ([`for_each_part`]).
//! The request for a part is a [`Wanted`], and the reply is a [`Found`].

use std::time::Duration;

use daemon::member_command::Tell;
use labrpc::ClientEnd;
use labrt::Instant;

use super::protocol::{BUSY, Found, IsBusy, Part, Wanted};
use super::{Backups, IsAwaited, RETENTION, RETRY_PAUSE};
use crate::store::Bytes;

/// How long a client searches for a leader.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

const CALLER_LEFT: &str = "the client no longer waits for this backup";

/// How long a client waits for its turn: five times what the largest store takes on the slowest
/// supported link.
const TURN_TIMEOUT: Duration = Duration::from_hours(3);

/// A server that is asked for a backup.
pub(super) enum Source<'a> {
    Local(&'a Backups, IsAwaited<'a>),
    Remote(ClientEnd),
}

impl Source<'_> {
    fn is_busy(&self) -> bool {
        match self {
            Source::Local(backups, _) => backups.is_busy(),
            // If the server is down, the request for a part will report that.
            Source::Remote(end) => end.call::<IsBusy>(&()).unwrap_or(false),
        }
    }

    pub(super) fn part(&self, wanted: &Wanted) -> Result<Found, String> {
        match self {
            Source::Local(backups, is_awaited) => backups.part(wanted, is_awaited),
            Source::Remote(end) => end.call::<Part>(wanted).map_err(|error| error.to_string())?,
        }
    }
}

/// A client's wait for a leader and for its turn, which may span several leaders.
pub(super) struct Waiter<'a> {
    /// Shows the user the reason for the wait. It is called once, and is `None` afterwards.
    notify_user: Option<Tell<'a>>,
    is_awaited: IsAwaited<'a>,
    began: Instant,
    /// When the current search for a leader first failed. Waiting for a turn ends a search.
    searching_since: Option<Instant>,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(notify_user: Tell<'a>, is_awaited: IsAwaited<'a>) -> Waiter<'a> {
        Waiter {
            notify_user: Some(notify_user),
            is_awaited,
            began: labrt::now(),
            searching_since: None,
        }
    }

    /// Waits until other clients have fetched their backups from `server`, and requests a new one.
    pub(super) fn first_part(&mut self, server: &Source<'_>) -> Result<Found, String> {
        while (self.is_awaited)() {
            if !server.is_busy() {
                match server.part(&Wanted::NEW) {
                    Err(reason) if reason == BUSY => {} // another client was faster
                    outcome => return outcome,
                }
            }
            if self.began.elapsed() >= TURN_TIMEOUT {
                return Err(BUSY.to_owned());
            }

            if let Some(notify_user) = self.notify_user.take() {
                notify_user(&format!(
                    "waiting: {BUSY}, or was interrupted less than {RETENTION:?} ago"
                ));
            }
            self.searching_since = None;
            labrt::sleep(RETRY_PAUSE);
        }
        Err(CALLER_LEFT.to_owned())
    }

    /// Records that no leader was found, and returns whether to try again.
    pub(super) fn may_search_again(&mut self) -> bool {
        let since = self.searching_since.get_or_insert_with(labrt::now);
        since.elapsed() < SEARCH_TIMEOUT && (self.is_awaited)()
    }
}

/// Reports a wait for a client that cannot be shown a message.
pub(super) fn log_line(line: &str) {
    log::info!(target: "kvd", "backup: {line}");
}

/// Passes the parts of a backup to `consume` until it returns `false`. `first` is the first part,
/// and `fetch_part` fetches the others. `consume` also gets the number of bytes that remain.
pub(super) fn for_each_part<E>(
    first: Found,
    fetch_part: impl Fn(&Wanted) -> Result<Found, E>,
    mut consume: impl FnMut(Bytes, u64) -> Result<bool, E>,
) -> Result<(), E> {
    let mut reply = first;
    let mut offset = 0;
    loop {
        let Found { backup, length, part } = reply;
        offset += part.len() as u64;
        let bytes_left = length.saturating_sub(offset);
        let wants_more = consume(part, bytes_left);
        if bytes_left == 0 {
            return wants_more.map(drop);
        }

        if !matches!(wants_more, Ok(true)) {
            // Asking for the end of the file makes the leader drop the backup, so that the next
            // client need not wait for it to expire.
            let _ = fetch_part(&Wanted { backup: Some(backup), from: length });
            return wants_more.map(drop);
        }
        reply = fetch_part(&Wanted { backup: Some(backup), from: offset })?;
    }
}
