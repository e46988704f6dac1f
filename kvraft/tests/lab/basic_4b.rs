//! Part 4B: no faults except an unreliable network.
//!
//! [`generic`] runs the course's common scenario, in which clients compete to write a key, and
//! checks their history for linearizability.

use tester::kv::GenericTest;
use tester::lab_test;

use crate::harness::{generic, many_clients, speed};

/// One client, no faults: every Put takes effect once.
#[test]
fn basic_4b() {
    lab_test!(|| generic(&GenericTest::new("4B basic")));
}

/// A thousand Puts. Each takes less than a third of a heartbeat interval.
#[test]
fn speed_4b() {
    lab_test!(|| speed(&GenericTest { servers: 3, ..GenericTest::new("4B speed") }));
}

/// Five clients compete for one key.
#[test]
fn concurrent_4b() {
    lab_test!(|| generic(&many_clients("4B many clients")));
}

/// Five clients compete for one key over a network that loses requests and replies.
#[test]
fn unreliable_4b() {
    lab_test!(|| generic(&GenericTest { reliable: false, ..many_clients("4B many clients") }));
}
