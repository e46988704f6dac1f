//! The setup that most of these tests share: three groups, one shard that moves among them, and
//! clerks and controllers that can be stopped.
//!
//! Each solution chooses its own steps for a move. So a test first counts the controller's calls in
//! an undisturbed move. It then makes one more move for each of these calls, and stops the
//! controller just before that call, which is the *stop*. Only calls to the store and to
//! leaders count, because the others have no effect. A typical test looks like this:
//!
//! ```text
//! for stop in fixture.find_stops_at_groups() {
//!     let change = fixture.stop_move_at(stop);    // the controller's proxy holds the call back
//!     …                                           // a fault, or the requests of clerks
//!     change.proxy.open();
//!     fixture.expect_done(change);
//!     fixture.check_data();
//! }
//! ```
//! Such tests need few assertions of their own. The fixture's checker, the *witness*, compares all
//! answers and configurations, and ends the run as soon as one of them breaks a rule.
//!
//! The shards begin with these owners:
//!
//! | shard | 0 | 1 | 2 | 3 | 4 | 5 to 11 |
//! |---|---|---|---|---|---|---|
//! | group | 2 | 1 | 1 | 2 | 3 | 1 |
//! | role | [`SECOND_SHARD`] | [`MOVING_SHARD`] | stays | stays | stays | no keys |
//!
//! This file builds the fixture. Its other methods are in the submodules, by subject.

mod clerks;
mod configs;
mod controllers;
mod lost_shard;
mod running;
mod servers;
mod stops;
mod takeovers;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use tester::{Client, TestOptions};

use crate::dataset::keys_in_shard;
use crate::harness::{FIRST_GID, Fixture, Setup, first_config};
use crate::witness::Controller;
pub use clerks::{Method, Stragglers};
pub use configs::{Edit, Owner, random_gid};
pub use running::{Loss, Running};
pub use servers::{Outage, connect_only_to};
pub use stops::{Stop, any_call};
pub use takeovers::BegunChange;

// ---- groups, shards and keys ----

/// The groups. Each keeps its [`staying_shard`], and group 1 also begins with all unused shards.
pub const GIDS: [u64; 3] = [1, 2, 3];
/// The two groups between which a shard moves back and forth.
pub const BOTH_OWNERS: [u64; 2] = [1, 2];

/// The shard that moves. It begins in group 1.
pub const MOVING_SHARD: usize = 1;
/// A second shard that a test may move. It begins in group 2. It has the lower number, so that the
/// first shard of a change is not always the one that clerks use.
const SECOND_SHARD: usize = 0;
/// A shard without keys. It begins in group 1.
pub const EMPTY_SHARD: usize = shardkv::SHARDS - 1;

/// The shard that stays in group `gid`, through which a test can always reach that group.
pub fn staying_shard(gid: u64) -> usize {
    MOVING_SHARD + gid as usize
}

/// Key number `nth` of a shard, counted from 0.
pub fn nth_key(shard: usize, nth: usize) -> String {
    keys_in_shard("k", shard).nth(nth).expect("the keys have no end")
}

/// The key through which tests usually read and write a shard.
pub fn main_key(shard: usize) -> String {
    nth_key(shard, 0)
}

// ---- times and limits ----

/// The time within which a call must return once nothing is blocking it.
const CALL_LIMIT: Duration = Duration::from_secs(10);
/// The time in which a group usually executes a request and replies. A test waits this long for a
/// call that a stopped controller may be blocking, and then moves on.
pub const REQUEST_TIME: Duration = Duration::from_millis(300);
/// The time in which a request reaches a leader and its log. It is far below any caller's timeout.
pub const DELIVERY_TIME: Duration = Duration::from_millis(50);
/// These tests make many moves. They limit the time of each call rather than the total time.
const TEST_LIMIT: Duration = Duration::from_hours(1);

/// The size of the Raft state in bytes that causes a snapshot. A few writes are enough to reach it.
pub const MAX_RAFT_STATE: usize = 2000;
/// The rate of an undisturbed clock, in percent.
pub const NORMAL_CLOCK_RATE: u32 = 100;

/// The length of an outage that exhausts a bounded number of retries. It is shortened on threads,
/// where it takes real time.
pub fn long_downtime() -> Duration {
    Duration::from_secs(if labrt::is_simulated() { 12 } else { 1 })
}

/// The options of every test with a [`MoveFixture`], which lift the usual time limit.
pub fn long_test() -> TestOptions {
    TestOptions::default().time_limit(TEST_LIMIT)
}

/// Drops random cases if there are too many for one run, and keeps the order of the rest. The seed
/// decides which remain. Fewer remain on threads, where waiting takes real time.
pub fn sample<T>(mut cases: Vec<T>) -> Vec<T> {
    let max_cases = if labrt::is_simulated() { 24 } else { 2 };
    while cases.len() > max_cases {
        cases.remove(labrt::random_range(0..cases.len()));
    }
    cases
}

// ---- the fixture ----

/// A [`Fixture`] with helpers for disturbing moves. Clones are handles to the same one.
#[derive(Clone)]
pub struct MoveFixture {
    base: Fixture,
    /// The controller that makes the changes, unless a test needs several. A test may stop it at a
    /// call, while the fixture's main controller stays free for queries.
    pub mover: Controller,
    /// The client that sends copies of earlier requests.
    duplicator: Client,
    /// A counter that makes every written value unique.
    next_value: Arc<AtomicU64>,
}

/// Makes the general helpers, such as `make_clerk` and `group`, available as well.
impl Deref for MoveFixture {
    type Target = Fixture;

    fn deref(&self) -> &Fixture {
        &self.base
    }
}

impl MoveFixture {
    /// Starts the three groups, writes some keys, and gives each group its shards.
    pub fn new(title: &str) -> MoveFixture {
        let fixture = MoveFixture::start_servers(title);
        fixture.wait_for(fixture.start_init_config(first_config()));
        fixture.fill_and_distribute_shards();
        fixture
    }

    /// Like [`MoveFixture::new`], but the first attempt of each call in `init_config` is lost.
    pub fn with_losses_at_start(title: &str, loss: Loss) -> MoveFixture {
        /// Enough for a call for each shard, and some to the store.
        const MAX_LOSSES: usize = shardkv::SHARDS + 4;

        let fixture = MoveFixture::start_servers(title);
        let proxy = &fixture.mover.proxy;
        fixture.describe(format!("at each call of init_config, {loss}"));

        proxy.close_at_next_call_to(fixture.leaders_and_store());
        let init = fixture.start_init_config(first_config());
        for _ in 0..MAX_LOSSES {
            init.run_for(CALL_LIMIT);
            if !proxy.is_closed() {
                break;
            }
            init.lose(loss);

            // The retry passes, whichever server it is meant for.
            proxy.redirect_to(fixture.leaders());
            proxy.open();
            proxy.end_redirection();
            proxy.close_at_next_call_to(fixture.leaders_and_store());
        }
        proxy.open();
        fixture.wait_for(init);

        fixture.fill_and_distribute_shards();
        fixture
    }

    /// Starts the store and the groups, without a configuration.
    fn start_servers(title: &str) -> MoveFixture {
        let setup = Setup {
            max_raft_state: Some(MAX_RAFT_STATE),
            is_strict: true,
            time_limit: TEST_LIMIT,
            ..Setup::default()
        };
        let base = Fixture::without_groups(title, setup);
        base.start_group(FIRST_GID);
        for gid in base.new_gids(GIDS.len() - 1) {
            base.start_group(gid);
        }

        let duplicator = base.cluster().make_client();
        duplicator.set_role("duplicator");
        let mover = base.make_controller();
        MoveFixture { base, mover, duplicator, next_value: Arc::default() }
    }

    /// Writes the keys while group 1 owns everything, and then lets groups 2 and 3 join.
    fn fill_and_distribute_shards(&self) {
        self.write_initial_data();

        let [_, second_gid, third_gid] = GIDS;
        let edit = Edit { joins: vec![second_gid, third_gid], ..Edit::default() }
            .with_move(SECOND_SHARD, second_gid)
            .with_move(staying_shard(second_gid), second_gid)
            .with_move(staying_shard(third_gid), third_gid);
        let config = self.next_config(&edit);
        self.change_to(&self.mover, &config);
        self.check_data();
    }

    /// Describes what the test is doing from now on, for the report of a failure.
    pub fn describe(&self, situation: impl Into<String>) {
        self.witness.set_situation(situation.into());
    }
}
