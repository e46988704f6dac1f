//! The results and errors of a [`ShardController`]'s operations.
//!
//! Several controllers may work at the same time, so losing a race against another one is an
//! ordinary result, [`Change::Superseded`], and not a [`ControllerError`].

#[cfg(doc)]
use super::ShardController;
use crate::config::{ConfigError, ShardConfig};
use crate::shard::{ConfigNum, Gid, ShardId};

/// The result of [`ShardController::change_config_to`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use = "a change that was superseded has to be computed anew"]
pub enum Change {
    /// The configuration became current, through this controller or through one that finished its
    /// work.
    Done,
    /// The configuration is not the current one: another controller has made or begun a change
    /// since it was computed, or this change was withdrawn.
    ///
    /// The change may still have been made, if another controller completed it and then made a
    /// further one. So query the configuration, and check whether you still need your change.
    Superseded,
}

/// A change in progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The configuration that will become current. While a change is being withdrawn, this is the
    /// previous configuration under a new number.
    pub config: ShardConfig,
    /// Whether [`ShardController::withdraw`] can still withdraw the change.
    pub can_be_withdrawn: bool,
    /// The groups that give or take shards and do not answer.
    pub waits_for: Vec<Gid>,
}

/// The reason why a controller cannot execute a request.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ControllerError {
    #[error("the store of the configuration did not answer in time")]
    TimedOut,
    #[error("no configuration is stored: call init_config first")]
    NotInitialised,
    #[error("a configuration is stored already: change it with change_config_to")]
    Initialised,
    #[error("the stored configuration cannot be understood: {0}")]
    BadRecord(String),
    #[error(
        "a first configuration must give every shard to group 1 or to none: shard {0} is elsewhere"
    )]
    NotInFirstGroup(ShardId),
    #[error("shard {0} would belong to no group that is there: keep a group for it")]
    Homeless(ShardId),
    #[error("the configuration cannot be used: {0}")]
    BadConfig(#[from] ConfigError),
    #[error("the change to configuration {0} has begun to move shards: it can only be finished")]
    TooLate(ConfigNum),
    /// A group does not have the shard that it should hand over. It has lost its disks, or another
    /// group has its name.
    #[error(
        "group {gid} does not give or take shard {shard} in configuration {num}, which is \
         still due: withdraw the change, or accept the loss of the group's data"
    )]
    Refused { gid: Gid, shard: ShardId, num: ConfigNum },
}
