//! Scenarios in which a controller is *overtaken*: its proxy holds back one of its RPCs, whose
//! index is the *stop*, while another controller takes over and finishes the change. When the first
//! one continues, it must return without undoing anything, with either `Done` or `Superseded`.
//!
//! The fixture checks all results. Each scenario ends by reading the data, also through
//! *stragglers*, which are clerks that still call an earlier owner and must not be served by it.

use shardkv::Change;

use super::CHANGE_TIME;
use super::change_kind::ChangeKind::{self, Backward, Forward, Idle};
use crate::extra::move_fixture::{MoveFixture, Running, any_call, sample};
use crate::witness::Controller;

// ---- overtaken in `change_config_to` ----

/// One way in which a controller is overtaken.
pub struct Overtaking {
    /// The change of the first controller, and the call at which it is stopped.
    kind: ChangeKind,
    stop: usize,
    /// Whether that call is executed and loses its reply, so that its retry is held instead.
    loses_reply: bool,
    /// How many changes of its own the successor makes, at most two.
    later_changes: usize,
}

/// Lists the cases for each call of a change that moves a shard, and of one that moves none.
pub fn plan_overtakings(fixture: &MoveFixture) -> Vec<Overtaking> {
    let mut cases = Vec::new();
    for stop in fixture.find_stops(&Forward.next_config(fixture), any_call) {
        for later_changes in 0..=2 {
            cases.push(Overtaking { kind: Forward, stop, loses_reply: false, later_changes });
        }
        cases.push(Overtaking { kind: Forward, stop, loses_reply: true, later_changes: 1 });
    }
    for stop in fixture.find_stops(&Idle.next_config(fixture), any_call) {
        cases.push(Overtaking { kind: Idle, stop, loses_reply: false, later_changes: 2 });
    }
    cases
}

/// Stops a controller in `change_config_to`, lets a successor work, and then lets it continue.
pub fn overtake_change(fixture: &MoveFixture, case: Overtaking) {
    let Overtaking { kind, stop, loses_reply, later_changes } = case;
    let overtaken = fixture.stop_change_at(stop, &fixture.take_over(), &kind.next_config(fixture));
    let mut place = overtaken.describe_stop();
    if loses_reply {
        overtaken.execute_and_lose_reply();
        place += " (the test let that call pass, and dropped any reply)";
    }

    // The successor moves the shard the other way, so it can be back where the first change began.
    fixture.describe(format!("a controller was stopped {place}; another takes over"));
    let successor = fixture.take_over();
    for _ in 0..later_changes {
        fixture.change_to(&successor, &Backward.next_config(fixture));
    }
    fixture.check_data();

    // The first controller sends its outdated requests, which must have no effect.
    let stragglers = fixture.prepare_stragglers();
    fixture.describe(format!(
        "a controller that was stopped {place} continued after another had taken over and made {}",
        ["no change", "a change", "two changes"][later_changes]
    ));
    overtaken.proxy.open();
    let _ = fixture.wait_for(overtaken);
    fixture.check_data_and_stragglers(stragglers);
}

// ---- overtaken in `init_controller` ----

/// How far the next change has got when an overtaken controller continues.
#[derive(Clone, Copy, PartialEq)]
pub enum NextChange {
    Recorded,
    Complete,
}

/// Counts the calls of an undisturbed `init_controller` that has a whole move to make.
pub fn find_takeover_stops(fixture: &MoveFixture) -> Vec<usize> {
    let _crashed = record_change(fixture, &fixture.take_over());
    let successor = fixture.make_controller();
    successor.proxy.count_calls_to(fixture.leaders_and_store());
    fixture.wait_for(fixture.start_takeover(&successor));
    sample((0..successor.proxy.counted_calls().len()).collect())
}

/// Lets one controller crash, stops a second one at `stop` in `init_controller`, and lets it
/// continue after a third one has overtaken it.
pub fn overtake_takeover(fixture: &MoveFixture, stop: usize, progress: NextChange) {
    let _crashed = record_change(fixture, &fixture.take_over());
    let takeover = fixture.stop_takeover_at(stop);

    // The third controller finishes that change, and begins the next.
    let third = fixture.take_over();
    let stragglers = fixture.prepare_stragglers();
    let next_change = record_change(fixture, &third);
    if progress == NextChange::Complete {
        next_change.proxy.open();
        next_change.run_for(CHANGE_TIME);
    }

    // The second controller continues. It may finish the new change, or wait for it.
    fixture.describe(format!(
        "init_controller was stopped {}, and continued after another controller had begun the next \
         change",
        takeover.describe_stop()
    ));
    takeover.proxy.open();
    takeover.run_for(CHANGE_TIME);
    next_change.proxy.open();

    let _ = fixture.wait_for(next_change);
    fixture.wait_for(takeover);
    fixture.check_data_and_stragglers(stragglers);
}

/// Begins a move, and stops its controller at its first call to a group. By then the controller
/// must have recorded the change in the store.
fn record_change(fixture: &MoveFixture, controller: &Controller) -> Running<Change> {
    controller.proxy.close_at_next_call_to(fixture.leaders());
    fixture.start_change(controller, &Forward.next_config(fixture)).run_to_stop()
}
