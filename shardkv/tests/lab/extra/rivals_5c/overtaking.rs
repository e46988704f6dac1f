//! Scenarios in which a controller is *overtaken*: its proxy holds back one of its RPCs, the
//! *stop*, while a *rival* takes over. When the first one continues, it must return without undoing
//! anything, with either `Done` or `Superseded`. The cases combine three choices:
//!
//! | choice | values |
//! |---|---|
//! | the stop | each call of `change_config_to` or `init_controller` |
//! | that call | arrives late, is lost, or is executed and loses its reply |
//! | the rival | makes up to two changes, or crashes in its takeover or in its next change |
//!
//! The fixture checks all results. Each scenario ends by reading the data, also through
//! clerks that still call an earlier owner and must not be served by it.

use kvapi::Get;
use labrpc::Method as _;

use super::CHANGE_TIME;
use super::change_kind::ChangeKind::{self, Backward, Forward, Idle, Swap};
use crate::extra::move_fixture::{
    BegunChange, Loss, MOVING_SHARD, MoveFixture, Running, Stop, any_call, main_key, sample,
};
use crate::witness::Controller;

/// One way in which a controller is overtaken.
#[derive(Clone, Copy)]
pub struct Overtaking {
    /// The change that the first controller makes or finishes, and where it is stopped.
    kind: ChangeKind,
    stopped_in: StoppedIn,
    stop: Stop,
    /// If that call is lost, the controller's next one is held instead.
    loss: Option<Loss>,
    rival: Rival,
}

/// The function of a controller.
#[derive(Clone, Copy, PartialEq)]
pub enum StoppedIn {
    ChangeConfigTo,
    InitController,
}

/// What the second controller does before the first one continues.
#[derive(Clone, Copy)]
enum Rival {
    /// It takes over, and makes at most two changes of its own.
    Succeeds { later_changes: usize },
    /// It takes over, and crashes at this call of its own change.
    CrashesInChange(Stop),
    /// It crashes at this call of its `init_controller`.
    CrashesInTakeover(Stop, Duty),
}

/// Who must finish a change after a rival has crashed in it.
#[derive(Clone, Copy, PartialEq)]
pub enum Duty {
    /// The next controller that takes over, as the guide requires.
    NextTakeover,
    /// Also an `init_controller` that was already running.
    RunningTakeover,
}

// ---- the cases ----

/// Lists the cases in which the rival finishes the first controller's change, if that is recorded.
pub fn plan_overtakings(fixture: &MoveFixture, stopped_in: StoppedIn) -> Vec<Overtaking> {
    let crash_at_once = Rival::CrashesInChange(Stop::FIRST_AT_GROUPS);
    let [no_change, one_change, two_changes] =
        [0, 1, 2].map(|later_changes| Rival::Succeeds { later_changes });

    let move_stops = find_stops(fixture, Forward, stopped_in);
    let mut cases = Vec::new();
    for rival in [no_change, one_change, two_changes, crash_at_once] {
        cases.extend(list_outcomes(Forward, stopped_in, &move_stops, rival));
    }
    if stopped_in == StoppedIn::ChangeConfigTo {
        let idle_stops = find_stops(fixture, Idle, stopped_in);
        for rival in [two_changes, crash_at_once] {
            cases.extend(list_outcomes(Idle, stopped_in, &idle_stops, rival));
        }
    }

    // If the rival crashes later, only the groups are in another state, so no call is lost here.
    let mut later_crashes = Vec::new();
    for &crash in move_stops.iter().filter(|stop| !stop.is_at_store()).skip(1) {
        let rival = Rival::CrashesInChange(crash);
        for &stop in &move_stops {
            later_crashes.push(Overtaking { kind: Forward, stopped_in, stop, loss: None, rival });
        }
    }
    cases.extend(sample(later_crashes));
    cases
}

/// Lists the cases in which the rival does only a part of the first controller's change, which
/// moves two shards. Each call of either controller occurs, and the seed chooses further pairs.
pub fn plan_shared_changes(fixture: &MoveFixture, duty: Duty) -> Vec<Overtaking> {
    let change_stops = find_stops(fixture, Swap, StoppedIn::ChangeConfigTo);
    let crashes = find_stops(fixture, Swap, StoppedIn::InitController);

    let mut cases = Vec::new();
    for (stopped_in, stops) in
        [(StoppedIn::ChangeConfigTo, &change_stops), (StoppedIn::InitController, &crashes)]
    {
        let case = |stop, crash| {
            let rival = Rival::CrashesInTakeover(crash, duty);
            Overtaking { kind: Swap, stopped_in, stop, loss: None, rival }
        };
        for &crash in &crashes {
            cases.push(case(Stop::FIRST_AT_GROUPS, crash));
        }
        for &stop in stops {
            cases.push(case(stop, crashes[labrt::random_range(0..crashes.len())]));
            if stop.is_at_store() {
                cases.push(case(stop, Stop::FIRST_AT_GROUPS));
            }
        }
    }
    if duty == Duty::RunningTakeover {
        cases.retain(|case| case.stopped_in == StoppedIn::InitController);
    }
    cases
}

fn find_stops(fixture: &MoveFixture, kind: ChangeKind, stopped_in: StoppedIn) -> Vec<Stop> {
    let config = kind.next_config(fixture);
    match stopped_in {
        StoppedIn::ChangeConfigTo => fixture.find_stops(&config, any_call),
        StoppedIn::InitController => fixture.find_takeover_stops(&config),
    }
}

/// One case for each stop and each outcome of its call that can make a difference.
fn list_outcomes(
    kind: ChangeKind,
    stopped_in: StoppedIn,
    stops: &[Stop],
    rival: Rival,
) -> Vec<Overtaking> {
    let mut cases = Vec::new();
    for &stop in stops {
        let losses: &[Option<Loss>] = if stop.only_reads() {
            &[None]
        } else if stop.is_at_store() {
            // Such a Put returns `ErrVersion`, or `ErrMaybe` without or with an effect.
            &[None, Some(Loss::Request), Some(Loss::Reply)]
        } else {
            // The rival repeats the step, so it does not matter which message is lost.
            &[None, Some(Loss::Reply)]
        };
        cases.extend(losses.iter().map(|&loss| Overtaking { kind, stopped_in, stop, loss, rival }));
    }
    cases
}

// ---- the scenarios ----

/// Runs the cases one after the other, and then checks all data.
pub fn run_overtakings(fixture: &MoveFixture, cases: Vec<Overtaking>) {
    for case in cases {
        run_overtaking(fixture, case);
    }
    fixture.check_data();
}

/// Stops a controller, lets its rival work, and then lets it continue.
fn run_overtaking(fixture: &MoveFixture, case: Overtaking) {
    let reader = fixture.make_informed_clerk();
    let config = case.kind.next_config(fixture);
    let controller = fixture.take_over();

    match case.stopped_in {
        StoppedIn::ChangeConfigTo => {
            let first = fixture.stop_change_at(case.stop, &controller, &config);
            let change = BegunChange::new(&first, &config);
            overtake(fixture, case, first, &change);
        }
        StoppedIn::InitController => {
            let crashed = fixture.stop_change_at(Stop::FIRST_AT_GROUPS, &controller, &config);
            let change = BegunChange::new(&crashed, &config);
            overtake(fixture, case, fixture.stop_takeover_at(case.stop), &change);
            resume(fixture, crashed);
        }
    }
    fixture.check_moved_shards();
    fixture.read(&reader, &main_key(MOVING_SHARD));
}

/// Lets the rival work while `first` is stopped in `change`. Returns when `first` has returned.
fn overtake<T>(fixture: &MoveFixture, case: Overtaking, first: Running<T>, change: &BegunChange) {
    let function = match case.stopped_in {
        StoppedIn::ChangeConfigTo => "change_config_to",
        StoppedIn::InitController => "init_controller",
    };
    let mut stopped = format!("{function} was stopped {}", first.describe_stop());
    if let Some(loss) = case.loss {
        first.lose(loss);
        stopped += &format!(" ({loss})");
    }
    fixture.describe(format!("{stopped}; another controller takes over"));

    match case.rival {
        Rival::Succeeds { later_changes } => {
            let rival = fixture.take_over_from(change);
            resume_after_changes(fixture, first, &stopped, &rival, later_changes);
        }
        Rival::CrashesInChange(crash) => {
            let rival = fixture.take_over_from(change);
            let is_overtaken = fixture.config() == change.config;

            // The shard goes to the group that has no part in the first controller's change.
            let next_config = if is_overtaken { Forward } else { Backward }.next_config(fixture);
            let crashed = fixture.stop_change_at(crash, &rival, &next_config);
            let next_change = BegunChange::new(&crashed, &next_config);

            fixture.describe(format!(
                "{stopped}, and continued after another controller had taken over and had crashed \
                 in a change of its own, {}",
                crashed.describe_stop()
            ));
            first.proxy.open();
            if is_overtaken {
                fixture.wait_for_return(&first);
            }
            recover(fixture, first, &next_change);
            resume(fixture, crashed);
        }
        Rival::CrashesInTakeover(crash, duty) => {
            let crashed = fixture.stop_takeover_at(crash);
            fixture.describe(format!(
                "{stopped}, and continued after another controller had crashed in init_controller, \
                 {}",
                crashed.describe_stop()
            ));
            let must_finish = duty == Duty::RunningTakeover && !has_written(&first);
            first.proxy.open();
            if must_finish {
                fixture.wait_for_return(&first);
                fixture.check_is_finished(change);
            }
            recover(fixture, first, change);
            resume(fixture, crashed);
        }
    }
}

/// Whether a controller has written to the store before its stop. A solution may let each takeover
/// claim the change there, and give way to any later claim. But a controller that has made no claim
/// yet is itself the later one, and must not leave the change to a rival that may have crashed.
fn has_written<T>(stopped: &Running<T>) -> bool {
    let mut calls = stopped.proxy.counted_calls();
    calls.pop(); // the held one
    calls.iter().any(|call| call.is_to_store() && call.request.method != Get::METHOD)
}

/// Lets the rival make its changes. The outdated requests of `first` must then have no effect.
fn resume_after_changes<T>(
    fixture: &MoveFixture,
    first: Running<T>,
    stopped: &str,
    rival: &Controller,
    later_changes: usize,
) {
    // The rival moves the shard the other way, so it can be back where the first change began.
    let key = main_key(MOVING_SHARD);
    let reader = fixture.make_informed_clerk();
    for _ in 0..later_changes {
        fixture.change_to(rival, &Backward.next_config(fixture));
    }
    fixture.write(&fixture.make_clerk(), &key);

    fixture.describe(format!(
        "{stopped}, and continued after another controller had taken over and made {}",
        ["no change", "a change", "two changes"][later_changes]
    ));
    resume(fixture, first);

    // The reader asks the group in which a late install may have brought the shard back.
    fixture.read(&reader, &key);
}

/// Lets a third controller take over from the rival, which has crashed in `change`. The first one
/// gets some time before that, in which it may finish the change, wait for it, or leave it alone.
fn recover<T>(fixture: &MoveFixture, first: Running<T>, change: &BegunChange) {
    first.run_for(CHANGE_TIME);
    fixture.take_over_from(change);
    fixture.wait_for(first);
    fixture.check_moved_shards();
}

/// Lets a stopped controller continue until it returns. One that seemed to have crashed may do so.
fn resume<T>(fixture: &MoveFixture, stopped: Running<T>) {
    stopped.proxy.open();
    fixture.wait_for(stopped);
}
