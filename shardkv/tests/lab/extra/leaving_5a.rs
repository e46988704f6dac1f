//! Part 5A: a former owner deletes each shard, whether it stays in the configuration or not.

use std::time::Duration;

use shardkv::{Gid, ShardId};
use tester::kv::{TestClerk, rand_value};
use tester::{Finding, Findings, ServerName, lab_test, run_time};

use super::stage::{MOVING, Stage, key, options};
use crate::harness::{KEYS, Sharded};
use crate::line::node_of;

const DELETES: &str = "a former owner deletes the shard";

/// Whether a value is in the state of a group. A single server may lag behind, so the value counts
/// only if all servers have it.
fn is_kept(states: &[Vec<u8>], value: &str) -> bool {
    states.iter().all(|state| state.windows(value.len()).any(|it| it == value.as_bytes()))
}

/// Group 1 gives half of its shards away, and then leaves but keeps running. The values are random
/// strings, so the test can search for them in the group's state machines. Catches: a controller
/// that expects a group that leaves to be shut down, and one that deletes only some of the shards.
#[test]
fn a_group_that_leaves_deletes_its_shards_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): a group leaves and keeps running ...", true, None);
        let (keys, values) = s.kv.spread_puts_size(&s.kv.make_clerk(), KEYS / 2, 32);
        let (written_at, gid) = (run_time(), s.new_gid());
        s.start_group(gid);
        for leaves in [false, true] {
            let _ = if leaves { s.leave(&s.sck, 1) } else { s.join(&s.sck, gid) };
            let changed_at = run_time();
            // The guide allows a second, and threads may be delayed beyond that.
            labrt::sleep(Duration::from_millis(if labrt::is_simulated() { 1200 } else { 3000 }));
            let (config, states) = (s.sck.query().unwrap(), s.states(1));
            let has_moved = |key: &str| config.gid_of(ShardId::of_key(key)) != Gid::FIRST;
            let mut moved = keys.iter().zip(&values).filter(|(key, _)| has_moved(key));
            if let Some((key, _)) = moved.find(|(_, value)| is_kept(&states, value)) {
                let (shard, num) = (ShardId::of_key(key).get(), config.num());
                let observed = format!(
                    "configuration {num} has moved shard {shard} from G1 to G{gid}, but a second \
                     later the state of G1 still has the value of {key}"
                );
                let change =
                    if leaves { "G1's leave".to_owned() } else { format!("G{gid}'s join") };
                let [old, new] = [1, gid].map(|gid| [ServerName::new(gid, 0)]);
                let finding = Finding::new(DELETES, observed)
                    .not_safety()
                    .nodes(old)
                    .caused_at(changed_at)
                    .step(written_at, old, format!("G1 has stored {key} in shard {shard}"))
                    .step(changed_at, new, format!("`change_config_to` returns from {change}"))
                    .step(run_time(), old, "a snapshot of G1 would still contain the value");
                Findings::of_run().fail(finding);
            }
        }
        s.finish();
    });
}

/// A random value in the moving shard, by which a test can find the copy of the present owner.
pub struct Marker {
    owner: u64,
    value: String,
}

impl Marker {
    pub fn write(stage: &Stage, clerk: &TestClerk) -> Marker {
        let (owner, value, key) = (stage.owner(MOVING), rand_value(32), key(MOVING, 1));
        let (_, version) = stage.s.kv.get(clerk, &key).expect("the stage has written the key");
        stage.s.kv.put_at_least_once(clerk, &key, &value, version);
        Marker { owner, value }
    }

    /// Checks that the copy disappears. The stage's controller has moved the shard and returned at
    /// `changed_at`. `fault` describes what the test did to that move at `fault_at`.
    pub fn check_deleted(
        &self,
        stage: &Stage,
        fault: &str,
        fault_at: Duration,
        changed_at: Duration,
    ) {
        /// How soon the old copy must be gone. The lab's guide allows a second, but a delete that
        /// runs in the background may first have to time out.
        const SOON: Duration = Duration::from_secs(3);
        let from = self.owner;
        let remains = || is_kept(&stage.s.states(from), &self.value);
        while remains() && run_time() < changed_at + SOON {
            labrt::sleep(SOON / 30);
        }
        if remains() {
            let controller = [node_of(stage.sck.line.number())];
            let observed = format!(
                "shard {MOVING} has left G{from}, but {} s later the state of G{from} still has \
                 the value of {}",
                SOON.as_secs(),
                key(MOVING, 1)
            );
            let finding = Finding::new(DELETES, observed)
                .not_safety()
                .nodes([stage.leader(from)])
                .calls_with("shard", MOVING)
                .step(fault_at, &controller, fault)
                .step(changed_at, &controller, "`change_config_to` has returned Done");
            Findings::of_run().fail(finding);
        }
    }
}

/// Each request that the controller sends to a group during a move is lost in turn. Catches: a
/// controller that treats the delete as optional, and does not repeat it.
#[test]
fn a_lost_request_leaves_no_copy_behind_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): a request of a move is lost ...");
        let clerk = stage.s.kv.make_clerk();
        for stop in stage.stops(&stage.back_or_forth(), |call| !call.is_to_store()) {
            let marker = Marker::write(&stage, &clerk);
            let change = stage.stop_change(&stage.sck, &stage.back_or_forth(), stop);
            let (name, lost_at) = (node_of(change.line.number()), run_time());
            let fault =
                format!("the test stopped {name} {}, and drops the held call", change.place());
            change.line.open_and_lose();
            stage.done(change);
            marker.check_deleted(&stage, &fault, lost_at, run_time());
        }
        stage.s.finish();
    });
}
