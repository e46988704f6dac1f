//! A leader is cut off from its group, but clerks can still reach it. It accepts requests that it
//! can never commit, so its callers must give up on it by themselves and find its successor.

use std::time::Duration;

use kvapi::{Clerk as _, Version};
use shardkv::Change;
use tester::kv::TestClerk;
use tester::lab_test;

use crate::harness::{FIRST_GID, Fixture, in_background};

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
        let group = fixture.group(FIRST_GID);
        let (majority, minority) = group.make_partition(fixture.leader(FIRST_GID));
        group.partition(&majority, &minority);

        // The clerk that has written the data asks that leader first.
        let (key, value) = dataset.entries().next().expect("the dataset has keys");
        check_get_returns(&fixture, clerk, key.clone(), value.clone());
        check_put_returns(&fixture, key.clone());

        // The controller takes half of the shards from the majority.
        let join = fixture.spawn(move |fixture| fixture.controller.join(joining_gid));
        let result = join.recv_timeout(CALL_LIMIT).ok();
        assert_eq!(result, Some(Change::Done), "a change after the leader was cut off");

        group.connect_all();
        fixture.finish();
    });
}

/// Checks that `clerk` reads this value within the time limit.
fn check_get_returns(fixture: &Fixture, clerk: TestClerk, key: String, value: String) {
    let get =
        fixture.spawn(move |fixture| fixture.kv.check_get(&clerk, &key, &value, FIRST_VERSION));
    assert!(get.recv_timeout(CALL_LIMIT).is_ok(), "a Get still waits after the leader was cut off");
}

/// Checks that the Put of a new clerk returns within the time limit. That clerk may meet the old
/// leader too, and send its Put twice, so any result will do.
fn check_put_returns(fixture: &Fixture, key: String) {
    let clerk = fixture.make_clerk();
    let put = in_background(move || clerk.put(&key, "new", FIRST_VERSION));
    assert!(put.recv_timeout(CALL_LIMIT).is_ok(), "a Put still waits after the leader was cut off");
}
