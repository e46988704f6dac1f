//! A harness with groups of several types, and two harnesses in one test.
//!
//! `start_groups(n)` starts a harness with `n` groups of three servers of [`Counts`], a counter for
//! each key. A *nemesis* injects the faults of a schedule, and `Harness::end` compares the
//! replicas. `add_plain` and `add_timed` add a group of another service, and return a handle to it.
//!
//! If some servers are out of the nemesis's reach, the test is *no full pass*: it does not fail,
//! but it reports a skipped check.

use std::time::Duration;

use rsm::exactly_once::{Requester as _, Server, Service};
use rsm::queries::Queries;
use rsm::timed::{LogTime, Timed};
use serde::{Deserialize, Serialize};
use service_tester::{Harness, Setup};
use tester::nemesis::{Fault, FaultKind, Schedule, Target};
use tester::verdicts::{Backend, Outcome};
use tester::{ServerSetup, TestOptions, hosted};

use super::{
    Counts, Diverge, Increment, faultless_schedule, schedule_with, small_limits, start_groups,
};
use crate::support::{assert_fails, assert_passes_without_skips, simulate};

/// A time in the middle of [`crash_of_the_second_leader`].
const DURING_CRASH: Duration = Duration::from_millis(2500);

/// The two requests of a [`Controller`]. The second is a bug, because it makes replicas differ.
const STORE_ONE: bool = false;
const STORE_RANDOM: bool = true;

/// A second type of service, which holds one number. If it is timed, a 1 expires and becomes a 2.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Controller(u64);

impl rsm::StateMachine for Controller {
    type Request = bool;
    type Reply = ();

    fn do_op(&mut self, request: bool) {
        self.0 = match request {
            STORE_ONE => 1,
            STORE_RANDOM => labrt::random_u64(),
        };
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
        labrt::sleep(Duration::from_secs(1));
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
        harness.clerk().request(Diverge::ByServer).unwrap();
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

/// Starts another harness, runs a short schedule on it, and ends it.
fn run_second_harness() {
    let second = start_groups(1);
    second.nemesis(&Schedule { duration_ms: 100, ..faultless_schedule() }).finish();
    second.end();
}

#[test]
fn a_harness_that_gets_no_faults_is_no_full_pass() {
    assert_skipped("do not cover a second one", || {
        let _first = start_groups(1);
        run_second_harness();
    });
}

#[test]
fn a_harness_that_has_ended_needs_no_faults() {
    assert_passes_without_skips(|| {
        let first = start_groups(1);
        first.end();
        run_second_harness();
    });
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

/// Runs two harnesses concurrently, each with clients and a random schedule of its own.
fn run_two_schedules(seed: u64) {
    let main_schedule = Schedule::generate(seed, &small_limits());
    let background_schedule = Schedule::generate(seed + 1000, &small_limits());
    let harnesses = [&main_schedule, &background_schedule]
        .map(|schedule| Harness::with_queries(schedule, |_| Counts::default()));
    let [main, background] = &harnesses;

    let nemesis = background.nemesis(&background_schedule);
    let background_clerk = background.clerk();
    background.repeat(move |_| background_clerk.request(Increment(1)));

    main.run(&main_schedule, || {
        let clerk = main.clerk();
        move || _ = clerk.request(Increment(1)).unwrap()
    });

    nemesis.finish();
    main.end();
    background.end();
}

#[test]
#[ignore = "endurance"]
fn two_harnesses_pass_under_different_schedules() {
    for seed in 1..=60 {
        let body = move || run_two_schedules(seed);
        let run = tester::verdicts::run(Backend::Sim, seed, &TestOptions::default(), body);
        assert_eq!(run.verdict.report(), "", "seed {seed}");
    }
}
