//! Runs the functions of controllers in the background, and stops them at chosen RPCs.
//!
//! A *stop* is an index into the calls that a controller makes during one change, to the leaders of
//! the groups and to the *store*, which keeps the configuration. For example:
//!
//! ```text
//!   stop   0           1           2             3              …
//!   call   Get store   Put store   Freeze to G1  Install to G2
//! ```
//! Each solution makes different calls, so a test finds the stops in an undisturbed change, and
//! then uses each in a similar one. The controller's proxy holds that call back, and all later
//! ones, until the test opens it.
//!
//! The functions without a `controller` argument use the fixture's default one, the *mover*.

use std::fmt::Debug;
use std::time::Duration;

use labrpc::Answer;
use shardkv::{Change, ShardConfig};
use tester::ServerName;

use super::{MoveFixture, Running, sample};
use crate::proxy::Call;
use crate::witness::Controller;

/// Makes [`MoveFixture::find_stops`] select every call.
pub fn any_call(_call: &Call) -> bool {
    true
}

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

    /// Makes a new controller, and returns it once its `init_controller` has returned.
    pub fn take_over(&self) -> Controller {
        let controller = self.make_controller();
        self.wait_for(self.start_takeover(&controller));
        controller
    }

    /// Waits for a change that has no competitor, and therefore must return `Done`.
    pub fn expect_done(&self, change: Running<Change>) {
        if self.wait_for(change) != Change::Done {
            let rule = "a change succeeds unless another one competes with it";
            let observed =
                "change_config_to returned Superseded, although no other controller is running";
            self.witness.fail_not_safety(rule, observed.to_owned());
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
    pub fn find_stops(&self, new: &ShardConfig, is_selected: fn(&Call) -> bool) -> Vec<usize> {
        self.change_to(&self.mover, new);
        let calls = self.mover.proxy.counted_calls();
        self.check_data();
        sample((0..calls.len()).filter(|&stop| is_selected(&calls[stop])).collect())
    }

    /// Moves the moving shard once, and returns the stops at the calls to its two groups.
    pub fn find_stops_at_groups(&self) -> Vec<usize> {
        self.find_stops(&self.config_after_move(), Call::is_to_group)
    }

    /// Begins a change, and returns when its controller has reached `stop`.
    pub fn stop_change_at(
        &self,
        stop: usize,
        controller: &Controller,
        new: &ShardConfig,
    ) -> Running<Change> {
        controller.proxy.close_after(stop, self.leaders_and_store());
        self.start_change(controller, new).run_to_stop()
    }

    /// Begins to move the moving shard, and returns when the mover has reached `stop`.
    pub fn stop_move_at(&self, stop: usize) -> Running<Change> {
        self.stop_change_at(stop, &self.mover, &self.config_after_move())
    }

    /// Lets a new controller begin to take over, and returns when it has reached `stop`.
    pub fn stop_takeover_at(&self, stop: usize) -> Running<()> {
        let controller = self.make_controller();
        controller.proxy.close_after(stop, self.leaders_and_store());
        self.start_takeover(&controller).run_to_stop()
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
