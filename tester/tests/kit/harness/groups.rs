//! A harness with groups of several types, two harnesses in one test, and direct calls to servers.
//!
//! `start_groups(n)` starts a harness with `n` groups of three servers of [`Counts`], a counter for
//! each key. A *nemesis* injects the faults of a schedule, and `Harness::end` compares the
//! replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use labrpc::ClientEnd;
use rsm::exactly_once::{Answer, Open, Requester as _, Server, Service};
use rsm::queries::Queries;
use rsm::timed::{LogTime, Timed};
use serde::{Deserialize, Serialize};
use service_tester::{Harness, Setup};
use tester::nemesis::{Fault, FaultKind, Limits, Schedule, Target};
use tester::{Backend, Outcome, ServerSetup, TestOptions, hosted};

use super::{Counts, Diverge, Increment, Request, faultless_schedule, schedule_with, start_groups};
use crate::support::{assert_fails, simulate};

const SECOND: Duration = Duration::from_secs(1);

/// A time in the middle of [`crash_of_the_second_leader`].
const DURING_CRASH: Duration = Duration::from_millis(2500);

/// The two requests of a [`Controller`]. The second is a bug, because it makes replicas differ.
const STORE_ONE: bool = false;
const STORE_RANDOM: bool = true;

/// A second type of service, which holds one number. If it is timed, a 1 expires and becomes a 2.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
struct Controller(u64);

impl rsm::StateMachine for Controller {
    type Request = bool;
    type Reply = ();

    fn do_op(&mut self, is_random: bool) {
        self.0 = if is_random { labrt::random_u64() } else { 1 };
    }
}

impl Service for Controller {
    const NAME: &'static str = "Controller";
}

impl Queries for Controller {
    type Query = ();
    type Answer = u64;

    fn query(&self, (): &()) -> Option<u64> {
        Some(self.0)
    }
}

impl Timed for Controller {
    fn advance(&mut self, _: LogTime) {
        self.0 = 2;
    }

    fn next_deadline(&self) -> Option<LogTime> {
        (self.0 == 1).then(LogTime::default)
    }
}

#[track_caller]
fn assert_passes_without_skips(body: impl Fn() + Send + Sync + 'static) {
    let Outcome { verdict, skips, .. } = simulate(body);
    assert_eq!((verdict.report(), skips), (Default::default(), BTreeSet::new()));
}

/// Expects a check to be skipped for this reason, with the advice to use `add_plain`.
#[track_caller]
fn assert_skipped(expected: &str, body: impl Fn() + Send + Sync + 'static) {
    let Outcome { verdict, skips, .. } = simulate(body);
    assert_eq!(verdict.report(), "");
    assert!(
        skips.iter().any(|reason| reason.contains(expected) && reason.contains("add_plain")),
        "{skips:?}"
    );
}

/// Crashes the leader of the second of two groups, from 2 s to 3 s. The odd start time selects that
/// group.
fn crash_of_the_second_leader() -> Schedule {
    let kind = FaultKind::Crash { who: Target::Leader };
    Schedule {
        duration_ms: 3500,
        ..schedule_with(vec![Fault { at_ms: 2001, lasts_ms: 1000, kind }])
    }
}

fn running_servers(harness: &Harness<Server<Counts>>, gid: u64) -> usize {
    (0..3).filter(|&i| harness.cluster().group(gid).is_running(i)).count()
}

/// The number of a group that the harness does not manage.
const FOREIGN_GID: u64 = 9;

/// Starts [`FOREIGN_GID`] without the harness, and without snapshots.
fn start_foreign(harness: &Harness<Server<Counts>>) {
    harness.cluster().make_group_start(
        FOREIGN_GID,
        3,
        |ServerSetup { peers, me, persister, tuning, .. }| {
            let options = rsm::Options { peers, me, persister, max_raft_state: None, tuning };
            let server = Server::start(options, Counts::default()).unwrap();
            vec![hosted(server.services(), move || server.kill())]
        },
    );
}

// ---- groups of other types ----

/// The added group takes no snapshots, so the limit on the size of a log must not apply to it.
#[test]
fn an_added_group_gets_faults_and_has_clerks_of_its_type() {
    assert_passes_without_skips(|| {
        // The log grows beyond what is allowed for a group that takes snapshots.
        let harness = start_groups(1);
        let setup = Setup::from(3).max_raft_state(None);
        let controller = harness.add_plain(setup, |_| Controller::default());
        let clerk = controller.clerk();
        while harness.cluster().group(1).log_size() < 20_000 {
            clerk.call(STORE_ONE).unwrap();
        }
        assert_eq!((harness.groups(), controller.groups()), (0..1, 1..2));

        let nemesis = harness.nemesis(&crash_of_the_second_leader());
        labrt::sleep(DURING_CRASH);
        assert_eq!([running_servers(&harness, 0), running_servers(&harness, 1)], [3, 2]);
        assert_eq!(clerk.call(STORE_ONE), Ok(()));
        nemesis.finish();
        assert!(harness.leader(1).is_some());
        harness.end();
    });
}

#[test]
fn the_deadlines_of_an_added_timed_group_expire() {
    assert_passes_without_skips(|| {
        let harness = start_groups(1);
        let clerk = harness.add_timed(3, |_| Controller::default()).clerk();
        clerk.call(STORE_ONE).unwrap();
        labrt::sleep(SECOND);
        assert_eq!(clerk.query(()), Ok(Some(2)));
        harness.end();
    });
}

#[test]
fn either_handle_compares_the_replicas_of_the_other() {
    assert_fails("the states of G1.S0 and G1.S1 differ", || {
        let harness = start_groups(1);
        harness.add_plain(3, |_| Controller::default()).clerk().call(STORE_RANDOM).unwrap();
        harness.end();
    });
    assert_fails("the states of G0.S0 and G0.S1 differ", || {
        let harness = start_groups(1);
        harness.clerk().request(Diverge).unwrap();
        harness.add_plain(3, |_| Controller::default()).end();
    });
}

#[test]
fn mistakes_with_added_groups_are_named() {
    assert_fails("add it before `run` or `nemesis`", || {
        let harness = start_groups(1);
        let _nemesis = harness.nemesis(&faultless_schedule());
        harness.add_plain(3, |_| Controller::default());
    });
    assert_fails("group 0 has another type", || {
        start_groups(1).add_plain(3, |_| Controller::default()).servers(0);
    });
}

#[test]
fn a_group_that_the_test_starts_gets_no_faults_and_is_no_full_pass() {
    assert_skipped("group 9 gets no faults from the harness", || {
        let harness = start_groups(1);
        start_foreign(&harness);

        let nemesis = harness.nemesis(&crash_of_the_second_leader());
        labrt::sleep(DURING_CRASH);
        assert_eq!([running_servers(&harness, 0), running_servers(&harness, FOREIGN_GID)], [2, 3]);
        nemesis.finish();
        harness.end();
    });
}

#[test]
fn a_group_that_is_removed_during_its_crash_stays_down() {
    assert_passes_without_skips(|| {
        let harness = start_groups(1);
        harness.add_plain(3, |_| Controller::default());
        let nemesis = harness.nemesis(&crash_of_the_second_leader());
        labrt::sleep(DURING_CRASH);

        let group = harness.cluster().group(1);
        harness.cluster().exit_group(1);
        nemesis.finish();
        assert!((0..3).all(|i| !group.is_running(i)));
        harness.end();
    });
}

// ---- two harnesses ----

#[test]
fn a_second_harness_without_faults_is_no_full_pass_unless_it_has_ended() {
    let second_gets_faults = |is_first_ended| {
        move || {
            let first = start_groups(1);
            if is_first_ended {
                first.end();
            }
            let second = start_groups(1);
            second.nemesis(&Schedule { duration_ms: 100, ..faultless_schedule() }).finish();
            second.end();
        }
    };
    assert_skipped("do not cover a second one", second_gets_faults(false));
    assert_passes_without_skips(second_gets_faults(true));
}

/// The servers of both clusters have the same names. Still, the votes of the busy one must not be
/// compared with the slow disks of the calm one, nor its elections count against that one's limit.
#[test]
fn the_elections_of_one_cluster_are_not_blamed_on_another() {
    assert_passes_without_skips(|| {
        let busy = start_groups(1);
        let calm = start_groups(1);
        let nemesis = calm.nemesis(&faultless_schedule());
        for i in 0..3 {
            let disk = calm.cluster().group(0).persister(i);
            disk.set_write_times(Duration::from_millis(1)..=Duration::from_millis(2));
        }

        // The busy cluster loses its leader once a second, throughout the 12 s of the schedule.
        let crash = |second: u64| {
            let kind = FaultKind::Crash { who: Target::Leader };
            Fault { at_ms: 1000 * second, lasts_ms: 100, kind }
        };
        busy.nemesis(&schedule_with((1..12).map(crash).collect())).finish();
        nemesis.finish();
        busy.end();
        calm.end();
    });
}

#[test]
#[ignore = "endurance"]
fn two_harnesses_pass_under_different_schedules() {
    for seed in 1..=60 {
        let run = tester::run(Backend::Sim, seed, &TestOptions::default(), move || {
            let mut limits = Limits::default();
            limits.servers = vec![3];
            limits.crowds = false;
            let schedules = [seed, seed + 1000].map(|seed| Schedule::generate(seed, &limits));
            let harnesses = schedules
                .each_ref()
                .map(|schedule| Harness::with_queries(schedule, |_| Counts::default()));

            let nemesis = harnesses[1].nemesis(&schedules[1]);
            let clerk = harnesses[1].clerk();
            harnesses[1].repeat(move |_| clerk.request(Increment(1)));

            harnesses[0].run(&schedules[0], || {
                let clerk = harnesses[0].clerk();
                move || _ = clerk.request(Increment(1)).unwrap()
            });
            nemesis.finish();
            for harness in &harnesses {
                harness.end();
            }
        });
        assert_eq!(run.verdict.report(), "", "seed {seed}");
    }
}

// ---- tasks on servers, and their leader ----

/// Each server of group 0 hands its connections to group 1 to the test, which tries them.
#[test]
fn the_calls_of_a_server_share_its_faults_and_end_with_it() {
    assert_passes_without_skips(|| {
        let harness = start_groups(1);
        let (started, hosts) = labrt::channel::unbounded();
        let group = harness.cluster().group(0);
        let network = harness.cluster().network();
        harness.cluster().make_group_start(1, 1, |_| {
            let service = labrpc::Service::new("Controller");
            vec![hosted([service.method::<Open<Controller>>(|()| Answer::NotLeader)], || ())]
        });
        harness.spawn_on_servers(move |_, host| {
            started.send((labrt::Node::current().name().to_owned(), host.ends(1))).unwrap();
        });

        let original_ends = BTreeMap::from_iter((0..3).map(|_| hosts.recv().unwrap()));
        let reaches = |ends: &Vec<ClientEnd>| ends[0].call::<Open<Controller>>(&()).is_ok();
        let who_reaches = || Vec::from_iter(original_ends.values().map(reaches));
        assert_eq!(who_reaches(), [true; 3]);
        assert_eq!(network.calls_of("server-0-2", "Open"), 1);

        // Each of these faults of a nemesis cuts S1 off.
        let who = Target::Server(1);
        let partition = FaultKind::Partition { one: vec![0, 2] };
        for kind in [
            FaultKind::Isolate { who },
            FaultKind::Mute { who },
            FaultKind::Deaf { who },
            partition,
        ] {
            let faults = vec![Fault { at_ms: 0, lasts_ms: 1000, kind }];
            let nemesis = harness.nemesis(&Schedule { duration_ms: 1000, ..schedule_with(faults) });
            labrt::sleep(SECOND / 10);
            assert_eq!(who_reaches(), [true, false, true]);
            nemesis.finish();
        }

        // The test's own faults count too.
        group.partition(&[0], &[1, 2]);
        group.disconnect_all(2);
        assert_eq!(who_reaches(), [false, true, false]);

        // After a restart, S1's old ends stay dead, and its new ones work.
        group.crash_server(1).unwrap();
        group.start_server(1);
        group.connect_all();
        assert_eq!(who_reaches(), [true, false, true]);
        let (_, new_ends) = hosts.recv().unwrap();
        assert!(reaches(&new_ends));
    });
}

#[test]
fn a_task_that_outlives_its_server_is_reported_at_the_line_of_the_test() {
    assert_fails(&format!("server-task, spawned at {}:", file!()), || {
        let harness = start_groups(1);
        harness.spawn_on_servers(|_, _| labrt::sleep(1000 * SECOND));
        harness.end();
    });
}

#[test]
fn a_group_knows_the_leader_that_the_tester_has_observed() {
    assert_passes_without_skips(|| {
        let harness = start_groups(1);
        harness.clerk().request(Increment(1)).unwrap();

        let leader = harness.leader(0).expect("a request has just been answered");
        assert_eq!(harness.cluster().group(0).observed_leader(), Some(leader));
        harness.end();
    });
}

// ---- direct calls to a server ----

/// Restarts all servers late in the run, so that their clocks are far behind that of the test.
/// Returns the new leader, which no client has called.
fn idle_leader(harness: &Harness<Server<Counts>>) -> Server<Counts> {
    labrt::sleep(10 * SECOND);
    harness.clerk().request(Increment(1)).unwrap();
    let group = harness.cluster().group(0);
    group.shutdown();
    group.start_servers();
    labrt::sleep(3 * SECOND); // time for an election
    harness.servers(0).swap_remove(harness.leader(0).expect("there is a leader"))
}

#[test]
fn an_idle_new_leader_serves_reads_and_stays_in_office() {
    assert_passes_without_skips(|| {
        let harness = start_groups(1);
        let leader = idle_leader(&harness);

        let before = leader.rsm().raft().state();
        assert_eq!(leader.rsm().read(SECOND, |state| state.machine().query(&1)), Ok(Some(1)));
        labrt::sleep(3 * SECOND);
        assert_eq!(leader.rsm().raft().state(), before);
        harness.end();
    });
}

#[test]
fn the_timeouts_of_a_direct_call_follow_the_servers_clock() {
    assert_passes_without_skips(|| {
        let harness = start_groups(1);
        let leader = idle_leader(&harness);
        harness.cluster().group(0).disconnect_all(harness.leader(0).unwrap());
        let request = || {
            let id = rsm::sessions::Client::new().next_request();
            rsm::exactly_once::Numbered { id, request: Request::Increment(Increment(1)) }
        };

        // The leader cannot commit, so a call with a callback and a blocking one both time out.
        let began = labrt::now();
        let (sender, failed) = labrt::oneshot::channel();
        leader.rsm().submit_for_client(request(), move |result| _ = sender.send(result.is_err()));
        assert_eq!(leader.rsm().submit_within(SECOND, request()), Err(rsm::SubmitError::TimedOut));
        assert_eq!(failed.recv(), Ok(true));
        assert!((SECOND..2 * SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());
    });
}
