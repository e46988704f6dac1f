//! Part 5A: a former owner deletes each shard, whether it stays in the configuration or not.
//!
//! Clerks cannot see a copy that is no longer served. So these tests write long random values
//! (*markers*), and search for them in snapshots of the former owner's state machines.

use std::time::Duration;

use shardkv::{ConfigNum, Gid, ShardId};
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::{ServerName, lab_test};

use super::losses::lose_each_call;
use super::marker::{DELETION_RULE, MARKER_BYTES, all_contain};
use super::move_fixture::{Loss, long_test};
use crate::dataset::{Dataset, KEYS};
use crate::harness::{FIRST_GID, Fixture};
use crate::witness::DELETION_HINT;

/// Group 1 gives half of its shards away, and then leaves but keeps running. Catches: a controller
/// that expects a group that leaves to be shut down, and one that deletes only some of the shards.
#[test]
fn a_group_that_leaves_deletes_its_shards_5a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): a group leaves and keeps running ...");
        let markers = fixture.write_sized_dataset(&fixture.make_clerk(), KEYS / 2, MARKER_BYTES);
        let gid = fixture.new_gid();
        fixture.start_group(gid);

        // The checks go by the configuration that follows, so the results do not matter.
        let _ = fixture.controller.join(gid);
        check_moved_data_is_deleted(&fixture, &markers, gid, &format!("G{gid}'s join"));

        let _ = fixture.controller.leave(FIRST_GID);
        check_moved_data_is_deleted(&fixture, &markers, gid, "G1's leave");
        fixture.finish();
    });
}

/// Each request of `init_config` and of three kinds of changes is lost. Catches: a controller that
/// treats the delete as optional, in all groups or in one that leaves, and does not repeat it.
#[test]
fn a_lost_request_leaves_no_copy_behind_5a() {
    lab_test!(long_test(), || {
        lose_each_call("Test (5A): a controller loses each request ...", Loss::Request);
    });
}

/// How long a former owner may keep its copy. The lab's guide allows a second, to which this adds a
/// margin. Real threads need a large one, because the machine may be busy.
fn delete_time() -> Duration {
    Duration::from_millis(if labrt::is_simulated() { 1200 } else { 3000 })
}

/// Checks that group 1 soon drops the markers of all shards that it has given to `new_gid`. Call it
/// as soon as the change has returned. `change` names that change in the report.
fn check_moved_data_is_deleted(fixture: &Fixture, markers: &Dataset, new_gid: u64, change: &str) {
    labrt::sleep(delete_time());

    let config = fixture.config();
    let snapshots = fixture.machine_states(FIRST_GID);
    let moved = markers.in_shards(|shard| config.gid_of(shard) != Gid::FIRST);
    for (key, value) in moved.entries() {
        if all_contain(&snapshots, value) {
            Findings::of_run().fail(explain_kept_key(fixture, key, config.num(), new_gid, change));
        }
    }
}

/// The report for a key that group 1 still has, although configuration `num` gave it to `new_gid`.
fn explain_kept_key(
    fixture: &Fixture,
    key: &str,
    num: ConfigNum,
    new_gid: u64,
    change: &str,
) -> Finding {
    let shard = ShardId::of_key(key).get();
    let observed = format!(
        "configuration {num} has moved shard {shard} from G1 to G{new_gid}, but a second later the \
         state of G1 still has the value of {key}"
    );

    // The report's timeline shows each group by its first server.
    let written_at = fixture.witness.written_at(key);
    let changed_at = fixture.witness.controller_returned_at();
    let old_owner = [ServerName::new(FIRST_GID, 0)];
    let new_owner = [ServerName::new(new_gid, 0)];
    Finding::new(DELETION_RULE, observed)
        .not_safety()
        .hint(DELETION_HINT)
        .calls_with("shard", shard)
        .nodes(old_owner)
        .caused_at(changed_at)
        .step(written_at, old_owner, format!("G1 has stored {key} in shard {shard}"))
        .step(changed_at, new_owner, format!("`change_config_to` returns from {change}"))
        .step(run_time(), old_owner, "a snapshot of G1 would still contain the value")
}
