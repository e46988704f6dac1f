//! Part 5B: a controller or a group fails at each step of a change.
//!
//! Each test first makes an undisturbed change to list the controller's RPCs, and then repeats the
//! change with a failure at each of them. The fixture compares every answer of a clerk with the
//! earlier ones, so reading the data is enough to check it. The tests use these terms:
//!
//! - A *stop* is the index of the RPC that the controller's proxy holds back. If the test never
//!   opens the proxy again, the controller has in effect crashed there.
//! - A successor *takes over* by calling `init_controller`.
//! - *Stragglers* are clerks that still call the former owner after the move, and must not be
//!   served by it.

use std::time::Duration;

use shardkv::ShardConfig;
use tester::lab_test;

use super::move_fixture::{
    EMPTY_SHARD, Edit, MoveFixture, Owner, REQUEST_TIME, any_call, long_test, main_key,
};
use crate::harness::FIRST_GID;
use crate::proxy::Call;
use crate::witness::Controller;

// ---- a controller crashes ----

/// The controller crashes before each of its calls in turn, in three kinds of changes. The
/// successor of each round is the controller that crashes in the next one.
#[test]
fn a_controller_crashes_at_each_step_5b() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5B): a controller crashes at each step ...");
        let swap_stops = fixture.find_stops(&fixture.config_after_swap(), any_call);
        let idle_stops = fixture.find_stops(&fixture.next_config(&Edit::default()), any_call);
        let empty_shard_stops =
            fixture.find_stops(&fixture.config_after_move_of(EMPTY_SHARD), Call::is_to_group);

        let mut controller = fixture.take_over();
        for &stop in &swap_stops {
            controller = crash_in_swap(&fixture, &controller, stop, &swap_stops);
        }
        for stop in idle_stops {
            controller = crash_in_idle_change(&fixture, &controller, stop);
        }
        for stop in empty_shard_stops {
            controller = crash_in_move_of_empty_shard(&fixture, &controller, stop);
        }
        fixture.finish();
    });
}

/// Two groups swap two shards, and the controller crashes. The next one may crash too, at any of
/// `all_stops`. Returns the last successor, which must have completed the change.
fn crash_in_swap(
    fixture: &MoveFixture,
    controller: &Controller,
    stop: usize,
    all_stops: &[usize],
) -> Controller {
    let config = fixture.config_after_swap();
    let stragglers = fixture.prepare_stragglers();
    let crashed = fixture.stop_change_at(stop, controller, &config);
    let first_crash = format!("a controller crashed {}", crashed.describe_stop());
    fixture.describe(&first_crash);

    let successor_crashes_too = labrt::random_bool(0.5);
    if successor_crashes_too {
        let second = fixture.make_controller();
        let second_stop = all_stops[labrt::random_range(0..all_stops.len())];
        second.proxy.close_after(second_stop, fixture.leaders_and_store());
        let takeover = fixture.start_takeover(&second).run_to_stop();
        fixture.describe(format!("{first_crash}, and the next one {}", takeover.describe_stop()));
    }

    let successor = fixture.take_over();
    check_change_is_finished(fixture, &config, &crashed.proxy.counted_calls());
    fixture.check_data_and_stragglers(stragglers);
    successor
}

/// The controller crashes in a change that moves no shard. That change must not stay recorded and
/// block the next one. Returns the successor.
fn crash_in_idle_change(fixture: &MoveFixture, controller: &Controller, stop: usize) -> Controller {
    let config = fixture.next_config(&Edit::default());
    let place = fixture.stop_change_at(stop, controller, &config).describe_stop();
    fixture.describe(format!("in a change that moves no shard, a controller crashed {place}"));

    let successor = fixture.take_over();
    fixture.change_to(&successor, &fixture.config_after_swap());
    fixture.check_data();
    successor
}

/// The controller crashes while it moves a shard without keys, which must not be mistaken for one
/// that is already deleted. Returns the successor.
fn crash_in_move_of_empty_shard(
    fixture: &MoveFixture,
    controller: &Controller,
    stop: usize,
) -> Controller {
    let config = fixture.config_after_move_of(EMPTY_SHARD);
    let place = fixture.stop_change_at(stop, controller, &config).describe_stop();
    fixture.describe(format!("in the move of an empty shard, a controller crashed {place}"));

    // The Get returns only if some group serves the shard.
    let successor = fixture.take_over();
    fixture.read(&fixture.make_clerk(), &main_key(EMPTY_SHARD));
    successor
}

// ---- a group goes down ----

/// The group that the controller calls goes down. The change must wait, and then complete. So must
/// `init_controller`, if the old or the new owner is down when it takes over.
#[test]
fn a_group_fails_at_each_step_5b() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5B): a group fails at each step ...");
        let stops = fixture.find_stops_at_groups();

        for &stop in &stops {
            shut_down_called_group(&fixture, stop, Outage::LongBeforeCall);
            shut_down_called_group(&fixture, stop, Outage::ShortAfterCall);
        }

        let first_stop = stops.first().copied().unwrap_or_default();
        take_over_during_outage(&fixture, first_stop, Owner::Old);
        take_over_during_outage(&fixture, first_stop, Owner::New);
        fixture.finish();
    });
}

/// When a group goes down, relative to a call of the controller.
#[derive(Clone, Copy, PartialEq)]
enum Outage {
    /// Before the call arrives, and for long enough to exhaust a bounded number of retries.
    LongBeforeCall,
    /// After it has executed the call, whose reply is lost. It gets the retry after its restart.
    ShortAfterCall,
}

impl Outage {
    fn downtime(self) -> Duration {
        match self {
            Outage::LongBeforeCall => long_downtime(),
            Outage::ShortAfterCall => REQUEST_TIME,
        }
    }

    /// What the test does to group `gid`, for the report of a failure.
    fn describe(self, gid: u64) -> String {
        let shutdown = format!("shuts G{gid} down for {:?}", self.downtime());
        match self {
            Outage::LongBeforeCall => format!("the test {shutdown}"),
            Outage::ShortAfterCall => {
                format!("the test lets that call pass, drops any reply, and {shutdown}")
            }
        }
    }
}

/// The length of a long outage. It is shortened on threads, where it takes real time.
fn long_downtime() -> Duration {
    Duration::from_secs(if labrt::is_simulated() { 12 } else { 1 })
}

/// Makes a move in which the group that the controller calls at `stop` has an outage.
fn shut_down_called_group(fixture: &MoveFixture, stop: usize, outage: Outage) {
    let stragglers = fixture.prepare_stragglers();
    let change = fixture.stop_move_at(stop);

    // This move may make other calls than the one in which the stops were found. Then use group 1.
    let held_call = change.proxy.counted_calls().pop().filter(Call::is_to_group);
    let gid = held_call.map_or(FIRST_GID, |call| call.server.group);
    let place = change.describe_stop();
    fixture.describe(format!("the controller was stopped {place}; {}", outage.describe(gid)));

    if outage == Outage::ShortAfterCall {
        change.execute_and_lose_reply();
    }
    fixture.group(gid).shutdown();
    change.proxy.open();
    labrt::sleep(outage.downtime());
    fixture.group(gid).start_servers();

    fixture.expect_done(change);
    fixture.check_data_and_stragglers(stragglers);
}

/// A controller crashes at `stop`, and one group of the move is down when its successor starts.
fn take_over_during_outage(fixture: &MoveFixture, stop: usize, down: Owner) {
    let gid = fixture.gid_in_next_move(down);
    let config = fixture.config_after_move();
    let crashed = fixture.stop_change_at(stop, &fixture.take_over(), &config);
    fixture.describe(format!(
        "a controller crashed {}, and the test shuts G{gid} down for {:?} as another takes over",
        crashed.describe_stop(),
        long_downtime()
    ));

    fixture.group(gid).shutdown();
    let successor = fixture.make_controller();
    let takeover = fixture.start_takeover(&successor);
    labrt::sleep(long_downtime());
    fixture.group(gid).start_servers();

    fixture.wait_for(takeover);
    check_change_is_finished(fixture, &config, &crashed.proxy.counted_calls());
    fixture.check_data();
}

/// A controller has crashed after these calls of its change to `requested`, and its successor's
/// `init_controller` has returned. The change must be complete if the first controller got as far
/// as calling a group, since that group may know of the change.
fn check_change_is_finished(fixture: &MoveFixture, requested: &ShardConfig, calls: &[Call]) {
    let current = fixture.config();
    let has_called_group = calls.iter().any(Call::is_to_group);
    if current == *requested || !has_called_group {
        return;
    }

    // If the change was never recorded, the successor could not know of it.
    let was_recorded = calls.iter().any(|call| call.is_to_store() && call.request.method == "Put");
    if !was_recorded {
        let observed = format!(
            "a controller began a call to a group without a Put to the store, and crashed; after \
             init_controller, query does not return its configuration {}",
            requested.num()
        );
        fixture.witness.fail("a change is recorded before it begins", observed);
    }

    // The successor could have finished the change. No data is lost, so this is no safety rule.
    let observed = format!(
        "init_controller has returned, and query returns configuration {}, not the requested \
         configuration {}",
        current.num(),
        requested.num()
    );
    fixture.witness.fail_not_safety("a new controller finishes the change", observed);
}
