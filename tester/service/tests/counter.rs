//! The example of docs/testing/faults.md.

use rsm::StateMachine;
use rsm::exactly_once::Service;
use serde::{Deserialize, Serialize};
use service_tester::Harness;
use tester::lab_test;
use tester::nemesis::{self, Limits};

/// The state machine under test: each request adds a number, and gets the sum as its reply.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
struct Counter(u64);

impl StateMachine for Counter {
    type Request = u64;
    type Reply = u64;

    fn do_op(&mut self, amount: u64) -> u64 {
        self.0 = self.0.saturating_add(amount);
        self.0
    }
}

impl Service for Counter {
    const NAME: &'static str = "Counter";
}

#[test]
fn each_add_counts_once() {
    lab_test!(|| {
        // The seed draws the size of the run and its faults from these ranges.
        let mut limits = Limits::default();
        limits.servers = vec![3, 5];
        limits.faults = 10..=20;
        limits.client_duplicates = true;
        let schedule = nemesis::schedule(&limits);

        // The outer closure creates a client, and the inner one makes one of its calls.
        let harness = Harness::plain(&schedule, |_group| Counter::default());
        harness.run(&schedule, || {
            let clerk = harness.clerk();
            move || assert!(clerk.call(1).is_ok())
        });

        // The faults are over. No request may have been lost, or executed twice.
        let calls = schedule.clients as u64 * schedule.operations;
        assert_eq!(harness.clerk().call(0).unwrap(), calls);
        harness.end();
    });
}
