//! A client of the store, which is also its mover.

use std::ops::Deref;
use std::time::Duration;

use rsm::exactly_once::{CallError, Clerk};
use rsm::sessions;

use super::controller::{Begin, Controller, Finish, Place};
use super::group::{Append, Discard, Freeze, Install, Open, Store};
use super::{SHARDS, shard_of};

/// The limits for a whole read or write, and for one try at the controller or at a group.
const TIMEOUT: Duration = Duration::from_secs(60);
const TRY_TIME: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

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
        self.ask_owner(key, |group| group.query_within(TRY_TIME, key.to_owned()))
    }

    /// Appends to the text of a key. After an error, that may or may not have happened.
    pub fn append(&mut self, key: &str, text: &str) -> Result<(), CallError> {
        let shard = shard_of(key);
        if self.sessions[shard].is_stale() {
            let now = self.ask_owner(key, |it| it.request_within(TRY_TIME, Open(key.into())))?;
            self.sessions[shard].open(now);
        }
        let id = self.sessions[shard].next_request();
        let append = Append { id, key: key.into(), text: text.into() };
        let is_done = self.ask_owner(key, |it| it.request_within(TRY_TIME, append.clone()))?;
        self.sessions[shard].answered(is_done);
        if is_done { Ok(()) } else { Err(CallError::Unknown) }
    }

    /// Asks the owner of the key's shard until it answers. Unlike the bank's client, this one may
    /// go on to another group after a timeout, because that group recognises a duplicate.
    fn ask_owner<T>(
        &self,
        key: &str,
        ask: impl Fn(&G) -> Result<Option<T>, CallError>,
    ) -> Result<T, CallError> {
        let deadline = labrt::now() + TIMEOUT;
        while labrt::now() < deadline {
            match self.place(shard_of(key)).and_then(|place| ask(self.group(place.owner)?)) {
                Ok(Some(reply)) => return Ok(reply),
                Ok(None) | Err(CallError::TimedOut) => labrt::sleep(PAUSE),
                Err(error) => return Err(error),
            }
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
        self.group(to)?;
        self.controller.request_within(TRY_TIME, Begin { shard, to })
    }

    /// Completes the shard's move, if one is in progress. Any number of movers may do so at once.
    pub fn complete_move(&self, shard: usize) -> Result<(), CallError> {
        let Place { owner, epoch, next: Some(next) } = self.place(shard)? else { return Ok(()) };
        let (from, to, number) = (self.group(owner)?, self.group(next)?, shard);
        let frozen = from.request_within(TRY_TIME, Freeze { number, epoch })?;
        to.request_within(TRY_TIME, Install { number, epoch, shard: frozen })?;
        from.request_within(TRY_TIME, Discard { number, epoch })?;
        self.controller.request_within(TRY_TIME, Finish { shard, epoch })
    }

    fn place(&self, shard: usize) -> Result<Place, CallError> {
        let place = self.controller.query_within(TRY_TIME, shard)?;
        place.ok_or_else(|| CallError::Rejected(format!("there is no shard {shard}")))
    }

    fn group(&self, number: usize) -> Result<&G, CallError> {
        let group = self.groups.get(number);
        group.ok_or_else(|| CallError::Rejected(format!("there is no group {number}")))
    }
}
