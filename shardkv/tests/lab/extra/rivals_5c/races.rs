//! Races between two controllers that have computed their changes from the same configuration, and
//! therefore want the same number. Exactly one of the changes must be made.
//!
//! Such a race is decided at the *store*, the server that keeps the configuration. So the first
//! controller's proxy holds back one of its calls to the store, the *stop*, while
//! the second controller begins. The fixture notices if both changes become current, and
//! [`check_one_is_current`] if neither does.

use shardkv::ShardConfig;

use super::CHANGE_TIME;
use super::change_kind::ChangeKind::{self, Backward, Forward, Idle, Random, ToggleMember};
use crate::extra::move_fixture::{MOVING_SHARD, MoveFixture, Stop, main_key, sample};
use crate::proxy::Call;

/// Two changes that are computed from the same configuration.
pub struct Race {
    first: ChangeKind,
    second: ChangeKind,
    /// The call to the store at which the first controller is stopped while the second one begins.
    stop: Stop,
    /// Whether that call is then lost, so that its retry may get `ErrMaybe`.
    is_call_lost: bool,
}

/// Lists the races. Either change, both or neither may move a shard, and they may be equal.
pub fn plan_races(fixture: &MoveFixture) -> Vec<Race> {
    let spare_gid = fixture.new_gid();
    fixture.start_group(spare_gid);
    let toggle = ToggleMember(spare_gid);
    let stops_with_move = fixture.find_stops(&Forward.next_config(fixture), Call::is_to_store);
    let stops_without_move = fixture.find_stops(&toggle.next_config(fixture), Call::is_to_store);

    // The random changes come last, because the others need all groups as members.
    let mut races = Vec::new();
    for (first, second, stops) in [
        (Forward, Backward, &stops_with_move),
        (Forward, Forward, &stops_with_move),
        (Forward, toggle, &stops_with_move),
        (toggle, Forward, &stops_without_move),
        (toggle, Idle, &stops_without_move),
        (Random, Random, &stops_without_move),
    ] {
        for &stop in stops {
            races.push(Race { first, second, stop, is_call_lost: false });
            if !stop.only_reads() {
                races.push(Race { first, second, stop, is_call_lost: true });
            }
        }
    }

    // On threads, all of them would take too long.
    if labrt::is_simulated() { races } else { sample(races) }
}

/// Runs both changes of a race, and checks that one of them has become current.
pub fn run_race(fixture: &MoveFixture, race: &Race) {
    let first_controller = fixture.take_over();
    let second_controller = fixture.take_over();
    let old_config = fixture.config();
    let first_config = race.first.next_config(fixture);
    let second_config = race.second.next_config(fixture);
    let reader = fixture.make_informed_clerk();

    // The first controller gets as far as its stop.
    let first = fixture.stop_change_at(race.stop, &first_controller, &first_config);
    fixture.describe(format!(
        "a change {} was stopped {}, and another controller began one {} under the same number{}",
        describe_moves(&old_config, &first_config),
        first.describe_stop(),
        describe_moves(&old_config, &second_config),
        if race.is_call_lost { "; the test drops the held call" } else { "" }
    ));

    // The controllers take turns. Each turn has a limit, because either may wait for the other.
    second_controller.proxy.close_at_next_call_to(fixture.leaders());
    let second = fixture.start_change(&second_controller, &second_config);
    second.run_for(CHANGE_TIME);
    if race.is_call_lost {
        first.proxy.open_and_lose_requests();
    } else {
        first.proxy.open();
    }
    first.run_for(CHANGE_TIME);
    second.proxy.open();

    // Either controller may win, so the configuration is checked instead of their results.
    let _ = fixture.wait_for(first);
    let _ = fixture.wait_for(second);
    check_one_is_current(fixture, &first_config, &second_config);
    fixture.check_data();
    fixture.read(&reader, &main_key(MOVING_SHARD));
}

fn describe_moves(old: &ShardConfig, new: &ShardConfig) -> &'static str {
    if new.shards() == old.shards() { "without moves" } else { "with moves" }
}

/// Checks that two competing changes, which have both returned, have not both given up.
fn check_one_is_current(fixture: &MoveFixture, first: &ShardConfig, second: &ShardConfig) {
    let current = fixture.config();
    if current != *first && current != *second {
        let observed = format!(
            "both changes to configuration {} have returned, and query returns configuration {}, \
             which is neither of them",
            first.num(),
            current.num()
        );
        fixture.witness.fail_not_safety("one of two competing changes is made", observed);
    }
}
