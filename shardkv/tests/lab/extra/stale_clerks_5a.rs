//! Part 5A: a clerk with an old configuration finds the new owner, whatever the former one does.
//!
//! Each test has a Get and a Put that go to the former owner first, the *stragglers*. Both must
//! return in time once the shard has moved, and the fixture checks their answers.

use kvapi::{Error, Version};
use shardkv::Change;
use tester::lab_test;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::move_fixture::{
    MOVING_SHARD, MoveFixture, Outage, REQUEST_TIME, Running, Stragglers, connect_only_to,
    long_downtime, long_test, main_key,
};

/// The former owner stays in the configuration. It serves its other shards, is cut off from the
/// clerks, is down, or has no leader. Catches: a clerk that stays with a group for as long as some
/// or all of its servers answer `WrongLeader`, and one that stays uncertain in its later calls.
#[test]
fn a_clerk_leaves_a_former_owner_in_any_state_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a former owner in each state ...");

        let (gid, stragglers) = leave_stragglers_behind(&fixture);
        fixture.describe(format!("the shard has left G{gid}, which serves other shards"));
        Calls::start(&fixture, stragglers).finish(&fixture);

        let (gid, stragglers) = leave_stragglers_behind(&fixture);
        cut_off_from_group(&fixture, &stragglers, gid);
        fixture.describe(format!("the shard has left G{gid}, which the clerk cannot reach"));
        Calls::start(&fixture, stragglers).finish(&fixture);

        for outage in Outage::ALL {
            let (gid, stragglers) = leave_stragglers_behind(&fixture);
            fixture.begin_outage(gid, outage);
            fixture.describe(format!("the shard has left G{gid}, which {outage}"));
            Calls::start(&fixture, stragglers).finish(&fixture);
            fixture.end_outage(gid);
        }

        check_first_rejection_is_certain(&fixture);
        fixture.check_data();
        fixture.finish();
    });
}

/// The clerks ask in vain for a long time before the shard moves: first its owner is out of their
/// reach, and then it has frozen the shard. Catches: a clerk that gives up after some attempts, or
/// that stops reading the configuration because it has found no newer one.
#[test]
fn a_clerk_waits_for_a_late_move_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a clerk waits for a late move ...");
        wait_for_unreachable_owner(&fixture);
        wait_for_frozen_shard(&fixture);
        fixture.check_data();
        fixture.finish();
    });
}

/// A group refuses the clerks, because it has frozen the shard. They are then delayed until the
/// shard is back in that group. Catches: a clerk that waits for a configuration with another owner.
#[test]
fn a_clerk_misses_two_moves_5a() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a clerk misses two moves ...");
        let (change, calls) = ask_for_frozen_shard(&fixture);
        labrt::sleep(REQUEST_TIME);

        calls.get.proxy.close();
        calls.put.proxy.close();
        change.proxy.open();
        fixture.expect_done(change);
        fixture.move_shard();

        fixture.describe("the clerk asked during a move, and was delayed until the shard was back");
        calls.get.proxy.open();
        calls.put.proxy.open();
        calls.finish(&fixture);
        fixture.check_data();
        fixture.finish();
    });
}

/// A clerk has followed the shard to its new owner, whose leader rejects its next Put. If the clerk
/// has sent only that request, it must not return `ErrMaybe`. One that sends more may.
fn check_first_rejection_is_certain(fixture: &MoveFixture) {
    let key = main_key(MOVING_SHARD);
    let clerk = fixture.make_informed_clerk();
    fixture.move_shard();
    fixture.write(&clerk, &key);

    // Even a clerk that does not remember the leader reaches it with its first request.
    let leader = fixture.wait_for_leader(fixture.owner_of(MOVING_SHARD));
    let proxy = fixture.proxy_of(&clerk);
    proxy.redirect_to(vec![leader]);

    let called_at = run_time();
    let result = fixture.kv.put(&clerk, &key, "rejected", Version::ZERO);
    if result == Err(Error::Maybe) && proxy.recent_calls().counts.to_groups == 1 {
        let node = &proxy.node();
        let observed = format!("Put({key}) returns ErrMaybe, although the clerk sent one request");
        let finding = Finding::new("only a repeated Put returns ErrMaybe", observed)
            .not_safety()
            .nodes([node])
            .step(called_at, [node], format!("{node} calls Put({key}) with a wrong version"))
            .step(run_time(), [node], "the call returns ErrMaybe")
            .hint("how does the clerk know whether this call has sent its Put before?");
        Findings::of_run().fail(finding);
    }
}

fn wait_for_unreachable_owner(fixture: &MoveFixture) {
    let gid = fixture.owner_of(MOVING_SHARD);
    let stragglers = fixture.prepare_stragglers();
    cut_off_from_group(fixture, &stragglers, gid);
    fixture.describe(format!(
        "the clerk cannot reach G{gid}, and asks for {:?} before the shard leaves that group",
        long_downtime()
    ));

    let calls = Calls::start(fixture, stragglers);
    labrt::sleep(long_downtime());
    fixture.move_shard();
    calls.finish(fixture);
}

fn wait_for_frozen_shard(fixture: &MoveFixture) {
    let (change, calls) = ask_for_frozen_shard(fixture);
    fixture.describe(format!("the clerk asks during a move that takes {:?}", long_downtime()));
    labrt::sleep(long_downtime());
    change.proxy.open();
    fixture.expect_done(change);
    calls.finish(fixture);
}

/// Stops a move when the shard is frozen, and lets the stragglers ask for it.
fn ask_for_frozen_shard(fixture: &MoveFixture) -> (Running<Change>, Calls) {
    let stop = fixture.find_stop_after_freeze();
    let stragglers = fixture.prepare_stragglers();
    let change = fixture.stop_move_at(stop);
    (change, Calls::start(fixture, stragglers))
}

/// Moves the shard and writes to it. Returns its former owner, and clerks that know only that one.
fn leave_stragglers_behind(fixture: &MoveFixture) -> (u64, Stragglers) {
    let gid = fixture.owner_of(MOVING_SHARD);
    let stragglers = fixture.prepare_stragglers();
    fixture.move_shard();
    fixture.check_data();
    (gid, stragglers)
}

/// Makes the network lose all messages between the stragglers and the group.
fn cut_off_from_group(fixture: &MoveFixture, stragglers: &Stragglers, gid: u64) {
    let other_servers = fixture.servers_except(&fixture.group(gid).server_names());
    connect_only_to(stragglers.reader.client(), &other_servers);
    connect_only_to(stragglers.put.proxy.client(), &other_servers);
}

/// The stragglers' Get and Put, while they run.
struct Calls {
    get: Running<Version>,
    put: Running<()>,
}

impl Calls {
    fn start(fixture: &MoveFixture, Stragglers { reader, put }: Stragglers) -> Calls {
        put.proxy.open();
        Calls { get: fixture.start_read(&reader, &main_key(MOVING_SHARD)), put }
    }

    fn finish(self, fixture: &MoveFixture) {
        fixture.wait_for(self.get);
        fixture.wait_for(self.put);
    }
}
