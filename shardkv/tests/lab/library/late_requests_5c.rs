//! Part 5C: requests of overtaken controllers. They arrive repeatedly and late, at groups that have
//! already made later changes, also after a restart from a snapshot.
//!
//! A controller moves a shard with Freeze, Copy, Install and Delete, each of which carries the
//! number of its configuration (`num`). These tests send such requests themselves, through the
//! clerk of a single group or straight to its state machine.

mod fake_group;
mod random_requests;

use std::time::Duration;

use kvapi::Version;
use rsm::{Snapshot as _, StateMachine as _};
use shardkv::group::{GroupClerk, Machine};
use shardkv::messages::{Chunk, CopyArgs, InstallArgs};
use shardkv::{Change, ConfigNum, Gid, ShardConfig, ShardId};
use tester::kv::TestClerk;
use tester::safety::check_snapshots;
use tester::{ServerName, assert_eq, lab_test};

use super::internals::{ACCEPTED, REFUSED, first_shard_of};
use crate::dataset::Dataset;
use crate::harness::{FIRST_GID, Fixture, Setup};
use fake_group::{FakeGroup, LoggedRequest, RequestLog};
use random_requests::{random_request, random_step};

/// For how long the test looks for a server that answers one of its requests.
const CALL_LIMIT: Duration = Duration::from_secs(1);

/// Small, so that a server takes a snapshot after a few requests.
const MAX_RAFT_STATE: usize = 1000;

// ---- late requests in a cluster ----

/// A shard moves to another group, and clients write to it there. Then its Install request arrives
/// again: before and after a restart of the group, and after the shard has moved back. The written
/// data must stay, and a client with the old configuration must not see the old copy.
#[test]
fn an_install_that_comes_again_5c() {
    lab_test!(|| {
        let title = "Test (5C): an Install comes again ...";
        let fixture = Fixture::with_snapshots(title, MAX_RAFT_STATE);
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);

        // The shard moves, and the test rebuilds the Install that the controller has sent.
        let gid = fixture.new_gid();
        fixture.start_group(gid);
        let shard = first_shard_of(&fixture.controller.config_after_join(gid), gid);
        let moved = dataset.in_shards(|other| other == shard);
        assert_eq!(fixture.controller.join(gid), Change::Done);
        let install = InstallArgs { shard, chunk: only_chunk(&moved), num: fixture.config().num() };
        let new_owner = fixture.make_group_clerk(gid);
        let key = &moved.keys[0];

        // A repetition is acknowledged, but does not undo a later write.
        assert_eq!(fixture.kv.put(&clerk, key, "newer", Version::new(1)), Ok(()));
        assert_eq!(new_owner.install_shard(CALL_LIMIT, &install), ACCEPTED);
        read_and_check(&fixture, &clerk, key);

        // The same holds after a restart.
        fixture.group(gid).shutdown();
        fixture.group(gid).start_servers();
        assert_eq!(new_owner.install_shard(CALL_LIMIT, &install), ACCEPTED);
        read_and_check(&fixture, &clerk, key);

        // The shard moves back and is written again, unknown to one clerk.
        let outdated_clerk = fixture.make_clerk();
        read_and_check(&fixture, &outdated_clerk, key);
        assert_eq!(fixture.controller.leave(gid), Change::Done);
        assert_eq!(fixture.kv.put(&clerk, key, "newest", Version::new(2)), Ok(()));

        // The read is checked before the reply, because a stale value makes the clearer report.
        let _ = new_owner.install_shard(CALL_LIMIT, &install);
        read_and_check(&fixture, &outdated_clerk, key);
        let late_install = new_owner.install_shard(CALL_LIMIT, &install);
        assert_eq!(late_install, REFUSED, "an Install of an old configuration is not refused");
        fixture.finish();
    });
}

/// The single chunk in which a small shard with this data moves.
fn only_chunk(data: &Dataset) -> Chunk {
    let mut entries: Vec<_> =
        data.entries().map(|(key, value)| (key.clone(), value.clone(), Version::new(1))).collect();
    entries.sort();
    Chunk { number: 0, entries, is_last: true }
}

/// Reads a key. If the answer is wrong, the linearizability check says why no order explains it.
fn read_and_check(fixture: &Fixture, clerk: &TestClerk, key: &str) {
    fixture.kv.get(clerk, key).unwrap();
    fixture.kv.check_porcupine();
}

/// A shard is frozen in order to be moved. A Delete of an earlier move arrives late and must not
/// remove the data. A server that was cut off does not know yet that the shard is frozen, and lacks
/// the last write. It must not give a copy to anyone.
#[test]
fn a_frozen_shard_keeps_its_data_5c() {
    lab_test!(|| {
        let fixture = Fixture::with_snapshots("Test (5C): a Delete comes late ...", MAX_RAFT_STATE);
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);

        // The shard leaves group 1 and comes back.
        let gid = fixture.new_gid();
        fixture.start_group(gid);
        assert_eq!(fixture.controller.join(gid), Change::Done);
        let earlier_num = fixture.config().num();
        assert_eq!(fixture.controller.leave(gid), Change::Done);
        let shard = first_shard_of(&fixture.controller.config_after_join(gid), gid);
        let key = dataset.in_shards(|other| other == shard).keys.remove(0);

        // A follower misses a write, and the Freeze of a controller that then disappears.
        let group = fixture.group(FIRST_GID);
        let follower = (fixture.leader(FIRST_GID) + 1) % group.n();
        group.disconnect_all(follower);
        assert_eq!(fixture.kv.put(&clerk, &key, "newer", Version::new(1)), Ok(()));
        let frozen_num = fixture.config().num().next();
        let owner = fixture.make_group_clerk(FIRST_GID);
        assert_eq!(owner.freeze_shard(CALL_LIMIT, shard, frozen_num), ACCEPTED);

        // That follower hands out no copy, whichever configuration a request names.
        let nums = [frozen_num, frozen_num.next(), earlier_num, ConfigNum::new(1)];
        assert_gives_no_copy(&fixture, group.server_name(follower), shard, &nums);

        // The Delete of the first move arrives while the frozen shard is the only copy.
        let late_delete = owner.delete_shard(CALL_LIMIT, shard, earlier_num);
        assert_eq!(late_delete, REFUSED, "a Delete of an old configuration is not refused");
        group.connect_one(follower);

        // A Get waits until a controller has completed the move, and then sees the write.
        let reader = fixture.make_clerk();
        let get = fixture.spawn(move |fixture| fixture.kv.get(&reader, &key));
        assert_eq!(fixture.controller.join(gid), Change::Done);
        assert_eq!(get.recv(), Ok(Ok(("newer".to_owned(), Version::new(2)))));
        fixture.finish();
    });
}

/// Checks that `server` answers no Copy of the shard for any of these configurations.
fn assert_gives_no_copy(fixture: &Fixture, server: ServerName, shard: ShardId, nums: &[ConfigNum]) {
    let client = fixture.cluster().make_client();
    let clerk = GroupClerk::new(client.ends_to(&[server]));
    for &num in nums {
        let first_chunk = CopyArgs { shard, num, number: 0, after: None };
        let copied = clerk.copy_shard(CALL_LIMIT, &first_chunk);
        assert!(copied.is_err(), "a copy of a shard that was not frozen there: {copied:?}");
    }
}

// ---- the numbers that a controller sends ----

/// Each request of a controller has the number of the change to which it belongs. A group rejects
/// late requests by this number, so a wrong one does harm only much later.
#[test]
fn requests_have_the_number_of_their_change_5c() {
    enum Edit {
        Join(u64),
        Leave(u64),
    }

    lab_test!(|| {
        let title = "Test (5C): numbers of requests ...";
        let fixture = Fixture::without_groups(title, Setup::default());

        // These groups log the number in each request that they get.
        let log = RequestLog::default();
        for gid in 1..=3 {
            FakeGroup::start(&fixture, gid, &log);
        }

        let mut config = ShardConfig::new();
        config.join_balance(FakeGroup::entry(FIRST_GID)).unwrap();
        fixture.controller.init_config(&config).unwrap();

        for edit in [Edit::Join(2), Edit::Join(3), Edit::Leave(1), Edit::Join(1), Edit::Leave(2)] {
            log.lock().clear();
            match edit {
                Edit::Join(gid) => config.join_balance(FakeGroup::entry(gid)).unwrap(),
                Edit::Leave(gid) => config.leave_balance(&[Gid::new(gid)]).unwrap(),
            }
            assert_eq!(fixture.controller.change_config_to(&config), Ok(Change::Done));

            let expected = config.num();
            for &LoggedRequest { method, num } in log.lock().iter() {
                assert_eq!(
                    num, expected,
                    "{method} has the number of another configuration than {expected}"
                );
            }
        }
        fixture.finish();
    });
}

// ---- random requests to one state machine ----

/// Enough requests to pass through ten configurations.
const RANDOM_REQUESTS: u64 = 400;

/// Restoring a snapshot must not change any answer of a group, including those to late requests of
/// controllers.
#[test]
fn a_snapshot_has_all_answers_5c() {
    lab_test!(|| {
        let restart = |machine: &Machine| {
            let mut restarted = Machine::new();
            restarted.restore(&machine.snapshot()).expect("its own snapshot");
            restarted
        };
        let execute =
            |machine: &mut Machine, request| (machine.do_op(request), machine.data_bytes());
        check_snapshots(Machine::new(), restart, execute, (0..RANDOM_REQUESTS).map(random_request));
    });
}

/// A controller that gets no reply repeats its request. The copy must get the same answer and
/// change nothing, also in the middle of a shard with several chunks.
#[test]
fn a_repeated_request_gets_the_same_answer_5c() {
    lab_test!(|| {
        let mut machine = Machine::new();
        for index in 0..RANDOM_REQUESTS {
            let request = random_step(index);
            let first_reply = machine.do_op(request.clone());
            let state = machine.snapshot();

            let second_reply = machine.do_op(request.clone());
            assert!(
                second_reply == first_reply && machine.snapshot() == state,
                "a repeated request gets {second_reply:?}, not {first_reply:?}, or changes the \
                 state: {request:?}"
            );
        }
    });
}
