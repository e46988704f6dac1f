//! Runs the functions of controllers in the background, and stops them at chosen RPCs.
//!
//! The controller's proxy holds back the call at a [`Stop`], and all later ones, until the test
//! opens it.
//!
//! The functions without a `controller` argument use the fixture's default one, the *mover*.

use std::fmt::Debug;
use std::time::Duration;

use labrpc::transport::Answer;
use shardkv::{Change, ShardConfig};
use tester::ServerName;

use super::{MoveFixture, Owner, Running, Stop};
use crate::proxy::Call;
use crate::witness::Controller;

impl MoveFixture {
    // ---- starting a function ----

    /// Starts the mover's `init_config`.
    pub(super) fn start_init_config(&self, config: ShardConfig) -> Running<()> {
        self.start_function(&self.mover, "init_config", move |mover| mover.init_config(&config))
    }

    /// Starts `change_config_to`.
    pub fn start_change(&self, controller: &Controller, new: &ShardConfig) -> Running<Change> {
        let new = new.clone();
        let change = move |controller: &Controller| controller.change_config_to(&new);
        self.start_function(controller, "change_config_to", change)
    }

    /// Starts `init_controller`, in which a controller finishes the change of an earlier one.
    pub fn start_takeover(&self, controller: &Controller) -> Running<()> {
        self.start_function(controller, "init_controller", Controller::init_controller)
    }

    /// Runs `function` on a new task. If it returns an error, the test fails and reports `name`.
    fn start_function<T: Send + 'static, E: Debug>(
        &self,
        controller: &Controller,
        name: &'static str,
        function: impl FnOnce(&Controller) -> Result<T, E> + Send + 'static,
    ) -> Running<T> {
        let proxy = controller.proxy.clone();
        let controller = controller.clone();
        let witness = self.witness.clone();
        let task = tester::spawn(move || match function(&controller) {
            Ok(result) => result,
            Err(error) => {
                let observed = format!("{name} returned {error:?}");
                witness.fail_not_safety("a controller returns no error", observed)
            }
        });
        Running::new(proxy, task)
    }

    // ---- running it to its end ----

    /// Waits for a change that has no competitor, and therefore must return `Done`.
    pub fn expect_done(&self, change: Running<Change>) {
        if self.wait_for(change) != Change::Done {
            self.witness.fail_for_superseded();
        }
    }

    /// Makes a change that has no competitor, once every group has a leader. Afterwards the
    /// controller's proxy has the counted calls of this change.
    pub fn change_to(&self, controller: &Controller, new: &ShardConfig) {
        controller.proxy.count_calls_to(self.leaders_and_store());
        self.expect_done(self.start_change(controller, new));
    }

    /// Moves the moving shard from group 1 to group 2, or back, without any disturbance.
    pub fn move_shard(&self) {
        self.change_to(&self.mover, &self.config_after_move());
    }

    // ---- stopping it ----

    /// Makes an undisturbed change to `new`. Returns the stops at the selected calls, or a sample
    /// of them if there are many.
    pub fn find_stops(&self, new: &ShardConfig, is_selected: impl Fn(&Call) -> bool) -> Vec<Stop> {
        self.change_to(&self.mover, new);
        let calls = self.mover.proxy.counted_calls();
        self.check_data();
        Stop::list(&calls, is_selected)
    }

    /// Moves the moving shard once, and returns the stops at the calls to its two groups.
    pub fn find_stops_at_groups(&self) -> Vec<Stop> {
        self.find_stops(&self.config_after_move(), Call::is_to_group)
    }

    /// Moves the moving shard once, and returns the stop at the last call to its new owner. At that
    /// point of a move, the old owner has frozen the shard.
    pub fn find_stop_after_freeze(&self) -> Stop {
        let new_owner = self.gid_in_next_move(Owner::New);
        let config = self.config_after_move();
        let stops = self.find_stops(&config, |call| call.server.group == new_owner);
        stops.last().copied().unwrap_or(Stop::FIRST_AT_GROUPS)
    }

    /// Begins a change, and returns when its controller has reached `stop`.
    pub fn stop_change_at(
        &self,
        stop: Stop,
        controller: &Controller,
        new: &ShardConfig,
    ) -> Running<Change> {
        stop.set(&controller.proxy, self.leaders_and_store());
        self.start_change(controller, new).run_to_stop()
    }

    /// Begins to move the moving shard, and returns when the mover has reached `stop`.
    pub fn stop_move_at(&self, stop: Stop) -> Running<Change> {
        self.stop_change_at(stop, &self.mover, &self.config_after_move())
    }

    // ---- repeating its requests ----

    /// Delivers a copy of a request to `server`. Waits at most `limit` for the reply, because a
    /// group may ignore such a request.
    pub fn deliver_copy(&self, call: &Call, server: ServerName, limit: Duration) {
        let (sender, replied) = labrt::oneshot::channel();
        let answer = Answer::from_fn(move |_reply| {
            let _ = sender.send(());
        });
        self.duplicator.end_to(server).forward(call.request.clone(), answer);
        let _ = replied.recv_timeout(limit);
    }
}
