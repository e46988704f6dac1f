//! A client of the store, which reads, appends and moves shards.
//!
//! Before each try, it asks the controller which group owns the key's shard. An append has the same
//! id in all its tries, and the table of ids moves with the shard, so it is executed at most once.

use std::ops::Deref;
use std::time::Duration;

use rsm::exactly_once::{CallError, Clerk};
use rsm::sessions;

use super::controller::{Begin, Controller, Finish, Place};
use super::group::{Append, Discard, Freeze, Install, Open, Store};
use super::{SHARDS, shard_of};

/// How long the client keeps looking for a group that serves a request.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The limit for one try at the controller or at a group.
const TRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two tries.
const PAUSE: Duration = Duration::from_millis(50);

/// A client of the controller and of all groups.
///
/// `C` and `G` are each a `daemon::Client`, or the clerk of a test.
#[derive(Debug)]
pub struct Client<C, G> {
    controller: C,
    groups: Vec<G>,
    /// One for each shard, because each table of sessions counts its own time.
    sessions: [sessions::Client; SHARDS],
}

impl<C: Deref<Target = Clerk<Controller>>, G: Deref<Target = Clerk<Store>>> Client<C, G> {
    /// All clients must list `groups` in the same order.
    pub fn new(controller: C, groups: Vec<G>) -> Client<C, G> {
        Client { controller, groups, sessions: Default::default() }
    }

    /// Reads the text of a key.
    pub fn get(&self, key: &str) -> Result<String, CallError> {
        self.ask_owner(key, |group| group.query_within(TRY_TIMEOUT, key.to_owned()))
    }

    /// Appends to the text of a key. After an error, that may or may not have happened.
    pub fn append(&mut self, key: &str, text: &str) -> Result<(), CallError> {
        let shard = shard_of(key);
        if self.sessions[shard].is_stale() {
            self.open_session(key)?;
        }

        let id = self.sessions[shard].next_request();
        let append = Append { id, key: key.into(), text: text.into() };
        let is_done =
            self.ask_owner(key, |group| group.request_within(TRY_TIMEOUT, append.clone()))?;
        self.sessions[shard].answered(is_done);

        // If the session has expired, nobody knows whether an earlier try was executed.
        if is_done { Ok(()) } else { Err(CallError::Unknown) }
    }

    /// Begins a session with the key's shard, in which the shard remembers this client's appends.
    /// Sessions expire by the shard's own count of time, so the client has to ask for that first.
    fn open_session(&mut self, key: &str) -> Result<(), CallError> {
        let now =
            self.ask_owner(key, |group| group.request_within(TRY_TIMEOUT, Open(key.into())))?;
        self.sessions[shard_of(key)].open(now);
        Ok(())
    }

    /// Asks the owner of the key's shard until it answers. Unlike the bank's client, this one may
    /// go on to another group after a timeout, because that group recognises a duplicate.
    fn ask_owner<T>(
        &self,
        key: &str,
        ask: impl Fn(&G) -> Result<Option<T>, CallError>,
    ) -> Result<T, CallError> {
        let deadline = labrt::now() + TIMEOUT;
        let mut has_timed_out = false;
        while labrt::now() < deadline {
            let owner = self.place(shard_of(key)).and_then(|place| self.group(place.owner));
            match owner.and_then(&ask) {
                Ok(Some(reply)) => return Ok(reply),
                Ok(None) => {} // the shard is moving
                Err(CallError::TimedOut) => has_timed_out = true,
                // The try that has timed out may still take effect.
                Err(CallError::Rejected(reason)) if has_timed_out => {
                    return Err(CallError::RetryRejected(reason));
                }
                Err(error) => return Err(error),
            }
            labrt::sleep(PAUSE);
        }
        Err(CallError::TimedOut)
    }

    /// Moves a shard to the group `to`, or else completes the move that is in progress.
    pub fn move_shard(&self, shard: usize, to: usize) -> Result<(), CallError> {
        self.begin_move(shard, to)?;
        self.complete_move(shard)
    }

    /// Asks the controller for a move, unless one is in progress. Returns where the shard is.
    pub fn begin_move(&self, shard: usize, to: usize) -> Result<Option<Place>, CallError> {
        self.group(to)?; // a move to an unknown group could never be completed
        self.controller.request_within(TRY_TIMEOUT, Begin { shard, to })
    }

    /// Completes the shard's move, if one is in progress. Any number of movers may do so at once.
    pub fn complete_move(&self, shard: usize) -> Result<(), CallError> {
        let Place { owner, epoch, next: Some(next) } = self.place(shard)? else { return Ok(()) };
        let from = self.group(owner)?;
        let to = self.group(next)?;

        let frozen = from.request_within(TRY_TIMEOUT, Freeze { number: shard, epoch })?;
        to.request_within(TRY_TIMEOUT, Install { number: shard, epoch, shard: frozen })?;
        from.request_within(TRY_TIMEOUT, Discard { number: shard, epoch })?;
        self.controller.request_within(TRY_TIMEOUT, Finish { shard, epoch })
    }

    /// Asks the controller where a shard is.
    fn place(&self, shard: usize) -> Result<Place, CallError> {
        let place = self.controller.query_within(TRY_TIMEOUT, shard)?;
        place.ok_or_else(|| CallError::Rejected(format!("there is no shard {shard}")))
    }

    fn group(&self, number: usize) -> Result<&G, CallError> {
        let group = self.groups.get(number);
        group.ok_or_else(|| CallError::Rejected(format!("there is no group {number}")))
    }
}
