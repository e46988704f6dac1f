//! A controller *takes over* by calling `init_controller`, in which it must finish the change that
//! an earlier one has recorded. This file runs takeovers, stops them, and checks their results.

use shardkv::{Change, ShardConfig};
use tester::safety::Findings;

use super::{MoveFixture, Running, Stop, any_call};
use crate::proxy::{Call, STORE_SERVER};
use crate::takeover::TAKEOVER_RULE;
use crate::witness::Controller;

/// A change, and how far it had got when its controller was stopped.
pub struct BegunChange {
    pub config: ShardConfig,
    /// The calls of the controller, including the one that is held.
    calls: Vec<Call>,
}

impl BegunChange {
    pub fn new(stopped: &Running<Change>, config: &ShardConfig) -> BegunChange {
        BegunChange { config: config.clone(), calls: stopped.proxy.counted_calls() }
    }
}

impl MoveFixture {
    /// Makes a new controller, and returns it once its `init_controller` has returned. A solution
    /// may depose the earlier controllers for good, so their further changes need not succeed.
    pub fn take_over(&self) -> Controller {
        let controller = self.make_controller();
        self.wait_for(self.start_takeover(&controller));
        controller
    }

    /// Like [`take_over`](Self::take_over), and [checks](Self::check_is_finished) the result.
    pub fn take_over_from(&self, change: &BegunChange) -> Controller {
        let controller = self.take_over();
        self.check_is_finished(change);
        controller
    }

    /// Lets a controller crash once it has recorded its change to `new`, and returns the stops of
    /// the takeover that finishes the change.
    pub fn find_takeover_stops(&self, new: &ShardConfig) -> Vec<Stop> {
        let crashed = self.stop_change_at(Stop::FIRST_AT_GROUPS, &self.take_over(), new);
        let change = BegunChange::new(&crashed, new);

        let successor = self.make_controller();
        successor.proxy.count_calls_to(self.leaders_and_store());
        self.wait_for(self.start_takeover(&successor));
        self.check_is_finished(&change);
        Stop::list(&successor.proxy.counted_calls(), any_call)
    }

    /// Lets a new controller begin to take over, and returns when it has reached `stop`.
    pub fn stop_takeover_at(&self, stop: Stop) -> Running<()> {
        let controller = self.make_controller();
        stop.set(&controller.proxy, self.leaders_and_store());
        self.start_takeover(&controller).run_to_stop()
    }

    /// Checks the configuration after a takeover has returned. The change must be complete if its
    /// controller got as far as calling a group, since that group may know of the change. Otherwise
    /// the configuration may also be the one from before the change.
    pub fn check_is_finished(&self, BegunChange { config, calls }: &BegunChange) {
        let current = self.config();
        let has_called_group = calls.iter().any(Call::is_to_group);
        if current == *config || (current.num() < config.num() && !has_called_group) {
            return;
        }

        // If the change was never recorded, the successor could not know of it.
        let was_recorded =
            calls.iter().any(|call| call.is_to_store() && call.request.method == "Put");
        if has_called_group && !was_recorded {
            let observed = format!(
                "a controller began a call to a group without a Put to the store, and crashed; \
                 after init_controller, query does not return its configuration {}",
                config.num()
            );
            self.witness.fail_not_safety("a change is recorded before it begins", observed);
        }

        // The successor could have finished the change, but nobody was told that it is done.
        let observed = format!(
            "init_controller has returned, and query returns {} {}, not the requested \
             configuration {}",
            if current.num() == config.num() { "another configuration" } else { "configuration" },
            current.num(),
            config.num()
        );
        let finding = self.witness.finding_of_test(TAKEOVER_RULE, observed).not_safety().hint(
            "does init_controller carry out and publish every recorded change, whatever other \
             controllers have done about it? Can a late Put overwrite or clear the record?",
        );
        Findings::of_run().fail(finding.race_at(STORE_SERVER));
    }
}
