//! The controller. It stores the configuration, and moves shards when the configuration changes.
//!
//! A controller keeps no state of its own. Everything is in two keys of a lab 2 server, and a
//! change goes through three steps:
//!
//! ```text
//!   1. record    Put the new configuration under "next"
//!   2. move      for each shard that changes owner: freeze, install, delete
//!   3. publish   Put the new configuration under "current", where clerks find it
//! ```
//!
//! Step 1 is a write-ahead record: if the controller crashes, its successor finds "next" ahead of
//! "current" and repeats steps 2 and 3, which are idempotent (5B). It also decides races, because a
//! Put is conditional on the key's version, so only one change is recorded per number (5C).

use std::sync::Arc;

use kvapi::{Clerk, Error, Version, VersionedStore};
use labrpc::{Method, NEVER};
use labrt::Instant;

use crate::Connect;
use crate::config::{ConfigError, ShardConfig};
use crate::group_clerk::{GroupClerks, RETRY_PAUSE};
use crate::messages::{
    DeleteShard, DeleteShardArgs, FreezeShard, FreezeShardArgs, InstallShard, InstallShardArgs,
};
use crate::shard::ShardId;

/// The key of the configuration that clerks use.
const CURRENT: &str = "current";

/// The key of the latest recorded change. It is absent before the first change.
const NEXT: &str = "next";

/// A client that stores and changes the configuration. Several may run concurrently (5C), and each
/// may crash at any moment (5B).
#[derive(Clone)]
pub struct ShardController {
    store: kvsrv::Clerk,
    groups: Arc<GroupClerks>,
}

/// A configuration as it was read from the store, with the version of its key.
#[derive(Default)]
struct Stored {
    config: ShardConfig,
    version: Version,
}

/// Another controller has published the change that this one is working on.
struct Overtaken;

/// The result of [`ShardController::change_config_to`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use = "a change that was superseded must be recomputed from the current configuration"]
pub enum Change {
    /// The configuration became current, through this controller or one that finished its work.
    Done,
    /// Another controller has made or begun a change since the configuration was computed (5C).
    Superseded,
}

/// Why a controller cannot execute a request. No test expects an error.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ControllerError {
    /// There is no configuration yet.
    #[error("no configuration is stored: call init_config first")]
    NotInitialised,
    /// The new configuration skips a number, or separates a group from its data.
    #[error("the configuration cannot be used: {0}")]
    BadConfig(#[from] ConfigError),
}

impl ShardController {
    /// A controller that stores the configuration on the server named `store` and reaches all
    /// servers through `connect`.
    pub fn new(connect: Connect, store: &str) -> ShardController {
        let store = kvsrv::Clerk::new(connect(store));
        ShardController { store, groups: Arc::new(GroupClerks::new(connect)) }
    }

    /// Stores the first configuration, in which group 1 owns all shards. Called once, before all
    /// other functions.
    ///
    /// # Errors
    /// [`ControllerError`].
    pub fn init_config(&self, config: &ShardConfig) -> Result<(), ControllerError> {
        // Nobody else writes yet, so `Maybe` means that an earlier copy of this Put was executed.
        let _ = self.store.put(CURRENT, &config.to_string(), Version::ZERO);
        Ok(())
    }

    /// The current configuration.
    ///
    /// # Errors
    /// [`ControllerError::NotInitialised`].
    pub fn query(&self) -> Result<ShardConfig, ControllerError> {
        Ok(self.current()?.config)
    }

    /// The current configuration, if there is one and the store answers before the deadline.
    pub(crate) fn query_until(&self, deadline: Instant) -> Option<ShardConfig> {
        self.read(deadline, CURRENT).map(|current| current.config)
    }

    /// Takes over from a crashed controller: finishes the change in progress, if there is one.
    ///
    /// # Errors
    /// [`ControllerError`].
    pub fn init_controller(&self) -> Result<(), ControllerError> {
        // Because `next` is read first, it is at most one number ahead of `current`.
        let next = self.next();
        let current = self.current()?;
        if next.config.num() == current.config.num().next() {
            self.finish(&current, &next.config);
        }
        Ok(())
    }

    /// Makes `new` the current configuration, and moves the shards whose group changes. `new` is
    /// computed from a [`query`](ShardController::query), and has the next number.
    ///
    /// # Errors
    /// [`ControllerError`].
    pub fn change_config_to(&self, new: &ShardConfig) -> Result<Change, ControllerError> {
        let current = self.current()?;
        new.check_change_from(&current.config)?;
        if !new.follows(&current.config) || !self.record(new) {
            return Ok(Change::Superseded);
        }

        self.finish(&current, new);
        Ok(Change::Done)
    }

    /// Reads a key. `None` if it is absent, or if the deadline has passed.
    fn read(&self, deadline: Instant, key: &str) -> Option<Stored> {
        let (text, version) = self.store.get_until(deadline, key).ok()?;
        Some(Stored { config: text.parse().expect("only configurations are stored"), version })
    }

    fn current(&self) -> Result<Stored, ControllerError> {
        self.read(NEVER, CURRENT).ok_or(ControllerError::NotInitialised)
    }

    /// The latest recorded change; the empty configuration with version 0 if there is none.
    fn next(&self) -> Stored {
        self.read(NEVER, NEXT).unwrap_or_default()
    }

    /// Tries to record `new`, and returns whether it is the recorded change.
    fn record(&self, new: &ShardConfig) -> bool {
        let next = self.next();
        if next.config.num() >= new.num() {
            return next.config == *new;
        }

        // After `Maybe`, the only way to learn whose Put won is to read the key again.
        self.store.put(NEXT, &new.to_string(), next.version).is_ok() || self.next().config == *new
    }

    /// Completes the recorded change from `old` to `new`. On return, `new` has been published, by
    /// this controller or by another one.
    fn finish(&self, old: &Stored, new: &ShardConfig) {
        let moved = ShardId::all()
            .filter(|&shard| old.config.gid_of(shard) != new.gid_of(shard))
            .try_for_each(|shard| self.move_shard(old, new, shard));
        if moved.is_ok() {
            // Only `new` can follow `old`. So if this Put is rejected, `new` has been published.
            let _ = self.store.put(CURRENT, &new.to_string(), old.version);
        }
    }

    /// Moves one shard. Freezing comes first so that two groups never serve the shard at the same
    /// time, and deleting comes last so that a crash never loses the only copy. A shard that had no
    /// owner starts empty, and one that gets no owner loses its data.
    fn move_shard(&self, old: &Stored, new: &ShardConfig, shard: ShardId) -> Result<(), Overtaken> {
        let num = new.num();
        let from = old.config.group_of(shard);

        let mut data = VersionedStore::new();
        if let Some((_, names)) = from {
            let args = FreezeShardArgs { shard, num };
            match self.call::<FreezeShard, _>(old, names, &args, |reply| reply.outcome)? {
                Some(frozen) => data = frozen,
                // The data is already deleted, so another controller has installed it.
                None => return self.check_current(old),
            }
        }

        if let Some((_, names)) = new.group_of(shard) {
            let args = InstallShardArgs { shard, num, data };
            self.call::<InstallShard, _>(old, names, &args, |reply| reply.outcome)?;
        }

        if let Some((_, names)) = from {
            let args = DeleteShardArgs { shard, num };
            self.call::<DeleteShard, _>(old, names, &args, |reply| reply.outcome)?;
        }
        Ok(())
    }

    /// Calls a group until it answers, for as long as `old` is current. Returns `None` if the group
    /// rejects the request.
    fn call<M: Method, R>(
        &self,
        old: &Stored,
        names: &[String],
        args: &M::Args,
        outcome: fn(M::Reply) -> Result<R, Error>,
    ) -> Result<Option<R>, Overtaken> {
        let group = self.groups.of(names);
        loop {
            if let Some(answered) = group.call_leader::<M, R>(NEVER, args, outcome) {
                return Ok(answered.answer.ok());
            }

            labrt::sleep(RETRY_PAUSE);
            // If another controller has finished the change, this group may be shut down for good.
            self.check_current(old)?;
        }
    }

    /// Checks that `old` is still the current configuration.
    fn check_current(&self, old: &Stored) -> Result<(), Overtaken> {
        let is_current = self.current().is_ok_and(|current| current.version == old.version);
        if is_current { Ok(()) } else { Err(Overtaken) }
    }
}
