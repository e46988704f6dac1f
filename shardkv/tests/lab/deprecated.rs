//! The names that the harness had in release 0.1.11, so that tests from then still compile.
//! Each forwards to its successor. Our tests use none of them, so you need not read this file.
#![allow(deprecated, dead_code, unused_imports, reason = "only other people's tests use these")]

use std::fmt::Debug;
use std::ops::Deref;
use std::time::Duration;

use labrt::oneshot::Receiver;
use shardkv::{Change, Groups};
use tester::kv::{KvHarness, TestClerk};
use tester::{Client, ServerName};

use crate::dataset::Dataset;
pub use crate::dataset::KEYS;
use crate::harness::{self, FIRST_GID, Fixture, Network, Setup};
use crate::proxy::{Call, Proxy};
use crate::witness::{Controller, Witness};
use crate::writers::{Pace, Writers};

// ---- `harness` ----

#[deprecated = "use `PAUSE_AFTER_CHANGE`"]
pub const BETWEEN_GROUPS: Duration = harness::PAUSE_AFTER_CHANGE;

#[deprecated = "use `dataset::Dataset`"]
pub type Spread = Dataset;

/// This is no alias, because `new` has other arguments than the fixture's.
#[deprecated = "use `Fixture`"]
#[derive(Clone)]
pub struct Sharded {
    pub kv: KvHarness,
    #[deprecated = "use `Fixture::controller`"]
    pub sck: Controller,
    pub witness: Witness,
    fixture: Fixture,
}

impl Deref for Sharded {
    type Target = Fixture;

    fn deref(&self) -> &Fixture {
        &self.fixture
    }
}

impl Sharded {
    #[deprecated = "use `Fixture::without_groups`"]
    pub fn bare(title: &str, reliable: bool) -> Sharded {
        Sharded::set_up(title, Setup { network: network(reliable), ..Setup::default() })
    }

    #[deprecated = "use `Fixture::without_groups`"]
    pub fn set_up(title: &str, setup: Setup) -> Sharded {
        let fixture = Fixture::without_groups(title, setup);
        let Fixture { kv, controller, witness, .. } = fixture.clone();
        Sharded { kv, sck: controller, witness, fixture }
    }

    #[deprecated = "use `Fixture::new` or `Fixture::with_setup`"]
    pub fn new(title: &str, reliable: bool, max_raft_state: Option<usize>) -> Sharded {
        let setup = Setup { network: network(reliable), max_raft_state, ..Setup::default() };
        Sharded::set_up(title, setup).with_first_group()
    }

    #[deprecated = "use `Fixture::with_setup`"]
    pub fn with_random_keys(title: &str, reliable: bool, max_raft_state: Option<usize>) -> Sharded {
        let setup = Setup {
            network: network(reliable),
            max_raft_state,
            random_keys: true,
            ..Setup::default()
        };
        Sharded::set_up(title, setup).with_first_group()
    }

    #[deprecated = "use `Fixture::with_setup`"]
    pub fn with_first_group(self) -> Sharded {
        self.start_group(FIRST_GID);
        self.sck.init_config(&harness::first_config()).unwrap();
        self
    }

    #[deprecated = "use `group(gid).shutdown()`"]
    pub fn shutdown(&self, gid: u64) {
        self.group(gid).shutdown();
    }

    #[deprecated = "use `group(gid).start_servers()`"]
    pub fn start_servers(&self, gid: u64) {
        self.group(gid).start_servers();
    }

    #[deprecated = "use `leader_among`"]
    pub fn leading(&self, gid: u64) -> Option<usize> {
        self.leader_among(gid, |_| true)
    }

    #[deprecated = "use `leader_among`"]
    pub fn leading_among(&self, gid: u64, may_ask: impl Fn(usize) -> bool) -> Option<usize> {
        self.leader_among(gid, may_ask)
    }

    #[deprecated = "use `machine_states`"]
    pub fn states(&self, gid: u64) -> Vec<Vec<u8>> {
        self.machine_states(gid)
    }

    #[deprecated = "use `make_controller`"]
    pub fn controller(&self) -> (Controller, Client) {
        let controller = self.make_controller();
        let client = controller.client().clone();
        (controller, client)
    }

    #[deprecated = "use `Controller::join`"]
    pub fn join(&self, controller: &Controller, gid: u64) -> Change {
        controller.join(gid)
    }

    #[deprecated = "use `Controller::leave`"]
    pub fn leave(&self, controller: &Controller, gid: u64) -> Change {
        controller.leave(gid)
    }

    #[deprecated = "use `Controller::is_member`"]
    pub fn is_member(&self, controller: &Controller, gid: u64) -> bool {
        controller.is_member(gid)
    }

    #[deprecated = "use `add_groups` or `try_add_group`"]
    pub fn join_groups(&self, controller: &Controller, gids: &[u64]) -> bool {
        gids.iter().all(|&gid| self.try_add_group(controller, gid))
    }

    #[deprecated = "use `remove_groups` or `try_remove_group`"]
    pub fn leave_groups(&self, controller: &Controller, gids: &[u64]) -> bool {
        gids.iter().all(|&gid| self.try_remove_group(controller, gid))
    }

    #[deprecated = "use `proxy_of`"]
    pub fn line_of(&self, clerk: &TestClerk) -> Proxy {
        self.proxy_of(clerk)
    }

    #[deprecated = "use `write_dataset`"]
    pub fn spread_puts(&self, clerk: &TestClerk) -> Dataset {
        self.write_dataset(clerk)
    }

    #[deprecated = "use `check_dataset`"]
    pub fn check_all(&self, clerk: &TestClerk, dataset: &Dataset) {
        self.check_dataset(clerk, dataset);
    }

    #[deprecated = "use `check_outage_blocks_gets`"]
    pub fn check_shutdown_sharding(&self, gid: u64, dataset: &Dataset) {
        self.check_outage_blocks_gets(gid, dataset);
    }
}

fn network(is_reliable: bool) -> Network {
    if is_reliable { Network::Reliable } else { Network::Unreliable }
}

#[deprecated = "use `group_entry`"]
pub fn group(gid: u64) -> Groups {
    harness::group_entry(gid)
}

#[deprecated = "use `Receiver::recv_timeout`"]
pub fn within<T>(timeout: Duration, result: &Receiver<T>) -> Option<T> {
    result.recv_timeout(timeout).ok()
}

#[deprecated = "use `in_background`"]
pub fn background<T: Send + 'static>(body: impl FnOnce() -> T + Send + 'static) -> Receiver<T> {
    harness::in_background(body)
}

#[deprecated = "use `expect_no_error`"]
#[track_caller]
pub fn without_error<T>(result: Result<T, impl Debug>) -> T {
    harness::expect_no_error(result)
}

// ---- `line` ----

pub mod line {
    pub use crate::proxy::{Call, STORE_SERVER};

    #[deprecated = "use `proxy::Proxy`"]
    pub type Line = crate::proxy::Proxy;

    #[deprecated = "use `proxy::client_node`"]
    pub fn node_of(client: u64) -> String {
        crate::proxy::client_node(client)
    }
}

impl Proxy {
    #[deprecated = "use `client().number()`"]
    pub fn number(&self) -> u64 {
        self.client().number()
    }

    #[deprecated = "use `client().set_role(role)`"]
    pub fn set_role(&self, role: &str) {
        self.client().set_role(role);
    }

    #[deprecated = "use `is_unblocked`"]
    pub fn is_free(&self) -> bool {
        self.is_unblocked()
    }

    #[deprecated = "use `count_calls_to` or `close_after`"]
    pub fn count(&self, servers: Vec<ServerName>, close_after: Option<usize>) {
        match close_after {
            Some(calls) => self.close_after(calls, servers),
            None => self.count_calls_to(servers),
        }
    }

    #[deprecated = "use `counted_calls`"]
    pub fn calls(&self) -> Vec<Call> {
        self.counted_calls()
    }

    #[deprecated = "use `redirect_to` or `end_redirection`"]
    pub fn redirect(&self, servers: Vec<ServerName>) {
        self.redirect_to(servers);
    }

    #[deprecated = "use `divert_all_groups_to`"]
    pub fn divert(&self, server: ServerName) {
        self.divert_all_groups_to(server);
    }

    #[deprecated = "use `open_and_lose_requests`"]
    pub fn open_and_lose(&self) {
        self.open_and_lose_requests();
    }

    #[deprecated = "use `send_and_lose_replies`"]
    pub fn lose_replies(&self) {
        self.send_and_lose_replies();
    }
}

// ---- `witness` and `writers` ----

impl Witness {
    #[deprecated = "use `set_situation`"]
    pub fn situation(&self, situation: String) {
        self.set_situation(situation);
    }

    #[deprecated = "use `report_stuck_call`"]
    pub fn check_waits(
        &self,
        limit: Duration,
        from: Duration,
        is_selected: impl Fn(&Proxy) -> bool,
    ) {
        self.report_stuck_call(limit, from, is_selected);
    }
}

impl Writers {
    #[deprecated = "use `set_pace`"]
    pub fn hurry(&self, is_on: bool) {
        self.set_pace(if is_on { Pace::FullSpeed } else { Pace::WithPauses });
    }
}
