//! The same seed gives the same run, which is what makes a failure reproducible. Runs are compared
//! by their trace hash, which covers every scheduling decision and every message.

use std::collections::BTreeSet;

use labrpc::{LinkFaults, Server};
use labrt::{JoinHandle, Node, sim, spawn};

use crate::junk::{Fixture, record_number};
use crate::ms;

const CALLERS: i32 = 10;
const CALLS_EACH: i32 = 10;

/// Starts a task that makes calls over a faulty link, and returns which of them succeeded. Every
/// message has a different number, so swapping two of them changes the trace.
fn spawn_caller(fixture: &Fixture, caller: i32) -> JoinHandle<Vec<bool>> {
    let end = fixture.end(caller);
    let faults = LinkFaults {
        latency: ms(2),
        loss: 0.1,
        duplicate: 0.2,
        long_delay: 0.1,
        patience: Some(ms(900)),
        ..LinkFaults::default()
    };
    fixture.network.set_link(caller, faults).unwrap();

    let numbers = caller * CALLS_EACH..(caller + 1) * CALLS_EACH;
    spawn(move || numbers.map(|number| record_number(&end, number).is_ok()).collect())
}

/// Combines many features of the network in one run, and returns which calls succeeded.
fn run_with_many_faults() -> Vec<bool> {
    let fixture = Fixture::new("server");
    fixture.network.set_reliable(false);
    fixture.network.set_long_reordering(true);
    let callers: Vec<_> = (0..CALLERS).map(|caller| spawn_caller(&fixture, caller)).collect();

    // Restart the server while calls are in flight.
    labrt::sleep(ms(300));
    fixture.network.delete_server("server");
    labrt::sleep(ms(100));
    let node = Node::new("next");
    fixture.network.add_server("server", Server::on(node.clone()).add(fixture.junk.service()));

    // Then cut off one caller, and crash the new server.
    labrt::sleep(ms(300));
    fixture.network.enable(3, false).unwrap();
    node.crash().unwrap();

    callers.into_iter().flat_map(|caller| caller.join().unwrap()).collect()
}

/// The same seed gives exactly the same events, and a different seed gives different ones.
#[test]
fn same_seed_same_trace() {
    let mut hashes = BTreeSet::new();
    for seed in crate::SEEDS {
        let report = sim::check_determinism(&sim::Config::new(seed), run_with_many_faults)
            .unwrap_or_else(|divergence| panic!("{divergence}"));
        assert!(report.messages > 100, "{} messages", report.messages);
        hashes.insert(report.trace_hash);
    }
    assert_eq!(hashes.len(), crate::SEEDS.count(), "different seeds, different runs");
}

/// The content of messages is part of the trace.
#[test]
fn the_trace_covers_the_bytes() {
    let trace_hash_of_call = |number: i32| {
        let run = sim::run(sim::Config::new(1), move || {
            let fixture = Fixture::new("server");
            record_number(&fixture.end("end"), number).unwrap();
        });
        run.result.unwrap();
        assert_eq!(run.report.messages, 2, "a request and a reply");
        run.report.trace_hash
    };

    assert_eq!(trace_hash_of_call(1), trace_hash_of_call(1));
    assert_ne!(trace_hash_of_call(1), trace_hash_of_call(2));
}
