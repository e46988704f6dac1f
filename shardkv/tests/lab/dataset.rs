//! Test data for all shards. Most tests write a [`Dataset`] once, let shards move, and then check
//! that every key still has its value and the version 1.
//!
//! Two further helpers show where the data is. One shuts a group down to see which Gets depend on
//! it, and the other fills a group's log until its data is in a snapshot.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrt::channel::{self, Sender};
use shardkv::ShardId;
use tester::fatal;
use tester::kv::{TestClerk, is_answer};
use tester::safety::Findings;

use crate::harness::Fixture;

/// The number of keys in a dataset, which is enough to put some into every shard.
pub const KEYS: usize = 5 * shardkv::SHARDS;

/// The time that followers need to execute what their leader has executed: a few heartbeat
/// intervals.
pub const FOLLOWER_LAG: Duration = Duration::from_millis(300);

/// If no Get has returned for this long while a group is down, the rest are waiting for that group.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// The timeout of each Get while a group is down. The test ignores Gets that are still waiting when
/// the group restarts. If a solution had lost a shard, then without a deadline dozens of clerks
/// would retry for the rest of the run, and each retry would add a log entry.
const GET_TIMEOUT: Duration = Duration::from_secs(5);

/// Keys that were written once, and their values in the same order.
#[derive(Clone, Default)]
pub struct Dataset {
    pub keys: Vec<String>,
    pub values: Vec<String>,
}

impl Dataset {
    /// Each key with its value.
    pub fn entries(&self) -> impl Iterator<Item = (&String, &String)> {
        self.keys.iter().zip(&self.values)
    }

    /// The part of the data that lies in the selected shards.
    pub fn in_shards(&self, is_selected: impl Fn(ShardId) -> bool) -> Dataset {
        let (keys, values) = self
            .entries()
            .filter(|(key, _)| is_selected(ShardId::of_key(key)))
            .map(|(key, value)| (key.clone(), value.clone()))
            .unzip();
        Dataset { keys, values }
    }
}

/// Endlessly yields those of the keys `<prefix>0`, `<prefix>1`, … that belong to `shard`.
pub fn keys_in_shard(prefix: &str, shard: usize) -> impl Iterator<Item = String> {
    (0..)
        .map(move |number| format!("{prefix}{number}"))
        .filter(move |key| ShardId::of_key(key).get() == shard)
}

/// A Get that has returned while a group was down.
struct FinishedGet {
    key: String,
    expected: String,
    result: Result<String, Error>,
}

impl Fixture {
    /// Writes [`KEYS`] new keys with short random values.
    pub fn write_dataset(&self, clerk: &TestClerk) -> Dataset {
        let (keys, values) = self.kv.spread_puts(clerk, KEYS);
        Dataset { keys, values }
    }

    /// Writes `count` new keys with random values of `value_bytes` each.
    pub fn write_sized_dataset(
        &self,
        clerk: &TestClerk,
        count: usize,
        value_bytes: usize,
    ) -> Dataset {
        let (keys, values) = self.kv.spread_puts_size(clerk, count, value_bytes);
        Dataset { keys, values }
    }

    /// Checks that every key has its value, and was written exactly once.
    pub fn check_dataset(&self, clerk: &TestClerk, dataset: &Dataset) {
        for (key, value) in dataset.entries() {
            self.kv.check_get(clerk, key, value, Version::new(1));
        }
    }

    /// Checks that group `gid` really holds a part of the data. While it is shut down, some Gets
    /// must wait, and those that return must have the right values. Restarts the group afterwards.
    pub fn check_outage_blocks_gets(&self, gid: u64, dataset: &Dataset) {
        self.group(gid).shutdown();
        let (sender, finished) = channel::unbounded();
        for (key, value) in dataset.entries() {
            self.start_get(key.clone(), value.clone(), sender.clone());
        }

        // Collect the Gets that the other groups answer.
        let mut completed = 0;
        while let Ok(FinishedGet { key, expected, result }) = finished.recv_timeout(QUIET_TIME) {
            if result != Ok(expected) {
                if is_answer(&result) {
                    Findings::of_run().breaks_safety();
                }
                fatal!("Get({key}) gave {result:?} while group {gid} was down");
            }
            completed += 1;
        }
        if completed == dataset.keys.len() {
            fatal!("all {completed} Gets completed although group {gid} was down");
        }

        self.group(gid).start_servers();
    }

    /// Reads a key on a new task with a new clerk. Reports the result to `finished`, unless the Get
    /// has timed out while it waited for the group that is down.
    fn start_get(&self, key: String, expected: String, finished: Sender<FinishedGet>) {
        let kv = self.kv.clone();
        tester::spawn(move || {
            let clerk = kv.make_clerk();
            let called_at = labrt::now();
            let result = clerk.get_until(called_at + GET_TIMEOUT, &key).map(|(value, _)| value);

            // A clerk that gives up sooner than this is reported, and fails the check.
            let was_blocked = result == Err(Error::TimedOut) && called_at.elapsed() >= QUIET_TIME;
            if !was_blocked {
                let _ = finished.send(FinishedGet { key, expected, result });
            }
            kv.delete_clerk(&clerk);
        });
    }

    /// Makes every server of the groups that own these shards take a snapshot. The writes go to one
    /// key of each shard, which no other function uses.
    pub fn force_snapshots(&self, clerk: &TestClerk, shards: &[usize]) {
        /// How many values fill `max_raft_state`.
        const VALUES_PER_LIMIT: usize = 4;
        /// Part 4C lets the Raft state grow to eight times that limit before a snapshot is due.
        const WRITES: usize = 8 * VALUES_PER_LIMIT + 1;

        let max_raft_state = self.max_raft_state.expect("the test allows snapshots");
        let value = "x".repeat(max_raft_state / VALUES_PER_LIMIT);
        for &shard in shards {
            let key = keys_in_shard("filler", shard).next().expect("the keys have no end");
            let mut version =
                self.kv.get(clerk, &key).map_or(Version::ZERO, |(_, version)| version);
            for _ in 0..WRITES {
                version = self.kv.put_at_least_once(clerk, &key, &value, version);
            }
        }
        labrt::sleep(FOLLOWER_LAG);
    }
}
