//! Clients append and read while shards move, and the groups and their controller have faults.

use labrt::random_range;
use porcupine::models::append_kv::{AppendKv, Input, Output};
use service_tester::{Harness, Setup};
use tester::nemesis::{self, LIVENESS, Limits};
use tester::{History, lab_test};

use super::SHARDS;
use super::client::Client;
use super::controller::Controller;
use super::group::Store;
use super::puller::pull_shards;

/// One key in each shard.
const KEYS: [&str; SHARDS] = ["a", "b", "c", "d"];

#[test]
fn the_store_is_linearizable_while_a_controller_moves_shards() {
    lab_test!(|| append_during_moves(false));
}

#[test]
fn the_store_is_linearizable_while_its_groups_pull_shards() {
    lab_test!(|| append_during_moves(true));
}

fn append_during_moves(groups_pull: bool) {
    let mut limits = Limits::default().client_duplicates(true);
    (limits.servers, limits.crowds) = (vec![3], false); // to keep the runs short
    let schedule = nemesis::schedule(&limits);
    let harness = Harness::with_queries(Setup::from(&schedule).groups(3), Store::new);
    let controller = harness.add_with_queries(&schedule, |_| Controller::default());
    harness.cluster().begin_under_faults("Test: appends while a controller moves shards");
    if groups_pull {
        harness.spawn_on_servers(|server, host| {
            let groups = [0, 1, 2].map(|gid| host.clerk(gid));
            pull_shards(&server, host.group() as usize, &host.clerk(3), &groups);
        });
    }
    let new_client = || Client::new(controller.flaky_clerks().remove(0), harness.flaky_clerks());
    let step = move |client: &Client<_, _>, shard, to| {
        let place = client.begin_move(shard, to)?;
        if groups_pull { Ok(place) } else { client.complete_move(shard).map(|()| place) }
    };
    // Two movers, so that they can disagree about a destination.
    for mover in [new_client(), new_client()] {
        harness.repeat(move |_| step(&mover, random_range(0..SHARDS), random_range(0..3)));
    }
    let history = History::new(harness.cluster(), AppendKv::new());
    // A client that remembers routes reads first, and must later notice that they are stale.
    let (me, client) = (history.new_client(), new_client());
    let read_all = || {
        for key in KEYS {
            let get = |_| client.get(key).map(|text| Output::value(&text));
            history.record(me, Input::get(key), get).expect("the shard's owner serves it");
        }
    };
    read_all();
    harness.run(&schedule, || {
        let (history, me, mut client) = (history.clone(), history.new_client(), new_client());
        let mut texts = (0..).map(move |number| format!("[{me}.{number}]"));
        move || {
            let (key, text) = (KEYS[random_range(0..SHARDS)], texts.next().unwrap());
            let append = |_| client.append(key, &text).map(|()| Output::Done);
            let _ = history.record(me, Input::append(key, &text), append);
            let get = |_| client.get(key).map(|text| Output::value(&text));
            let _ = history.record(me, Input::get(key), get);
        }
    });
    // Further moves could bring back a shard that a bug has left without a group.
    harness.stop_repeating();
    for shard in (0..SHARDS).filter(|_| !groups_pull) {
        client.complete_move(shard).expect("all faults are over");
    }
    read_all();
    // A group without shards is no longer needed.
    let has_arrived = |shard| {
        let place = step(&client, shard, 1).expect("all faults are over");
        place.is_some_and(|it| (it.owner, it.next) == (1, None))
    };
    nemesis::within(LIVENESS, "a shard has not reached group 1", || (0..SHARDS).all(has_arrived));
    harness.cluster().exit_group(0);
    read_all();
    harness.end();
}
