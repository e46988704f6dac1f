//! The run behind `cargo lab play --lab 5`: a client writes and reads one key, while a second group
//! joins and leaves, so that the key's shard moves back and forth.
//!
//! The user edits a *schedule* of faults and additional operations, and the *nemesis* injects those
//! faults into group 1. The test expects only that the answers do not contradict each other.

use std::time::Duration;

use kvapi::Version;
use shardkv::Gid;
use tester::kv::{KvHarness, TestClerk};
use tester::nemesis::{self, Limits, Nemesis, Placed, Schedule};
use tester::{ServerName, fatal, lab_test};

use crate::harness::{Fixture, SERVERS};
use crate::proxy::STORE_SERVER;

/// The group that the user's faults hit. It stays a member throughout.
const FAULTY_GID: u64 = 1;
/// The group that joins and leaves.
const JOINING_GID: u64 = 2;

/// A key of shard 0, which moves when the second group joins.
const KEY: &str = "k2";

/// The pause between two changes of the configuration.
const CHANGE_INTERVAL: Duration = Duration::from_secs(1);

#[test]
fn play() {
    lab_test!(run_schedule);
}

/// Runs the groups, the controller and the clients under the schedule of the test.
fn run_schedule() {
    let mut limits = Limits::default();
    limits.servers = vec![SERVERS];
    let schedule = nemesis::schedule(&limits);
    if schedule.servers != SERVERS {
        fatal!("a group of lab 5 has {SERVERS} servers, not {}", schedule.servers);
    }

    let fixture = Fixture::new("play");
    fixture.start_group(JOINING_GID);
    let nemesis = start_nemesis(&fixture, &schedule);

    // Every schedule starts with the same number of tasks, so that editing the schedule does not
    // change the run before the edit.
    let tasks = [
        spawn_activity(&fixture, &schedule, write_regularly),
        spawn_activity(&fixture, &schedule, start_placed_operations),
        spawn_activity(&fixture, &schedule, join_and_leave),
    ];

    nemesis.finish();
    for task in tasks {
        KvHarness::join(task);
    }
    fixture.finish();
}

/// Runs `activity` on a task of its own.
fn spawn_activity(
    fixture: &Fixture,
    schedule: &Schedule,
    activity: fn(&Fixture, &Schedule),
) -> labrt::JoinHandle<()> {
    let fixture = fixture.clone();
    let schedule = schedule.clone();
    tester::spawn(move || activity(&fixture, &schedule))
}

/// Starts to inject the faults of the schedule.
fn start_nemesis(fixture: &Fixture, schedule: &Schedule) -> Nemesis {
    let find_leader = {
        let fixture = fixture.clone();
        let group = fixture.group(FAULTY_GID);
        move || fixture.leader_among(FAULTY_GID, |server| group.is_responsive(server))
    };
    // The user's faults may stop the group for any length of time.
    let progress_budgets = None;
    Nemesis::start_within(fixture.cluster(), FAULTY_GID, schedule, progress_budgets, find_leader)
}

/// Lets the second group join and leave in turn until the schedule ends.
fn join_and_leave(fixture: &Fixture, schedule: &Schedule) {
    let end = labrt::now() + schedule.duration();
    while labrt::now() + CHANGE_INTERVAL < end {
        labrt::sleep(CHANGE_INTERVAL);
        if fixture.config().groups().contains_key(&Gid::new(JOINING_GID)) {
            let _ = fixture.controller.leave(JOINING_GID);
        } else {
            let _ = fixture.controller.join(JOINING_GID);
        }
    }
}

/// Writes 1, 2, 3, … at evenly spaced times. Skips a number if its time has already passed.
fn write_regularly(fixture: &Fixture, schedule: &Schedule) {
    let clerk = fixture.make_clerk();
    let start = labrt::now();
    for number in 1..=schedule.operations {
        let fraction = number as f64 / schedule.operations as f64;
        let due_at = start + schedule.duration().mul_f64(fraction);
        if due_at >= labrt::now() {
            labrt::sleep_until(due_at);
            write_number(fixture, &clerk, number);
        }
    }
}

/// Starts the reads and writes that the user has placed at certain times of the schedule. Each has
/// a client that reaches only the store and one server of group 1, so the operation may never
/// return.
fn start_placed_operations(fixture: &Fixture, schedule: &Schedule) {
    let start = labrt::now();
    let mut operations = schedule.placed.clone();
    operations.sort_by_key(|operation| operation.at_ms);

    for Placed { at_ms, server, value } in operations {
        labrt::sleep_until(start + Duration::from_millis(at_ms));
        let fixture = fixture.clone();
        tester::spawn(move || {
            let clerk = fixture.make_clerk();
            let server = ServerName::new(FAULTY_GID, server);
            clerk.client().connect_to(&[STORE_SERVER, server]);
            clerk.client().pin_to(Some(server));
            match value {
                Some(number) => write_number(&fixture, &clerk, number),
                None => drop(fixture.kv.get(&clerk, KEY)),
            }
        });
    }
}

/// Reads the version of the key, and writes the number. The result only goes into the history.
fn write_number(fixture: &Fixture, clerk: &TestClerk, number: u64) {
    let version = fixture.kv.get(clerk, KEY).map_or(Version::ZERO, |(_, version)| version);
    let _ = fixture.kv.put(clerk, KEY, &number.to_string(), version);
}
