//! A test of a lab test's hint: it must name each component that can have caused the failure.
//!
//! An Append runs twice if the clerk gives its retry a new number, or if the state machine does not
//! recognise the old one. The scenario sees the same value either way, so it has to suspect both.

use kvapi::Error;
use kvraft::append::Clerk;
use labrt::Instant;
use tester::TestOptions;
use tester::kv::Scenarios;
use tester::kv::append::AppendHarness;
use tester::verdicts::Backend;

use crate::harness::Servers;

/// What the scenario appends while it deposes the leader.
const INTERRUPTED_VALUE: &str = "b";

/// The library's clerk, except that it appends [`INTERRUPTED_VALUE`] twice.
struct RepeatingClerk(Clerk);

impl kvapi::append::Clerk for RepeatingClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<String, Error> {
        self.0.get_until(deadline, key)
    }

    fn put_until(&self, deadline: Instant, key: &str, value: &str) -> Result<(), Error> {
        self.0.put_until(deadline, key, value)
    }

    fn append_until(&self, deadline: Instant, key: &str, value: &str) -> Result<(), Error> {
        if value == INTERRUPTED_VALUE {
            self.0.append_until(deadline, key, value)?;
        }
        self.0.append_until(deadline, key, value)
    }
}

/// Does what the lab test does, but with [`RepeatingClerk`]s.
fn outlive_a_leader() {
    let (default_harness, replicas) = Servers::new(3).on_plain_raft().set_up();

    // A harness creates the clerks, so ours need a second harness on the same cluster.
    let harness = AppendHarness::new(default_harness.cluster().clone(), |_, ends| {
        RepeatingClerk(Clerk::new(ends).unwrap())
    });
    harness.cluster().begin("Test: a repeated Append");

    let raft_of = Box::new(move |server| replicas.rafts()[&server].clone());
    Scenarios::append(&harness, raft_of).outlive_a_leader();
    harness.cleanup();
}

#[test]
fn the_hint_for_a_repeated_append_suspects_the_clerk_and_the_state_machine() {
    let seed = 1;
    let run = tester::verdicts::run(Backend::Sim, seed, &TestOptions::default(), outlive_a_leader);

    let report = run.verdict.report();
    assert!(report.contains("a write is executed only once"), "{report}");
    assert!(report.contains("Does its retry keep its number"), "{report}");
    assert!(report.contains("does the state machine recognise"), "{report}");
}
