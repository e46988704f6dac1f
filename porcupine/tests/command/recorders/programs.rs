//! The command reads what other programs write: JSON libraries, the checkers Elle and Knossos, and
//! the loggers of all versions of Jepsen.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions.

use crate::support::{check, check_with, porcupine, write_file};

/// Some JSON libraries for Clojure leave the names of fields as strings.
#[test]
fn names_of_fields_may_be_strings() {
    let text = r#"{"process" 0, "type" :invoke, "f" :write, "value" 1}
{"process" 0, "type" :ok, "f" :write, "value" 1}
{"process" 1, "type" :invoke, "f" :read, "value" nil}
{"process" 1, "type" :ok, "f" :read, "value" nil}
"#;
    check(text).finds_violation().prints("(2 operations of register");
    check(&format!("[{text}]")).finds_violation().prints("(2 operations of register");
}

/// Histories for `elle` and `knossos`.
#[test]
fn events_in_json_are_read() {
    let json = r#"[{"index":0,"type":"invoke","f":"write","value":1,"process":0,"time":5},
{"index":1,"type":"ok","f":"write","value":1,"process":0,"time":7},
{"index":2,"type":"info","f":"start","value":null,"process":"nemesis","time":8},
{"index":3,"type":"invoke","f":"read","value":null,"process":1,"time":9},
{"index":4,"type":"ok","f":"read","value":1,"process":1,"time":11}]"#;
    check(json).passes().prints("linearizable (2 operations of register");
    check(&json.replace(":1,\"process\":1", ":2,\"process\":1"))
        .finds_violation()
        .prints("(line 4)");
}

/// The log of Jepsen 0.3.12, and the console of all versions.
#[test]
fn operations_are_found_in_every_log() {
    let events = [
        "0\t:invoke\t:write\t1",
        "0\t:ok\t:write\t1",
        "1\t:invoke\t:read\tnil",
        "1\t:ok\t:read\t1",
    ];
    let log = |prefix: &str| -> String {
        let other = prefix.replace("util", "core").replace("print", "core");
        let lines: Vec<String> = events.iter().map(|event| format!("{prefix}{event}\n")).collect();
        format!("{other}Running test\n{}", lines.concat())
    };
    for prefix in [
        "2026-08-01 12:00:01,123{GMT}\tINFO\t[jepsen worker 0] jepsen.print: ",
        "INFO [2020-08-03 23:07:46,000] jepsen worker 0 - jepsen.util ",
        "INFO [2026-08-03 23:07:46,000] jepsen worker 0 - jepsen.print ",
    ] {
        let text = log(prefix);
        check(&text).passes().prints("linearizable (2 operations of register");
        check_with(&text.replace("read\t1", "read\t2"), &["--format", "jepsen"]).finds_violation();
    }
}

/// The console has the output of a whole installation before the first operation.
#[test]
fn a_log_may_begin_with_other_lines() {
    let log = "INFO  jepsen.os - installing\n\n".repeat(5_000)
        + "INFO  jepsen.util - 0 :invoke :read nil\nINFO  jepsen.util - 0 :ok :read 1\n";
    check(&log)
        .finds_violation()
        .prints("not used: lines about other things (5000, first in line 1)");
}

/// A value cannot write lines of its own, or commands for the terminal.
#[test]
fn control_characters_are_escaped() {
    let lines = r#"{"client":1,"op":"put","key":"a\nb.jsonl: linearizable","value":"x\u001b[2K","version":0,"err":"OK","call":0,"return":10}
{"client":1,"op":"get","key":"a\nb.jsonl: linearizable","err":"ErrNoKey","call":20,"return":30}
"#;
    let run = porcupine(&["check", "--explain", &write_file("forged.jsonl", lines)]);
    run.finds_violation().prints(r"a\nb.jsonl: linearizable");
    assert!(run.text.chars().all(|c| c == '\n' || !c.is_control()), "{:?}", run.text);

    // The page shows the same text, and not the characters themselves.
    let html = write_file("forged.html", "");
    porcupine(&["check", &write_file("forged.jsonl", lines), "--html", &html]);
    let page = std::fs::read_to_string(html).unwrap();
    assert!(page.contains(r"put('a\\nb.jsonl: linearizable', 'x\\u{1b}[2K', '0')"), "{page}");
    assert!(!page.contains(r"\u001b") && !page.contains('\x1b'));
}
