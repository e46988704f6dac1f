//! Tests of the command's output and exit status, and of the page that shows a history.
//!
//! [`porcupine()`] runs the command with any arguments, and [`check`] runs it on a text. The
//! methods that follow them are assertions.
#![cfg(feature = "cli")]

mod everything;
mod fields;
mod formats;
mod models;
mod mutations;
mod picture;
mod public;
mod recorders;
mod support;
mod timeouts;
mod workloads;

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::support::{
    Exit, PROGRAM, Run, check, check_with, gzipped, porcupine, write_file, zstd_compressed,
};

/// A linearizable history of six lines. The last get sees a put that never returned.
const GOOD: &str = r#"
{"client":1,"op":"put","key":"k","value":"x","version":0,"err":"OK","call":0,"return":10}

{"client":2,"op":"get","key":"k","out_value":"x","out_version":1,"err":"OK","call":5,"return":15,"meta":{"a":1}}
{"client":3,"op":"put","key":"k","value":"y","version":1,"call":20}
{"client":1,"op":"get","key":"k","out_value":"y","out_version":2,"err":"OK","call":30,"return":40}
"#;

#[test]
fn a_linearizable_history_is_0() {
    let good = write_file("good.jsonl", GOOD);

    // The command `check` may be left out.
    for arguments in [&["check", &good][..], &[&good], &["--threads", "1", &good]] {
        porcupine(arguments).passes().prints("good.jsonl: linearizable (4 operations");
    }
}

#[test]
fn an_illegal_history_is_1_and_explained() {
    let bad =
        GOOD.replace(r#""out_value":"y","out_version":2"#, r#""out_value":"z","out_version":2"#);
    porcupine(&["check", "--explain", &write_file("bad.jsonl", &bad)])
        .finds_violation()
        .prints("NOT linearizable")
        .prints("(line 6)")
        .prints("get('k') -> ('z', '2', 'OK')")
        .prints("One operation cannot be explained");
}

#[test]
fn an_exhausted_budget_is_3() {
    porcupine(&["check", "--steps", "3", &write_file("budget.jsonl", GOOD)])
        .exits(Exit::Unknown)
        .prints("unknown: the step budget is used up");
}

#[test]
fn bad_input_is_2_and_names_the_line() {
    let with_line = |line: &str| check(&format!("{GOOD}{line}\n"));

    // The line is no JSON object.
    with_line("{").rejects("line 7: EOF");
    with_line("[]").rejects("line 7: not a JSON object: \"[]\"");
    with_line(r#"[1,"get","k","","","",0,"ErrNoKey",50,60]"#).rejects("line 7: not a JSON object");

    // It does not suit the model.
    with_line(r#"{"client":1,"op":"get","call":50,"return":60}"#)
        .rejects("line 7: missing field `key`\n");
    with_line(r#"{"client":1,"op":"pop","key":"k","call":50,"return":60}"#)
        .rejects("line 7: op \"pop\"");
    with_line(r#"{"client":1,"op":"get","key":"k","err":"Bad","call":50,"return":60}"#)
        .rejects("line 7: err \"Bad\"");
}

#[test]
fn bad_times_are_errors_that_name_the_line() {
    let with_times = |times: &str| {
        let line = format!(r#"{{"client":1,"op":"get","key":"k","err":"ErrNoKey",{times}}}"#);
        check(&format!("{GOOD}{line}\n"))
    };

    with_times(r#""call":50,"ret":60"#)
        .rejects("line 7: unknown field `ret`, did you mean \"return\"?");
    with_times(r#""call":50,"xyz":60"#).rejects("line 7: unknown field `xyz`\n");
    with_times(r#""call":50,"call":60"#).rejects("line 7: duplicate field `call`");
    with_times(r#""call":50,"return":49"#)
        .rejects("line 7 (entry 4): entry 4 returns at 49, before its call at 50");

    // The client's previous get is open until 40.
    with_times(r#""call":35,"return":49"#).rejects("line 7 (entry 4)");
}

#[test]
fn a_missing_file_is_an_error_but_asking_for_help_is_not() {
    porcupine(&["check", "/no/such/file"]).exits(Exit::Error);
    porcupine(&["check"]).exits(Exit::Error);
    porcupine(&["--help"]).passes();
}

#[test]
fn the_worst_of_several_files_counts() {
    let good = write_file("a.jsonl", GOOD);
    let broken = write_file("b.jsonl", "nonsense");
    porcupine(&["check", &good, &broken, &good]).exits(Exit::Error);
}

#[test]
fn standard_input_is_read_packed_or_not() {
    for bytes in [GOOD.into(), gzipped(GOOD), zstd_compressed(GOOD)] {
        let input = fs::File::open(write_file("standard-input", &bytes)).unwrap();
        let run = Run::of(Command::new(PROGRAM).args(["check", "-"]).stdin(input));
        run.passes().prints("-: linearizable (4 operations");
    }
}

/// Concurrent appends of one letter, each with a different length, and a get that shows the same
/// number of this letter and then another one. No prefix of the result excludes an order, so all
/// sets of appends must be tried. The budget for time, steps or memory ends the check, and the
/// output says so.
#[test]
fn what_is_exponential_ends_with_its_budget() {
    let mut history = String::new();
    let mut all_appended = String::new();
    for client in 1..=24 {
        let value = "a".repeat(client);
        all_appended += &value;
        let append = json!({
            "client": client, "op": "append", "key": "k", "value": value, "call": 0, "return": 1000,
        });
        history += &format!("{append}\n");
    }

    let get = json!({
        "client": 30, "op": "get", "key": "k", "out_value": all_appended + "b",
        "call": 2000, "return": 3000,
    });
    history += &format!("{get}\n");

    let path = write_file("appends.jsonl", &history);
    for (budget, why) in [
        (["--timeout", "200ms"], "the time is up"),
        (["--steps", "100000"], "the step budget is used up"),
        (["--memory", "1M"], "the memory budget is used up"),
    ] {
        porcupine(&[&["check", "--model", "append-kv", &path], &budget[..]].concat())
            .exits(Exit::Unknown)
            .prints(why);
    }
}

#[test]
fn a_page_is_drawn() {
    let page = write_file("page.html", "");
    porcupine(&["show", &write_file("draw.jsonl", GOOD), "--html", &page]).passes();

    let page = fs::read_to_string(page).unwrap();
    assert!(page.contains("get('k') -\\u003e") || page.contains("get('k') ->"));
    for forbidden in ["http://", "https://", "src=", "<link"] {
        assert!(!page.contains(forbidden), "the page must not load {forbidden}");
    }
}

/// Whatever a history contains, its data stays inside the script of the page.
#[test]
fn texts_cannot_leave_the_script() {
    let value = r#""a\"\\\n</script>\u2028""#;
    let long = "ä".repeat(500);
    let history = GOOD.replace("\"x\"", value);
    let history = write_file("script.jsonl", &history.replace("\"y\"", &format!("{long:?}")));
    let page = write_file("script.html", "");
    porcupine(&["show", &history, "--html", &page]).passes();

    let page = fs::read_to_string(page).unwrap();
    assert!(page.contains(r#"a\"\\\\n\u003c/script>\\u{2028}"#), "{page}");
    assert_eq!(page.matches("</script>").count(), 1);
    assert!(page.contains("ä… (") && !page.contains("/*DATA*/"));
}

#[test]
fn annotations_are_drawn_beside_it() {
    let notes = concat!(
        r#"{"tag":"$ Failure","start":3,"end":9,"text":"crash = [1]","kind":"fault"}"#,
        "\n\n",
        r#"{"tag":"checks","start":12,"text":"one leader","details":"S2","unknown":1}"#,
    );
    let history = write_file("beside.jsonl", GOOD);
    let page = write_file("beside.html", "");
    let show = |notes: &str| {
        let notes = write_file("notes.jsonl", notes);
        porcupine(&["show", &history, "--html", &page, "--annotations", &notes])
    };
    show(notes).passes();

    let drawn = fs::read_to_string(&page).unwrap();
    assert!(drawn.contains(r##"["$ Failure",3,9,"crash = [1]","","#2f8f8f",1]"##), "{drawn}");
    assert!(drawn.contains(r#"["checks",12,null,"one leader","S2","",0]"#), "{drawn}");

    show(&notes.replace(r#""end":9"#, r#""end":2"#))
        .rejects("notes.jsonl: line 1: it ends at 2, before it starts at 3");
    show(&notes.replace(r#""start":12,"#, ""))
        .rejects("notes.jsonl: line 3: missing field `start`");
}

#[test]
fn a_page_never_overwrites_an_input() {
    let history = write_file("kept.jsonl", GOOD);
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let detour = folder.join("../tmp/kept.jsonl").display().to_string();
    for html in [&history, &detour] {
        porcupine(&["check", &history, "--html", html]).rejects("would overwrite the input");
    }

    // Neither the second of several files nor the annotations may be overwritten.
    let other = write_file("other.jsonl", GOOD);
    let notes = write_file("kept-notes.jsonl", "");
    porcupine(&["check", &other, &history, "--html", &history]).exits(Exit::Error);
    porcupine(&["show", &other, "--html", &notes, "--annotations", &notes]).exits(Exit::Error);
    assert_eq!(fs::read_to_string(&history).unwrap(), GOOD);
    assert_eq!(fs::read_to_string(&notes).unwrap(), "");
}

#[test]
fn nothing_to_check_is_an_error_unless_asked_for() {
    for (format, content) in [("jsonl", ""), ("jsonl", "\n \n"), ("edn", "[]"), ("log", "a log\n")]
    {
        check_with(content, &["--format", format]).rejects("nothing to check");
        check_with(content, &["--format", format, "--allow-empty"]).passes();
    }
}

#[test]
fn json_has_a_verdict_for_each_partition() {
    let bad = GOOD.replace(r#""out_value":"y""#, r#""out_value":"z""#)
        + r#"{"client":7,"op":"get","key":"l","err":"ErrNoKey","call":35,"return":49}"#;
    let good = write_file("json-good.jsonl", GOOD);
    let bad = write_file("json-bad.jsonl", &bad);
    let broken = write_file("json-broken.jsonl", "nonsense");
    let run = porcupine(&["check", "--json", "--explain", &good, &bad, &broken]);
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

    let own = stale.replace("\"client\":2", "\"client\":1");
    porcupine(&["check", &write_file("weaker2.jsonl", &own)])
        .prints("  violated: sequential consistency, read your writes\n");
}

/// A history.txt in which no operations overlap. Each is a process, a function and a value.
fn sequential_txt(operations: &[(u32, &str, u32)]) -> String {
    let lines = operations.iter().map(|(process, function, value)| {
        let argument = if *function == "read" { "nil".to_owned() } else { value.to_string() };
        format!(
            "{process}\t:invoke\t:{function}\t{argument}\n{process}\t:ok\t:{function}\t{value}\n"
        )
    });
    lines.collect()
}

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

    let later = write_file("later-read.txt", &sequential_txt(&[(1, "write", 3), (0, "read", 0)]));
    for arguments in [&[&*first, "--init", "1"][..], &[&*later]] {
        porcupine(arguments).finds_violation().omits("--init");
    }
}

#[test]
fn an_error_may_span_several_lines() {
    let error = "0\t:invoke\t:write\t4\n0\t:info\t:write\t4\tthe node was sent:\n\n\
                 {:key 1, :value 4}\n\n3 times, and gave no answer\n";
    let followed_by = |rest: &str| check(&format!("{error}{rest}"));
    let read = sequential_txt(&[(1, "read", 4)]);
    followed_by(&read).passes().prints("further lines of errors (2, first in line 4)");
    followed_by(&sequential_txt(&[(1, "read", 5)])).finds_violation();

    // A damaged event is not taken for a part of the error, and the next event ends the error.
    followed_by(&read.replace(":invoke", "invoke")).rejects("line 7:");
    followed_by(&format!("{read}text\n")).rejects("line 9:");
}

/// Explaining a violation costs little more than finding it.
#[test]
#[cfg(unix)]
fn a_violated_history_is_cheap() {
    const STALE_GET: u64 = 7_001;
    const OLD_PUT: u64 = 3_000;

    // Puts and gets alternate, and each put writes its own index.
    let mut history = String::new();
    for index in 0..10_000u64 {
        let mut line = if index % 2 == 0 {
            json!({"op": "put", "value": index.to_string(), "version": index / 2})
        } else {
            let seen = if index == STALE_GET { OLD_PUT } else { index - 1 };
            json!({"op": "get", "out_value": seen.to_string(), "out_version": seen / 2 + 1})
        };
        line["client"] = json!(index % 20);
        line["key"] = json!("k");
        line["err"] = json!("OK");
        line["call"] = json!(10 * index);
        line["return"] = json!(10 * index + 5);
        history += &format!("{line}\n");
    }

    let path = write_file("violated.jsonl", &history);

    // The limit is on CPU time, so a busy machine cannot exceed it.
    let limited = r#"ulimit -t 4 && exec "$0" check "$1""#;
    let run = Run::of(Command::new("sh").args(["-c", limited, PROGRAM, &path]));
    run.finds_violation().prints(&format!("(line {})", STALE_GET + 1));
}
