//! Mistakes of operators, and the ways to correct them: groups that do not exist, changes that must
//! be withdrawn, groups that have lost their disks. The last test bounds the cost of a large move.
//!
//! The controllers' record in the store takes a change through the phases `Asking` (are all its
//! groups up?), `Freezing` and `Installing`. A change can be replaced in the first phase, withdrawn
//! in the first two, and only finished in the last. Each test starts with all shards in group 1.

mod interrupted;

use std::assert_matches;
use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrt::oneshot;
use shardkv::group::GroupClerk;
use shardkv::messages::CHUNK_BYTES;
use shardkv::{Change, ConfigNum, ControllerError, Gid, ShardId};
use tester::{assert_eq, lab_test};

use super::internals::{ACCEPTED, Phase, REFUSED, StoredRecord, first_shard_of};
use crate::dataset::keys_in_shard;
use crate::harness::{FIRST_GID, Fixture, group_entry, in_background};
use crate::witness::Controller;

// ---- a group that does not exist ----

/// A group that is never started, for example because of a typing error.
const MISSING_GID: u64 = 9;

/// Long enough for a controller to probe a group several times.
const PROBE_TIME: Duration = Duration::from_secs(5);

/// Lets a new controller begin the join of [`MISSING_GID`], which can never finish.
fn start_impossible_join(fixture: &Fixture) -> oneshot::Receiver<Change> {
    let controller = fixture.make_controller();
    in_background(move || controller.join(MISSING_GID))
}

/// The operator joins a group that does not exist. All keys stay available. The operator can see
/// the group for which the change waits, and withdraws the change. The next change succeeds.
#[test]
fn a_group_that_does_not_exist_takes_nothing_down_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a group that does not exist ...");
        let operator = &fixture.controller;
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);

        let stuck_join = start_impossible_join(&fixture);
        labrt::sleep(2 * PROBE_TIME);
        fixture.check_dataset(&clerk, &dataset);

        let progress = operator.progress().unwrap().expect("a change is in progress");
        assert_eq!(progress.waits_for, [Gid::new(MISSING_GID)]);
        assert!(progress.can_be_withdrawn);
        assert!(progress.config.is_member(Gid::new(MISSING_GID)));

        assert_eq!(operator.withdraw(), Ok(()));
        assert_eq!(operator.progress(), Ok(None));
        assert_eq!(stuck_join.recv(), Ok(Change::Superseded));

        fixture.add_groups(&[fixture.new_gid()]);
        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

/// The same mistake, but the operator does not withdraw the change. A later change replaces it,
/// because its group does not exist. A change whose groups all exist is not replaced.
#[test]
fn a_change_that_waits_for_nobody_is_replaced_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a change that waits for nobody ...");
        let operator = &fixture.controller;
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);

        let stuck_join = start_impossible_join(&fixture);
        labrt::sleep(PROBE_TIME);

        let gid = fixture.new_gid();
        fixture.start_group(gid);
        assert_eq!(operator.join(gid), Change::Done);
        assert_eq!(stuck_join.recv(), Ok(Change::Superseded));

        assert!(operator.is_member(gid));
        assert!(!operator.is_member(MISSING_GID));
        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

// ---- withdrawing a change ----

/// Ample time for a group that is up to answer a request.
const CALL_LIMIT: Duration = Duration::from_secs(1);

/// A change has frozen its first shard, and its controller has disappeared. After the change is
/// withdrawn, every shard is served by its old group again. The shards have a new number, so late
/// requests of the change are rejected.
#[test]
fn a_withdrawn_change_gives_shards_back_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a change is taken back ...");
        let operator = &fixture.controller;
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        let original = fixture.config();
        let gid = fixture.new_gid();
        fixture.start_group(gid);

        // The test does what a controller would have done up to its first Freeze.
        let mut abandoned = original.clone();
        abandoned.join_balance(group_entry(gid)).unwrap();
        let shard = first_shard_of(&abandoned, gid);
        let client = fixture.cluster().make_client();
        StoredRecord::new(&client).plant_change(&abandoned, Phase::Freezing);
        let owner = fixture.group_clerk_on(&client, FIRST_GID);
        assert_eq!(owner.freeze_shard(CALL_LIMIT, shard, abandoned.num()), ACCEPTED);

        let frozen_key = dataset.in_shards(|other| other == shard).keys.remove(0);
        let _waiting_get = start_blocked_get(&fixture, frozen_key);

        // The withdrawal restores the owners, under the number after that of the change.
        assert!(operator.progress().unwrap().is_some_and(|progress| progress.can_be_withdrawn));
        assert_eq!(operator.withdraw(), Ok(()));
        fixture.check_dataset(&clerk, &dataset);
        let restored = fixture.config();
        assert_eq!(
            (restored.num(), restored.shards()),
            (abandoned.num().next(), original.shards())
        );

        check_late_requests_are_refused(&owner, shard, abandoned.num());

        // The same join succeeds at the second attempt.
        assert_eq!(operator.join(gid), Change::Done);
        assert_eq!(operator.withdraw(), Ok(()), "there is nothing to take back");
        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

/// Starts a Get of a key in a frozen shard, and checks that it has to wait.
fn start_blocked_get(
    fixture: &Fixture,
    key: String,
) -> oneshot::Receiver<Result<(String, Version), Error>> {
    let reader = fixture.make_clerk();
    let get = in_background(move || reader.get(&key));
    if get.recv_timeout(CALL_LIMIT).is_ok() {
        tester::safety::violation!("not linearizable: a frozen shard is served");
    }
    get
}

/// Repeats the Freeze of a withdrawn change, and the Thaw of its withdrawal. Leaves the shard
/// frozen for the next change.
fn check_late_requests_are_refused(owner: &GroupClerk, shard: ShardId, withdrawn_num: ConfigNum) {
    let late_freeze = owner.freeze_shard(CALL_LIMIT, shard, withdrawn_num);
    assert_eq!(late_freeze, REFUSED, "a Freeze of an old configuration is not refused");

    // The Thaw arrives after the next change has begun. If it were executed, two groups would serve
    // the shard.
    let thaw_num = withdrawn_num.next();
    assert_eq!(owner.freeze_shard(CALL_LIMIT, shard, thaw_num.next()), ACCEPTED);
    let late_thaw = owner.thaw_shard(CALL_LIMIT, shard, thaw_num);
    assert_eq!(late_thaw, REFUSED, "a Thaw of an old configuration is not refused");
}

/// The operator withdraws changes while their controller is executing them. Both write the same
/// record, and only one of two Puts for the same version succeeds. Either the change is withdrawn,
/// and no part of it remains in progress, or it is too late, and the change is made.
#[test]
fn a_change_is_withdrawn_while_it_goes_on_5b() {
    const RACES: usize = 20;

    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): withdrawals race with changes ...");
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        let gid = fixture.new_gid();
        fixture.start_group(gid);
        let operator = fixture.make_controller();
        let record = StoredRecord::new(&fixture.cluster().make_client());

        for _ in 0..RACES {
            race_withdrawal(&fixture, &operator, &record, gid);
        }

        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

/// Lets a new controller add or remove group `gid`, while `operator` tries to withdraw that change.
fn race_withdrawal(fixture: &Fixture, operator: &Controller, record: &StoredRecord, gid: u64) {
    /// A random delay of up to this length lets the withdrawals meet different phases.
    const MAX_DELAY_MICROS: u64 = 20_000;

    let controller = fixture.make_controller();
    let was_member = fixture.controller.is_member(gid);
    let change =
        tester::spawn(
            move || {
                if was_member { controller.leave(gid) } else { controller.join(gid) }
            },
        );

    // Each poll is an RPC, so this loop lets time pass until the change is recorded.
    while !record.has_change_in_progress() && !change.is_finished() {}
    labrt::sleep(Duration::from_micros(labrt::random_range(0..MAX_DELAY_MICROS)));
    let withdrawal = operator.withdraw();
    let is_in_progress = record.has_change_in_progress();
    assert!(
        withdrawal.is_err() || !is_in_progress,
        "a change of the configuration goes on, though it was withdrawn"
    );

    // Both callers must have been told what has really happened.
    let result = change.join().unwrap();
    let is_done = fixture.controller.is_member(gid) != was_member;
    assert_eq!(is_done, result == Change::Done);
    assert!(is_done || withdrawal.is_ok(), "{withdrawal:?}, and the change is gone");
}

/// Once shards may have been installed, a change can only be finished.
#[test]
fn a_change_that_installs_is_not_withdrawn_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): too late to take a change back ...");
        let operator = &fixture.controller;
        let gid = fixture.new_gid();
        fixture.start_group(gid);

        let config = operator.config_after_join(gid);
        StoredRecord::new(&fixture.cluster().make_client())
            .plant_change(&config, Phase::Installing);
        assert_eq!(operator.withdraw(), Err(ControllerError::TooLate(config.num())));

        assert_eq!(operator.init_controller(), Ok(()));
        assert_eq!(
            operator.query(),
            Ok(config),
            "a new controller has not finished the change of shards"
        );
        fixture.finish();
    });
}

// ---- lost disks ----

/// The first group leaves, loses its disks, and starts again with the same number. A clerk that was
/// idle still has the first configuration. The group has received no shard, so it must not serve
/// this clerk. It can join again.
#[test]
fn a_group_that_comes_back_empty_serves_nothing_5b() {
    const ELECTION_TIME: Duration = Duration::from_secs(2);

    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a group comes back with empty disks ...");
        let outdated_clerk = fixture.make_clerk();
        assert_eq!(fixture.kv.put(&outdated_clerk, "x", "first", Version::ZERO), Ok(()));

        // Another group replaces group 1, and accepts a write.
        let gid = fixture.new_gid();
        fixture.add_groups(&[gid]);
        fixture.remove_groups(&[FIRST_GID]);
        let new_clerk = fixture.make_clerk();
        assert_eq!(fixture.kv.put(&new_clerk, "x", "second", Version::new(1)), Ok(()));

        // The outdated clerk finds a leader in the empty group 1, which must send it on.
        fixture.start_group(FIRST_GID);
        labrt::sleep(ELECTION_TIME);
        fixture.kv.check_get(&outdated_clerk, "x", "second", Version::new(2));
        assert_eq!(fixture.kv.put(&outdated_clerk, "x", "third", Version::new(2)), Ok(()));

        // Group 1 takes all shards back.
        assert_eq!(fixture.controller.join(FIRST_GID), Change::Done);
        fixture.remove_groups(&[gid]);
        fixture.kv.check_get(&new_clerk, "x", "third", Version::new(3));
        fixture.finish();
    });
}

/// A member group loses all its disks. Its shards are not served, and no change can move them until
/// the operator accepts the loss. Then these shards start empty, and the group joins again. No
/// other data is lost.
#[test]
fn the_loss_of_a_group_can_be_accepted_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): the loss of a group is accepted ...");
        let operator = &fixture.controller;
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);

        let gid = fixture.new_gid();
        fixture.add_groups(&[gid]);
        let mut config = fixture.config();
        let surviving = dataset.owned_by(&config, FIRST_GID);
        let lost = dataset.owned_by(&config, gid);
        assert!(!lost.keys.is_empty());
        fixture.wipe_group(gid);

        // The group can leave only after its loss has been accepted.
        config.leave_balance(&[Gid::new(gid)]).unwrap();
        let refused = operator.change_config_to(&config);
        assert_matches!(refused, Err(ControllerError::Refused { .. }));
        assert_eq!(operator.accept_loss(Gid::FIRST), Ok(false), "no shard moves away from it");
        assert_eq!(operator.accept_loss(Gid::new(gid)), Ok(true));
        fixture.witness.forget_keys();
        assert_eq!(operator.change_config_to(&config), Ok(Change::Done));

        // Its keys start afresh. These calls bypass the history, which would not be linearizable.
        fixture.check_dataset(&clerk, &surviving);
        for key in &lost.keys {
            assert_eq!(clerk.get(key), Err(Error::NoKey));
            assert_eq!(clerk.put(key, "again", Version::ZERO), Ok(()));
        }

        assert_eq!(operator.join(gid), Change::Done);
        for key in &lost.keys {
            assert_eq!(clerk.get(key), Ok(("again".into(), Version::new(1))));
        }
        fixture.finish();
    });
}

// ---- a large shard ----

/// A large shard moves once, in chunks. The change sends only a small multiple of the data.
#[test]
fn a_large_shard_moves_once_5b() {
    const CHUNKS: usize = 16;
    const SHARD_BYTES: usize = CHUNKS * CHUNK_BYTES;
    /// The data travels four times: to the controller, to the new leader, and to its two followers.
    const MAX_SENT_BYTES: usize = 6 * SHARD_BYTES;
    /// Lets the replication of the Puts end, and the new group elect a leader.
    const SETTLE_TIME: Duration = Duration::from_secs(1);
    const POLL_INTERVAL: Duration = Duration::from_millis(10);

    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a large shard moves once ...");
        let clerk = fixture.make_clerk();

        // Each value fills a chunk.
        let shard = ShardId::of_key("k");
        let keys: Vec<String> = keys_in_shard("k", shard.get()).take(CHUNKS).collect();
        let value = "v".repeat(CHUNK_BYTES);
        for key in &keys {
            clerk.put(key, &value, Version::ZERO).unwrap();
        }
        let gid = fixture.new_gid();
        fixture.start_group(gid);
        labrt::sleep(SETTLE_TIME);

        // All shards move to the new group. The traffic is checked while they do, because a
        // controller that copies for ever would otherwise use a minute of CPU time before it fails.
        let bytes_before = fixture.cluster().bytes_total();
        let changes = fixture.spawn(move |fixture| {
            [fixture.controller.join(gid), fixture.controller.leave(FIRST_GID)]
        });
        let mut results = None;
        while results.is_none() {
            results = changes.recv_timeout(POLL_INTERVAL).ok();
            let sent = (fixture.cluster().bytes_total() - bytes_before) as usize;
            assert!(
                sent < MAX_SENT_BYTES,
                "{sent} bytes were sent to move a shard of {SHARD_BYTES}"
            );
        }
        assert_eq!(results, Some([Change::Done; 2]));

        // `assert_eq!` would print megabytes.
        for key in &keys {
            if clerk.get(key) != Ok((value.clone(), Version::new(1))) {
                tester::safety::violation!(
                    "after its shard has moved, Get({key}) does not return what was put"
                );
            }
        }
        fixture.finish();
    });
}
