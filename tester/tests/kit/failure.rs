//! The output and the files of a failing test.
//!
//! Each test here runs an inner test, and inspects its [`Judgement`]: whether it has passed, and
//! the text that it would print. That text names the files that were written about the run.

mod histories;
mod replays;
mod stuck;

use std::path::{Path, PathBuf};
use std::time::Duration;

use labrt::events::{Cluster, Event, Record, Rpc, rpc};
use runner::{Judgement, Settings, TestId};

use crate::service::{call_counter, counter_cluster};
use crate::support::{assert_contains, run_test_with, run_test_with_seed};

/// The file that the report lists under the name `what`.
fn listed_file(judgement: &Judgement, what: &str) -> PathBuf {
    let prefix = format!("  {what}: ");
    let line = judgement.text.lines().find_map(|line| line.strip_prefix(&prefix));
    PathBuf::from(line.unwrap_or_else(|| panic!("no {what} in\n{}", judgement.text)))
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

/// The inner test disconnects S1, makes one call, and fails.
#[test]
fn a_failure_prints_a_report_and_writes_the_files_of_its_run() {
    let judgement = run_test_with_seed("deliberate_failure", 17, || {
        let cluster = counter_cluster(3);
        cluster.begin("Test: deliberate failure");
        cluster.group(0).disconnect_all(1);
        let client = cluster.make_client();
        labrt::sleep(Duration::from_secs(2));
        let count = call_counter(&client, 2).unwrap();
        if count == 1 {
            tester::fatal!("the count is {count}");
        }
    });

    assert!(!judgement.passed);
    assert_report_explains_failure(&judgement.text);
    assert_log_and_timeline_show_steps(&judgement);
    assert_trace_matches_log(&judgement);
}

/// The report must say what has failed and where, and end with the command that repeats it.
fn assert_report_explains_failure(report: &str) {
    let lines: Vec<&str> = report.lines().collect();
    let [title, message, place, summary, .., command] = lines[..] else { panic!("{report}") };

    assert_eq!(title, "Test: deliberate failure (reliable network)...");
    assert_eq!(message, "Fatal: the count is 1");
    assert_contains(place, "failure.rs:");
    let start = "FAIL deliberate_failure (seed 17): the count is 1 at tester/tests/kit/failure.rs:";
    assert!(summary.starts_with(start), "{summary}");
    assert_eq!(command, "repeat with: LAB_SEED=17 cargo test -p tester deliberate_failure");

    assert!(!report.contains("NOT REPEATABLE"));
    assert!(!report.contains("Passed"));
}

fn assert_log_and_timeline_show_steps(judgement: &Judgement) {
    let log_path = listed_file(judgement, "log");
    assert!(log_path.ends_with("lab/deliberate_failure-17/log.txt"), "{}", log_path.display());

    let log = read(&log_path);
    assert_contains(&log, "test/root#"); // the node and the task that wrote a line
    assert_contains(&log, " INFO tester begin Test: deliberate failure\n");

    let timeline = read(&listed_file(judgement, "annotations"));
    assert_contains(&timeline, "partition = [1] [0 2]");
}

/// The trace must contain the same events as the log, as objects instead of lines.
fn assert_trace_matches_log(judgement: &Judgement) {
    let trace = view::trace::Records::open(&listed_file(judgement, "trace")).unwrap();
    assert_eq!(trace.cut(), 0, "events are missing from the beginning");
    let records: Vec<Record> = trace.map(Result::unwrap).collect();
    assert_eq!(records.len(), read(&listed_file(judgement, "log")).lines().count());

    // The start of a server is recorded by the test's node, but is about that server.
    let start_event = Event::Cluster(Cluster::Started { node: "server-0-1".to_owned() });
    let start = records.iter().find(|record| record.event == start_event).unwrap();
    assert_eq!((&*start.node, start.about()), ("test", "server-0-1"));

    let is_answer = |record: &&Record| {
        matches!(&record.event, Event::Rpc(Rpc { what: rpc::What::Answered { .. }, .. }))
    };
    assert_eq!(records.iter().filter(is_answer).count(), 1);
}

#[test]
fn under_make_the_report_ends_with_a_make_command() {
    let mut settings = Settings::default();
    settings.repeat = Some("make test-tester TEST={test} SEED={seed}".to_owned());
    let judgement = run_test_with("deliberate_failure", &settings, || panic!("again"));

    let last = judgement.text.lines().last().unwrap();
    assert_eq!(last, "repeat with: make test-tester TEST=deliberate_failure SEED=1");
}

#[test]
fn a_hang_is_a_report() {
    let judgement = run_test_with_seed("hang", 1, || {
        let (_sender, receiver) = labrt::channel::unbounded::<()>();
        let _ = receiver.recv();
    });
    assert_contains(&judgement.text, "FAIL hang (seed 1): deadlock");
    assert_contains(&judgement.text, "waits to receive");
}

/// `lab_test!` prints the report, and then fails its `#[test]` with a panic that only names the
/// test, and adds no lines after the report's last command.
#[test]
#[should_panic(expected = "a_failing_lab_test failed")]
fn a_failing_lab_test() {
    let failing = || assert_eq!(1 + 1, 3);
    tester::lab_test!(failing);
}

/// `lab_test!` finds the name through the type of a local function, as this test does.
#[test]
fn a_test_is_named_after_its_function() {
    fn here() {}
    let inside_a_closure = || {
        fn here() {}
        TestId::enclosing(&here, "p")
    };
    assert_eq!(TestId::enclosing(&here, "p").name(), "a_test_is_named_after_its_function");
    assert_eq!(inside_a_closure().name(), "a_test_is_named_after_its_function");
}
