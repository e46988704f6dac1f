//! Moves during which one server is cut off from its group, and so falls behind. Whatever that
//! server still believes about the shard, it must not act on it.
//!
//! A *stop* is the controller's RPC that its proxy holds back until the test opens it.
//! An *informed* clerk has cached the shard's present owner. These scenarios need no assertions,
//! because the fixture compares every answer of a clerk with the earlier ones.

use std::time::Duration;

use labrpc::LinkFaults;
use tester::kv::TestClerk;

use super::set_links_from;
use crate::dataset::FOLLOWER_LAG;
use crate::extra::move_fixture::{
    MOVING_SHARD, MoveFixture, Owner, REQUEST_TIME, Stop, Stragglers, connect_only_to, main_key,
};
use crate::proxy::STORE_SERVER;

/// Makes one move, in which `owner` elects a new leader while the controller is held at `stop`.
pub fn replace_leader_during_move(fixture: &MoveFixture, stop: Stop, owner: Owner) {
    /// Two servers have usually elected a leader after this time.
    const ELECTION_TIME: Duration = Duration::from_millis(1500);

    let gid = fixture.gid_in_next_move(owner);
    let writer = fixture.make_informed_clerk();
    let reader = fixture.make_informed_clerk();
    let change = fixture.stop_move_at(stop);

    // The leader is cut off until the others have replaced it, and comes back as a follower.
    let group = fixture.group(gid);
    let leader = fixture.wait_for_leader(gid).index;
    group.disconnect_all(leader);
    labrt::sleep(ELECTION_TIME);
    group.connect_one(leader);
    labrt::sleep(REQUEST_TIME);
    let place = change.describe_stop();
    fixture.describe(format!("G{gid}'s leader was cut off with the controller stopped {place}"));

    let operations = fixture.use_moving_shard(&writer, &reader);
    change.proxy.open();
    fixture.expect_done(change);
    operations.finish(fixture);
    fixture.check_data();
}

/// Makes one move while the old owner's leader is cut off with an unanswered Put.
pub fn move_without_the_leader(fixture: &MoveFixture) {
    /// The time in which a leader sends an entry to its followers, at the latest with a heartbeat.
    const REPLICATION_TIME: Duration = Duration::from_millis(150);

    let Stragglers { reader, put } = fixture.prepare_stragglers();
    let config = fixture.config_after_move();
    let leader = fixture.wait_for_leader(fixture.owner_of(MOVING_SHARD));
    let group = fixture.group(leader.group);

    // The followers store the Put, but the leader never hears of that.
    let lost_replies = LinkFaults { cut_replies: true, ..LinkFaults::default() };
    set_links_from(&group, leader.index, &lost_replies);
    put.proxy.open();
    labrt::sleep(REPLICATION_TIME);
    group.disconnect_all(leader.index);
    set_links_from(&group, leader.index, &LinkFaults::default());

    // The shard moves, and is written in its new group. A call to the old leader may never return,
    // so keep the controller and the writer away from it.
    let other_servers = fixture.servers_except(&[leader]);
    let writer = fixture.make_clerk();
    connect_only_to(fixture.mover.client(), &other_servers);
    connect_only_to(writer.client(), &other_servers);
    fixture.describe(format!("{leader} was cut off from its group as the leader, before the move"));
    fixture.expect_done(fixture.start_change(&fixture.mover, &config));
    fixture.write(&writer, &main_key(MOVING_SHARD));

    // The reader asks the old leader, which then returns to its group and ends both requests.
    let read = fixture.start_read(&reader, &main_key(MOVING_SHARD));
    read.run_for(REQUEST_TIME);
    group.connect_one(leader.index);
    fixture.mover.client().connect_all();
    fixture.wait_for(read);
    fixture.wait_for(put);
    fixture.check_data();
}

/// Makes three moves. A follower is cut off at `stop` in the first, and is asked in the third.
pub fn move_past_stale_follower(fixture: &MoveFixture, clerk: &TestClerk, stop: Stop) {
    /// Long enough for the controller to try every server of the group.
    const SEARCH_TIME: Duration = Duration::from_secs(3);

    let start_move = || fixture.start_change(&fixture.mover, &fixture.config_after_move());

    // A follower of the old owner executes the steps up to the stop, and no more.
    let gid = fixture.owner_of(MOVING_SHARD);
    let group = fixture.group(gid);
    let first_move = fixture.stop_move_at(stop);
    labrt::sleep(FOLLOWER_LAG);
    let follower = fixture.find_follower(gid);
    group.disconnect_all(follower.index);
    fixture.describe(format!(
        "G{gid}.S{} was cut off with the controller stopped {}; two moves later, the test \
         lets the controller reach only this server and the store for up to {} s",
        follower.index,
        first_move.describe_stop(),
        SEARCH_TIME.as_secs()
    ));

    // The shard leaves, is written, and comes back, so the follower's copy is stale.
    first_move.proxy.open();
    fixture.expect_done(first_move);
    fixture.write(clerk, &main_key(MOVING_SHARD));
    fixture.expect_done(start_move());

    // The third move goes in the direction of the first, and finds only that follower.
    connect_only_to(fixture.mover.client(), &[follower, STORE_SERVER]);
    let third_move = start_move();
    third_move.run_for(SEARCH_TIME);
    fixture.mover.client().connect_all();
    fixture.expect_done(third_move);

    group.connect_one(follower.index);
    fixture.check_data();
}
