//! Part 5A: a former owner deletes each shard, whether it stays in the configuration or not.

use std::time::Duration;

use shardkv::{Gid, ShardId};
use tester::{Finding, Findings, ServerName, lab_test, run_time};

use crate::harness::{KEYS, Sharded};

/// Group 1 gives half of its shards away, and then leaves but keeps running. The test searches the
/// state of its machines for the values, which are random. Catches: a controller that expects a
/// group that leaves to be shut down, and one that deletes only some of the shards.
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
            // A single server may lag behind, so a value counts only if all of them have it.
            let is_kept = |value: &String| {
                let has =
                    |state: &Vec<u8>| state.windows(value.len()).any(|it| it == value.as_bytes());
                states.iter().all(has)
            };
            let has_moved = |key: &str| config.gid_of(ShardId::of_key(key)) != Gid::FIRST;
            let mut pairs = keys.iter().zip(&values);
            if let Some((key, _)) = pairs.find(|(key, value)| has_moved(key) && is_kept(value)) {
                let (shard, num) = (ShardId::of_key(key).get(), config.num());
                let observed = format!(
                    "configuration {num} has moved shard {shard} from G1 to G{gid}, but a second \
                     later the state of G1 still has the value of {key}"
                );
                let change =
                    if leaves { "G1 has left".to_owned() } else { format!("G{gid} has joined") };
                let [old, new] = [1, gid].map(|gid| [ServerName::new(gid, 0)]);
                let finding = Finding::new("a former owner deletes the shard", observed)
                    .nodes(old)
                    .caused_at(changed_at)
                    .step(written_at, old, format!("G1 has stored {key} in shard {shard}"))
                    .step(changed_at, new, format!("`change_config_to` returns: {change}"))
                    .step(run_time(), old, format!("a snapshot of G1 would still contain {key}"));
                Findings::of_run().fail(finding);
            }
        }
        s.finish();
    });
}
