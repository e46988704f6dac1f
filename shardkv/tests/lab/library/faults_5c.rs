//! Shards move while servers crash, groups are partitioned and controllers are cut off in the
//! middle of a change, with snapshots. No data may be lost or duplicated, and no old data may be
//! served.
//!
//! All tests but one run [`move_shards_under_faults`], and differ in who injects the faults: a
//! simple loop in this file, or the test framework's *nemesis*, which follows a schedule and also
//! checks that a group with a healthy majority keeps answering.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvapi::{Error, GetArgs};
use labrt::oneshot;
use shardkv::Gid;
use shardkv::group::GroupClerk;
use tester::kv::{ClientResult, make_keys};
use tester::nemesis::{self, LIVENESS, Lasting, Limits, Nemesis, Schedule};
use tester::{Client, assert_eq, fatal, lab_test};

use crate::dataset::KEYS;
use crate::harness::Network::{self, Reliable, Unreliable};
use crate::harness::{Fixture, SERVERS, Setup, group_entry, in_background};
use crate::witness::Controller;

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
        fixture.remove_groups(&[1]);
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

    injector.finish();
    for controller in &controllers {
        controller.client.connect_all();
    }
    for controller in controllers {
        controller.finished.recv().expect("a controller has failed");
    }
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

// ---- controllers ----

/// A controller that makes one change in the background.
struct BusyController {
    client: Client,
    finished: oneshot::Receiver<()>,
}

/// Starts one controller after the other for [`RUN_TIME`], and cuts each off after a random time,
/// whether it has finished or not.
fn start_and_cut_off_controllers(fixture: &Fixture) -> Vec<BusyController> {
    const MAX_CONNECTED_MS: u64 = 1500;
    const MAX_GAP_MS: u64 = 400;
    /// This many of the earliest controllers come back during the run, after being overtaken.
    const RETURNING: usize = 2;

    let mut controllers = Vec::new();
    let start = labrt::now();
    while start.elapsed() < RUN_TIME {
        let controller = fixture.make_controller();
        let client = controller.client().clone();
        let finished = in_background(move || make_random_change(&controller));
        sleep_up_to(MAX_CONNECTED_MS);
        client.disconnect_all();
        sleep_up_to(MAX_GAP_MS);

        controllers.push(BusyController { client, finished });
        if controllers.len() > RETURNING {
            controllers[labrt::random_range(0..RETURNING)].client.connect_all();
        }
    }
    controllers
}

/// Lets one group join or leave. The result is not checked, because other tasks make changes, too.
fn make_random_change(controller: &Controller) {
    assert_eq!(controller.init_controller(), Ok(()));
    let mut config = controller.config();

    // The last group cannot leave. It is excluded before the draw, because an unlucky seed could
    // otherwise choose it every time, and make no change at all.
    let is_member = |gid: u64| config.groups().contains_key(&Gid::new(gid));
    let candidates: Vec<u64> =
        GIDS.into_iter().filter(|&gid| config.groups().len() > 1 || !is_member(gid)).collect();
    let gid = choose(&candidates);

    if is_member(gid) {
        config.leave_balance(&[Gid::new(gid)]).unwrap();
    } else {
        config.join_balance(group_entry(gid)).unwrap();
    }
    let _ = controller.change_config_to(&config).unwrap();
}

// ---- faults ----

/// The faults of a run, apart from those of its controllers.
enum Faults {
    /// Random servers of any group crash or are cut off.
    OneServerAtATime,
    /// The nemesis injects server faults into one group, and network faults into all.
    RandomSchedule,
    /// The nemesis keeps one group degraded in this way.
    Lasting(Lasting),
}

/// The faults while they are being injected.
struct Injector {
    nemesis: Option<Nemesis>,
    /// The task that makes servers fail or, beside a nemesis, the one that probes its group.
    task: oneshot::Receiver<()>,
    should_stop: Arc<AtomicBool>,
}

impl Injector {
    fn start(fixture: &Fixture, faults: Faults) -> Injector {
        match faults {
            Faults::OneServerAtATime => Injector::with_task(fixture, None, fail_servers),
            Faults::RandomSchedule => {
                let mut limits = Limits::default();
                limits.servers = vec![SERVERS];
                limits.duration_ms = 6000..=9500; // most of `RUN_TIME`
                Injector::with_nemesis(fixture, &nemesis::schedule(&limits))
            }
            Faults::Lasting(kind) => {
                Injector::with_nemesis(fixture, &nemesis::lasting(kind, &[SERVERS]))
            }
        }
    }

    /// Runs the schedule on a random group.
    fn with_nemesis(fixture: &Fixture, schedule: &Schedule) -> Injector {
        let gid = choose(&GIDS);
        let find_leader = {
            let fixture = fixture.clone();
            let group = fixture.group(gid);
            move || fixture.leader_among(gid, |server| group.is_responsive(server))
        };
        let nemesis = Nemesis::start_on(fixture.cluster(), gid, schedule, find_leader);
        Injector::with_task(fixture, Some(nemesis), move |fixture, should_stop| {
            probe_group(fixture, gid, should_stop);
        })
    }

    /// Runs `body` in the background. It must return soon after its flag is set.
    fn with_task(
        fixture: &Fixture,
        nemesis: Option<Nemesis>,
        body: impl FnOnce(&Fixture, &AtomicBool) + Send + 'static,
    ) -> Injector {
        let should_stop = Arc::new(AtomicBool::new(false));
        let task = fixture.spawn({
            let should_stop = Arc::clone(&should_stop);
            move |fixture| body(fixture, &should_stop)
        });
        Injector { nemesis, task, should_stop }
    }

    /// Waits until all faults have ended, and all servers are back.
    fn finish(self) {
        if let Some(nemesis) = self.nemesis {
            nemesis.finish();
        }
        self.should_stop.store(true, Ordering::SeqCst);
        self.task.recv().expect("the faults end");
    }
}

/// Makes one server after the other crash or lose its links for a short time.
fn fail_servers(fixture: &Fixture, should_stop: &AtomicBool) {
    const MAX_DOWNTIME_MS: u64 = 300;
    const MAX_PARTITION_MS: u64 = 600;
    const MAX_GAP_MS: u64 = 200;

    while !should_stop.load(Ordering::SeqCst) {
        let group = fixture.group(choose(&GIDS));
        let server = labrt::random_range(0..SERVERS);
        if labrt::random_bool(0.5) {
            // On threads, a server cannot be stopped at an arbitrary point.
            if group.crash_server(server).is_err() {
                group.shutdown_server(server);
            }
            sleep_up_to(MAX_DOWNTIME_MS);
            group.start_server(server);
        } else {
            group.disconnect_all(server);
            sleep_up_to(MAX_PARTITION_MS);
        }

        group.connect_one(server);
        sleep_up_to(MAX_GAP_MS);
    }
}

/// Sends requests to one group, one after the other. The nemesis judges the group's availability by
/// these requests, because clients of the whole service may also have to wait for other reasons,
/// such as a controller that is cut off.
fn probe_group(fixture: &Fixture, gid: u64, should_stop: &AtomicBool) {
    const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
    const MAX_GAP_MS: u64 = 200;

    let client = fixture.cluster().make_client();
    let group = fixture.group(gid);
    let clerk = GroupClerk::new(client.ends_to(&group.server_names()));
    let args = GetArgs { key: "probe".to_owned() };
    while !should_stop.load(Ordering::SeqCst) {
        // The nemesis sees an unanswered request for as long as this guard lives.
        let waiting = group.waiting(|| "the probe".to_owned());
        while !should_stop.load(Ordering::SeqCst) && clerk.get(ATTEMPT_TIMEOUT, &args).is_err() {}
        drop(waiting);
        sleep_up_to(MAX_GAP_MS);
    }
}

/// One of these groups, chosen by the seed.
fn choose(gids: &[u64]) -> u64 {
    gids[labrt::random_range(0..gids.len())]
}

/// Sleeps for a random time.
fn sleep_up_to(max_ms: u64) {
    labrt::sleep(Duration::from_millis(labrt::random_range(0..max_ms)));
}
