//! Schedules of faults: how they are generated from a seed within [`Limits`], and read from JSON.
//!
//! The *nemesis* is the task that executes a schedule. `nemesis::replay` gives a run a fixed
//! schedule, which `nemesis::schedule` then returns in place of a random one.

mod execution;
mod shrinking;

use std::collections::BTreeSet;

use runner::Settings;
use tester::nemesis::{self, Fault, FaultKind, Limits, Schedule};
use tester::verdicts::Backend;

use crate::support::{assert_contains, run_test_with};

/// A schedule of 5 s for this many servers. `faults` are JSON objects, separated by commas.
fn schedule_json(servers: usize, faults: &str) -> String {
    let size = r#""clients":1,"operations":1,"duration_ms":5000"#;
    format!(r#"{{"seed":1,"servers":{servers},{size},"faults":[{faults}]}}"#)
}

// ---- generating ----

#[test]
fn a_seed_draws_one_schedule_and_json_keeps_it() {
    let limits = Limits::harsh().client_duplicates(true);
    for seed in 0..2000 {
        let generated = Schedule::generate(seed, &limits);
        assert_eq!(generated, Schedule::generate(seed, &limits));
        assert_eq!(Schedule::from_json(&generated.to_json()).unwrap(), generated, "seed {seed}");
    }
}

#[test]
fn seeds_draw_different_schedules() {
    let limits = Limits::harsh().client_duplicates(true);
    let sizes: BTreeSet<usize> =
        (0..100).map(|seed| Schedule::generate(seed, &limits).faults.len()).collect();
    assert!(sizes.len() > 10, "seeds differ: {sizes:?}");
}

/// A leader is *stranded* if it is isolated for long enough to be replaced. The faults that do this
/// are appended to the seed's usual schedule, and lengthen it by at most 4 s.
#[test]
fn about_half_of_the_schedules_strand_a_leader() {
    let mut stranded = 0;
    for seed in 0..200 {
        let plain = Schedule::generate(seed, &Limits::harsh());
        let schedule = Schedule::generate(seed, &Limits::harsh().stranded_leaders(true));
        assert!(schedule.faults.starts_with(&plain.faults));
        assert!(schedule.duration_ms <= plain.duration_ms + 4000);
        if schedule.strandings().last().is_some_and(|at| *at > plain.duration()) {
            stranded += 1;
        }
    }
    // 100 are expected, and the margin is nearly three standard deviations.
    assert!((80..120).contains(&stranded));
}

/// All faults of the schedules of a hundred seeds.
fn sample_faults(limits: &Limits) -> Vec<Fault> {
    (1..=100).flat_map(|seed| Schedule::generate(seed, limits).faults).collect()
}

fn has_failing_disk(faults: &[Fault]) -> bool {
    faults.iter().any(|fault| matches!(fault.kind, FaultKind::FailingDisk { .. }))
}

fn longest_crash_ms(faults: &[Fault]) -> Option<u64> {
    let crashes = faults.iter().filter(|fault| matches!(fault.kind, FaultKind::Crash { .. }));
    crashes.map(|fault| fault.lasts_ms).max()
}

#[test]
fn only_harsh_limits_have_failing_writes() {
    assert!(!has_failing_disk(&sample_faults(&Limits::default())));
    assert!(has_failing_disk(&sample_faults(&Limits::harsh())));
}

/// One seed in forty has a crowd.
#[test]
fn only_harsh_limits_have_crowds() {
    let most_clients =
        |limits| (1..=400).map(|seed| Schedule::generate(seed, &limits).clients).max();
    assert_eq!(most_clients(Limits::default()), Some(4));
    assert!(most_clients(Limits::harsh()) > Some(100));
}

#[test]
fn limits_rule_out_long_outages() {
    let mut limits = Limits::default();
    assert_ne!(longest_crash_ms(&sample_faults(&limits)), Some(500));

    limits.longest_outage_ms = Some(500);
    assert_eq!(longest_crash_ms(&sample_faults(&limits)), Some(500));
}

// ---- reading files ----

/// The error message for a file that must be refused.
#[track_caller]
fn refusal(json: &str) -> String {
    Schedule::from_json(json).unwrap_err().to_string()
}

#[test]
fn a_file_of_an_unknown_form_is_refused() {
    assert!(refusal("{").starts_with("not a schedule: "));
    assert_contains(&refusal(r#"{"format":2,"new":1}"#), "it has format 2");

    let unknown_fault = r#"{"at_ms":1,"lasts_ms":1,"kind":"tea-break"}"#;
    assert_contains(&refusal(&schedule_json(3, unknown_fault)), "tea-break");
}

#[test]
fn numbers_out_of_range_are_refused() {
    assert_contains(&refusal(&schedule_json(0, "")), "1 to 99 servers, not 0");

    let loss = r#"{"at_ms":1,"lasts_ms":1,"kind":"links","loss":101}"#;
    assert_eq!(refusal(&schedule_json(3, loss)), "fault 0: a probability is at most 100 percent");

    let flap = r#"{"at_ms":1,"lasts_ms":1,"kind":"flap","who":"leader","period_ms":0}"#;
    assert_contains(&refusal(&schedule_json(3, flap)), "0 ms");
}

#[test]
fn a_fault_must_name_a_server_that_exists() {
    let crash = r#"{"at_ms":1,"lasts_ms":1,"kind":"crash","who":{"server":3}}"#;
    let expected = "fault 0 names server 3, but there are 3: count from 0";
    assert_eq!(refusal(&schedule_json(3, crash)), expected);
    assert_eq!(Schedule::from_json(&schedule_json(4, crash)).unwrap().faults.len(), 1);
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
    let run =
        tester::verdicts::run(Backend::Sim, 1, &nemesis::replay(&schedule_json(3, faults)), || {
            assert_eq!(nemesis::schedule(&Limits::harsh()).faults.len(), 4);
        });

    assert_eq!(run.verdict.report(), "");
    assert_eq!(run.output.matches("warning: ").count(), 3, "{}", run.output);
    for (fault, field) in [(0, "los"), (2, "up_to_ms"), (3, "who")] {
        let warning = format!("fault {fault} of the schedule has the unknown field {field:?}");
        assert!(run.output.contains(&warning), "{}", run.output);
    }
}

/// A shrunk schedule is written anew, and would run under other rules if it lost them.
#[test]
fn a_schedule_keeps_its_rules_and_its_view() {
    let text = r#"{"seed": 2, "servers": 3, "clients": 1, "operations": 4, "duration_ms": 5000,
                   "faults": [], "rules": "paper", "view_ms": [1200, 4500]}"#;
    let written = Schedule::from_json(text).unwrap().to_json();

    let schedule = Schedule::from_json(&written).unwrap();
    assert_eq!(schedule.view_ms, Some((1200, 4500)));
    assert!(!schedule.tuning().rules.pre_vote, "{written}");
}
