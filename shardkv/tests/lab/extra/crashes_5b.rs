//! Part 5B: a controller or a group fails at each step of a change.
//!
//! Each test first makes an undisturbed change to list the controller's RPCs, and then repeats the
//! change with a failure at each of them. The fixture compares every answer of a clerk with the
//! earlier ones, so reading the data is enough to check it. The tests use these terms:
//!
//! - A *stop* is the RPC that the controller's proxy holds back. If the test never opens the proxy
//!   again, the controller has in effect crashed there.
//! - A successor *takes over* by calling `init_controller`.
//! - *Stragglers* are clerks that still call the former owner after the move, and must not be
//!   served by it.

use tester::kv::TestClerk;
use tester::lab_test;

use super::move_fixture::{
    BegunChange, EMPTY_SHARD, Edit, Loss, MOVING_SHARD, MoveFixture, Outage, Owner, REQUEST_TIME,
    Stop, any_call, long_downtime, long_test, main_key,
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

        // The writer is usually one move behind, so it knows the group to which the shard returns.
        let mut writer = fixture.make_informed_clerk();
        let takeover_stops = fixture.find_takeover_stops(&fixture.config_after_swap());

        let mut controller = fixture.take_over();
        for stop in swap_stops {
            let next_writer = fixture.make_informed_clerk();
            controller = crash_in_swap(&fixture, &controller, stop, &takeover_stops, &writer);
            writer = next_writer;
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

/// Two groups swap two shards, the controller crashes, and `writer` tries to write. The next
/// controller may crash too. Returns the last successor, which must have completed the change.
fn crash_in_swap(
    fixture: &MoveFixture,
    controller: &Controller,
    stop: Stop,
    takeover_stops: &[Stop],
    writer: &TestClerk,
) -> Controller {
    let config = fixture.config_after_swap();
    let reader = fixture.make_informed_clerk();
    let stragglers = fixture.prepare_stragglers();
    let crashed = fixture.stop_change_at(stop, controller, &config);
    let first_crash = format!("a controller crashed {}", crashed.describe_stop());
    fixture.describe(&first_crash);
    let operations = fixture.use_moving_shard(writer, &reader);

    let successor_crashes_too = labrt::random_bool(0.5);
    if successor_crashes_too {
        let second_stop = takeover_stops[labrt::random_range(0..takeover_stops.len())];
        let takeover = fixture.stop_takeover_at(second_stop);
        fixture.describe(format!("{first_crash}, and the next one {}", takeover.describe_stop()));
    }

    // All shards must be served without any further call of the successor.
    let successor = fixture.take_over_from(&BegunChange::new(&crashed, &config));
    successor.proxy.close();
    operations.finish(fixture);
    fixture.check_data_and_stragglers(stragglers);
    successor.proxy.open();
    successor
}

/// The controller crashes in a change that moves no shard. That change must not stay recorded and
/// block the next one. Returns the successor.
fn crash_in_idle_change(fixture: &MoveFixture, controller: &Controller, stop: Stop) -> Controller {
    let config = fixture.next_config(&Edit::default());
    let crashed = fixture.stop_change_at(stop, controller, &config);
    let place = crashed.describe_stop();
    fixture.describe(format!("in a change that moves no shard, a controller crashed {place}"));

    let successor = fixture.take_over_from(&BegunChange::new(&crashed, &config));
    fixture.change_to(&successor, &fixture.config_after_swap());
    fixture.check_data();
    successor
}

/// The controller crashes while it moves a shard without keys, which must not be mistaken for one
/// that is already deleted. Returns the successor.
fn crash_in_move_of_empty_shard(
    fixture: &MoveFixture,
    controller: &Controller,
    stop: Stop,
) -> Controller {
    let config = fixture.config_after_move_of(EMPTY_SHARD);
    let place = fixture.stop_change_at(stop, controller, &config).describe_stop();
    fixture.describe(format!("in the move of an empty shard, a controller crashed {place}"));

    // The Get returns only if some group serves the shard.
    let successor = fixture.take_over();
    fixture.read(&fixture.make_clerk(), &main_key(EMPTY_SHARD));
    successor
}

// ---- its successor meets a fault ----

/// A controller has recorded a swap of two shards, and has crashed. At each call of its successor's
/// `init_controller`, the request is lost, the reply is lost, or the successor crashes too.
#[test]
fn a_takeover_meets_a_fault_at_each_step_5b() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5B): a takeover meets a fault at each step ...");
        for stop in fixture.find_takeover_stops(&fixture.config_after_swap()) {
            disturb_takeover(&fixture, stop, TakeoverFault::Loses(Loss::Request));
            disturb_takeover(&fixture, stop, TakeoverFault::Loses(Loss::Reply));
            disturb_takeover(&fixture, stop, TakeoverFault::Crashes);
        }
        fixture.check_data();
        fixture.finish();
    });
}

/// What happens to a successor at one of its calls.
#[derive(Clone, Copy)]
enum TakeoverFault {
    Loses(Loss),
    Crashes,
}

fn disturb_takeover(fixture: &MoveFixture, stop: Stop, fault: TakeoverFault) {
    let config = fixture.config_after_swap();
    let reader = fixture.make_informed_clerk();
    let crashed = fixture.stop_change_at(Stop::FIRST_AT_GROUPS, &fixture.take_over(), &config);
    let change = BegunChange::new(&crashed, &config);

    let takeover = fixture.stop_takeover_at(stop);
    let place = takeover.describe_stop();
    match fault {
        TakeoverFault::Loses(loss) => {
            fixture.describe(format!("after a crash, init_controller was stopped {place}; {loss}"));
            takeover.lose(loss);
            takeover.proxy.open();
            fixture.wait_for(takeover);
            fixture.check_is_finished(&change);
        }
        TakeoverFault::Crashes => {
            fixture.describe(format!("after a crash, init_controller crashed too, {place}"));
            fixture.take_over_from(&change);
        }
    }

    // The reader asks the former owner.
    fixture.check_moved_shards();
    fixture.read(&reader, &main_key(MOVING_SHARD));
}

// ---- a group goes down ----

/// The group that the controller calls goes down, or loses its majority. The change must wait, and
/// then complete. So must `init_controller`, if the old or the new owner is down at its start.
#[test]
fn a_group_fails_at_each_step_5b() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5B): a group fails at each step ...");
        for stop in fixture.find_stops_at_groups() {
            fail_called_group(&fixture, stop, Outage::Down, Timing::LongBeforeCall);
            fail_called_group(&fixture, stop, Outage::MajorityDown, Timing::LongBeforeCall);
            fail_called_group(&fixture, stop, Outage::Down, Timing::ShortAfterCall);
        }

        take_over_during_outage(&fixture, Owner::Old);
        take_over_during_outage(&fixture, Owner::New);
        fixture.finish();
    });
}

/// When the outage of a group begins, relative to a call of the controller.
#[derive(Clone, Copy)]
enum Timing {
    /// Before the call arrives, and for long enough to exhaust a bounded number of retries.
    LongBeforeCall,
    /// After it has executed the call, whose reply is lost. It gets the retry after its restart.
    ShortAfterCall,
}

/// Makes a move in which the group that the controller calls at `stop` has an outage.
fn fail_called_group(fixture: &MoveFixture, stop: Stop, outage: Outage, timing: Timing) {
    let stragglers = fixture.prepare_stragglers();
    let change = fixture.stop_move_at(stop);

    // This move may make other calls than the one in which the stops were found. Then use group 1.
    let held_call = change.proxy.counted_calls().pop().filter(Call::is_to_group);
    let gid = held_call.map_or(FIRST_GID, |call| call.server.group);

    let mut stopped = format!("the controller was stopped {}", change.describe_stop());
    let downtime = match timing {
        Timing::LongBeforeCall => long_downtime(),
        Timing::ShortAfterCall => {
            change.lose(Loss::Reply);
            stopped += &format!(" ({})", Loss::Reply);
            REQUEST_TIME
        }
    };
    fixture.describe(format!("{stopped}; for {downtime:?}, G{gid} {outage}"));

    fixture.begin_outage(gid, outage);
    change.proxy.open();
    labrt::sleep(downtime);
    fixture.end_outage(gid);

    fixture.expect_done(change);
    fixture.check_data_and_stragglers(stragglers);
}

/// A controller records a move and crashes. One of its groups is down when the successor starts.
fn take_over_during_outage(fixture: &MoveFixture, down: Owner) {
    let gid = fixture.gid_in_next_move(down);
    let config = fixture.config_after_move();
    let crashed = fixture.stop_change_at(Stop::FIRST_AT_GROUPS, &fixture.take_over(), &config);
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
    fixture.check_is_finished(&BegunChange::new(&crashed, &config));
    fixture.check_data();
}
