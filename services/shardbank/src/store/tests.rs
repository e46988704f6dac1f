//! Clients append and read while shards move, and the groups and their controller have faults.
//!
//! Every call is recorded in a history, which must be *linearizable*: a single server without
//! shards could have given the same replies. A *flaky clerk* is a client of one group that
//! sometimes times out on purpose, and then loses its request or delivers it late.

use labrt::random_range;
use porcupine::models::append_kv::{AppendKv, Input, Output};
use rsm::exactly_once::CallError;
use service_tester::{Harness, Setup, TestClerk};
use tester::nemesis::{self, LIVENESS, Limits, Schedule};
use tester::{History, lab_test};

use super::SHARDS;
use super::client::Client;
use super::controller::{Controller, Place};
use super::group::Store;
use super::puller::pull_shards;

/// One key in each shard.
const KEYS: [&str; SHARDS] = ["a", "b", "c", "d"];

/// The groups 0 to 2 store shards, and the controller is numbered after them.
const STORE_GROUPS: usize = 3;
const CONTROLLER_GROUP: u64 = STORE_GROUPS as u64;

type TestClient = Client<TestClerk<Controller>, TestClerk<Store>>;

/// Who carries a shard to its new group once the controller has begun a move.
#[derive(Clone, Copy, PartialEq)]
enum Carrier {
    /// The client that has asked for the move.
    Mover,
    /// The leader of the new group.
    Puller,
}

#[test]
fn the_store_is_linearizable_while_a_controller_moves_shards() {
    lab_test!(|| append_during_moves(Carrier::Mover));
}

#[test]
fn the_store_is_linearizable_while_its_groups_pull_shards() {
    lab_test!(|| append_during_moves(Carrier::Puller));
}

/// Appends under faults while shards move at random, and then checks that no text was lost.
fn append_during_moves(carrier: Carrier) {
    let schedule = draw_schedule();
    let harness = Harness::with_queries(Setup::from(&schedule).groups(3), Store::new);
    let controller = harness.add_with_queries(&schedule, |_| Controller::default());
    harness.cluster().begin_under_faults("Test: appends while a controller moves shards");

    if carrier == Carrier::Puller {
        harness.spawn_on_servers(|server, host| {
            let groups = [0, 1, 2].map(|gid| host.clerk(gid));
            pull_shards(&server, host.group() as usize, &host.clerk(CONTROLLER_GROUP), &groups);
        });
    }

    let new_client = || {
        let controller_clerk = controller.flaky_clerks().remove(0); // it has only one group
        Client::new(controller_clerk, harness.flaky_clerks())
    };

    // Start two movers, so that they can disagree about a destination.
    for mover in [new_client(), new_client()] {
        harness.repeat(move |_| {
            request_move(&mover, carrier, random_range(0..SHARDS), random_range(0..STORE_GROUPS))
        });
    }

    // This client reads first, so if it remembers routes, it must later notice that they are stale.
    let history = History::new(harness.cluster(), AppendKv::new());
    let reader = Recorder::new(&history, new_client);
    reader.read_all();

    harness.run(&schedule, || {
        let mut writer = Recorder::new(&history, new_client);
        move || writer.append_and_read(KEYS[random_range(0..SHARDS)])
    });

    // Stop the movers, because they could bring back a shard that a bug has left without a group.
    harness.stop_repeating();
    if carrier == Carrier::Mover {
        for shard in 0..SHARDS {
            reader.client.complete_move(shard).expect("all faults are over");
        }
    }
    reader.read_all();

    // A group without shards is no longer needed, so move them all to group 1 and remove group 0.
    move_all_to_group_1(&reader.client, carrier);
    harness.cluster().exit_group(0);
    reader.read_all();
    harness.end();
}

/// Draws the faults and the number of clients of a run.
fn draw_schedule() -> Schedule {
    let mut limits = Limits::harsh().client_duplicates(true);
    limits.servers = vec![3]; // small groups and few clients keep the runs short
    limits.crowds = false;
    nemesis::schedule(&limits)
}

/// Keeps asking for these moves until the controller reports all of them as complete.
fn move_all_to_group_1(client: &TestClient, carrier: Carrier) {
    let try_move = |shard| {
        let place = request_move(client, carrier, shard, 1).expect("all faults are over");
        matches!(place, Some(Place { owner: 1, next: None, .. }))
    };
    nemesis::within(LIVENESS, "a shard has not reached group 1", || (0..SHARDS).all(try_move));
}

/// Begins a move, and completes it unless that is left to a puller. Returns where the shard was.
fn request_move(
    client: &TestClient,
    carrier: Carrier,
    shard: usize,
    to: usize,
) -> Result<Option<Place>, CallError> {
    let place = client.begin_move(shard, to)?;
    if carrier == Carrier::Mover {
        client.complete_move(shard)?;
    }
    Ok(place)
}

/// A client whose calls enter the history, which the harness checks at its end.
struct Recorder {
    client: TestClient,
    history: History<AppendKv>,
    id: i64,
    /// Counts this client's appends, so that each has a text of its own.
    appends: u64,
}

impl Recorder {
    fn new(history: &History<AppendKv>, new_client: impl FnOnce() -> TestClient) -> Recorder {
        let id = history.new_client();
        Recorder { client: new_client(), history: history.clone(), id, appends: 0 }
    }

    fn read(&self, key: &str) -> Result<Output, CallError> {
        let get = |_| self.client.get(key).map(|text| Output::value(&text));
        self.history.record(self.id, Input::get(key), get)
    }

    fn read_all(&self) {
        for key in KEYS {
            self.read(key).expect("the shard's owner serves it");
        }
    }

    /// Reading after each write shows a stale copy of the shard. Either call may fail under faults.
    fn append_and_read(&mut self, key: &str) {
        let text = format!("[{}.{}]", self.id, self.appends);
        self.appends += 1;
        let append = |_| self.client.append(key, &text).map(|()| Output::Done);
        let _ = self.history.record(self.id, Input::append(key, &text), append);
        let _ = self.read(key);
    }
}
