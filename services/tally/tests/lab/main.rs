//! Many clients use the service while messages are lost, disks are slow, and servers crash.
//! `make test-tally SEEDS=300` runs 300 schedules of faults.

mod model;
mod upgrade;

use labrt::random_range;
use model::TallyModel;
use service_tester::Harness;
use tally::machine::{Request, Tally};
use tester::nemesis::{self, Limits};
use tester::{History, lab_test};

const NAMES: [&str; 3] = ["apples", "pears", "plums"];

/// A random request of a client.
fn random_request() -> Request {
    let name = NAMES[random_range(0..NAMES.len())].to_owned();
    match random_range(0..2) {
        0 => Request::Add { name, amount: random_range(1..100) },
        _ => Request::Read { name },
    }
}

#[test]
fn requests_are_linearizable_under_faults() {
    lab_test!(|| {
        // Which faults, when, and how many clients: all of it follows from the seed.
        let schedule = nemesis::schedule(&Limits::default().client_duplicates(true));
        let harness = Harness::plain(&schedule, |_group| Tally::default());
        harness.cluster().begin("Test: requests under faults");
        let history = History::new(harness.cluster(), TallyModel);
        harness.run(&schedule, || {
            let (history, me, clerk) = (history.clone(), history.new_client(), harness.clerk());
            move || _ = history.record(me, random_request(), |it| clerk.call(it))
        });
        // A last look at everything, so that a lost request shows.
        let (me, clerk) = (history.new_client(), harness.clerk());
        for name in NAMES {
            let read = Request::Read { name: name.to_owned() };
            history.record(me, read, |it| clerk.call(it)).expect("all faults are over");
        }
        // No request may make `do_op` panic, however extreme it is.
        for _ in 0..2 {
            let add = Request::Add { name: String::new(), amount: u64::MAX };
            history.record(me, add, |it| clerk.call(it)).expect("all faults are over");
        }
        history.check();
        harness.end(); // checks that all servers have the same state
    });
}
