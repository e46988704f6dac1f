//! The events that the tests of failure reports need in a run: moves that are completed or
//! abandoned, and wrong answers.
//!
//! The service under test is correct, so it gives no wrong answers. They are made up as
//! [`Observation`]s, and passed straight to the code that explains them.

use std::time::Duration;

use tester::ServerName;
use tester::safety::Findings;
use tester::timeline::run_time;

use crate::dataset::keys_in_shard;
use crate::harness::Fixture;
use crate::library::internals::first_shard_of;
use crate::witness::keys::{Content, Observation, Violation};
use crate::witness::wrong_answers::explain_violation;

/// Keeps two events apart, so that their order in a story is certain.
pub const PAUSE: Duration = Duration::from_secs(1);

/// Lets a second controller begin to move half of the shards to group 2, and holds back its calls
/// from its first InstallShard on. Returns a key of the first shard that moves, which stays frozen.
pub fn abandon_a_join(fixture: &Fixture) -> String {
    /// Enough for an election, or for the controller to reach its held call.
    const SETTLE_TIME: Duration = Duration::from_secs(2);

    let gid = fixture.new_gid();
    let controller = fixture.make_controller();
    fixture.start_group(gid);
    let config = fixture.controller.config_after_join(gid);
    let frozen_shard = first_shard_of(&config, gid);
    labrt::sleep(SETTLE_TIME);

    // The first call to the new leader only checks that the group is there.
    let new_leader = fixture.group(gid).server_name(fixture.leader(gid));
    controller.proxy.close_after(1, vec![new_leader]);
    tester::spawn(move || controller.change_config_to(&config));
    labrt::sleep(SETTLE_TIME);
    keys_in_shard("k", frozen_shard.get()).next().unwrap()
}

/// Moves all shards to a new group, and removes the groups that had them.
pub fn move_all_shards_to(fixture: &Fixture, gid: u64) {
    let old_gids: Vec<u64> = fixture.config().groups().keys().map(|gid| gid.get()).collect();
    fixture.add_groups(&[gid]);
    fixture.remove_groups(&old_gids);
}

/// Moves all shards from group 1 to group 2, and then on to group 3.
pub fn move_shards_through_two_groups(fixture: &Fixture) {
    for gid in fixture.new_gids(2) {
        labrt::sleep(PAUSE);
        move_all_shards_to(fixture, gid);
    }
    labrt::sleep(PAUSE);
}

/// The answer with which group `gid` would accept a Put at this moment. Its version is arbitrary.
pub fn made_up_write(gid: u64) -> Observation {
    Observation {
        content: Content::new(5, "new"),
        is_write: true,
        server: Some(ServerName::new(gid, 0)),
        ignored_error: None,
        client: 0,
        called_at: run_time(),
        returned_at: run_time(),
    }
}

/// Fails the run as if group `reader_gid` had answered a later Get with the version before `write`.
pub fn fail_with_stale_read(fixture: &Fixture, write: Observation, reader_gid: u64) {
    labrt::sleep(PAUSE);
    let content = Content::new(write.content.version - 1, "old");
    let read = Observation { content, is_write: false, ..made_up_write(reader_gid) };

    let violation = Violation::Contradiction { earlier: write, later: read };
    let finding = fixture.witness.with_facts(|facts| explain_violation(facts, "k", violation));
    Findings::of_run().fail(finding)
}
