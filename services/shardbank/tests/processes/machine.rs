//! Checks of the bank's state machine that need no server.

use rsm::Snapshot as _;
use rsm::typed::Request as _;
use shardbank::machine::{Bank, Delete, Freeze, Install, Reply, Request};

/// The shard has left in epoch 2, has come back in epoch 3, and is leaving again.
#[test]
fn late_steps_of_a_move_change_nothing() {
    let mut bank = Bank::default();
    Install { shard: 0, epoch: 3, balances: [(0, 100)].into() }.execute(&mut bank);
    let frozen = Freeze { shard: 0, to: Some(1) }.execute(&mut bank);
    Install { shard: 0, epoch: 3, balances: [(0, 40)].into() }.execute(&mut bank);
    Delete { shard: 0, epoch: 2 }.execute(&mut bank);
    assert_eq!(Freeze { shard: 0, to: Some(2) }.execute(&mut bank), frozen);
}

/// Existing data directories have these fingerprints, which cover the names of the requests.
#[test]
fn stored_requests_and_replies_keep_their_types() {
    let stored = [Request::definitions(), Reply::definitions()];
    assert_eq!(
        stored.map(|definitions| definitions[0].fingerprint.to_string()),
        ["4e967b2e", "88c4e8c3"]
    );
}
