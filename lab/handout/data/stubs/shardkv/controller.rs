//! The controller. It stores the configuration, and moves shards when the configuration changes.

use crate::Connect;
use crate::config::ShardConfig;

/// A client that stores and changes the configuration. Several may run concurrently (5C), and each
/// may crash at any moment (5B).
#[derive(Clone)]
pub struct ShardController {
    store: kvsrv::Clerk,
    connect: Connect,
}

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
}

impl ShardController {
    /// A controller that stores the configuration on the server named `store` and reaches all
    /// servers through `connect`.
    pub fn new(connect: Connect, store: &str) -> ShardController {
        let store = kvsrv::Clerk::new(connect(store));
        ShardController { store, connect }
    }

    /// Stores the first configuration, in which group 1 owns all shards. Called once, before all
    /// other functions.
    ///
    /// # Errors
    /// [`ControllerError`].
    pub fn init_config(&self, config: &ShardConfig) -> Result<(), ControllerError> {
        todo!("5A: store the first configuration, {config}")
    }

    /// The current configuration.
    ///
    /// # Errors
    /// [`ControllerError::NotInitialised`].
    pub fn query(&self) -> Result<ShardConfig, ControllerError> {
        todo!("5A: read the current configuration")
    }

    /// Takes over from a crashed controller: finishes the change in progress, if there is one.
    ///
    /// # Errors
    /// [`ControllerError`].
    pub fn init_controller(&self) -> Result<(), ControllerError> {
        todo!("5B: finish the change that a crashed controller has begun")
    }

    /// Makes `new` the current configuration, and moves the shards whose group changes. `new` is
    /// computed from a [`query`](ShardController::query), and has the next number. If it is
    /// already current, no shard moves, and either result is acceptable.
    ///
    /// # Errors
    /// [`ControllerError`].
    pub fn change_config_to(&self, new: &ShardConfig) -> Result<Change, ControllerError> {
        // 5C: of several controllers that want to make a change, only one may.
        todo!("5A: freeze, install and delete each shard that moves, and store {new}")
    }
}
