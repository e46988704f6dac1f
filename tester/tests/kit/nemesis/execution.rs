//! The *nemesis*, the task that executes a schedule, must begin and end each fault on time.
//!
//! `nemesis::replay` gives a run a fixed schedule in JSON, which `nemesis::schedule` then returns
//! in place of a random one. The last argument of `Nemesis::start` tells the nemesis who leads. The
//! *oracle* runs alongside it, and watches waiting times and the use of resources.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use kvapi::GetArgs;
use tester::nemesis::{self, Fault, FaultKind, Limits, Nemesis, Schedule, Target};
use tester::verdicts::Backend;
use tester::{Cluster, ClusterOptions, ServerName, hosted};

use super::schedule_json;
use crate::service::{Flaw, Get, call_counter, counter_cluster, kv_service};
use crate::support::assert_passes;

/// S1 is down from 100 to 300 ms. From 150 to 250 ms, S0 does not hear from S2, and the requests of
/// clients are delayed beyond their timeout of 20 ms.
const THREE_FAULTS: &str = r#"{
    "seed":5,"servers":3,"clients":1,"operations":1,"duration_ms":400,"faults":[
    {"at_ms":100,"lasts_ms":200,"kind":"crash","who":{"server":1}},
    {"at_ms":150,"lasts_ms":100,"kind":"cut","pairs":[[2,0]]},
    {"at_ms":150,"lasts_ms":100,"kind":"clients","held_up":100,"patience_ms":20}]}"#;

#[test]
fn faults_begin_and_end_as_written() {
    let run = tester::verdicts::run(Backend::Sim, 5, &nemesis::replay(THREE_FAULTS), || {
        let schedule = nemesis::schedule(&Limits::harsh());
        let cluster = counter_cluster(schedule.servers);
        let group = cluster.group(0);
        let nemesis = Nemesis::start(&cluster, &schedule, || None);
        let client = cluster.make_client();
        let answers = |server| call_counter(&client, server).is_ok();
        let sleep_until_ms =
            |ms: u64| labrt::sleep_until(labrt::Instant::from_nanos(ms * 1_000_000));

        sleep_until_ms(50);
        assert!(group.is_running(1) && answers(0));

        sleep_until_ms(120);
        assert!(!group.is_running(1) && answers(0));

        sleep_until_ms(160);
        let asked = labrt::now();
        assert!(!answers(0), "held up for longer than the client waits");
        assert_eq!(asked.elapsed(), Duration::from_millis(20));

        sleep_until_ms(310);
        assert!(group.is_running(1) && answers(0) && answers(1));
        nemesis.finish();
        assert!(labrt::now().as_nanos() >= 400_000_000, "the schedule lasts 400 ms");
    });
    assert!(run.verdict.is_pass(), "{}", run.verdict.report());
}

/// A Raft that holds its lock while it saves answers late on a slow disk. If the nemesis waited for
/// it to say who leads, all later faults would be late.
#[test]
fn a_leader_with_a_slow_disk_does_not_hold_up_the_nemesis() {
    const FAULTS: &str = r#"{
        "seed":1,"servers":3,"clients":1,"operations":1,"duration_ms":400,
        "faults":[
            {"at_ms":10,"lasts_ms":300,"kind":"slow-disk","who":"all","write_us":5000000},
            {"at_ms":100,"lasts_ms":20,"kind":"isolate","who":"leader"},
            {"at_ms":200,"lasts_ms":20,"kind":"isolate","who":"leader"}
        ]
    }"#;

    let run = tester::verdicts::run(Backend::Sim, 1, &nemesis::replay(FAULTS), || {
        let schedule = nemesis::schedule(&Limits::harsh());
        let cluster = counter_cluster(schedule.servers);
        let leader = || {
            labrt::sleep(Duration::from_secs(5)); // until the lock is free
            Some(0)
        };
        Nemesis::start(&cluster, &schedule, leader).finish();
        assert!(labrt::now().as_nanos() < 1_000_000_000, "finished at {:?}", labrt::now());
    });
    assert!(run.verdict.is_pass(), "{}", run.verdict.report());
}

/// Runs a schedule of 5 s with these faults on three servers, and checks that it ends on time.
/// `leader` is called for each fault that targets the leader.
#[track_caller]
fn assert_ends_on_time(faults: &str, leader: fn() -> Option<usize>) {
    let options = nemesis::replay(&schedule_json(3, faults));
    let run = tester::verdicts::run(Backend::Sim, 1, &options, move || {
        let schedule = nemesis::schedule(&Limits::harsh());
        let cluster = counter_cluster(schedule.servers);
        Nemesis::start(&cluster, &schedule, leader).finish();

        // The oracle needs up to two polls of 100 ms to stop.
        let delay = tester::timeline::run_time() - schedule.duration();
        assert!(delay <= Duration::from_millis(200), "the schedule ends {delay:?} late");
    });
    assert_eq!(run.verdict.report(), "", "{faults}");
}

/// The fault `held-tasks` stalls tasks. If it stalled the nemesis too, each step of a flapping link
/// would be late, and the run would exceed its time limit (as seed 1110005 of `nemesis_4c` did).
#[test]
fn held_tasks_delay_neither_the_nemesis_nor_the_oracle() {
    let faults = r#"
        {"at_ms":100,"lasts_ms":4900,"kind":"held-tasks","one_in":1,"longest_ms":60000},
        {"at_ms":1000,"lasts_ms":3000,"kind":"flap","who":{"server":0},"period_ms":6}"#;
    assert_ends_on_time(faults, || None);
}

#[test]
fn a_leader_that_a_fault_blocks_does_not_hold_up_the_nemesis() {
    for blocking_fault in [
        r#""kind":"hanging-disk","who":"all""#,
        r#""kind":"pause","who":"all""#,
        r#""kind":"held-tasks","one_in":1,"longest_ms":100"#,
    ] {
        let faults = format!(
            r#"{{"at_ms":10,"lasts_ms":300,{blocking_fault}}},
            {{"at_ms":100,"lasts_ms":20,"kind":"isolate","who":"leader"}}"#
        );
        assert_ends_on_time(&faults, || {
            labrt::sleep(Duration::from_secs(10));
            Some(0)
        });
    }
}

/// A cluster of one key/value server, which counts its starts in `starts`.
fn cluster_that_counts(starts: Arc<AtomicUsize>) -> Cluster {
    Cluster::new(ClusterOptions::new(1), move |_| {
        starts.fetch_add(1, Ordering::SeqCst);
        vec![hosted([kv_service(Flaw::None)], || {})]
    })
}

/// A schedule whose only fault lasts 2 ms. It crashes S0 at its `nth` switch point (a call at which
/// another task may run), if S0 gets that far in time.
fn brief_crash_at(nth: u64) -> Schedule {
    let kind = FaultKind::CrashAtSwitch { who: Target::Server(0), nth };
    Schedule {
        duration_ms: 5,
        latency_ms: 0,
        faults: vec![Fault { at_ms: 1, lasts_ms: 2, kind }],
        ..Schedule::generate(1, &Limits::harsh())
    }
}

/// Other tasks may run between the steps of the nemesis while it ends a fault. A server that
/// crashes in that moment must be started again too.
#[test]
fn a_server_that_crashes_while_its_fault_ends_is_started_again() {
    assert_passes(|| {
        let starts = Arc::new(AtomicUsize::new(0));
        let cluster = cluster_that_counts(Arc::clone(&starts));

        // Keep the server busy, so that it reaches the points at which it can crash.
        let client = cluster.make_client();
        let args = GetArgs { key: "k".to_owned() };
        let answers = move || client.call::<Get>(ServerName::new(0, 0), &args).is_ok();
        let done = Arc::new(AtomicBool::new(false));
        let traffic = tester::spawn({
            let answers = answers.clone();
            let done = Arc::clone(&done);
            move || {
                while !done.load(Ordering::SeqCst) {
                    answers();
                }
            }
        });

        // Of many short faults, some crash the server just as they end.
        for round in 1..=500 {
            let schedule = brief_crash_at(round % 10 + 1);
            Nemesis::start(&cluster, &schedule, || None).finish();
            assert!(answers(), "it is down after crash {round}");
        }

        done.store(true, Ordering::SeqCst);
        traffic.join().unwrap();
        let starts = starts.load(Ordering::SeqCst);
        assert!(starts > 50, "{starts} starts are too few for this test");
    });
}
