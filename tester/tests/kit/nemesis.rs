//! Schedules of faults: how they are generated, stored as JSON, executed and shrunk.
//!
//! The *nemesis* is the task that executes a schedule. `nemesis::replay` gives a run a fixed
//! schedule, which `nemesis::schedule` then returns in place of a random one.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use kvapi::GetArgs;
use runner::Settings;
use tester::nemesis::{self, Fault, FaultKind, Limits, Nemesis, Schedule, Target};
use tester::{Backend, Cluster, ClusterOptions, ServerName, hosted};

use crate::service::{Flaw, Get, call_counter, counter_cluster, kv_service};
use crate::support::{assert_contains, assert_passes, run_test_with};

/// A schedule of 5 s for three servers. `faults` are JSON objects, separated by commas.
fn schedule_json(faults: &str) -> String {
    let size = r#""seed":1,"servers":3,"clients":1,"operations":1,"duration_ms":5000"#;
    format!(r#"{{{size},"faults":[{faults}]}}"#)
}

// ---- generating ----

#[test]
fn a_seed_draws_one_schedule_and_json_keeps_it() {
    let limits = Limits::default().client_duplicates(true);
    for seed in 0..2000 {
        let generated = Schedule::generate(seed, &limits);
        assert_eq!(generated, Schedule::generate(seed, &limits));
        assert_eq!(Schedule::from_json(&generated.to_json()).unwrap(), generated, "seed {seed}");
    }
}

#[test]
fn seeds_draw_different_schedules() {
    let limits = Limits::default().client_duplicates(true);
    let sizes: BTreeSet<usize> =
        (0..100).map(|seed| Schedule::generate(seed, &limits).faults.len()).collect();
    assert!(sizes.len() > 10, "seeds differ: {sizes:?}");
}

/// A stranded leader is added behind the faults that the seed has without it.
#[test]
fn about_half_of_the_schedules_strand_a_leader() {
    let mut stranded = 0;
    for seed in 0..200 {
        let plain = Schedule::generate(seed, &Limits::default());
        let schedule = Schedule::generate(seed, &Limits::default().stranded_leaders(true));
        assert!(schedule.faults.starts_with(&plain.faults));
        assert!(schedule.duration_ms <= plain.duration_ms + 4000);
        if schedule.strandings().last().is_some_and(|at| *at > plain.duration()) {
            stranded += 1;
        }
    }
    // 100 are expected, and the margin is nearly three standard deviations.
    assert!((80..120).contains(&stranded));
}

#[test]
fn limits_rule_out_failing_writes_and_long_outages() {
    let faults_of = |limits: &Limits| -> Vec<_> {
        (1..=100).flat_map(|seed| Schedule::generate(seed, limits).faults).collect()
    };
    let mut limits = Limits::default();
    limits.failing_writes = false;
    limits.longest_outage_ms = Some(500);

    for (faults, is_limited) in [(faults_of(&Limits::default()), false), (faults_of(&limits), true)]
    {
        let fails = faults.iter().any(|fault| matches!(fault.kind, FaultKind::FailingDisk { .. }));
        let crashes = faults.iter().filter(|fault| matches!(fault.kind, FaultKind::Crash { .. }));
        assert_eq!(fails, !is_limited);
        assert_eq!(crashes.map(|fault| fault.lasts_ms).max() == Some(500), is_limited);
    }
}

// ---- reading files ----

#[test]
fn what_no_run_can_follow_is_refused() {
    let refusal = |text: &str| Schedule::from_json(text).unwrap_err().to_string();
    let json_with = |servers: usize, fault: &str| {
        let size = r#""clients":1,"operations":1,"duration_ms":1000"#;
        format!(r#"{{"seed":1,"servers":{servers},{size},"faults":[{fault}]}}"#)
    };

    assert!(refusal("{").starts_with("not a schedule: "));
    assert!(refusal(r#"{"format":2,"new":1}"#).contains("it has format 2"));
    assert!(
        refusal(&json_with(3, r#"{"at_ms":1,"lasts_ms":1,"kind":"tea-break"}"#))
            .contains("tea-break")
    );

    assert!(refusal(&json_with(0, "")).contains("1 to 99 servers, not 0"));
    let crash = r#"{"at_ms":1,"lasts_ms":1,"kind":"crash","who":{"server":3}}"#;
    assert_eq!(
        refusal(&json_with(3, crash)),
        "fault 0 names server 3, but there are 3: count from 0"
    );
    let loss = r#"{"at_ms":1,"lasts_ms":1,"kind":"links","loss":101}"#;
    assert_eq!(refusal(&json_with(3, loss)), "fault 0: a probability is at most 100 percent");
    let flap = r#"{"at_ms":1,"lasts_ms":1,"kind":"flap","who":"leader","period_ms":0}"#;
    assert!(refusal(&json_with(3, flap)).contains("0 ms"));

    // The same crash is valid once its server exists.
    let crash = json_with(4, crash);
    assert_eq!(Schedule::from_json(&crash).unwrap().faults.len(), 1);
}

#[test]
fn a_missing_schedule_file_fails_the_test() {
    let temporary = tempfile::tempdir().unwrap();
    let path = temporary.path().join("missing.json");
    let mut settings = Settings::default();
    settings.input = Some(path);
    let judgement = run_test_with("scheduled", &settings, || {});
    assert!(
        !judgement.passed && judgement.text.starts_with("FAIL LAB_SCHEDULE="),
        "{}",
        judgement.text
    );
}

/// A file omits `corrupt` and `up_to_us` if they are zero, but they are not unknown.
#[test]
fn only_the_unknown_fields_of_a_fault_get_a_warning() {
    let faults = r#"
        {"at_ms":1,"lasts_ms":1,"kind":"links","los":40,"corrupt":0,"patience_ms":null},
        {"at_ms":1,"lasts_ms":1,"kind":"slow-disk","who":"all","write_us":1,"up_to_us":0},
        {"at_ms":1,"lasts_ms":1,"kind":"slow-disk","who":"all","write_us":1,"up_to_ms":9},
        {"at_ms":1,"lasts_ms":1,"kind":"chain","who":"all"}"#;
    let run = tester::run(Backend::Sim, 1, &nemesis::replay(&schedule_json(faults)), || {
        assert_eq!(nemesis::schedule(&Limits::default()).faults.len(), 4);
    });

    assert_eq!(run.verdict.report(), "");
    assert_eq!(run.output.matches("warning: ").count(), 3, "{}", run.output);
    for (fault, field) in [(0, "los"), (2, "up_to_ms"), (3, "who")] {
        let warning = format!("fault {fault} of the schedule has the unknown field {field:?}");
        assert!(run.output.contains(&warning), "{}", run.output);
    }
}

// ---- executing ----

/// S1 is down from 100 to 300 ms. From 150 to 250 ms, S0 does not hear from S2, and the requests of
/// clients are delayed beyond their timeout of 20 ms.
const THREE_FAULTS: &str = r#"{
    "seed":5,"servers":3,"clients":1,"operations":1,"duration_ms":400,"faults":[
    {"at_ms":100,"lasts_ms":200,"kind":"crash","who":{"server":1}},
    {"at_ms":150,"lasts_ms":100,"kind":"cut","pairs":[[2,0]]},
    {"at_ms":150,"lasts_ms":100,"kind":"clients","held_up":100,"patience_ms":20}]}"#;

#[test]
fn faults_begin_and_end_as_written() {
    let run = tester::run(Backend::Sim, 5, &nemesis::replay(THREE_FAULTS), || {
        let schedule = nemesis::schedule(&Limits::default());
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
    const FAULTS: &str = r#"{"seed":1,"servers":3,"clients":1,"operations":1,"duration_ms":400,
        "faults":[{"at_ms":10,"lasts_ms":300,"kind":"slow-disk","who":"all","write_us":5000000},
        {"at_ms":100,"lasts_ms":20,"kind":"isolate","who":"leader"},
        {"at_ms":200,"lasts_ms":20,"kind":"isolate","who":"leader"}]}"#;
    let run = tester::run(Backend::Sim, 1, &nemesis::replay(FAULTS), || {
        let schedule = nemesis::schedule(&Limits::default());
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
    let options = nemesis::replay(&schedule_json(faults));
    let run = tester::run(Backend::Sim, 1, &options, move || {
        let schedule = nemesis::schedule(&Limits::default());
        let cluster = counter_cluster(schedule.servers);
        Nemesis::start(&cluster, &schedule, leader).finish();

        // The oracle needs up to two polls of 100 ms to stop.
        let delay = tester::run_time() - schedule.duration();
        assert!(delay <= Duration::from_millis(200), "the schedule ends {delay:?} late");
    });
    assert_eq!(run.verdict.report(), "", "{faults}");
}

/// This is the short form of seed 1110005 of `nemesis_4c`, in which the nemesis stalled at each
/// step of a flapping link, and exceeded the time limit.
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

/// Other tasks may run between the steps of the nemesis while it ends a fault. A server that
/// crashes in that moment must be started again too.
#[test]
fn a_server_that_crashes_while_its_fault_ends_is_started_again() {
    assert_passes(|| {
        let starts = Arc::new(AtomicUsize::new(0));
        let cluster = Cluster::new(ClusterOptions::new(1), {
            let starts = Arc::clone(&starts);
            move |_| {
                starts.fetch_add(1, Ordering::SeqCst);
                vec![hosted([kv_service(Flaw::None)], || {})]
            }
        });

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
        let mut schedule = Schedule::generate(1, &Limits::default());
        schedule.duration_ms = 5;
        schedule.latency_ms = 0;
        for round in 1..=500 {
            let kind = FaultKind::CrashAtSwitch { who: Target::Server(0), nth: round % 10 + 1 };
            schedule.faults = vec![Fault { at_ms: 1, lasts_ms: 2, kind }];
            Nemesis::start(&cluster, &schedule, || None).finish();
            assert!(answers(), "it is down after crash {round}");
        }

        done.store(true, Ordering::SeqCst);
        traffic.join().unwrap();
        let starts = starts.load(Ordering::SeqCst);
        assert!(starts > 50, "{starts} starts are too few for this test");
    });
}

// ---- shrinking ----

/// The number of crashes that name their server by its index.
fn crashes_by_index(schedule: &Schedule) -> usize {
    let kinds = schedule.faults.iter().map(|fault| &fault.kind);
    kinds.filter(|kind| matches!(kind, FaultKind::Crash { who: Target::Server(_) })).count()
}

/// A test that fails if its schedule has any such crash, so a single fault is enough.
fn failing_test() {
    let schedule = nemesis::schedule(&Limits::default());
    let cluster = counter_cluster(schedule.servers);
    Nemesis::start(&cluster, &schedule, || None).finish();
    if crashes_by_index(&schedule) > 0 {
        tester::fatal!("{} clients have seen it", schedule.clients);
    }
}

/// A failing run shows its schedule and leaves a small one that fails in the same way; with that
/// file, the test fails again.
#[test]
fn a_failing_schedule_is_reduced_written_and_replayed() {
    // Fail with a seed that has more crashes than the failure needs.
    let seed =
        (1..).find(|&seed| crashes_by_index(&Schedule::generate(seed, &Limits::default())) > 2);
    let mut settings = Settings::default();
    settings.seed = seed;
    let judgement = run_test_with("scheduled", &settings, failing_test);
    assert!(!judgement.passed);
    assert_contains(&judgement.text, "  schedule (seed ");
    assert_contains(&judgement.text, " faults to 1 in ");

    // The report names a file with the smallest schedule.
    let line = judgement.text.lines().find_map(|line| line.strip_prefix("  schedule: ")).unwrap();
    let (path, command) = line.split_once(" (").unwrap();
    assert_eq!(command, format!("make replay SCHEDULE={path})"));
    let small = Schedule::from_json(&std::fs::read_to_string(path).unwrap()).unwrap();
    assert_eq!((small.package.as_str(), small.test.as_str()), ("tester", "scheduled"));
    assert_eq!((small.faults.len(), small.clients, small.operations), (1, 1, 1));
    assert!(small.fails.contains("1 clients have seen it"), "{}", small.fails);

    // With that file, the test fails again.
    let mut settings = Settings::default();
    settings.input = Some(PathBuf::from(path));
    let judgement = run_test_with("scheduled", &settings, failing_test);
    assert!(!judgement.passed);
    assert!(
        judgement.text.contains("1 clients, 1 operations")
            || judgement.text.contains("1 clients with 1 operations")
    );
    assert_eq!(
        judgement.text.lines().last().unwrap(),
        format!("repeat with: make replay SCHEDULE={path}")
    );

    // The file is not rewritten, and a test with another name ignores it.
    assert_eq!(Schedule::from_json(&std::fs::read_to_string(path).unwrap()).unwrap(), small);
    let seen: Arc<parking_lot::Mutex<Option<Schedule>>> = Arc::default();
    let other = run_test_with("other", &settings, {
        let seen = Arc::clone(&seen);
        move || *seen.lock() = Some(nemesis::schedule(&Limits::default()))
    });
    assert!(other.passed);
    assert_eq!(seen.lock().take(), Some(Schedule::generate(1, &Limits::default())));
}
