//! A leader is cut off from its group, but clerks can still reach it.

use std::time::Duration;

use kvapi::{Clerk as _, Version};
use shardkv::Change;
use tester::lab_test;

use crate::harness::{Sharded, background, within};

/// The maximum time of a call while a minority is cut off: an election, plus the time for which the
/// old leader may leave a request unanswered.
const LIMIT: Duration = Duration::from_secs(4);

/// The leader that the clerk used last is now in the minority. It knows no other leader and answers
/// nothing. The majority must execute Get, Put and a change of the configuration before the network
/// heals.
#[test]
fn a_leader_that_is_cut_off_keeps_nobody_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): the leader is cut off ...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gid = s.new_gid();
        s.start_group(gid);
        let group = s.kv.cluster().group(1);
        let (majority, minority) = group.make_partition(s.leader(1));
        group.partition(&majority, &minority);

        let (key, value) = (spread.keys[0].clone(), spread.values[0].clone());
        let (kv, getter, wanted) = (s.kv.clone(), ck.clone(), key.clone());
        let got = background(move || kv.check_get(&getter, &wanted, &value, Version::new(1)));
        assert!(within(LIMIT, &got).is_some(), "a Get still waits after the leader was cut off");

        // Another clerk begins with the same server, and its Put may be sent twice.
        let other = s.kv.make_clerk();
        let put = background(move || other.put(&key, "new", Version::new(1)));
        assert!(within(LIMIT, &put).is_some(), "a Put still waits after the leader was cut off");

        let joins = s.clone();
        let joined = background(move || joins.join(&joins.sck, gid));
        assert_eq!(
            within(LIMIT, &joined),
            Some(Change::Done),
            "a change after the leader was cut off"
        );
        group.connect_all();
        s.finish();
    });
}
