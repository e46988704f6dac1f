//! What a test reports if the history of its key/value service is not linearizable.
//!
//! Each test runs an inner test against one server with a deliberate [`Flaw`], and inspects the
//! text that the inner test would print.

use std::assert_matches;

use tester::kv::{GenericTest, Legality, Op, judge_history};

use super::listed_file;
use crate::service::{Delivery, Flaw, kv_cluster, kv_harness};
use crate::support::{assert_contains, run_test_with_seed};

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

    let ops = Op::read_json_lines(&listed_file(&judgement, "history")).unwrap();
    assert_eq!(ops.len(), 20);
    assert_matches!(judge_history(&ops), Legality::Illegal(_));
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

/// The service answers its only client's first get after each put with the old value. While
/// the clock stands still, the return of the put and the call of the get have the same virtual
/// time. The get must still count as later.
#[test]
fn a_get_that_misses_its_clients_last_put_fails_under_every_seed() {
    for seed in 1..=20 {
        let judgement = run_test_with_seed("old_once", seed, || {
            let test = GenericTest::new("4B basic");
            let cluster = kv_cluster(Delivery::Reliable, Flaw::OldOnce);
            cluster.begin(&test.title());
            test.run(&kv_harness(cluster));
        });

        assert!(!judgement.passed, "seed {seed}");
        let text = &judgement.text;
        assert!(text.contains("Fatal: history is not linearizable"), "seed {seed}: {text}");
    }
}
