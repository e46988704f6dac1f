//! Part 5A: one server of a group is cut off or down, and the other two serve as usual.
//!
//! The tests choose server 0, because that is where most searches for a leader begin.

use tester::{ServerName, lab_test};

use super::move_fixture::{
    BOTH_OWNERS, MOVING_SHARD, MoveFixture, Owner, REQUEST_TIME, connect_only_to, long_test,
    main_key,
};
use crate::dataset::FOLLOWER_LAG;
use crate::proxy::STORE_SERVER;

const FIRST_SERVER: usize = 0;

/// A server is cut off from its group while a shard returns there, and a clerk asks it first.
/// Catches: a handler that answers `WrongGroup` from its own state, without going through the log.
#[test]
fn a_server_misses_the_return_of_a_shard_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a server misses the return of a shard ...");
        fixture.move_shard();
        let server = ServerName::new(fixture.gid_in_next_move(Owner::New), FIRST_SERVER);
        cut_off_as_follower(&fixture, server);
        fixture.move_shard();

        fixture.describe(format!(
            "{server} was cut off from its group before the shard returned, and is asked first"
        ));
        let clerk = fixture.make_clerk();
        connect_only_to(clerk.client(), &[server, STORE_SERVER]);
        let read = fixture.start_read(&clerk, &main_key(MOVING_SHARD));
        read.run_for(REQUEST_TIME);
        clerk.client().connect_all();
        fixture.wait_for(read);
        fixture.finish();
    });
}

/// A shard moves between two groups that each have a server down. Catches: a clerk or a controller
/// that tries another server only after `WrongLeader`, and not after silence.
#[test]
fn a_shard_moves_while_a_server_is_down_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a shard moves while a server is down ...");
        for gid in BOTH_OWNERS {
            fixture.group(gid).shutdown_server(FIRST_SERVER);
        }
        fixture.describe(format!("server {FIRST_SERVER} of G1 and of G2 is down for good"));
        fixture.move_shard();
        fixture.check_data();
        fixture.finish();
    });
}

/// Cuts a server off once it has executed its group's log. It must not be the leader, because that
/// might never answer a call.
fn cut_off_as_follower(fixture: &MoveFixture, server: ServerName) {
    let group = fixture.group(server.group);
    labrt::sleep(FOLLOWER_LAG);
    while fixture.wait_for_leader(server.group) == server {
        group.shutdown_server(server.index);
        fixture.write_staying_shards(&[server.group]);
        group.start_server(server.index);
        group.connect_one(server.index);
        labrt::sleep(FOLLOWER_LAG);
    }
    group.disconnect_all(server.index);
}
