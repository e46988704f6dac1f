//! Shards move while servers crash, groups are partitioned and controllers are cut off in the
//! middle of a change, with snapshots. No data may be lost or duplicated, and no old data may be
//! served.
//!
//! All tests but one run [`move_shards_under_faults`], and differ in who injects the faults: a
//! simple loop in [`injector`], or the test framework's *nemesis*, which follows a schedule and
//! also checks that a group with a healthy majority keeps answering.

mod controllers;
mod injector;

use std::time::Duration;

use kvapi::{Error, GetArgs};
use tester::kv::{ClientResult, make_keys};
use tester::nemesis::{self, LIVENESS, Lasting};
use tester::{assert_eq, fatal, lab_test};

use crate::dataset::KEYS;
use crate::harness::Network::{self, Reliable, Unreliable};
use crate::harness::{FIRST_GID, Fixture, SERVERS, Setup};
use controllers::{reconnect_and_wait, start_and_cut_off_controllers};
use injector::{Faults, Injector};

/// The groups. None is removed for good: they join and leave, and keep their disks.
const GIDS: [u64; 3] = [1, 2, 3];
/// The number of tasks that write concurrently.
const WRITERS: usize = 5;
/// How long the faults, the changes and the clients run.
const RUN_TIME: Duration = Duration::from_secs(10);
/// Small, so that servers often take snapshots, and restart or catch up from them.
const MAX_RAFT_STATE: usize = 2000;

/// Servers fail one at a time, on a network that loses no messages between running servers.
#[test]
fn moves_under_faults_reliable_5c() {
    lab_test!(|| move_shards_under_faults(Reliable, Faults::OneServerAtATime));
}

/// The same faults, on a network that also loses messages.
#[test]
fn moves_under_faults_unreliable_5c() {
    lab_test!(|| move_shards_under_faults(Unreliable, Faults::OneServerAtATime));
}

/// The seed draws a schedule from all kinds of faults (see docs/testing/faults.md).
#[test]
fn nemesis_5c() {
    lab_test!(|| move_shards_under_faults(Reliable, Faults::RandomSchedule));
}

/// Tests in which one group is degraded for the whole run, while shards move in and out of it.
macro_rules! lasting_fault_tests {
    ($($name:ident: $kind:ident,)*) => {$(
        #[test]
        fn $name() {
            lab_test!(|| move_shards_under_faults(Reliable, Faults::Lasting(Lasting::$kind)));
        }
    )*};
}

lasting_fault_tests! {
    nemesis_dead_server: DeadServer,
    nemesis_deaf_server: DeafServer,
    nemesis_deaf_leader: DeafLeader,
    nemesis_mute_leader: MuteLeader,
    nemesis_star: Star,
    nemesis_missing_link: MissingLink,
    nemesis_flapping_server: FlappingServer,
    nemesis_slow_disk: SlowDisk,
    nemesis_hanging_disk: HangingDisk,
    nemesis_failed_disk: FailedDisk,
    nemesis_frozen_leader: FrozenLeader,
    nemesis_fast_clock: FastClock,
    nemesis_hundred_days: HundredDays,
}

/// Several tasks share one clerk while groups join and leave. The clerk's configuration, and its
/// clerks for the groups, are replaced while requests are in flight.
#[test]
fn tasks_share_a_clerk_5c() {
    lab_test!(|| {
        let fixture = start_fixture("Test (5C): tasks share a clerk ...", Unreliable);
        let clerk = fixture.make_clerk();

        // The tasks write until the channel is closed.
        let (keep_writing, stop) = labrt::channel::unbounded();
        let mut tasks = Vec::new();
        for id in 0..WRITERS as i64 {
            let kv = fixture.kv.clone();
            let clerk = clerk.clone();
            let stop = stop.clone();
            tasks.push(tester::spawn(move || {
                kv.one_client_put(id, &clerk, &make_keys(KEYS), &stop)
            }));
        }

        // All shards end up in a new group, which also changes its leader.
        let final_gid = fixture.new_gid();
        let temporary_gid = fixture.new_gid();
        fixture.add_groups(&[final_gid, temporary_gid]);
        fixture.remove_groups(&[FIRST_GID]);
        fixture.shutdown_leader(final_gid);
        fixture.remove_groups(&[temporary_gid]);

        drop(keep_writing);
        for task in tasks {
            assert!(may_have_written(&task.join().unwrap()), "a task could write nothing");
        }
        fixture.finish();
    });
}

// ---- the scenario ----

/// Runs clients, faults and controllers side by side, repairs everything, and checks the data.
fn move_shards_under_faults(network: Network, faults: Faults) {
    /// With fewer changes than this, the run has not tested much.
    const MIN_CHANGES: u64 = 2;

    let fixture = start_fixture("Test (5C): moves under crashes and partitions ...", network);
    for &gid in &GIDS[1..] {
        fixture.start_group(gid);
    }
    let first_num = fixture.config().num();

    let writers = fixture.spawn(run_writers);
    let injector = Injector::start(&fixture, faults);
    let controllers = start_and_cut_off_controllers(&fixture);

    // Repair everything, and complete the change that may have been left unfinished.
    injector.finish();
    reconnect_and_wait(controllers);
    assert_eq!(fixture.controller.init_controller(), Ok(()));
    // The clients are awaited only now, because one may have been waiting for a shard that no
    // controller was left to move.
    let results = writers.recv().expect("the clients end");

    let changes = fixture.config().num().get() - first_num.get();
    assert!(changes >= MIN_CHANGES, "only {changes} changes were made");
    assert!(results.iter().all(may_have_written), "a client could write nothing: {results:?}");
    check_each_key_is_stored_once(&fixture);
    fixture.finish();
}

/// Starts group 1 with snapshots, for clients that use keys in all shards.
fn start_fixture(title: &str, network: Network) -> Fixture {
    let max_raft_state = Some(MAX_RAFT_STATE);
    let setup = Setup { network, max_raft_state, random_keys: true, ..Setup::default() };
    Fixture::with_setup(title, setup)
}

/// Runs clients that write random keys for [`RUN_TIME`], and waits for them.
fn run_writers(fixture: &Fixture) -> Vec<ClientResult> {
    let kv = fixture.kv.clone();
    let keys = make_keys(KEYS);
    fixture.kv.spawn_clients_and_wait(WRITERS, RUN_TIME, move |id, clerk, stop| {
        kv.one_client_put(id as i64, clerk, &keys, stop)
    })
}

/// On a bad network, a client may never learn whether any of its Puts was executed.
fn may_have_written(result: &ClientResult) -> bool {
    result.ok + result.maybe > 0
}

/// Checks that the groups together store exactly as many bytes as a clerk can read.
fn check_each_key_is_stored_once(fixture: &Fixture) {
    const GET_TIMEOUT: Duration = Duration::from_secs(5);

    let keys = make_keys(KEYS);
    let clerk = fixture.make_clerk();
    let mut readable_bytes = 0;
    for key in &keys {
        match fixture.kv.get(&clerk, key) {
            Ok((value, _)) => readable_bytes += key.len() + value.len(),
            Err(Error::NoKey) => {}
            Err(error) => fatal!("Get({key}) gave {error}"),
        }
    }

    // A leader commits the entries of earlier terms only together with one of its own term
    // (§5.4.2), so send each group one more request to make it execute them.
    let args = GetArgs { key: keys[0].clone() };
    for gid in GIDS {
        let answer = fixture.make_group_clerk(gid).get(GET_TIMEOUT, &args);
        assert!(answer.is_ok(), "group {gid} does not answer");
    }

    // Followers learn of the commit later. Add up the servers with the same index in each group.
    nemesis::within(LIVENESS, "the groups do not hold every key once", || {
        let bytes_by_group = GIDS.map(|gid| fixture.data_bytes(gid));
        (0..SERVERS).all(|server| {
            bytes_by_group.iter().map(|bytes| bytes[server]).sum::<usize>() == readable_bytes
        })
    });
}

/// One of these groups, chosen by the seed.
fn random_gid(gids: &[u64]) -> u64 {
    gids[labrt::random_range(0..gids.len())]
}

/// Sleeps for a random time.
fn sleep_up_to(max_ms: u64) {
    labrt::sleep(Duration::from_millis(labrt::random_range(0..max_ms)));
}
