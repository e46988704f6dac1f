//! Part 5A: clients write while groups come and go.

use std::time::Duration;

use shardkv::{Gid, ShardId};
use tester::lab_test;

use crate::harness::{GROUPS, Sharded, group};
use crate::writers::{KEY, Writers};

fn concurrent_clerks(title: &str, clients: usize, reliable: bool) {
    const TIME: Duration = Duration::from_secs(20);
    let s = Sharded::new(title, reliable, None);
    let writers = Writers::start(&s, clients, TIME);
    let (gids, shard) = (s.new_gids(GROUPS), ShardId::of_key(KEY));
    for joins in [true, false] {
        for &gid in &gids {
            let mut config = s.sck.query().unwrap();
            let owner = config.gid_of(shard);
            if joins {
                config.join_balance(group(gid)).unwrap();
            } else {
                config.leave_balance(&[Gid::new(gid)]).unwrap();
            }
            writers.hurry(config.gid_of(shard) != owner);
            if joins {
                assert!(s.join_groups(&s.sck, &[gid]), "G{gid} owns no shard after its join");
            } else {
                assert!(s.leave_groups(&s.sck, &[gid]), "G{gid} owns shards after it has left");
            }
        }
    }
    writers.hurry(false);
    assert!(writers.finish() > 0, "no Put has returned ok in {} s", TIME.as_secs());
    s.finish();
}

/// One client.
#[test]
fn one_concurrent_clerk_reliable_5a() {
    lab_test!(|| concurrent_clerks("Test (5A): one concurrent clerk reliable...", 1, true));
}

/// Ten clients.
#[test]
fn many_concurrent_clerk_reliable_5a() {
    lab_test!(|| concurrent_clerks("Test (5A): many concurrent clerks reliable...", 10, true));
}

/// One client, over a network that loses messages.
#[test]
fn one_concurrent_clerk_unreliable_5a() {
    lab_test!(|| concurrent_clerks("Test (5A): one concurrent clerk unreliable ...", 1, false));
}

/// Ten clients, over a network that loses messages.
#[test]
fn many_concurrent_clerk_unreliable_5a() {
    lab_test!(|| concurrent_clerks("Test (5A): many concurrent clerks unreliable...", 10, false));
}
