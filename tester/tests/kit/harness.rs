//! The crate `service-tester` must find slow and diverging services, and accept correct ones.
//!
//! Its [`Harness`] runs groups of replicas of a service, here [`Counts`]. A *nemesis* injects the
//! faults of a schedule, and meanwhile limits how long a client may wait. `Harness::end` lets the
//! replicas catch up, and compares their states.

mod groups;
mod journal;
mod pulled_shards;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrt::future::block_on;
use rsm::exactly_once::{CallError, Requester as _, Server, Service};
use rsm::queries::Queries;
use serde::{Deserialize, Serialize};
use service_tester::{Harness, Setup};
use tester::nemesis::{self, Fault, FaultKind, Nemesis, Schedule, Target};

use crate::support::{assert_contains, assert_fails, assert_passes, report_of};

#[expect(clippy::disallowed_types, reason = "the comparison must accept its order")]
type Unordered = std::collections::HashMap<u64, u64>;

/// The service under test: a counter for each key.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
struct Counts {
    counts: Unordered,
    /// Differs between the servers, and is not part of the replicated state.
    #[serde(skip)]
    start: u64,
}

/// Adds one to the counter of this key, and returns its new value.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Increment(u64);

impl rsm::Request<Counts> for Increment {
    type Reply = u64;

    fn execute(self, machine: &mut Counts) -> u64 {
        let count = machine.counts.entry(self.0).or_default();
        *count += 1;
        *count
    }
}

/// The key that [`Diverge`] writes, and reports then name. No test increments it.
const DIVERGING_KEY: u64 = 77;

/// A bug: it copies a value that differs between the servers into the state.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Diverge;

impl rsm::Request<Counts> for Diverge {
    type Reply = ();

    fn execute(self, machine: &mut Counts) {
        machine.counts.insert(DIVERGING_KEY, machine.start);
    }
}

/// A bug: the machine takes this many seconds.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Dawdle(u64);

impl rsm::Request<Counts> for Dawdle {
    type Reply = ();

    fn execute(self, _: &mut Counts) {
        labrt::sleep(Duration::from_secs(self.0));
    }
}

rsm::requests! {
    enum Request for Counts => #[derive(Serialize, Deserialize)] Reply {
        Increment(Increment),
        Diverge(Diverge),
        Dawdle(Dawdle),
    }
}

impl Service for Counts {
    const NAME: &'static str = "Counts";
}

impl Queries for Counts {
    type Query = u64;
    type Answer = u64;

    fn query(&self, key: &u64) -> Option<u64> {
        self.counts.get(key).copied()
    }
}

/// Groups of three servers, whose values of `start` count from 1.
fn start_groups(groups: u64) -> Harness<Server<Counts>> {
    let starts = AtomicU64::new(1);
    let new_machine =
        move |_| Counts { start: starts.fetch_add(1, Ordering::SeqCst), ..Counts::default() };
    Harness::with_queries(Setup::from(3).groups(groups), new_machine)
}

/// One client with one operation, and the given faults within 12 s.
fn schedule_with(faults: Vec<Fault>) -> Schedule {
    Schedule {
        servers: 3,
        clients: 1,
        operations: 1,
        duration_ms: 12_000,
        faults,
        ..Schedule::default()
    }
}

/// A schedule under which the limits on waiting apply, although nothing fails.
fn faultless_schedule() -> Schedule {
    schedule_with(Vec::new())
}

// ---- comparing replicas ----

#[test]
fn replicas_with_a_hash_map_and_a_cache_are_equal_after_restarts() {
    assert_passes(|| {
        let harness = start_groups(1);
        let clerk = harness.clerk();
        let group = harness.cluster().group(0);
        group.shutdown_server(2);
        for key in 0..40 {
            assert_eq!(clerk.request(Increment(key)), Ok(1));
        }

        // The harness restarts all servers, and S2 has to catch up.
        group.shutdown();
        harness.end();
        for server in harness.servers(0) {
            assert_eq!(server.rsm().with_machine(|state| state.machine().counts.len()), 40);
        }
    });
}

#[test]
fn replicas_that_differ_fail_the_test() {
    // The servers of group 1 are the fourth to sixth to start.
    let expected = "the states of G1.S0 and G1.S1 differ after the same log entries: `counts[77]` \
                    is 4 on G1.S0, but 5 on G1.S1";
    let report = report_of(|| {
        let harness = start_groups(2);
        let clerk = &harness.clerks()[1];
        for key in 0..5 {
            assert_eq!(clerk.request(Increment(key)), Ok(1));
        }
        clerk.request(Diverge).unwrap();
        harness.end();
    });

    assert!(report.contains(expected) && !report.contains("snapshot"), "{report}");
}

/// `start` has its value from the constructor until a snapshot resets it to 0.
#[test]
fn a_difference_after_a_restore_names_it_and_the_field_that_snapshots_lack() {
    let report = report_of(|| {
        let harness = start_groups(1);
        let clerk = harness.clerk();
        let group = harness.cluster().group(0);

        // Write enough for a snapshot, and restart S1 from it.
        for key in 0..60 {
            assert_eq!(clerk.request(Increment(key)), Ok(1));
        }
        group.shutdown_server(1);
        group.start_server(1);
        group.connect_all();
        labrt::sleep(Duration::from_secs(2)); // time for S1 to rejoin

        clerk.request(Diverge).unwrap();
        harness.end();
    });

    for expected in [
        "`counts[77]` is 1 on S0, but 0 on S1",
        "S1 restarted from a snapshot at ",
        "hint: snapshots do not preserve `start`",
    ] {
        assert_contains(&report, expected);
    }
}

#[test]
fn a_difference_is_named_by_its_path_through_any_type() {
    type List = Vec<Option<(u64, u64)>>;

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    struct Nested {
        lists: BTreeMap<(String, char), List>,
        set: BTreeSet<u64>,
    }

    impl rsm::StateMachine for Nested {
        type Request = ();
        type Reply = ();
        fn do_op(&mut self, (): ()) {}
    }

    let expected =
        r#"`lists[("a\": {, ", '"')][1].1` is 0 on S0, but 1 on S1; `set[0]` is present"#;
    assert_fails(expected, || {
        let starts = AtomicU64::new(0);
        let new_machine = move |_| {
            let start = starts.fetch_add(1, Ordering::SeqCst);
            // The key is full of characters that delimit values in `Debug` output.
            let key = ("a\": {, ".into(), '"');
            Nested { lists: [(key, vec![None, Some((5, start))])].into(), set: [9, start].into() }
        };
        let services = |rsm: &rsm::Rsm<Nested>| rsm.services(labrpc::Service::new("N")).into();
        Harness::custom(3, new_machine, rsm::Rsm::start, services).end();
    });
}

#[test]
fn a_replica_that_has_stopped_fails_the_test() {
    assert_fails("group 0 have not caught up after 15 s: S1 has stopped", || {
        let harness = start_groups(1);
        harness.servers(0)[1].kill();
        harness.end();
    });
}

// ---- clients that wait ----

#[test]
fn a_slow_call_fails_the_test_but_a_long_wait_does_not() {
    let dawdle = |seconds| {
        move || {
            let harness = start_groups(2);
            let nemesis = harness.nemesis(&faultless_schedule());
            let clerks = harness.clerks();

            // Nobody writes key 1, so this waits until its timeout, which is no fault of the
            // service. In the passing run it takes 10 s, as long as the call that fails the other.
            assert!(clerks[0].wait_within(Duration::from_secs(10) / seconds, 1).is_err());
            clerks[1].request(Dawdle(seconds.into())).unwrap();
            nemesis.finish();
            harness.end();
        }
    };

    assert_passes(dawdle(1));
    assert_fails(
        "waiting time exceeded in G1: a call of client 1 to group 1 has waited",
        dawdle(10),
    );
}

#[test]
fn async_calls_and_queries_are_timed_too() {
    for what in ["call", "query"] {
        assert_fails(&format!("a {what} of client 0 to group 0 has waited"), move || {
            let harness = start_groups(1);
            let nemesis = harness.nemesis(&faultless_schedule());
            let clerk = harness.clerk();
            clerk.client().disconnect_all();

            let timeout = Duration::from_secs(10);
            match what {
                "call" => _ = block_on(clerk.request_async_within(timeout, Increment(1))),
                _ => _ = block_on(clerk.query_async_within(timeout, 1)),
            }
            nemesis.finish();
        });
    }
}

/// A *flaky* clerk lets a few calls time out on purpose. Some of those requests still arrive later,
/// and others are lost.
#[test]
fn a_flaky_clerk_times_out_only_during_faults_and_its_requests_arrive_late() {
    assert_passes(|| {
        let harness = start_groups(1);
        let clerk = &harness.flaky_clerks()[0];
        const CALLS: u64 = 500;
        let increments =
            |key| (0..CALLS).map(|_| clerk.request(Increment(key))).collect::<Vec<_>>();
        assert!(increments(0).iter().all(Result::is_ok));

        // While a nemesis runs, 1 to 6 percent of the calls time out.
        let nemesis = harness.nemesis(&faultless_schedule());
        let errors: Vec<_> = increments(1).into_iter().filter_map(Result::err).collect();
        assert!((5..30).contains(&errors.len()), "{errors:?}");
        assert!(errors.iter().all(|error| *error == CallError::TimedOut), "{errors:?}");

        let early = harness.clerk().query(1).unwrap();
        nemesis.finish();
        let late = clerk.query(1).unwrap();
        assert!(early < late, "no request is late: {early:?}");
        assert!(late < Some(CALLS), "no request is lost");

        assert!(increments(2).iter().all(Result::is_ok));
        harness.end();
    });
}

#[test]
fn a_repeated_operation_runs_until_the_end_and_may_fail_only_during_faults() {
    assert_passes(|| {
        let harness = start_groups(1);
        let errors = Arc::new(AtomicU64::new(0));
        harness.repeat({
            let errors = Arc::clone(&errors);
            move |clerks| {
                let reply = clerks[0].request(Increment(1));
                if reply.is_err() {
                    errors.fetch_add(1, Ordering::SeqCst);
                }
                reply
            }
        });
        harness.nemesis(&faultless_schedule()).finish();
        harness.end();

        let count = harness.clerk().query(1).unwrap();
        assert!(errors.load(Ordering::SeqCst) > 1 && count > Some(50), "{errors:?}, {count:?}");
        labrt::sleep(Duration::from_secs(2));
        assert_eq!(harness.clerk().query(1), Ok(count));
    });

    assert_fails("the repeated operation fails without a fault: \"broken\"", || {
        start_groups(1).repeat(|_| Err::<(), _>("broken"));
        labrt::sleep(Duration::from_secs(1));
    });
}

#[test]
fn a_client_that_never_finishes_fails_the_test() {
    assert_fails("a client is still waiting for a reply", || {
        let harness = start_groups(1);
        harness.run(&faultless_schedule(), || {
            let clerk = harness.clerk();
            move || _ = clerk.wait(1)
        });
    });
}

// ---- faults in several groups ----

/// A fault's start time, modulo the number of groups, selects the group that it hits.
#[test]
fn each_fault_hits_one_group_and_faults_of_the_network_hit_all() {
    assert_passes(|| {
        let harness = start_groups(2);
        let fault = |at_ms, kind| Fault { at_ms, lasts_ms: 2000, kind };
        let nemesis = harness.nemesis(&schedule_with(vec![
            fault(2000, FaultKind::Crash { who: Target::Server(2) }),
            fault(2001, FaultKind::Crash { who: Target::Leader }),
            fault(1000, FaultKind::Unreliable),
        ]));
        let down = |gid| -> Vec<usize> {
            (0..3).filter(|&i| !harness.cluster().group(gid).is_running(i)).collect()
        };

        // Look just before the crashes, and just after them.
        labrt::sleep(Duration::from_millis(1990));
        let leader = harness.leader(1).expect("group 1 has a leader");
        labrt::sleep(Duration::from_millis(60));
        assert_eq!([down(0), down(1)], [[2], [leader]]);
        assert_ne!(harness.leader(1), Some(leader), "a crashed server counts as the leader");
        assert!(!harness.cluster().is_reliable(), "a fault in group 1 has repaired the network");

        nemesis.finish();
        assert!(down(0).is_empty() && down(1).is_empty() && harness.cluster().is_reliable());
        harness.end();
    });
}

/// The schedule is given as a file, in the form in which every release saves it.
#[test]
fn the_report_names_the_group_of_each_fault() {
    let fault = |at_ms, kind| Fault { at_ms, lasts_ms: 100, kind };
    let saved = schedule_with(vec![
        fault(2, FaultKind::Crash { who: Target::Server(0) }),
        fault(3, FaultKind::Pause { who: Target::Leader }),
        fault(4, FaultKind::Partition { one: vec![0] }),
        fault(5, FaultKind::Unreliable),
    ]);
    let options = nemesis::replay(&Schedule { duration_ms: 200, ..saved }.to_json());

    let faults = |groups| {
        let test = runner::TestId::new("groups_of_faults", "tester");
        let judged = runner::judge(&test, &options, &Default::default(), move || {
            start_groups(groups).nemesis(&nemesis::schedule(&Default::default())).finish();
            tester::fatal!("on purpose");
        });
        // The report has a line for each fault: its start, its duration and its name.
        let faults = judged.text.lines().filter_map(|line| line.split_once(" s + 0.100 s  "));
        faults.map(|(_, fault)| fault).collect::<Vec<_>>().join("; ")
    };
    assert_eq!(
        faults(3),
        "crash G2.S0; pause the leader of G0; partition [0] from the others in G1; \
         unreliable network"
    );
    assert_eq!(
        faults(1),
        "crash S0; pause the leader; partition [0] from the others; unreliable network"
    );
}

// ---- setting up a harness ----

#[test]
fn mistakes_in_the_test_are_named() {
    assert_fails("at least one server, not 0 groups of 3", || drop(start_groups(0)));
    assert_fails("but no group 2", || _ = start_groups(2).leader(2));

    let cases: [(&[u64], usize, &str); 4] = [
        (&[], 3, "needs at least one group"),
        (&[0, 0], 3, "group 0 is listed twice"),
        (&[0, 1], 3, "there is no group 1"),
        (&[0], 5, "group 0 has 3 servers, but the schedule is for 5"),
    ];
    for (gids, servers, expected) in cases {
        assert_fails(expected, move || {
            let schedule = Schedule { servers, ..faultless_schedule() };
            Nemesis::start_across(start_groups(1).cluster(), gids, &schedule, |_| None).finish();
        });
    }
}

/// A machine whose replies are not serde types needs no attribute, and runs on a plain `Rsm`.
#[test]
fn a_plain_rsm_with_other_replies_is_tested_too() {
    #[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
    struct Sum(u64);

    #[derive(Clone, PartialEq, Debug)]
    struct NotSerde(u64);

    impl rsm::Request<Sum> for Increment {
        type Reply = NotSerde;

        fn execute(self, sum: &mut Sum) -> NotSerde {
            sum.0 += self.0;
            NotSerde(sum.0)
        }
    }

    rsm::requests! {
        enum Request for Sum => Reply {
            Increment(Increment),
        }
    }

    assert_passes(|| {
        let services = |rsm: &rsm::Rsm<Sum>| rsm.services(labrpc::Service::new("Sum")).into();
        let harness = Harness::custom(3, |_| Sum::default(), rsm::Rsm::start, services);
        labrt::sleep(Duration::from_secs(2)); // time for an election

        let leader = &harness.servers(0)[harness.leader(0).expect("there is a leader")];
        let reply = leader.submit(Request::Increment(Increment(4))).unwrap();
        assert_eq!(reply, Reply::Increment(NotSerde(4)));
        harness.end();
    });
}
