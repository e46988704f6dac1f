//! Clients append and read while shards move, and the groups and their controller have faults.

use labrt::random_range;
use porcupine::models::append_kv::{AppendKv, Input, Output};
use service_tester::{Harness, Setup};
use tester::nemesis::{self, Limits};
use tester::{History, lab_test};

use super::SHARDS;
use super::client::Client;
use super::controller::Controller;
use super::group::Store;

/// One key in each shard.
const KEYS: [&str; SHARDS] = ["a", "b", "c", "d"];

#[test]
fn the_store_is_linearizable_while_a_controller_moves_shards() {
    lab_test!(|| {
        let mut limits = Limits::default().client_duplicates(true);
        (limits.servers, limits.crowds) = (vec![3], false); // to keep the runs short
        let schedule = nemesis::schedule(&limits);
        let harness = Harness::with_queries(Setup::from(&schedule).groups(3), Store::new);
        let controller = harness.add_with_queries(&schedule, |_| Controller::default());
        harness.cluster().begin_under_faults("Test: appends while a controller moves shards");
        let new_client =
            || Client::new(controller.flaky_clerks().remove(0), harness.flaky_clerks());
        // Two movers, so that they can disagree about a destination.
        for mover in [new_client(), new_client()] {
            harness.repeat(move |_| mover.move_shard(random_range(0..SHARDS), random_range(0..3)));
        }
        let history = History::new(harness.cluster(), AppendKv::new());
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
        let (me, client) = (history.new_client(), new_client());
        (0..SHARDS).for_each(|shard| client.complete_move(shard).expect("all faults are over"));
        let read_all = || {
            for key in KEYS {
                let get = |_| client.get(key).map(|text| Output::value(&text));
                history.record(me, Input::get(key), get).expect("the shard's owner serves it");
            }
        };
        read_all();
        // A group without shards is no longer needed.
        (0..SHARDS).for_each(|shard| client.move_shard(shard, 1).expect("all faults are over"));
        harness.cluster().exit_group(0);
        read_all();
        harness.end();
    });
}
