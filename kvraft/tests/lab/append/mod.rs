//! The service with Put, Append and Get (3A and 3B of the editions until 2021).

mod bounded_3b;
mod extra;
mod generic_3a;
mod harness;
mod playground;

use tester::kv::GenericTest;

use crate::harness::Servers;

/// Runs the common scenario with these parameters.
fn generic(test: &GenericTest) {
    let (harness, _replicas) = Servers::of(test).set_up();
    test.run_append(&harness);
}

/// Checks the average latency of a thousand consecutive Appends.
fn speed(test: &GenericTest) {
    let (harness, _replicas) = Servers::of(test).set_up();
    test.run_append_speed(&harness);
}
