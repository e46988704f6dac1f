//! The run behind `cargo lab play kv3a`. It is that of [`crate::play`], but each write appends its
//! number to the key, so that a lost or a repeated Append shows in all later Gets.

use tester::kv::append::{AppendHarness, TestClerk};
use tester::nemesis::{self, Limits};
use tester::{Client, Cluster, lab_test};

use crate::play::{KEY, Service, run_schedule, servers_of};

#[test]
fn play_append() {
    lab_test!(|| {
        let schedule = nemesis::schedule(&Limits::default());
        let (harness, replicas) = servers_of(&schedule).set_up();
        harness.cluster().begin("play");
        run_schedule(&schedule, &harness, &replicas);
        harness.cleanup();
    });
}

impl Service for AppendHarness {
    type Clerk = TestClerk;

    fn cluster(&self) -> &Cluster {
        AppendHarness::cluster(self)
    }

    fn make_clerk(&self) -> TestClerk {
        AppendHarness::make_clerk(self)
    }

    fn client_of(clerk: &TestClerk) -> &Client {
        clerk.client()
    }

    fn read(&self, clerk: &TestClerk) {
        self.get(clerk, KEY);
    }

    fn write(&self, clerk: &TestClerk, number: u64) {
        self.append(clerk, KEY, &format!("{number}."));
    }
}
