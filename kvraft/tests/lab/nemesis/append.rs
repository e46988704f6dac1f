//! The service with Put, Append and Get under random faults.

use kvraft::Reads;
use tester::kv::append::element;
use tester::kv::make_keys;
use tester::lab_test;
use tester::nemesis::{self, Limits, Nemesis, Schedule};

use super::{KEYS, keys_of, leader_of, liveness, servers_of};

/// The service with Put, Append and Get, with snapshots, and requests that arrive twice. Catches
/// also: sessions forgotten over a crash or a snapshot, late copies that are executed again.
#[test]
fn nemesis_kv3b() {
    lab_test!(|| append(Reads::Logged, &drawn()));
}

/// The same, with Gets that are not in the log.
#[test]
fn nemesis_read_index_kv3b() {
    lab_test!(|| append(Reads::ReadIndex, &drawn()));
}

/// Faults for a service that executes a request once, however often it arrives.
fn drawn() -> Schedule {
    nemesis::schedule(&Limits::default().client_duplicates(true))
}

pub(super) fn append(reads: Reads, schedule: &Schedule) {
    let (h, running) = servers_of(schedule).set_up_reading(reads);
    h.cluster().begin("Test: nemesis (3B)");
    let nemesis = Nemesis::start(h.cluster(), schedule, leader_of(h.cluster(), &running));
    let (theirs, plan) = (h.clone(), schedule.clone());
    let clients = h.spawn_clients(schedule.clients, move |me, clerk| {
        let (keys, padding) = (keys_of(&plan), plan.padding());
        for number in plan.rounds() {
            let key = &keys[labrt::random_range(0..keys.len())];
            let text = element(me, number as usize) + &padding;
            match labrt::random_range(0..10) {
                0..4 => drop(theirs.get(clerk, key)),
                4 => theirs.put(clerk, key, &text),
                _ => theirs.append(clerk, key, &text),
            }
        }
    });
    nemesis.finish();
    let last = h.clone();
    let differing = liveness(&running, &clients, move || {
        let clerk = last.make_clerk();
        for key in make_keys(KEYS) {
            last.append(&clerk, &key, "last");
            let value = last.get(&clerk, &key);
            assert!(value.ends_with("last"), "{key}: {value}");
        }
    });
    if let Some(server) = differing {
        tester::fatal!("liveness: the servers have not come to agree: S{server} has another state");
    }
    h.cleanup();
}
