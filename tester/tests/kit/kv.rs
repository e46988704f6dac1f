//! The harness of the versioned key/value service: its verdicts, history files and workloads.
//!
//! The verdicts are tested on hand-written histories of one key. The other tests run clerks against
//! a single correct server.

use std::ops::Range;
use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrt::Instant;
use tester::kv::{
    Answer, ClientResult, Entry, GenericTest, KvHarness, Legality, Op, Request, judge_history,
};
use tester::{lab_test, randstring};

use crate::service::{Delivery, Flaw, KvClerk, kv_cluster, kv_harness};
use crate::support::{assert_contains, report_of, simulate};

fn start_harness(delivery: Delivery) -> KvHarness {
    kv_harness(kv_cluster(delivery, Flaw::None))
}

// ---- verdicts ----

/// A request and its answer.
struct Call {
    request: Request,
    answer: Answer,
}

impl Call {
    fn failing_with(self, error: Error) -> Call {
        Call { answer: Answer::Failed(error), ..self }
    }

    /// This call as an operation of `client`, from its call to its return in nanoseconds.
    fn by(&self, client: i64, time: Range<u64>) -> Op {
        Op {
            client,
            request: self.request.clone(),
            call: Instant::from_nanos(time.start),
            returned: Some((Instant::from_nanos(time.end), self.answer.clone())),
        }
    }
}

/// A Get that returns this value and version.
fn get(value: &str, version: u64) -> Call {
    let answer = Answer::Value(value.to_owned(), Version::new(version));
    Call { request: Request::Get { key: "k".to_owned() }, answer }
}

fn get_of_absent_key() -> Call {
    get("", 0).failing_with(Error::NoKey)
}

/// A Put that replaces this version, and succeeds.
fn put(value: &str, version: u64) -> Call {
    let version = Version::new(version);
    let request = Request::Put { key: "k".to_owned(), value: value.to_owned(), version };
    Call { request, answer: Answer::Done }
}

/// The verdict on one client that makes these calls one after the other.
fn judge_sequence(calls: &[Call]) -> Legality {
    let starts = (0..).step_by(10);
    let ops: Vec<Op> =
        starts.zip(calls).map(|(start, call)| call.by(0, start..start + 5)).collect();
    judge_history(&ops)
}

#[track_caller]
fn assert_legal(calls: &[Call]) {
    assert_eq!(judge_sequence(calls), Legality::Legal);
}

#[track_caller]
fn assert_illegal(calls: &[Call]) {
    assert!(matches!(judge_sequence(calls), Legality::Illegal(_)));
}

#[test]
fn a_key_exists_from_its_first_put_on() {
    assert_legal(&[put("a", 0), get("a", 1)]);
    assert_legal(&[get_of_absent_key(), put("a", 0)]);
    assert_illegal(&[put("a", 0), get_of_absent_key()]);
}

/// This is stricter than the course's model.
#[test]
fn a_get_must_return_the_right_version() {
    assert_illegal(&[put("a", 0), get("a", 2)]);
}

#[test]
fn a_put_with_the_right_version_is_not_rejected() {
    assert_illegal(&[put("a", 0), put("b", 1).failing_with(Error::Version)]);
    assert_illegal(&[put("a", 0).failing_with(Error::WrongLeader)]);
    assert_illegal(&[put("a", 0).failing_with(Error::Version), get("a", 1)]);
}

/// `ErrMaybe` leaves open only whether the version was right.
#[test]
fn an_uncertain_put_takes_effect_exactly_if_its_version_is_right() {
    assert_legal(&[put("a", 0), put("b", 1).failing_with(Error::Maybe), get("b", 2)]);
    assert_illegal(&[put("a", 0), put("b", 1).failing_with(Error::Maybe), get("a", 1)]);
    assert_legal(&[put("a", 0), put("b", 0).failing_with(Error::Maybe), get("a", 1)]);
}

/// A history that cannot be checked is undecided, never legal.
#[test]
fn a_client_that_overlaps_itself_is_undecided() {
    let ops = [put("a", 0).by(3, 0..10), get("a", 1).by(3, 5..15)];
    assert!(matches!(judge_history(&ops), Legality::Undecided(_)));
}

/// A put that never returned may have taken effect at any time since its call, or not at all.
#[test]
fn an_open_put_may_have_taken_effect() {
    let open_put = Op { returned: None, ..put("a", 0).by(1, 0..1) };
    for later_get in [get("a", 1), get_of_absent_key()] {
        let ops = [open_put.clone(), later_get.by(0, 1_000..1_001)];
        assert_eq!(judge_history(&ops), Legality::Legal);
    }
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
fn lists_that_clients_append_to() {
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

/// The report of a test that makes `puts` Puts, and then checks a claim of `claimed` successes as
/// it would on this kind of network.
fn report_of_miscount(puts: u64, claimed: u64, delivery: Delivery) -> String {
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
    let report = report_of_miscount(1, 2, Delivery::Reliable);
    assert_contains(&report, "k has version 1, but 2 puts returned OK");
}

#[test]
fn a_put_too_many_is_detected_on_any_network() {
    let report = report_of_miscount(2, 1, Delivery::Lossy);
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
fn one_clerk_in_two_tasks() {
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

/// Only the unrecorded Put explains the Get, so the history must stay unchecked.
#[test]
fn a_test_without_cleanup_may_write_through_a_clerk_of_its_own() {
    lab_test!(|| {
        let harness = start_harness(Delivery::Reliable);
        let client = harness.cluster().make_client();
        let servers = client.ends_to(&harness.cluster().group(0).server_names());
        KvClerk::new(&client, servers).put("k", "v", Version::ZERO).unwrap();

        harness.check_get(&harness.make_clerk(), "k", "v", Version::new(1));
    });
}

#[test]
fn a_test_without_cleanup_may_write_through_a_second_harness() {
    lab_test!(|| {
        let reader = start_harness(Delivery::Reliable);
        let writer = kv_harness(reader.cluster().clone());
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
fn random_strings() {
    lab_test!(|| {
        let one = randstring(20);
        assert_eq!(one.len(), 20);
        assert!(one.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)));
        assert_ne!(one, randstring(20));
        assert_eq!(randstring(0), "");
        assert!(tester::kv::rand_value(50).bytes().all(|byte| byte.is_ascii_alphabetic()));
    });
}
