//! Part 5A: a snapshot contains all that a group knows about its shards.
//!
//! Besides the data, that is whether each shard is served, frozen or absent, and the configuration
//! number by which the group recognises late requests. The tests move one shard between groups 1
//! and 2, force servers to rely on a snapshot, and then probe this knowledge in two ways: with
//! *stragglers*, which are clerks that still call the former owner, and with copies of the
//! controller's old requests. The fixture compares every answer with the earlier ones.

use std::time::Duration;

use tester::{ServerName, lab_test};

use super::move_fixture::{BOTH_OWNERS, MoveFixture, Stop, long_test, staying_shard};
use super::old_requests::OldRequests;
use crate::harness::SERVERS;

/// Each request of a move in turn is executed, its reply is lost, and both groups restart. At the
/// end they restart once more, and the requests of the last moves arrive again.
#[test]
fn groups_restart_from_snapshots_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): groups restart from snapshots ...");
        for stop in fixture.find_stops_at_groups() {
            restart_during_move(&fixture, stop);
        }
        restart_before_old_requests(&fixture);
        fixture.finish();
    });
}

/// Restarts both groups after the controller's call at `stop`, and before its retry.
fn restart_during_move(fixture: &MoveFixture, stop: Stop) {
    let reader = fixture.make_informed_clerk();
    let stragglers = fixture.prepare_stragglers();

    let change = fixture.stop_move_at(stop);
    fixture.describe(format!(
        "the controller was stopped {}; the test lets that call pass, drops any reply, and \
         restarts G1 and G2",
        change.describe_stop()
    ));
    change.proxy.send_and_lose_replies();
    restart_from_snapshots(fixture);

    // The controller may have the data already, so a write must not be accepted now.
    let operations = fixture.use_moving_shard(&fixture.make_clerk(), &reader);
    change.proxy.open();
    fixture.expect_done(change);
    operations.finish(fixture);
    fixture.check_data_and_stragglers(stragglers);
}

/// Restarts both groups after some complete moves, whose requests they must still recognise as old.
fn restart_before_old_requests(fixture: &MoveFixture) {
    /// The latest move, the opposite one before it, and an older one in the same direction.
    const MOVES: usize = 3;

    // The stragglers miss only the last move.
    let mut old_requests = OldRequests::from_moves(fixture, MOVES - 1);
    let stragglers = fixture.prepare_stragglers();
    old_requests.move_and_record(fixture);
    fixture.check_data();

    // The oldest come first, because a newer one would remind a server of a forgotten number.
    restart_from_snapshots(fixture);
    for request in old_requests.of_last_moves(MOVES).into_iter().rev() {
        old_requests.resend_after(fixture, request, "G1 and G2 had restarted");
        fixture.check_data();
    }
    fixture.check_data_and_stragglers(stragglers);
}

/// How many moves a follower misses: one in each direction.
const MISSED_MOVES: usize = 2;

/// One server of each group misses a move, receives a snapshot, and becomes the leader. Its state
/// machine is not empty when the snapshot arrives, so the snapshot must replace the old state,
/// including the numbers by which it then recognises the requests of earlier moves.
#[test]
fn servers_catch_up_from_snapshots_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): servers catch up from snapshots ...");
        let mut old_requests = OldRequests::default();

        for _ in 0..MISSED_MOVES {
            catch_up_after_missed_move(&fixture, &mut old_requests);
        }
        fixture.finish();
    });
}

/// Makes a move that one follower of each group misses, and then probes what these two know.
fn catch_up_after_missed_move(fixture: &MoveFixture, old_requests: &mut OldRequests) {
    // The followers miss the move, whose entries then disappear into snapshots.
    let stragglers = fixture.prepare_stragglers();
    let followers = BOTH_OWNERS.map(|gid| fixture.find_follower(gid));
    for follower in followers {
        fixture.group(follower.group).disconnect_all(follower.index);
    }
    old_requests.move_and_record(fixture);
    fixture.check_data();
    take_snapshots(fixture);

    // As leaders, they answer from the state that they have restored.
    fixture.describe(
        "one server each of G1 and G2 was cut off during a move and enough writes for a snapshot; \
         the test reconnects them and tries to make them the leaders",
    );
    let stopped_leaders = followers.map(|follower| reconnect_as_leader(fixture, follower));
    fixture.check_data_and_stragglers(stragglers);
    for request in old_requests.of_last_moves(MISSED_MOVES) {
        old_requests.resend_after(fixture, request, "a server had missed a move");
    }
    fixture.check_data();

    // The next round needs all servers again.
    for server in stopped_leaders.into_iter().flatten() {
        fixture.group(server.group).start_server(server.index);
        fixture.group(server.group).connect_one(server.index);
    }
    fixture.write_staying_shards(&BOTH_OWNERS);
}

/// Reconnects a server that has missed entries, and makes it the leader. Returns the previous
/// leader if that one had to be shut down.
fn reconnect_as_leader(fixture: &MoveFixture, server: ServerName) -> Option<ServerName> {
    /// Reconnecting the server may cause an election, which is over after this time.
    const ELECTION_TIME: Duration = Duration::from_secs(2);

    let gid = server.group;
    let group = fixture.group(gid);
    group.connect_one(server.index);
    labrt::sleep(ELECTION_TIME);
    let leader = fixture.wait_for_leader(gid);
    if leader == server {
        return None;
    }

    // Commit an entry without the third server.
    let third = (0..SERVERS)
        .find(|&index| index != leader.index && index != server.index)
        .expect("a group has three servers");
    group.disconnect_all(third);
    fixture.write_staying_shards(&[gid]);

    // Of the two servers that remain, only `server` has that entry, so only it can be elected.
    group.shutdown_server(leader.index);
    group.connect_one(third);
    fixture.write_staying_shards(&[gid]);
    Some(leader)
}

/// Restarts both groups, after their snapshots have replaced all entries about the moving shard.
/// Returns when both serve requests again.
pub fn restart_from_snapshots(fixture: &MoveFixture) {
    take_snapshots(fixture);
    for gid in BOTH_OWNERS {
        fixture.group(gid).shutdown();
    }
    for gid in BOTH_OWNERS {
        fixture.group(gid).start_servers();
    }
    fixture.write_staying_shards(&BOTH_OWNERS);
}

/// Fills the logs of both groups through the shards that never move, until they take snapshots.
fn take_snapshots(fixture: &MoveFixture) {
    // These first writes have a time limit, so a group that does not answer gets a clear report.
    fixture.write_staying_shards(&BOTH_OWNERS);
    fixture.force_snapshots(&fixture.make_clerk(), &BOTH_OWNERS.map(staying_shard));
}
