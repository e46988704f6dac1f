//! A leader is cut off from its group, but clerks can still reach it. It accepts requests that it
//! can never commit, so its callers must give up on it by themselves and find its successor.

use std::time::Duration;

use kvapi::{Clerk as _, Version};
use shardkv::Change;
use tester::lab_test;

use crate::harness::{Fixture, in_background};

/// The maximum time of a call while a minority is cut off: an election, plus the time for which the
/// old leader may leave a request unanswered.
const CALL_LIMIT: Duration = Duration::from_secs(4);

/// The version of every key of a dataset, which is written once.
const FIRST_VERSION: Version = Version::new(1);

/// The leader that the clerk used last is now in the minority. It knows no other leader and answers
/// nothing. The majority must execute Get, Put and a change of the configuration before the network
/// heals.
#[test]
fn a_leader_that_is_cut_off_keeps_nobody_5a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): the leader is cut off ...");
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        let joining_gid = fixture.new_gid();
        fixture.start_group(joining_gid);

        // Group 1 owns all shards, and loses its leader to a partition.
        let group = fixture.group(1);
        let (majority, minority) = group.make_partition(fixture.leader(1));
        group.partition(&majority, &minority);

        // The clerk that has written the data asks that leader first.
        let key = dataset.keys[0].clone();
        let value = dataset.values[0].clone();
        let get = fixture.spawn({
            let key = key.clone();
            move |fixture| fixture.kv.check_get(&clerk, &key, &value, FIRST_VERSION)
        });
        assert!(
            get.recv_timeout(CALL_LIMIT).is_ok(),
            "a Get still waits after the leader was cut off"
        );

        // A new clerk may meet the old leader too, and send its Put twice, so any result will do.
        let new_clerk = fixture.make_clerk();
        let put = in_background(move || new_clerk.put(&key, "new", FIRST_VERSION));
        assert!(
            put.recv_timeout(CALL_LIMIT).is_ok(),
            "a Put still waits after the leader was cut off"
        );

        // The controller takes half of the shards from the majority.
        let join = fixture.spawn(move |fixture| fixture.controller.join(joining_gid));
        let result = join.recv_timeout(CALL_LIMIT).ok();
        assert_eq!(result, Some(Change::Done), "a change after the leader was cut off");

        group.connect_all();
        fixture.finish();
    });
}
