//! Helpers with which a test lets groups join and leave.
//!
//! A [`Controller`]'s `join` and `leave` only change the configuration. The [`Fixture`]'s functions
//! to *add* and *remove* a group also start and destroy its servers. Their `try_` variants are for
//! changes that may lose a race against another controller. They judge success by the configuration
//! that follows, because even a superseded change may have been made.

use std::time::Duration;

use shardkv::{Change, Gid, Groups, ShardConfig};
use tester::ServerName;

use super::{FIRST_GID, Fixture, SERVERS};
use crate::witness::Controller;

/// The pause after a group has joined or left.
pub const PAUSE_AFTER_CHANGE: Duration = Duration::from_millis(200);

impl Fixture {
    /// Starts groups and joins them through the main controller. Each must get shards.
    #[track_caller]
    pub fn add_groups(&self, gids: &[u64]) {
        for &gid in gids {
            let has_joined = self.try_add_group(&self.controller, gid);
            assert!(has_joined, "a group is no member after its join");
        }
    }

    /// Starts a group and joins it. Returns whether it owns shards afterwards.
    pub fn try_add_group(&self, controller: &Controller, gid: u64) -> bool {
        self.start_group(gid);
        let _ = controller.join(gid);

        let has_joined = controller.is_member(gid);
        if has_joined {
            labrt::sleep(PAUSE_AFTER_CHANGE);
        }
        has_joined
    }

    /// Lets groups leave through the main controller, and destroys their servers and disks.
    #[track_caller]
    pub fn remove_groups(&self, gids: &[u64]) {
        for &gid in gids {
            assert!(
                self.try_remove_group(&self.controller, gid),
                "a group is still a member after the change that removes it has returned\n\
                 hint: has it returned Superseded without a rival, perhaps after ErrMaybe from the \
                 store?"
            );
        }
    }

    /// Lets a group leave. Returns whether it has left, and if so destroys its servers and disks.
    pub fn try_remove_group(&self, controller: &Controller, gid: u64) -> bool {
        let _ = controller.leave(gid);

        let has_left = !controller.is_member(gid);
        if has_left {
            self.cluster().exit_group(gid);
            labrt::sleep(PAUSE_AFTER_CHANGE);
        }
        has_left
    }
}

/// Shorthands for tests. Each queries the store once, and fails the test on any error.
impl Controller {
    /// The current configuration.
    #[track_caller]
    pub fn config(&self) -> ShardConfig {
        self.query().unwrap()
    }

    /// Whether the group owns a shard in the current configuration.
    pub fn is_member(&self, gid: u64) -> bool {
        self.config().is_member(Gid::new(gid))
    }

    /// Computes the next configuration, in which the group has joined and got its share of shards.
    pub fn config_after_join(&self, gid: u64) -> ShardConfig {
        let mut config = self.config();
        config.join_balance(group_entry(gid)).unwrap_or_else(|error| panic!("join {gid}: {error}"));
        config
    }

    /// Computes the next configuration, in which the group has left its shards to the others.
    pub fn config_after_leave(&self, gid: u64) -> ShardConfig {
        let mut config = self.config();
        if let Err(error) = config.leave_balance(&[Gid::new(gid)]) {
            panic!("leave {gid}: {error}");
        }
        config
    }

    /// Adds a group to the configuration, without starting its servers.
    pub fn join(&self, gid: u64) -> Change {
        expect_no_error(self.change_config_to(&self.config_after_join(gid)))
    }

    /// Removes a group from the configuration, without stopping its servers.
    pub fn leave(&self, gid: u64) -> Change {
        expect_no_error(self.change_config_to(&self.config_after_leave(gid)))
    }
}

/// Configuration 1, in which group 1 owns all shards.
pub fn first_config() -> ShardConfig {
    let mut config = ShardConfig::new();
    config.join_balance(group_entry(FIRST_GID)).unwrap();
    config
}

/// The group's number and the names of its servers, as a join needs them.
pub fn group_entry(gid: u64) -> Groups {
    group_entry_as(gid, Gid::new(gid))
}

/// Like [`group_entry`], for a group that was started with [`Fixture::start_group_as`].
pub fn group_entry_as(server_group: u64, gid: Gid) -> Groups {
    let names = (0..SERVERS).map(|index| ServerName::new(server_group, index).to_string());
    Groups::from([(gid, names.collect())])
}

/// Unwraps the result of a controller's function. An error fails the test, because a controller
/// must not return one unless a group has lost data.
#[track_caller]
pub fn expect_no_error<T>(result: Result<T, impl std::fmt::Debug>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!(
            "a controller returned {error:?}; this breaks the rule \
             \"a controller returns no error\""
        ),
    }
}
