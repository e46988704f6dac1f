//! The harness of the versioned key/value service: its history files, workloads and checks.
//!
//! The harness records the calls of its clerks in a *history*, and `cleanup` checks that this is
//! linearizable. The tests here run clerks against a single correct server, while [`verdicts`]
//! tests the check itself.

mod timeouts;
mod verdicts;
mod wrong_results;

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use tester::kv::{ClientResult, Entry, GenericTest, KvHarness, Op};
use tester::{lab_test, randstring};

use crate::service::{Delivery, Flaw, KvClerk, kv_cluster, kv_harness};
use crate::support::{assert_contains, assert_fails, report_of, simulate};

fn start_harness(delivery: Delivery) -> KvHarness {
    kv_harness(kv_cluster(delivery, Flaw::None))
}

// ---- history files ----

#[test]
fn a_history_in_a_file_is_the_same_history() {
    lab_test!(|| {
        let harness = start_harness(Delivery::Reliable);
        let clerk = harness.make_clerk();
        let mut version = Version::ZERO;
        assert_eq!(harness.get(&clerk, "x"), Err(Error::NoKey));
        for value in ["plain", "", "quote \" and\nbreak", "ü"] {
            version = harness.put_at_least_once(&clerk, "x", value, version);
            harness.check_get(&clerk, "x", value, version);
        }
        assert_eq!(harness.put(&clerk, "x", "late", Version::ZERO), Err(Error::Version));

        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("history.jsonl");
        harness.log().write_json_lines(&path).unwrap();
        let read = Op::read_json_lines(&path).unwrap();
        assert_eq!(read, harness.log().ops());
        harness.cleanup();
    });
}

#[test]
fn bad_history_files_name_the_line() {
    let temporary = tempfile::tempdir().unwrap();
    let path = temporary.path().join("history.jsonl");
    let error_for = |line: &str| {
        // The bad line comes third, after one with an unknown field and a blank one.
        let good = concat!(
            r#"{"client":1,"op":"put","key":"k","value":"v","version":0,"err":"OK","#,
            r#""call":1,"return":2,"new":3}"#
        );
        std::fs::write(&path, format!("{good}\n\n{line}\n")).unwrap();
        Op::read_json_lines(&path).unwrap_err().to_string()
    };

    assert!(error_for("{").starts_with("line 3: "));
    assert!(error_for(r#"{"client":1,"op":"add","key":"k","call":1}"#).contains("\"add\""));
    assert!(
        error_for(r#"{"client":1,"op":"get","key":"k","call":5,"return":4}"#)
            .contains("before its call")
    );
}

// ---- workloads and their checks ----

/// No repetition can cure this error, and a report of the time limit would hide it.
#[test]
fn put_at_least_once_reports_a_key_that_cannot_be_created() {
    assert_fails("Put(k, version 0) gave ErrNoKey", || {
        let harness = kv_harness(kv_cluster(Delivery::Reliable, Flaw::CreatesNoKey));
        harness.put_at_least_once(&harness.make_clerk(), "k", "v", Version::ZERO);
    });
}

/// Runs the course's workload, in which four clients compete for one key. Their counted Puts must
/// agree with its final version.
fn compete_for_a_key(delivery: Delivery) {
    let harness = start_harness(delivery);
    harness.cluster().begin("Test: competing clients");
    let keys = tester::kv::make_keys(1);
    let results = harness.spawn_clients_and_wait(4, Duration::from_secs(1), {
        let harness = harness.clone();
        move |me, clerk, done| harness.one_client_put(me as i64, clerk, &keys, done)
    });

    // Every client succeeds at times, and only lost messages make a Put uncertain.
    let is_reliable = delivery == Delivery::Reliable;
    assert_eq!(results.len(), 4);
    assert!(results.iter().all(|result| result.ok > 0), "{results:?}");
    assert_eq!(results.iter().all(|result| result.maybe == 0), is_reliable, "{results:?}");

    let clerk = harness.make_clerk();
    harness.check_put_concurrent(&clerk, "k0", &results, &mut ClientResult::default(), is_reliable);
    harness.cleanup();
}

#[test]
fn the_operations_of_competing_clients_are_counted() {
    for delivery in [Delivery::Reliable, Delivery::Lossy] {
        let outcome = simulate(move || compete_for_a_key(delivery));
        assert!(outcome.verdict.is_pass(), "{}", outcome.verdict.report());
        assert!(outcome.ops > 100);

        let (_, after_label) = outcome.output.split_once("#Ops").unwrap();
        let printed_ops = after_label.split_whitespace().next().unwrap();
        assert_eq!(printed_ops, outcome.ops.to_string());
    }
}

#[test]
fn concurrent_appends_to_a_list_pass_their_check() {
    lab_test!(|| {
        let harness = start_harness(Delivery::Reliable);
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "[]", Version::ZERO).unwrap();

        let results = harness.spawn_clients_and_wait(3, Duration::from_millis(100), {
            let harness = harness.clone();
            move |me, clerk, done| harness.one_client_append(me, clerk, done)
        });

        let (version, list) = harness.get_json::<Vec<_>>(&clerk, "k");
        harness.check_appends(&list, 3, &results, version);
        harness.cleanup();
    });
}

/// A client that makes `puts` successful Puts, but counts `claimed`.
struct Miscount {
    puts: u64,
    claimed: u64,
}

/// The report of a test that checks such a client's count as it would on this kind of network.
fn report_of_miscount(Miscount { puts, claimed }: Miscount, delivery: Delivery) -> String {
    report_of(move || {
        let harness = start_harness(Delivery::Reliable);
        let clerk = harness.make_clerk();
        for version in (0..puts).map(Version::new) {
            harness.put_json(&clerk, "k", &Entry { id: 1, version: 0 }, version).unwrap();
        }

        let results = [ClientResult { ok: claimed, maybe: 0 }];
        let mut total = ClientResult::default();
        let is_reliable = delivery == Delivery::Reliable;
        harness.check_put_concurrent(&clerk, "k", &results, &mut total, is_reliable);
    })
}

#[test]
fn a_lost_put_is_detected_on_a_reliable_network() {
    let report = report_of_miscount(Miscount { puts: 1, claimed: 2 }, Delivery::Reliable);
    assert_contains(&report, "k has version 1, but 2 puts returned OK");
}

#[test]
fn a_put_too_many_is_detected_on_any_network() {
    let report = report_of_miscount(Miscount { puts: 2, claimed: 1 }, Delivery::Lossy);
    assert_contains(&report, "k has version 2, but only 1 puts returned OK and 0");
}

#[test]
fn check_get_detects_a_wrong_version() {
    let report = report_of(|| {
        let harness = start_harness(Delivery::Reliable);
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "a", Version::ZERO).unwrap();
        harness.check_get(&clerk, "k", "a", Version::new(2));
    });
    assert_contains(&report, "expected \"a\" at version 2");
}

// ---- what is recorded ----

/// Each of the ten keys gets a Put and a Get, and only the Gets count as operations.
#[test]
fn spread_puts_are_recorded_but_not_counted() {
    let outcome = simulate(|| {
        let harness = start_harness(Delivery::Reliable);
        let clerk = harness.make_clerk();
        let (keys, values) = harness.spread_puts(&clerk, 10);
        assert_eq!(keys.len(), 10);
        assert_eq!(values[3].len(), 20, "a value has twenty characters");
        assert_eq!(harness.log().len(), 20);
        harness.cleanup();
    });
    assert!(outcome.verdict.is_pass(), "{}", outcome.verdict.report());
    assert_eq!(outcome.ops, 10);
}

/// Two tasks with one clerk would overlap as one client, so the history treats them as two clients.
#[test]
fn tasks_may_share_a_clerk() {
    lab_test!(|| {
        let harness = start_harness(Delivery::Reliable);
        let clerk = harness.make_clerk();

        let mut tasks = Vec::new();
        for key in tester::kv::make_keys(5) {
            let harness = harness.clone();
            let clerk = clerk.clone();
            tasks.push(tester::spawn(move || harness.put(&clerk, &key, "v", Version::ZERO)));
        }
        for task in tasks {
            task.join().unwrap().unwrap();
        }
        harness.cleanup();
    });
}

/// Only the unrecorded Put explains the Get, so the key must stay unchecked.
#[test]
fn a_test_without_cleanup_may_write_through_a_clerk_of_its_own() {
    lab_test!(|| {
        let harness = start_harness(Delivery::Reliable);
        let client = harness.cluster().make_client();
        let servers = client.ends_to(&harness.cluster().group(0).server_names());
        harness.leave_unchecked("k");
        KvClerk::new(&client, servers).put("k", "v", Version::ZERO).unwrap();

        harness.check_get(&harness.make_clerk(), "k", "v", Version::new(1));
    });
}

#[test]
fn a_test_without_cleanup_may_write_through_a_second_harness() {
    lab_test!(|| {
        let reader = start_harness(Delivery::Reliable);
        let writer = kv_harness(reader.cluster().clone());
        reader.leave_unchecked("k");
        writer.put(&writer.make_clerk(), "k", "v", Version::ZERO).unwrap();

        reader.check_get(&reader.make_clerk(), "k", "v", Version::new(1));
    });
}

// ---- titles and test data ----

#[test]
fn a_title_lists_the_features_of_its_test() {
    let basic = GenericTest::new("4B basic");
    assert_eq!(basic.title(), "Test: one client (4B basic)");

    let everything = GenericTest {
        clients: 15,
        crash: true,
        partitions: true,
        random_keys: true,
        max_raft_state: Some(1000),
        ..GenericTest::new("4C x")
    };
    let title = "Test: restarts, partitions, snapshots, random keys, many clients (4C x)";
    assert_eq!(everything.title(), title);

    let rpc = GenericTest {
        clients: 0,
        max_raft_state: Some(1000),
        ..GenericTest::new("4C SnapshotsRPC")
    };
    assert_eq!(rpc.title(), "Test: snapshots, one client (4C SnapshotsRPC)");
}

#[test]
fn an_entry_has_the_json_form_of_the_course() {
    let json = serde_json::to_string(&Entry { id: 1, version: 7 }).unwrap();
    assert_eq!(json, r#"{"Id":1,"V":7}"#);
}

#[test]
fn random_strings_have_the_right_length_and_alphabet() {
    lab_test!(|| {
        let one = randstring(20);
        assert_eq!(one.len(), 20);
        assert!(one.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)));
        assert_ne!(one, randstring(20));
        assert_eq!(randstring(0), "");
        assert!(tester::kv::rand_value(50).bytes().all(|byte| byte.is_ascii_alphabetic()));
    });
}
