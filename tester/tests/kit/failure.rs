//! The output and the files of a failing test.
//!
//! Each test here runs an inner test, and inspects its [`Judgement`]: whether it has passed, and
//! the text that it would print. That text names the files that were written about the run.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrt::events::{Cluster, Event, Record, Rpc, rpc};
use runner::{Judgement, Mode, Settings, TestId, TestOptions};

use crate::service::{Delivery, Flaw, call_counter, counter_cluster, kv_cluster, kv_harness};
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

#[test]
fn report_files_and_the_command_that_repeats() {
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

    // The report says what has failed and where, and ends with the command that repeats it.
    assert!(!judgement.passed);
    let lines: Vec<&str> = judgement.text.lines().collect();
    assert_eq!(lines[0], "Test: deliberate failure (reliable network)...");
    assert_eq!(lines[1], "Fatal: the count is 1");
    assert!(lines[2].contains("failure.rs:"), "{}", lines[2]);
    let report =
        "FAIL deliberate_failure (seed 17): the count is 1 at tester/tests/kit/failure.rs:";
    assert!(lines[3].starts_with(report), "{}", lines[3]);
    let last = "repeat with: LAB_SEED=17 cargo test -p tester deliberate_failure";
    assert_eq!(*lines.last().unwrap(), last);
    assert!(!judgement.text.contains("NOT REPEATABLE"));
    assert!(!judgement.text.contains("Passed"));

    // The log and the timeline show what the test has done.
    let log = listed_file(&judgement, "log");
    assert!(log.ends_with("lab/deliberate_failure-17/log.txt"), "{}", log.display());
    let log = read(&log);
    assert!(log.contains("test/root#"), "{log}");
    assert!(log.contains(" INFO tester begin Test: deliberate failure\n"), "{log}");
    let annotations = read(&listed_file(&judgement, "annotations"));
    assert!(annotations.contains("partition = [1] [0 2]"), "{annotations}");

    // The trace contains the same events, as objects.
    let records = view::trace::Records::open(&listed_file(&judgement, "trace")).unwrap();
    assert_eq!(records.cut(), 0);
    let records: Vec<Record> = records.map(Result::unwrap).collect();
    assert_eq!(records.len(), log.lines().count());

    let started = Event::Cluster(Cluster::Started { node: "server-0-1".to_owned() });
    let started = records.iter().find(|record| record.event == started).unwrap();
    assert_eq!((&*started.node, started.about()), ("test", "server-0-1"));

    let answered = |record: &&Record| {
        matches!(&record.event, Event::Rpc(Rpc { what: rpc::What::Answered { .. }, .. }))
    };
    assert_eq!(records.iter().filter(answered).count(), 1);
}

#[test]
fn under_make_the_report_ends_with_a_make_command() {
    let mut settings = Settings::default();
    settings.repeat = Some("make test-tester TEST={test} SEED={seed}".to_owned());
    let judgement = run_test_with("deliberate_failure", &settings, || panic!("again"));

    let last = judgement.text.lines().last().unwrap();
    assert_eq!(last, "repeat with: make test-tester TEST=deliberate_failure SEED=1");
}

/// The server's tenth Get has a stale version, so the history ends after ten Puts and ten Gets.
#[test]
fn an_illegal_history_is_found_and_written() {
    let judgement = run_test_with_seed("illegal_history", 1, || {
        let cluster = kv_cluster(Delivery::Reliable, Flaw::StaleVersions);
        let harness = kv_harness(cluster.clone());
        cluster.begin("Test: a wrong version");
        let clerk = harness.make_clerk();
        for i in 0..20 {
            let value = i.to_string();
            harness.put(&clerk, "k", &value, kvapi::Version::new(i)).unwrap();
            harness.get(&clerk, "k").unwrap();
        }
        harness.cleanup();
    });

    assert!(!judgement.passed);
    assert_contains(&judgement.text, "Fatal: history is not linearizable");
    let problem = "get(k) gave 9 at version 9 although the key had already reached version 10; the \
                   value is current, but its version is stale";
    assert_contains(&judgement.text, problem);
    assert!(!judgement.text.contains("hint:"), "one server, no snapshot: {}", judgement.text);

    let ops = tester::kv::Op::read_json_lines(&listed_file(&judgement, "history")).unwrap();
    assert_eq!(ops.len(), 20);
    assert!(matches!(tester::kv::judge_history(&ops), tester::kv::Legality::Illegal(_)));
}

/// A line break in a key would cut the first line short, and a carriage return would overwrite it.
#[test]
fn a_first_line_escapes_the_control_characters_of_a_key() {
    let judgement = run_test_with_seed("control_characters", 1, || {
        let cluster = kv_cluster(Delivery::Reliable, Flaw::StaleVersions);
        let harness = kv_harness(cluster);
        let clerk = harness.make_clerk();
        for i in 0..20 {
            harness.put(&clerk, "a\r\nb", "v", kvapi::Version::new(i)).unwrap();
            harness.get(&clerk, "a\r\nb").unwrap();
        }
    });

    let problem =
        r#"Fatal: history is not linearizable: get("a\r\nb") gave v at version 9 although"#;
    assert_contains(&judgement.text, problem);
}

/// One client, and a service that answers the first get after each put with the old value. While
/// the clock stands still, the return of the put and the call of the get have the same virtual
/// time. The get must still count as later.
#[test]
fn a_get_that_misses_its_clients_last_put_fails_under_every_seed() {
    for seed in 1..=20 {
        let judgement = run_test_with_seed("old_once", seed, || {
            let test = tester::kv::GenericTest::new("4B basic");
            let cluster = kv_cluster(Delivery::Reliable, Flaw::OldOnce);
            cluster.begin(&test.title());
            test.run(&kv_harness(cluster));
        });

        assert!(!judgement.passed, "seed {seed}");
        let text = &judgement.text;
        assert!(text.contains("Fatal: history is not linearizable"), "seed {seed}: {text}");
    }
}

#[test]
fn a_run_that_cannot_be_repeated_says_so() {
    let calls = Arc::new(AtomicU64::new(0));
    let judgement = run_test_with_seed("state_outlives_the_run", 1, move || {
        // A test must not share data between runs, as this one does.
        let extra = calls.fetch_add(1, Ordering::SeqCst);
        labrt::sleep(Duration::from_millis(extra));
        panic!("always");
    });
    assert_contains(&judgement.text, "  NOT REPEATABLE: a second run with the same seed");
}

/// Runs a test twice with seed 5, and compares the runs. `expect` is the hash that their traces
/// must have, if any.
fn replay(
    name: &str,
    expect: Option<u64>,
    body: impl Fn() + Clone + Send + Sync + 'static,
) -> Judgement {
    let mut settings = Settings::default();
    settings.seed = Some(5);
    settings.mode = Mode::Replay { expect };
    run_test_with(name, &settings, body)
}

#[test]
fn a_replay_writes_everything_of_a_passing_run() {
    let body = || {
        let cluster = counter_cluster(3);
        cluster.begin("Test: replayed");
        call_counter(&cluster.make_client(), 0).unwrap();
        cluster.end();
    };

    let judgement = replay("replayed", None, body);
    assert!(judgement.passed, "{}", judgement.text);
    assert_contains(&judgement.text, "replayed seed 5: pass; both runs are equal");
    assert!(read(&listed_file(&judgement, "log")).contains(" INFO tester begin Test: replayed\n"));
    assert!(listed_file(&judgement, "annotations").is_file());

    // A replay that is given the hash of an earlier run accepts only that hash.
    let outcome = tester::run(tester::Backend::Sim, 5, &TestOptions::default(), body);
    let judgement = replay("replayed", outcome.trace_hash, body);
    assert!(judgement.passed, "{}", judgement.text);
    let judgement = replay("replayed", Some(1), body);
    assert!(!judgement.passed);
    assert!(judgement.text.contains("NOT THE SAME RUN: expected trace 0000000000000001"));
}

#[test]
fn a_replay_that_diverges_names_the_first_event() {
    let calls = Arc::new(AtomicU64::new(0));
    let judgement = replay("diverging", None, move || {
        let extra = calls.fetch_add(1, Ordering::SeqCst);
        labrt::sleep(Duration::from_millis(1));
        labrt::sim::message("count", &extra.to_le_bytes());
    });

    assert!(!judgement.passed);
    let expected = "seed 5 gave two different runs: event 3 was message count with bytes";
    assert_contains(&judgement.text, expected);
    assert!(judgement.text.contains("The code under test is not deterministic; usual causes are"));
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

/// The output as a `#[test]` sees it. The report was printed, and the panic adds no lines after the
/// command.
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
