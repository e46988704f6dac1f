//! Finds out whether a former owner still has its copy of a shard.
//!
//! A group rejects all requests for a shard that it has given away, so no clerk can see such a
//! copy. Instead, the test writes a long random value, the *marker*, before the move. Afterwards it
//! searches for those bytes in snapshots of the group's state machines.

use std::time::Duration;

use shardkv::{ShardConfig, ShardId};
use tester::kv::{TestClerk, rand_value};
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::move_fixture::MoveFixture;
use crate::dataset::keys_in_shard;

pub const DELETION_RULE: &str = "a former owner deletes the shard";

/// A random value of this length does not appear in a snapshot by chance.
pub const MARKER_BYTES: usize = 32;

/// How soon the old copy must be gone. The lab's guide allows a second, but a delete that runs in
/// the background may first have to time out.
const DELETE_LIMIT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether a value is in the state of a group, given a snapshot from each server. A single server
/// may lag behind, so the value counts only if all servers have it.
pub fn all_contain(snapshots: &[Vec<u8>], value: &str) -> bool {
    snapshots.iter().all(|snapshot| contains(snapshot, value))
}

/// Whether a text is in at least one of the snapshots.
pub fn any_contains(snapshots: &[Vec<u8>], text: &str) -> bool {
    snapshots.iter().any(|snapshot| contains(snapshot, text))
}

fn contains(snapshot: &[u8], text: &str) -> bool {
    snapshot.windows(text.len()).any(|bytes| bytes == text.as_bytes())
}

/// What the test has done to a move, for the report of a failure.
pub struct InjectedFault {
    pub description: String,
    pub injected_at: Duration,
    /// The guess at the cause, if a copy stays after this fault.
    pub hint: &'static str,
}

/// A marker in each shard that a change moves.
pub struct Markers(Vec<Marker>);

impl Markers {
    /// Writes new markers for the change to `new`.
    pub fn write(fixture: &MoveFixture, new: &ShardConfig) -> Markers {
        let old = fixture.config();
        let clerk = fixture.make_clerk();
        let mut markers = Vec::new();
        for shard in ShardId::all().filter(|&shard| old.gid_of(shard) != new.gid_of(shard)) {
            markers.push(Marker::write(fixture, &clerk, shard, old.gid_of(shard).get()));
        }
        Markers(markers)
    }

    /// Checks that the markers disappear from their former owners within [`DELETE_LIMIT`], now that
    /// the fixture's controller has made the change in spite of `fault`.
    pub fn check_deleted(&self, fixture: &MoveFixture, fault: &InjectedFault) {
        for marker in &self.0 {
            marker.check_deleted(fixture, fault);
        }
    }
}

/// A random value in a shard.
struct Marker {
    shard: ShardId,
    /// The group that owned the shard when the value was written.
    owner: u64,
    key: String,
    value: String,
}

impl Marker {
    /// Writes to a key that no other check uses.
    fn write(fixture: &MoveFixture, clerk: &TestClerk, shard: ShardId, owner: u64) -> Marker {
        let key = keys_in_shard("marker", shard.get()).next().expect("the keys have no end");
        let value = rand_value(MARKER_BYTES);

        let version = fixture.read(clerk, &key);
        fixture.kv.put_at_least_once(clerk, &key, &value, version);
        Marker { shard, owner, key, value }
    }

    fn check_deleted(&self, fixture: &MoveFixture, fault: &InjectedFault) {
        let done_at = fixture.witness.controller_returned_at();
        let is_kept = || all_contain(&fixture.machine_states(self.owner), &self.value);
        while is_kept() && run_time() < done_at + DELETE_LIMIT {
            labrt::sleep(POLL_INTERVAL);
        }
        if is_kept() {
            Findings::of_run().fail(self.explain_kept_copy(fixture, fault));
        }
    }

    /// The report for a marker that has stayed, with the RPCs about its shard.
    fn explain_kept_copy(&self, fixture: &MoveFixture, fault: &InjectedFault) -> Finding {
        let Marker { shard, owner, key, .. } = self;
        let observed = format!(
            "shard {shard} has left G{owner}, but {} s later the state of G{owner} still has the \
             value of {key}",
            DELETE_LIMIT.as_secs()
        );

        let controller = [fixture.mover.proxy.node()];
        let returned_at = fixture.witness.controller_returned_at();
        let finding = fixture.witness.finding_in_situation(DELETION_RULE, observed);
        finding
            .not_safety()
            .hint(fault.hint)
            .nodes([fixture.wait_for_leader(*owner)])
            .calls_with("shard", shard)
            .step(fault.injected_at, &controller, &fault.description)
            .step(returned_at, &controller, "`change_config_to` has returned Done")
    }
}
