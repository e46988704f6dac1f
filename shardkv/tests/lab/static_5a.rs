//! Part 5A: the configuration alone, and one group. No shard moves yet, so these are the first
//! tests that a solution can pass.

use std::time::Duration;

use shardkv::Gid;
use tester::safety::violation;
use tester::{assert_eq, lab_test};

use crate::harness::{Fixture, Setup, first_config};

/// The first configuration, which gives all shards to group 1, can be stored and read.
#[test]
fn init_query_5a() {
    /// An `init_config` that calls only the store has returned long before this time.
    const STORE_TIME: Duration = Duration::from_secs(1);

    lab_test!(|| {
        let fixture = Fixture::without_groups("Test (5A): Init and Query ...", Setup::default());
        let init = fixture.spawn(|fixture| fixture.controller.init_config(&first_config()));

        // Start group 1 only if `init_config` waits for it. A solution whose `init_config` calls no
        // group can then pass this test before its servers are written.
        let stored = match init.recv_timeout(STORE_TIME) {
            Ok(result) => result,
            Err(_) => {
                fixture.start_group(1);
                init.recv().expect("init_config returns")
            }
        };
        assert_eq!(stored, Ok(()));

        let config = fixture.controller.query().unwrap();
        if config != first_config() {
            violation!("query gave {config}, but init_config has stored {}", first_config());
        }
        fixture.finish();
    });
}

/// One group serves all shards, even after it has lost its leader.
#[test]
fn static_one_shard_group_5a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): one shard group ...");
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        fixture.check_dataset(&clerk, &dataset);

        // The clerk remembers the old leader, and has to find the new one.
        fixture.shutdown_leader(Gid::FIRST.get());
        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}
