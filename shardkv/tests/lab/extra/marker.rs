//! Finds out whether a former owner still has its copy of a shard.
//!
//! A group rejects all requests for a shard that it has given away, so no clerk can see such a
//! copy. Instead, the test writes a long random value, the *marker*, before the move. Afterwards it
//! searches for those bytes in snapshots of the group's state machines.

use std::time::Duration;

use tester::kv::{TestClerk, rand_value};
use tester::{Finding, Findings, run_time};

use super::move_fixture::{MOVING_SHARD, MoveFixture, nth_key};
use crate::witness::DELETION_HINT;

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
    let value = value.as_bytes();
    snapshots.iter().all(|snapshot| snapshot.windows(value.len()).any(|bytes| bytes == value))
}

/// What the test has done to a move, for the report of a failure.
pub struct InjectedFault {
    pub description: String,
    pub injected_at: Duration,
}

/// A random value in the moving shard.
pub struct Marker {
    /// The group that owned the shard when the value was written.
    owner: u64,
    key: String,
    value: String,
}

impl Marker {
    /// Writes a new marker. It avoids the shard's first key, which every check overwrites.
    pub fn write(fixture: &MoveFixture, clerk: &TestClerk) -> Marker {
        let owner = fixture.owner_of(MOVING_SHARD);
        let key = nth_key(MOVING_SHARD, 1);
        let value = rand_value(MARKER_BYTES);

        let (_, version) = fixture.kv.get(clerk, &key).expect("the fixture has written the key");
        fixture.kv.put_at_least_once(clerk, &key, &value, version);
        Marker { owner, key, value }
    }

    /// Checks that the marker disappears from its group within [`DELETE_LIMIT`] of `done_at`, when
    /// the test saw that the fixture's controller had moved the shard in spite of `fault`.
    pub fn check_deleted(&self, fixture: &MoveFixture, fault: &InjectedFault, done_at: Duration) {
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
        let Marker { owner, key, .. } = self;
        let observed = format!(
            "shard {MOVING_SHARD} has left G{owner}, but {} s later the state of G{owner} still \
             has the value of {key}",
            DELETE_LIMIT.as_secs()
        );

        let controller = [fixture.mover.proxy.node()];
        let returned_at = fixture.witness.controller_returned_at();
        Finding::new(DELETION_RULE, observed)
            .not_safety()
            .hint(DELETION_HINT)
            .nodes([fixture.wait_for_leader(*owner)])
            .calls_with("shard", MOVING_SHARD)
            .step(fault.injected_at, &controller, &fault.description)
            .step(returned_at, &controller, "`change_config_to` has returned Done")
    }
}
