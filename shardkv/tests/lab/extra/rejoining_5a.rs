//! Part 5A: a controller calls the servers that the configurations of its change list.
//!
//! The former servers of a group may still run, and then accept a shard that is meant for their
//! successors. A clerk with a stale configuration finds it there, so only a new clerk notices.

use shardkv::{Gid, ShardConfig};
use tester::lab_test;
use tester::safety::Findings;

use super::move_fixture::{Edit, MOVING_SHARD, MoveFixture, long_test};
use crate::harness::{FIRST_GID, group_entry_as};

/// A group joins and leaves twice, the second time with other servers. One controller makes all
/// the changes. Catches: a controller that caches a group's servers by the group's number.
#[test]
fn a_controller_finds_the_new_servers_of_a_group_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a controller meets a group's new servers ...");
        let gid = fixture.new_gid();

        // The controller gets to know the group's first servers, which keep running.
        fixture.start_group(gid);
        for edit in [
            Edit::join(gid).with_move(MOVING_SHARD, gid),
            Edit::leave(gid).with_move(MOVING_SHARD, FIRST_GID),
        ] {
            fixture.change_to(&fixture.mover, &fixture.next_config(&edit));
            fixture.check_data();
        }

        // The group returns on servers that are named for another number, and gets the shard again.
        let server_group = fixture.new_gid();
        fixture.start_group_as(server_group, Gid::new(gid));
        fixture.describe(format!(
            "G{gid} has left, and has rejoined with the servers named G{server_group}; its former \
             servers, named G{gid}, still run"
        ));
        let mut config = fixture.config();
        config.join(group_entry_as(server_group, Gid::new(gid))).expect("the group has left");
        fixture.change_to(&fixture.mover, &config);
        move_and_check(&fixture, &fixture.config_with_owner(MOVING_SHARD, gid), server_group);

        // The controller must also fetch the shard from the new servers.
        let leave = Edit::leave(gid).with_move(MOVING_SHARD, FIRST_GID);
        move_and_check(&fixture, &fixture.next_config(&leave), server_group);
        fixture.finish();
    });
}

/// Makes a change that moves a shard to or from the servers named for `server_group`, and reads the
/// data with a new clerk. Whom the controller has called decides only about the hint.
fn move_and_check(fixture: &MoveFixture, config: &ShardConfig, server_group: u64) {
    let proxy = &fixture.mover.proxy;
    proxy.count_calls_to(fixture.group(server_group).server_names());
    fixture.expect_done(fixture.start_change(&fixture.mover, config));

    if proxy.counted_calls().is_empty() {
        Findings::of_run().hint(
            "the controller has sent the group's new servers nothing in this move: does it \
             remember a group's servers from an earlier configuration?",
        );
    }
    fixture.check_data();
}
