//! How the command reports a verdict, and what it says about a violation.
//!
//! [`porcupine()`] runs the command, and the methods that follow it are assertions.
//! [`VALID_HISTORY`] has four operations on the key "k". The last, in line 6, is a get of "y".
//! [`sequential_txt`] builds a history from triples of a process, a function and a value.

use serde_json::json;

use crate::support::{Exit, VALID_HISTORY, porcupine, sequential_txt, write_file};

#[test]
fn a_linearizable_history_passes() {
    let good = write_file("good.jsonl", VALID_HISTORY);

    // The command `check` may be left out.
    for arguments in [&["check", &good][..], &[&good], &["--threads", "1", &good]] {
        porcupine(arguments).passes().prints("good.jsonl: linearizable (4 operations");
    }
}

#[test]
fn an_illegal_history_is_a_violation_and_is_explained() {
    let bad = VALID_HISTORY
        .replace(r#""out_value":"y","out_version":2"#, r#""out_value":"z","out_version":2"#);
    porcupine(&["check", "--explain", &write_file("bad.jsonl", &bad)])
        .finds_violation()
        .prints("NOT linearizable")
        .prints("(line 6)")
        .prints("get('k') -> ('z', '2', 'OK')")
        .prints("One operation cannot be explained");
}

#[test]
fn json_has_a_verdict_for_each_partition() {
    // In the bad file, the key "k" is illegal, and a second key "l" is legal.
    let bad_history = VALID_HISTORY.replace(r#""out_value":"y""#, r#""out_value":"z""#)
        + r#"{"client":7,"op":"get","key":"l","err":"ErrNoKey","call":35,"return":49}"#;
    let good_file = write_file("json-good.jsonl", VALID_HISTORY);
    let bad_file = write_file("json-bad.jsonl", &bad_history);
    let broken_file = write_file("json-broken.jsonl", "nonsense");
    let run = porcupine(&["check", "--json", "--explain", &good_file, &bad_file, &broken_file]);
    run.exits(Exit::Error);

    let text = run.stdout;
    let lines: Vec<serde_json::Value> =
        text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let [good, bad, broken] = &lines[..] else { panic!("{text}") };
    assert_eq!(good["verdict"], "linearizable");
    assert_eq!(good["model"], "versioned-kv");
    assert_eq!(good["partitions"][0]["operations"], 4);

    assert_eq!(bad["verdict"], "not linearizable");
    assert_eq!(bad["partitions"][0]["name"], "k");
    assert_eq!(bad["partitions"][0]["verdict"], "not linearizable");
    assert_eq!(bad["partitions"][0]["stuck"]["line"], 6);
    assert_eq!(bad["partitions"][1]["name"], "l");
    assert_eq!(bad["partitions"][1]["verdict"], "linearizable");
    assert_eq!(bad["explanation"]["lines"], json!([6]));
    assert_eq!(bad["weaker"]["sequential"], "violated");
    assert_eq!(bad["weaker"]["monotonic_reads"], "violated");
    assert!(broken["error"].as_str().unwrap().contains("line 1"), "{broken}");
}

/// A client misses the write of another client. This violates only real time.
#[test]
fn weaker_conditions_are_named() {
    let stale = r#"
{"client":1,"op":"put","key":"k","value":"x","version":0,"err":"OK","call":0,"return":10}
{"client":2,"op":"get","key":"k","err":"ErrNoKey","call":20,"return":30}
"#;
    porcupine(&["check", &write_file("weaker.jsonl", stale)])
        .finds_violation()
        .prints("  still holds: sequential consistency\n");

    // If the client misses its own write, the weaker conditions fail too.
    let own = stale.replace("\"client\":2", "\"client\":1");
    porcupine(&["check", &write_file("weaker2.jsonl", &own)])
        .prints("  violated: sequential consistency, read your writes\n");
}

/// Client 2 reads 2 and then the older 1. The check of monotonic reads cannot see that, because it
/// allows the writes of others in any order. So the output must not say that it holds.
#[test]
fn no_session_guarantee_is_claimed_for_a_lagging_replica() {
    let history =
        sequential_txt(&[(1, "write", 1), (1, "write", 2), (2, "read", 2), (2, "read", 1)]);
    let run = porcupine(&[&write_file("lagging.txt", &history)]);
    assert!(run.text.ends_with("\n  violated: sequential consistency\n"), "{}", run.text);
}

#[test]
fn an_unexplained_first_read_suggests_init() {
    let first = write_file("first-read.txt", &sequential_txt(&[(0, "read", 0), (1, "write", 3)]));
    porcupine(&[&first]).finds_violation().prints("line 1 may have seen the initial value");
    porcupine(&[&first, "--init", "0"]).passes();

    // The hint is pointless if the user has given a value, or if a write precedes the read.
    let later = write_file("later-read.txt", &sequential_txt(&[(1, "write", 3), (0, "read", 0)]));
    for arguments in [&[&*first, "--init", "1"][..], &[&*later]] {
        porcupine(arguments).finds_violation().omits("--init");
    }
}
