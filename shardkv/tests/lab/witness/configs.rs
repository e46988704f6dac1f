//! How the [`Witness`], which checks every run, follows the configurations of the service.
//!
//! Each solution stores its configuration in a format of its own. So after every Put to the store,
//! the witness *polls*: it calls the solution's `query`, over a direct connection that the test's
//! faults do not affect. A configuration counts as *published* once a poll has returned it.
//!
//! The witness's lock is released before each query and each report, because both may switch tasks.

use std::time::Duration;

use shardkv::{ConfigNum, Gid, ShardConfig, ShardController};
use tester::timeline::run_time;

use super::facts::Publication;
use super::wrong_configs::{find_fallen_number, find_false_done, find_reused_number};
use super::{State, Witness};
use crate::proxy::{Proxy, STORE_SERVER};

impl Witness {
    /// Polls on the test's node. The store's node must not do so, because `query` is client code.
    pub(super) fn poll_config_in_background(&self) {
        let witness = self.clone();
        self.node.spawn_detached("witness", move || {
            witness.poll_config();
        });
    }

    /// Reads the current configuration with the solution's `query`, compares it with the earlier
    /// ones, and records it. `None` before the first configuration, or if the query fails.
    pub(super) fn poll_config(&self) -> Option<ShardConfig> {
        let state = self.state.lock();
        if !state.is_initialised {
            return None;
        }
        let connect = state.connect_directly.clone()?;
        // Polls may overlap, so a configuration counts as earlier only if it was known before this
        // poll began.
        let num_before = state.facts.current_config().map(ShardConfig::num);
        drop(state);

        let config = ShardController::new(connect, &STORE_SERVER.to_string()).query().ok()?;
        self.check_and_record(&config, num_before);
        Some(config)
    }

    /// Handles the result of a poll. `num_before` is the highest number known when it began.
    fn check_and_record(&self, config: &ShardConfig, num_before: Option<ConfigNum>) {
        let num = config.num();
        let mut state = self.state.lock();
        let finding = find_fallen_number(&state.facts, num_before, num)
            .or_else(|| find_reused_number(&state.facts, config));
        let is_new = !state.facts.is_published(num.get());
        if is_new {
            state.record_publication(config.clone());
        }
        drop(state);

        if is_new && num_before.is_none_or(|num_before| num_before < num) {
            self.show_owners(config);
        }
        if let Some(finding) = finding {
            self.report_safety_violation(finding);
        }
    }

    /// Adds the owners of the shards in a new configuration to the run's timeline.
    fn show_owners(&self, config: &ShardConfig) {
        let owners = config.shards().iter().map(|&gid| (gid != Gid::NONE).then_some(gid.get()));
        self.findings.configuration(config.num().get(), owners);
    }

    /// Checks that `new` is current, or has been. The controller behind `proxy` began the change at
    /// `called_at`, and has returned `Done`.
    pub fn check_done(&self, new: &ShardConfig, proxy: &Proxy, called_at: Duration) {
        let Some(current) = self.poll_config() else { return };
        let finding =
            find_false_done(&self.state.lock().facts, new, current.num(), &proxy.node(), called_at);
        if let Some(finding) = finding {
            self.report_safety_violation(finding);
        }
    }
}

impl State {
    /// Records a configuration that has just become current. If only one controller is able to
    /// work, then that one must have published it.
    fn record_publication(&mut self, config: ShardConfig) {
        let publisher = self.open_calls.only_working_controller();
        let num = config.num().get();
        let publication = Publication { config, published_at: run_time(), publisher };
        self.facts.publications.insert(num, publication);
    }
}
