//! Stops this crate's controller at a known point of a change.
//!
//! The controller notes its progress in a record on the *store*, so the number of its calls to the
//! store shows how far it has got. Its proxy lets that many calls pass, and holds back the next:
//!
//! | calls to the store | then, at the groups | milestone |
//! |---|---|---|
//! | read | | `Read` |
//! | update | | `Recorded` |
//! | read | probes | |
//! | update, read | freezes the first shard | `Frozen` |
//! | update | | `Installing` |
//! | read | moves all shards | `Installed` |
//! | update | | `Published` |
//!
//! If the controller's use of the store changes, [`Milestone::store_calls`] must follow.

use std::time::Duration;

use labrt::oneshot::Receiver;
use labrt::sleep;
use shardkv::{Change, ControllerError, ShardConfig};

use super::SETTLE_TIME;
use crate::harness::{FIRST_GID, Fixture, first_config, in_background};
use crate::proxy::{Proxy, STORE_SERVER};
use crate::witness::Controller;
use Milestone::{Frozen, Installed, Installing, Published, Read, Recorded};

/// The calls to the store with which a controller reads its record: one Get.
const READ_CALLS: usize = 1;

/// The calls with which it updates the record: a Get and a Put.
const UPDATE_CALLS: usize = 2;

/// In each phase of a change, it reads the record, calls the groups, and updates the record.
const PHASE_CALLS: usize = READ_CALLS + UPDATE_CALLS;

/// How far a controller has got with a change, in order.
#[derive(Clone, Copy, PartialEq)]
pub enum Milestone {
    /// The controller has read the record. If another change is in progress, it has also checked
    /// whether that change's groups answer.
    Read,
    /// The change is in the record, but no group has been called.
    Recorded,
    /// The first shard is frozen.
    Frozen,
    /// The record allows installs, but none has been sent.
    Installing,
    /// All shards are installed, but the configuration is not published.
    Installed,
    /// The configuration is current, but no Delete has been sent.
    Published,
}

impl Milestone {
    /// How many calls to the store `change_config_to` needs to get here, if all groups answer
    /// promptly. See the table at the top of this file.
    fn store_calls(self) -> usize {
        match self {
            Read => READ_CALLS,
            Recorded => Read.store_calls() + UPDATE_CALLS,
            Frozen => Recorded.store_calls() + PHASE_CALLS + READ_CALLS,
            Installing => Frozen.store_calls() + UPDATE_CALLS,
            Installed => Installing.store_calls() + READ_CALLS,
            Published => Installed.store_calls() + UPDATE_CALLS,
        }
    }
}

/// Runs the change to `config` up to a milestone.
pub fn hold_change(fixture: &Fixture, milestone: Milestone, config: &ShardConfig) -> Held<Change> {
    let config = config.clone();
    let change = move |controller: &Controller| controller.change_config_to(&config);
    Held::after_store_calls(fixture, milestone.store_calls(), change)
}

/// Lets `init_controller` continue a recorded change up to a milestone. It makes the same calls as
/// `change_config_to`, except for the update that records the change.
pub fn hold_takeover(fixture: &Fixture, milestone: Milestone) -> Held<()> {
    let calls = milestone.store_calls() - UPDATE_CALLS;
    Held::after_store_calls(fixture, calls, Controller::init_controller)
}

/// Starts group 1, and holds the Put with which `init_config` would store its configuration.
pub fn hold_init_config(fixture: &Fixture) -> Held<()> {
    fixture.start_group(FIRST_GID);
    Held::after_store_calls(fixture, 0, |controller| controller.init_config(&first_config()))
}

/// A function of a controller whose requests the test holds back.
pub struct Held<T> {
    pub proxy: Proxy,
    result: Receiver<Result<T, ControllerError>>,
}

impl<T: Send + 'static> Held<T> {
    /// Runs `function` on a new controller, and holds the call that follows its first `calls` calls
    /// to the store.
    fn after_store_calls(
        fixture: &Fixture,
        calls: usize,
        function: impl FnOnce(&Controller) -> Result<T, ControllerError> + Send + 'static,
    ) -> Held<T> {
        const TIME_LIMIT: Duration = Duration::from_secs(10);
        const POLL_INTERVAL: Duration = Duration::from_millis(10);

        // A group without a leader would cause additional reads of the record.
        sleep(SETTLE_TIME);
        let controller = fixture.make_controller();
        let proxy = controller.proxy.clone();
        proxy.close_after(calls, vec![STORE_SERVER]);
        let result = in_background(move || function(&controller));

        let deadline = labrt::now() + TIME_LIMIT;
        while !proxy.is_closed() {
            assert!(labrt::now() < deadline, "the controller made at most {calls} store calls");
            sleep(POLL_INTERVAL);
        }
        Held { proxy, result }
    }

    /// Lets the function continue, and waits for its result.
    pub fn resume(self) -> Result<T, ControllerError> {
        self.proxy.open();
        self.result.recv().expect("the controller returns")
    }
}
