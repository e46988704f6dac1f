//! Part 5A: clients write while groups come and go.
//!
//! All clients compete for one key, whose shard moves several times. A Put that is lost in a move,
//! or accepted by two groups, makes the history fail the linearizability check at the end.

use std::fmt::Debug;
use std::time::Duration;

use shardkv::{Gid, ShardConfig, ShardId};
use tester::lab_test;

use crate::harness::Network::{self, Reliable, Unreliable};
use crate::harness::{Fixture, GROUPS, group_entry};
use crate::writers::{KEY, Pace, Writers};

/// For how long the clients write, as in the course.
const WRITE_TIME: Duration = Duration::from_secs(20);
const ONE_CLIENT: usize = 1;
const MANY_CLIENTS: usize = 10;

/// A single client must follow its key from group to group.
#[test]
fn one_concurrent_clerk_reliable_5a() {
    let title = "Test (5A): one concurrent clerk reliable...";
    lab_test!(move || write_during_changes(title, ONE_CLIENT, Reliable));
}

/// With many clients, some use the old owner while others already use the new one.
#[test]
fn many_concurrent_clerk_reliable_5a() {
    let title = "Test (5A): many concurrent clerks reliable...";
    lab_test!(move || write_during_changes(title, MANY_CLIENTS, Reliable));
}

/// When messages are lost, a Put may be executed by one group and retried at the next.
#[test]
fn one_concurrent_clerk_unreliable_5a() {
    let title = "Test (5A): one concurrent clerk unreliable ...";
    lab_test!(move || write_during_changes(title, ONE_CLIENT, Unreliable));
}

/// Combines competing clients with lost messages.
#[test]
fn many_concurrent_clerk_unreliable_5a() {
    let title = "Test (5A): many concurrent clerks unreliable...";
    lab_test!(move || write_during_changes(title, MANY_CLIENTS, Unreliable));
}

/// Lets [`GROUPS`] groups join one by one, and then leave again, while the clients write.
fn write_during_changes(title: &str, clients: usize, network: Network) {
    let fixture = Fixture::with_network(title, network);
    let controller = &fixture.controller;
    let writers = Writers::start(&fixture, clients, WRITE_TIME);
    let gids = fixture.new_gids(GROUPS);

    for &gid in &gids {
        writers.set_pace(pace_for(&fixture, |config| config.join_balance(group_entry(gid))));
        assert!(fixture.try_add_group(controller, gid), "G{gid} owns no shard after its join");
    }
    for &gid in &gids {
        writers.set_pace(pace_for(&fixture, |config| config.leave_balance(&[Gid::new(gid)])));
        assert!(fixture.try_remove_group(controller, gid), "G{gid} owns shards after it has left");
    }

    writers.set_pace(Pace::WithPauses);
    let successful_puts = writers.finish();
    assert!(successful_puts > 0, "no Put has returned ok in {} s", WRITE_TIME.as_secs());
    fixture.finish();
}

/// The pace of the clients during the change that `edit` describes. Writes are expensive to
/// simulate, so the clients run at full speed only if the change moves their key.
fn pace_for<E: Debug>(
    fixture: &Fixture,
    edit: impl FnOnce(&mut ShardConfig) -> Result<(), E>,
) -> Pace {
    let shard = ShardId::of_key(KEY);
    let mut config = fixture.config();
    let old_owner = config.gid_of(shard);
    edit(&mut config).unwrap();
    if config.gid_of(shard) == old_owner { Pace::WithPauses } else { Pace::FullSpeed }
}
