//! Seeds under which a test once failed. They repeat those runs only with this repository's code.

use tester::{TestOptions, lab_test};

use super::restarts_with_many_clients;

/// Under this seed, the simulation delayed a follower until it lacked 230 entries. The servers were
/// then shut down, and the test concluded that the follower's log was never trimmed.
#[test]
fn snapshot_recover_many_clients_seed_56_4c() {
    lab_test!(TestOptions::default().seed(56), restarts_with_many_clients);
}
