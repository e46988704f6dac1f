//! When a test fails under a random schedule of faults, the runner *shrinks* the schedule: it looks
//! for a smaller one that fails in the same way, and writes that to a file for replay.

use std::path::PathBuf;
use std::sync::Arc;

use runner::Settings;
use tester::nemesis::{self, FaultKind, Limits, Nemesis, Schedule, Target};

use crate::service::counter_cluster;
use crate::support::{assert_contains, run_test_with};

/// The number of crashes that name their server by its index.
fn crashes_by_index(schedule: &Schedule) -> usize {
    let kinds = schedule.faults.iter().map(|fault| &fault.kind);
    kinds.filter(|kind| matches!(kind, FaultKind::Crash { who: Target::Server(_) })).count()
}

/// A test that fails if its schedule has any such crash, so a single fault is enough.
fn failing_test() {
    let schedule = nemesis::schedule(&Limits::harsh());
    let cluster = counter_cluster(schedule.servers);
    Nemesis::start(&cluster, &schedule, || None).finish();
    if crashes_by_index(&schedule) > 0 {
        tester::fatal!("{} clients have seen it", schedule.clients);
    }
}

#[test]
fn a_failing_schedule_is_reduced_written_and_replayed() {
    let path = fail_and_shrink();
    let small = read_schedule(&path);
    assert_eq!((small.package.as_str(), small.test.as_str()), ("tester", "scheduled"));
    assert_eq!((small.faults.len(), small.clients, small.operations), (1, 1, 1));
    assert_contains(&small.fails, "1 clients have seen it");

    assert_replay_fails(&path);
    assert_eq!(read_schedule(&path), small, "the replay has rewritten its file");

    assert_other_test_ignores(&path);
}

/// Runs [`failing_test`] under a seed that has more crashes than the failure needs. Returns the
/// path of the smallest schedule, as the report gives it.
fn fail_and_shrink() -> String {
    let seed =
        (1..).find(|&seed| crashes_by_index(&Schedule::generate(seed, &Limits::harsh())) > 2);
    let mut settings = Settings::default();
    settings.seed = seed;
    let judgement = run_test_with("scheduled", &settings, failing_test);
    assert!(!judgement.passed);
    assert_contains(&judgement.text, "  schedule (seed ");
    assert_contains(&judgement.text, " faults to 1 in ");

    let line = judgement.text.lines().find_map(|line| line.strip_prefix("  schedule: ")).unwrap();
    let (path, command) = line.split_once(" (").unwrap();
    assert_eq!(command, format!("make replay SCHEDULE={})", runner::shell_word(path)));
    path.to_owned()
}

fn read_schedule(path: &str) -> Schedule {
    Schedule::from_json(&std::fs::read_to_string(path).unwrap()).unwrap()
}

/// The settings of a run for which `LAB_SCHEDULE` names this file.
fn replay_settings(path: &str) -> Settings {
    let mut settings = Settings::default();
    settings.input = Some(PathBuf::from(path));
    settings
}

fn assert_replay_fails(path: &str) {
    let judgement = run_test_with("scheduled", &replay_settings(path), failing_test);
    assert!(!judgement.passed);

    let report = judgement.text;
    let small_sizes = ["1 clients, 1 operations", "1 clients with 1 operations"];
    assert!(small_sizes.iter().any(|size| report.contains(size)), "{report}");
    let last_line = report.lines().last().unwrap();
    let seed = read_schedule(path).seed;
    let variables = format!("LAB_SCHEDULE={} LAB_SEED={seed}", runner::shell_word(path));
    assert_eq!(last_line, format!("repeat with: {variables} cargo test -p tester scheduled"));
}

/// The file names its test, so any other test must get the usual schedule of its seed, which is 1.
fn assert_other_test_ignores(path: &str) {
    let seen: Arc<parking_lot::Mutex<Option<Schedule>>> = Arc::default();
    let other = run_test_with("other", &replay_settings(path), {
        let seen = Arc::clone(&seen);
        move || *seen.lock() = Some(nemesis::schedule(&Limits::harsh()))
    });
    assert!(other.passed);
    assert_eq!(seen.lock().take(), Some(Schedule::generate(1, &Limits::harsh())));
}
