//! Schedules: generated, written, read, carried out, reduced.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use kvapi::GetArgs;
use runner::{Judgement, Settings, TestId, judge as judge_test};
use tester::nemesis::{self, Fault, FaultKind, Limits, Nemesis, Schedule, Target};
use tester::{Cluster, ClusterOptions, ServerName, TestOptions, hosted};

use super::service::{Count, Flaw, Get, counter_cluster, kv_service};

fn judge(settings: &Settings, body: impl Fn() + Clone + Send + Sync + 'static) -> Judgement {
    judge_test(&TestId::new("scheduled", "tester"), &TestOptions::default(), settings, body)
}

#[test]
fn a_seed_draws_one_schedule_and_json_keeps_it() {
    let limits = Limits::default().client_duplicates(true);
    for seed in 0..2000 {
        let generated = Schedule::generate(seed, &limits);
        assert_eq!(generated, Schedule::generate(seed, &limits));
        assert_eq!(Schedule::from_json(&generated.to_json()).unwrap(), generated, "seed {seed}");
    }
    let sizes: std::collections::BTreeSet<usize> =
        (0..100).map(|seed| Schedule::generate(seed, &limits).faults.len()).collect();
    assert!(sizes.len() > 10, "seeds differ: {sizes:?}");
}

#[test]
fn what_no_run_can_follow_is_refused() {
    let refusal = |text: &str| Schedule::from_json(text).unwrap_err().to_string();
    let with = |servers: usize, fault: &str| {
        format!(
            r#"{{"seed":1,"servers":{servers},"clients":1,"operations":1,"duration_ms":1000,"faults":[{fault}]}}"#
        )
    };
    assert!(refusal("{").starts_with("not a schedule: "));
    assert!(refusal(r#"{"format":2,"new":1}"#).contains("it has format 2"));
    assert!(
        refusal(&with(3, r#"{"at_ms":1,"lasts_ms":1,"kind":"tea-break"}"#)).contains("tea-break")
    );
    assert!(refusal(&with(0, "")).contains("1 to 99 servers, not 0"));
    let crash = r#"{"at_ms":1,"lasts_ms":1,"kind":"crash","who":{"server":3}}"#;
    assert_eq!(refusal(&with(3, crash)), "fault 0 names server 3, but there are 3: count from 0");
    let loss = r#"{"at_ms":1,"lasts_ms":1,"kind":"links","loss":101}"#;
    assert_eq!(refusal(&with(3, loss)), "fault 0: a probability is at most 100 percent");
    let flap = r#"{"at_ms":1,"lasts_ms":1,"kind":"flap","who":"leader","period_ms":0}"#;
    assert!(refusal(&with(3, flap)).contains("0 ms"));
    let crash = with(4, crash);
    assert_eq!(Schedule::from_json(&crash).unwrap().faults.len(), 1);
    let temporary = tempfile::tempdir().unwrap();
    let path = temporary.path().join("missing.json");
    let mut settings = Settings::default();
    settings.input = Some(path);
    let judgement = judge(&settings, || {});
    assert!(
        !judgement.passed && judgement.text.starts_with("FAIL LAB_SCHEDULE="),
        "{}",
        judgement.text
    );
}

/// Server 1 is down from 100 to 300 ms, server 0 does not hear from server 2 between 150 and 250
/// ms; before and after all is well.
const TWO_FAULTS: &str = r#"{"seed":5,"servers":3,"clients":1,"operations":1,"duration_ms":400,"faults":[
    {"at_ms":100,"lasts_ms":200,"kind":"crash","who":{"server":1}},
    {"at_ms":150,"lasts_ms":100,"kind":"cut","pairs":[[2,0]]},
    {"at_ms":150,"lasts_ms":100,"kind":"clients","held_up":100,"patience_ms":20}]}"#;

#[test]
fn faults_begin_and_end_as_written() {
    let run = tester::run(tester::Backend::Sim, 5, &nemesis::replay(TWO_FAULTS), || {
        let schedule = nemesis::schedule(&Limits::default());
        let (cluster, _) = counter_cluster(schedule.servers);
        let group = cluster.group(0);
        let nemesis = Nemesis::start(&cluster, &schedule, || None);
        let client = cluster.make_client();
        let answers = |server| client.call::<Count>(ServerName::new(0, server), &()).is_ok();
        let at = |ms: u64| labrt::sleep_until(labrt::Instant::from_nanos(ms * 1_000_000));
        at(50);
        assert!(group.is_running(1) && answers(0));
        at(120);
        assert!(!group.is_running(1) && answers(0));
        at(160);
        let asked = labrt::now();
        assert!(!answers(0), "held up for longer than the client waits");
        assert_eq!(asked.elapsed(), Duration::from_millis(20));
        at(310);
        assert!(group.is_running(1) && answers(0) && answers(1));
        nemesis.finish();
        assert!(labrt::now().as_nanos() >= 400_000_000);
    });
    assert!(run.verdict.is_pass(), "{}", run.verdict.report());
}

/// A Raft that holds its lock while it saves answers late on a slow disk. The nemesis waited for it
/// at each fault of a leader, and the last fault ended two minutes late.
#[test]
fn a_leader_with_a_slow_disk_does_not_hold_up_the_nemesis() {
    const FAULTS: &str = r#"{"seed":1,"servers":3,"clients":1,"operations":1,"duration_ms":400,
        "faults":[{"at_ms":10,"lasts_ms":300,"kind":"slow-disk","who":"all","write_us":5000000},
        {"at_ms":100,"lasts_ms":20,"kind":"isolate","who":"leader"},
        {"at_ms":200,"lasts_ms":20,"kind":"isolate","who":"leader"}]}"#;
    let run = tester::run(tester::Backend::Sim, 1, &nemesis::replay(FAULTS), || {
        let schedule = nemesis::schedule(&Limits::default());
        let (cluster, _) = counter_cluster(schedule.servers);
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
    let options = nemesis::replay(&schedule_with(faults));
    let run = tester::run(tester::Backend::Sim, 1, &options, move || {
        let schedule = nemesis::schedule(&Limits::default());
        let (cluster, _) = counter_cluster(schedule.servers);
        Nemesis::start(&cluster, &schedule, leader).finish();

        // The oracle needs up to two polls to stop.
        let delay = tester::run_time() - schedule.duration();
        assert!(delay <= Duration::from_millis(200), "the schedule ends {delay:?} late");
    });
    assert_eq!(run.verdict.report(), "", "{faults}");
}

fn schedule_with(faults: &str) -> String {
    let size = r#""seed":1,"servers":3,"clients":1,"operations":1,"duration_ms":5000"#;
    format!(r#"{{{size},"faults":[{faults}]}}"#)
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

/// A file omits `corrupt` and `up_to_us` if they are zero, but they are not unknown.
#[test]
fn only_the_unknown_fields_of_a_fault_get_a_warning() {
    let faults = r#"
        {"at_ms":1,"lasts_ms":1,"kind":"links","los":40,"corrupt":0,"patience_ms":null},
        {"at_ms":1,"lasts_ms":1,"kind":"slow-disk","who":"all","write_us":1,"up_to_us":0},
        {"at_ms":1,"lasts_ms":1,"kind":"slow-disk","who":"all","write_us":1,"up_to_ms":9},
        {"at_ms":1,"lasts_ms":1,"kind":"chain","who":"all"}"#;
    let run =
        tester::run(tester::Backend::Sim, 1, &nemesis::replay(&schedule_with(faults)), || {
            assert_eq!(nemesis::schedule(&Limits::default()).faults.len(), 4);
        });

    assert_eq!(run.verdict.report(), "");
    assert_eq!(run.output.matches("warning: ").count(), 3, "{}", run.output);
    for (fault, field) in [(0, "los"), (2, "up_to_ms"), (3, "who")] {
        let warning = format!("fault {fault} of the schedule has the unknown field {field:?}");
        assert!(run.output.contains(&warning), "{}", run.output);
    }
}

/// Other tasks may run between the steps of the nemesis while it ends a fault. A server that
/// crashed in that moment was not started again.
#[test]
fn a_server_that_crashes_while_its_fault_ends_is_started_again() {
    let run = tester::run(tester::Backend::Sim, 1, &TestOptions::default(), || {
        let starts = Arc::new(AtomicUsize::new(0));
        let started = Arc::clone(&starts);
        let cluster = Cluster::new(ClusterOptions::new(1), move |_| {
            started.fetch_add(1, Ordering::SeqCst);
            vec![hosted([kv_service(Flaw::None)], || {})]
        });
        let client = cluster.make_client();
        let args = GetArgs { key: "k".to_owned() };
        let answers = move || client.call::<Get>(ServerName::new(0, 0), &args).is_ok();
        let (busy, done) = (answers.clone(), Arc::new(AtomicBool::new(false)));
        let until = Arc::clone(&done);
        let traffic = tester::spawn(move || {
            while !until.load(Ordering::SeqCst) {
                busy();
            }
        });
        let mut schedule = Schedule::generate(1, &Limits::default());
        (schedule.duration_ms, schedule.latency_ms) = (5, 0);
        for nth in 1..=500 {
            let kind = FaultKind::CrashAtSwitch { who: Target::Server(0), nth: nth % 10 + 1 };
            schedule.faults = vec![Fault { at_ms: 1, lasts_ms: 2, kind }];
            Nemesis::start(&cluster, &schedule, || None).finish();
            assert!(answers(), "it is down after crash {nth}");
        }
        done.store(true, Ordering::SeqCst);
        traffic.join().unwrap();
        let starts = starts.load(Ordering::SeqCst);
        assert!(starts > 50, "{starts} starts are too few for this test");
    });
    assert!(run.verdict.is_pass(), "{}", run.verdict.report());
}

/// The bug: nothing survives the crash of a server by its number.
fn buggy() {
    let schedule = nemesis::schedule(&Limits::default());
    let (cluster, _) = counter_cluster(schedule.servers);
    Nemesis::start(&cluster, &schedule, || None).finish();
    let mut kinds = schedule.faults.iter().map(|fault| &fault.kind);
    if kinds.any(|kind| matches!(kind, FaultKind::Crash { who: Target::Server(_) })) {
        tester::fatal!("{} clients have seen it", schedule.clients);
    }
}

/// A failing run shows its schedule and leaves a small one that fails in the same way; with that
/// file, the test fails again.
#[test]
fn a_failing_schedule_is_reduced_written_and_replayed() {
    let seed = (1..).find(|&seed| {
        let kinds = Schedule::generate(seed, &Limits::default()).faults.into_iter().map(|f| f.kind);
        kinds.filter(|kind| matches!(kind, FaultKind::Crash { who: Target::Server(_) })).count() > 2
    });
    let mut settings = Settings::default();
    settings.seed = seed;
    let judgement = judge(&settings, buggy);
    assert!(!judgement.passed);
    assert!(judgement.text.contains("  schedule (seed "), "{}", judgement.text);
    assert!(judgement.text.contains(" faults to 1 in "), "{}", judgement.text);
    let line = judgement.text.lines().find_map(|line| line.strip_prefix("  schedule: ")).unwrap();
    let (path, command) = line.split_once(" (").unwrap();
    assert_eq!(command, format!("make replay SCHEDULE={path})"));
    let small = Schedule::from_json(&std::fs::read_to_string(path).unwrap()).unwrap();
    assert_eq!((small.package.as_str(), small.test.as_str()), ("tester", "scheduled"));
    assert_eq!((small.faults.len(), small.clients, small.operations), (1, 1, 1));
    assert!(small.fails.contains("1 clients have seen it"), "{}", small.fails);

    let mut settings = Settings::default();
    settings.input = Some(PathBuf::from(path));
    let judgement = judge(&settings, buggy);
    assert!(!judgement.passed);
    assert!(
        judgement.text.contains("1 clients, 1 operations")
            || judgement.text.contains("1 clients with 1 operations")
    );
    assert_eq!(
        judgement.text.lines().last().unwrap(),
        format!("repeat with: make replay SCHEDULE={path}")
    );
    // The file is not rewritten, and a test with another name is not concerned.
    assert_eq!(Schedule::from_json(&std::fs::read_to_string(path).unwrap()).unwrap(), small);
    let seen: Arc<parking_lot::Mutex<Option<Schedule>>> = Arc::default();
    let seeing = Arc::clone(&seen);
    let other = move || *seeing.lock() = Some(nemesis::schedule(&Limits::default()));
    let other =
        judge_test(&TestId::new("other", "tester"), &TestOptions::default(), &settings, other);
    assert!(other.passed);
    assert_eq!(seen.lock().take(), Some(Schedule::generate(1, &Limits::default())));
}

/// A stranded leader is added behind the faults that the seed has without it.
#[test]
fn about_half_of_the_schedules_strand_a_leader() {
    let stranded = (0..200).filter(|&seed| {
        let plain = Schedule::generate(seed, &Limits::default());
        let schedule = Schedule::generate(seed, &Limits::default().stranded_leaders(true));
        assert!(schedule.faults.starts_with(&plain.faults));
        assert!(schedule.duration_ms <= plain.duration_ms + 4000);
        schedule.strandings().last().is_some_and(|at| *at > plain.duration())
    });
    assert!((80..120).contains(&stranded.count()));
}

#[test]
fn limits_rule_out_failing_writes_and_long_outages() {
    let faults_of = |limits: &Limits| -> Vec<_> {
        (1..=100).flat_map(|seed| Schedule::generate(seed, limits).faults).collect()
    };
    let mut limits = Limits::default();
    (limits.failing_writes, limits.longest_outage_ms) = (false, Some(500));
    for (faults, is_limited) in [(faults_of(&Limits::default()), false), (faults_of(&limits), true)]
    {
        let fails = faults.iter().any(|it| matches!(it.kind, FaultKind::FailingDisk { .. }));
        let crashes = faults.iter().filter(|it| matches!(it.kind, FaultKind::Crash { .. }));
        assert_eq!(fails, !is_limited);
        assert_eq!(crashes.map(|it| it.lasts_ms).max() == Some(500), is_limited);
    }
}
