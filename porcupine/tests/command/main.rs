//! Tests of the command's output and exit status, and of the page that shows a history.
#![cfg(feature = "cli")]

mod everything;
mod fields;
mod formats;
mod mutations;
mod picture;
mod public;
mod recorders;
mod timeouts;
mod workloads;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

const GOOD: &str = r#"
{"client":1,"op":"put","key":"k","value":"x","version":0,"err":"OK","call":0,"return":10}

{"client":2,"op":"get","key":"k","out_value":"x","out_version":1,"err":"OK","call":5,"return":15,"meta":{"a":1}}
{"client":3,"op":"put","key":"k","value":"y","version":1,"call":20}
{"client":1,"op":"get","key":"k","out_value":"y","out_version":2,"err":"OK","call":30,"return":40}
"#;

/// Runs the command. Returns its exit status and its output from both streams.
fn porcupine(arguments: &[&str]) -> (i32, String) {
    let output =
        Command::new(env!("CARGO_BIN_EXE_porcupine")).args(arguments).output().expect("it starts");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().expect("no signal"), String::from_utf8(text).expect("UTF-8"))
}

fn file(name: &str, content: &str) -> String {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::write(&path, content).expect("it can be written");
    path.display().to_string()
}

#[test]
fn a_linearizable_history_is_0() {
    let good = file("good.jsonl", GOOD);
    // The command `check` may be left out.
    for arguments in [&["check", &good][..], &[&good], &["--threads", "1", &good]] {
        let (status, text) = porcupine(arguments);
        assert!(text.contains("good.jsonl: linearizable (4 operations"), "{text}");
        assert_eq!(status, 0);
    }
}

#[test]
fn an_illegal_history_is_1_and_explained() {
    let bad =
        GOOD.replace(r#""out_value":"y","out_version":2"#, r#""out_value":"z","out_version":2"#);
    let (status, text) = porcupine(&["check", "--explain", &file("bad.jsonl", &bad)]);
    assert!(text.contains("NOT linearizable"), "{text}");
    assert!(text.contains("(line 6)"), "{text}");
    assert!(text.contains("get('k') -> ('z', '2', 'OK')"), "{text}");
    assert!(text.contains("One operation cannot be explained"), "{text}");
    assert_eq!(status, 1);
}

#[test]
fn an_exhausted_budget_is_3() {
    let (status, text) = porcupine(&["check", "--steps", "3", &file("budget.jsonl", GOOD)]);
    assert!(text.contains("unknown: the step budget is used up"), "{text}");
    assert_eq!(status, 3);
}

#[test]
fn bad_input_is_2_and_names_the_line() {
    let cases = [
        ("not json", "{", "line 7: EOF"),
        ("no object", "[]", "line 7: not a JSON object: \"[]\""),
        (
            "an array of the fields",
            r#"[1,"get","k","","","",0,"ErrNoKey",50,60]"#,
            "line 7: not a JSON object",
        ),
        (
            "no key",
            r#"{"client":1,"op":"get","call":50,"return":60}"#,
            "line 7: missing field `key`\n",
        ),
        (
            "no such op",
            r#"{"client":1,"op":"pop","key":"k","call":50,"return":60}"#,
            "line 7: op \"pop\"",
        ),
        (
            "no such err",
            r#"{"client":1,"op":"get","key":"k","err":"Bad","call":50,"return":60}"#,
            "line 7: err \"Bad\"",
        ),
        (
            "misspelt",
            r#"{"client":1,"op":"get","key":"k","err":"ErrNoKey","call":50,"ret":60}"#,
            "line 7: unknown field `ret`, did you mean \"return\"?",
        ),
        (
            "unlike any",
            r#"{"client":1,"op":"get","key":"k","err":"ErrNoKey","call":50,"xyz":60}"#,
            "line 7: unknown field `xyz`\n",
        ),
        (
            "twice",
            r#"{"client":1,"op":"get","key":"k","err":"ErrNoKey","call":50,"call":60}"#,
            "line 7: duplicate field `call`",
        ),
        (
            "return before call",
            r#"{"client":1,"op":"get","key":"k","err":"ErrNoKey","call":50,"return":49}"#,
            "line 7 (entry 4): entry 4 returns at 49, before its call at 50",
        ),
        (
            "overlap",
            r#"{"client":1,"op":"get","key":"k","err":"ErrNoKey","call":35,"return":49}"#,
            "line 7 (entry 4)",
        ),
    ];
    for (name, line, expected) in cases {
        let path = file(&format!("{name}.jsonl"), &format!("{GOOD}{line}\n"));
        let (status, text) = porcupine(&["check", &path]);
        assert!(text.contains(expected), "{name}: {text}");
        assert_eq!(status, 2, "{name}: {text}");
    }
    assert_eq!(porcupine(&["check", "/no/such/file"]).0, 2);
    assert_eq!(porcupine(&["check"]).0, 2);
    assert_eq!(porcupine(&["--help"]).0, 0);
}

#[test]
fn the_worst_of_several_files_counts() {
    let (good, broken) = (file("a.jsonl", GOOD), file("b.jsonl", "nonsense"));
    assert_eq!(porcupine(&["check", &good, &broken, &good]).0, 2);
}

#[test]
fn standard_input_is_read_packed_or_not() {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(GOOD.as_bytes()).unwrap();
    let gzip = gzip.finish().unwrap();
    let fastest = ruzstd::encoding::CompressionLevel::Fastest;
    let zstd = ruzstd::encoding::compress_to_vec(GOOD.as_bytes(), fastest);
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    for (name, bytes) in [("plain", GOOD.as_bytes()), ("gzip", &gzip), ("zstd", &zstd)] {
        let path = folder.join(name);
        fs::write(&path, bytes).unwrap();
        let output = Command::new(env!("CARGO_BIN_EXE_porcupine"))
            .args(["check", "-"])
            .stdin(fs::File::open(&path).unwrap())
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(text.contains("-: linearizable (4 operations"), "{name}: {text}");
        assert_eq!(output.status.code(), Some(0), "{name}");
    }
}

/// Concurrent appends of one letter, each with a different length, and a get that shows the same
/// number of this letter and then another one. No prefix of the result excludes an order, so all
/// sets of appends must be tried. The budget for time, steps or memory ends the check, and the
/// output says so.
#[test]
fn what_is_exponential_ends_with_its_budget() {
    let mut history = String::new();
    for client in 1..=24 {
        let value = "a".repeat(client);
        history += &format!(
            "{{\"client\":{client},\"op\":\"append\",\"key\":\"k\",\"value\":\"{value}\",\"call\":0,\"return\":1000}}\n"
        );
    }
    let shown = format!("{}b", "a".repeat(24 * 25 / 2));
    history += &format!(
        "{{\"client\":30,\"op\":\"get\",\"key\":\"k\",\"out_value\":\"{shown}\",\"call\":2000,\"return\":3000}}\n"
    );
    let path = file("appends.jsonl", &history);
    for (budget, why) in [
        (["--timeout", "200ms"], "the time is up"),
        (["--steps", "100000"], "the step budget is used up"),
        (["--memory", "1M"], "the memory budget is used up"),
    ] {
        let (status, text) =
            porcupine(&[&["check", "--model", "append-kv", &path], &budget[..]].concat());
        assert!(text.contains(why), "{budget:?}: {text}");
        assert_eq!(status, 3, "{budget:?}: {text}");
    }
}

#[test]
fn a_page_is_drawn() {
    let page = PathBuf::from(file("page.html", ""));
    let (status, text) =
        porcupine(&["show", &file("draw.jsonl", GOOD), "--html", &page.display().to_string()]);
    assert_eq!(status, 0, "{text}");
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
    let (long, history) = ("ä".repeat(500), GOOD.replace("\"x\"", value));
    let history = file("script.jsonl", &history.replace("\"y\"", &format!("{long:?}")));
    let page = file("script.html", "");
    let (status, text) = porcupine(&["show", &history, "--html", &page]);
    assert_eq!(status, 0, "{text}");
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
    let (history, page) = (file("beside.jsonl", GOOD), file("beside.html", ""));
    let show = |notes: &str| {
        let notes = file("notes.jsonl", notes);
        porcupine(&["show", &history, "--html", &page, "--annotations", &notes])
    };
    let (status, text) = show(notes);
    assert_eq!(status, 0, "{text}");
    let drawn = fs::read_to_string(&page).unwrap();
    assert!(drawn.contains(r##"["$ Failure",3,9,"crash = [1]","","#2f8f8f",1]"##), "{drawn}");
    assert!(drawn.contains(r#"["checks",12,null,"one leader","S2","",0]"#), "{drawn}");

    let (status, text) = show(&notes.replace(r#""end":9"#, r#""end":2"#));
    assert!(text.contains("notes.jsonl: line 1: it ends at 2, before it starts at 3"), "{text}");
    assert_eq!(status, 2);
    let (status, text) = show(&notes.replace(r#""start":12,"#, ""));
    assert!(text.contains("notes.jsonl: line 3: missing field `start`"), "{text}");
    assert_eq!(status, 2);
}

#[test]
fn a_page_never_overwrites_an_input() {
    let history = file("kept.jsonl", GOOD);
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let detour = folder.join("../tmp/kept.jsonl").display().to_string();
    for html in [&history, &detour] {
        let (status, text) = porcupine(&["check", &history, "--html", html]);
        assert!(text.contains("would overwrite the input"), "{text}");
        assert_eq!(status, 2, "{text}");
    }
    // Neither the second of several files nor the annotations may be overwritten.
    let (other, notes) = (file("other.jsonl", GOOD), file("kept-notes.jsonl", ""));
    assert_eq!(porcupine(&["check", &other, &history, "--html", &history]).0, 2);
    assert_eq!(porcupine(&["show", &other, "--html", &notes, "--annotations", &notes]).0, 2);
    assert_eq!(fs::read_to_string(&history).unwrap(), GOOD);
    assert_eq!(fs::read_to_string(&notes).unwrap(), "");
}

#[test]
fn nothing_to_check_is_an_error_unless_asked_for() {
    for (name, content) in [("empty", ""), ("blank", "\n \n"), ("edn", "[]"), ("log", "a log\n")] {
        let path = file(&format!("nothing-{name}"), content);
        let format = match name {
            "edn" | "log" => name,
            _ => "jsonl",
        };
        let (status, text) = porcupine(&["check", &path, "--format", format]);
        assert!(text.contains("nothing to check"), "{name}: {text}");
        assert_eq!(status, 2, "{name}: {text}");
        let (status, text) = porcupine(&["check", &path, "--format", format, "--allow-empty"]);
        assert_eq!(status, 0, "{name}: {text}");
    }
}

#[test]
fn json_has_a_verdict_for_each_partition() {
    let bad = GOOD.replace(r#""out_value":"y""#, r#""out_value":"z""#)
        + r#"{"client":7,"op":"get","key":"l","err":"ErrNoKey","call":35,"return":49}"#;
    let (good, bad) = (file("json-good.jsonl", GOOD), file("json-bad.jsonl", &bad));
    let broken = file("json-broken.jsonl", "nonsense");
    let output = Command::new(env!("CARGO_BIN_EXE_porcupine"))
        .args(["check", "--json", "--explain", &good, &bad, &broken])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
    let text = String::from_utf8(output.stdout).unwrap();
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
    assert_eq!(bad["explanation"]["lines"], serde_json::json!([6]));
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
    let (status, text) = porcupine(&["check", &file("weaker.jsonl", stale)]);
    assert!(text.contains("  still holds: sequential consistency\n"), "{text}");
    assert_eq!(status, 1);
    let own = stale.replace("\"client\":2", "\"client\":1");
    let (_, text) = porcupine(&["check", &file("weaker2.jsonl", &own)]);
    assert!(text.contains("  violated: sequential consistency, read your writes\n"), "{text}");
}

/// A history.txt in which no operations overlap. Each is a process, a function and a value.
fn sequence(operations: &[(u32, &str, u32)]) -> String {
    let lines = operations.iter().map(|(process, f, value)| {
        let argument = if *f == "read" { "nil".to_owned() } else { value.to_string() };
        format!("{process}\t:invoke\t:{f}\t{argument}\n{process}\t:ok\t:{f}\t{value}\n")
    });
    lines.collect()
}

#[test]
fn no_session_guarantee_is_claimed_for_a_lagging_replica() {
    let history = sequence(&[(1, "write", 1), (1, "write", 2), (2, "read", 2), (2, "read", 1)]);
    let (_, text) = porcupine(&[&file("lagging.txt", &history)]);
    assert!(text.ends_with("\n  violated: sequential consistency\n"), "{text}");
}

#[test]
fn an_unexplained_first_read_suggests_init() {
    let first = file("first-read.txt", &sequence(&[(0, "read", 0), (1, "write", 3)]));
    let (status, text) = porcupine(&[&first]);
    assert!(status == 1 && text.contains("line 1 may have seen the initial value"), "{text}");
    assert_eq!(porcupine(&[&first, "--init", "0"]).0, 0);
    let later = file("later-read.txt", &sequence(&[(1, "write", 3), (0, "read", 0)]));
    for arguments in [&[&*first, "--init", "1"][..], &[&*later]] {
        let (status, text) = porcupine(arguments);
        assert!(status == 1 && !text.contains("--init"), "{text}");
    }
}

#[test]
fn an_error_may_span_several_lines() {
    let error = "0\t:invoke\t:write\t4\n0\t:info\t:write\t4\tthe node was sent:\n\n\
                 {:key 1, :value 4}\n\n3 times, and gave no answer\n";
    let check = |name: &str, rest: &str| porcupine(&[&file(name, &format!("{error}{rest}"))]);
    let read = sequence(&[(1, "read", 4)]);
    let (status, text) = check("long-error.txt", &read);
    assert!(status == 0 && text.contains("further lines of errors (2, first in line 4)"), "{text}");
    assert_eq!(check("long-error-2.txt", &sequence(&[(1, "read", 5)])).0, 1);
    // A damaged event is not taken for a part of the error, and the next event ends the error.
    for (rest, line) in [(read.replace(":invoke", "invoke"), 7), (read.clone() + "text\n", 9)] {
        let (status, text) = check("long-error-3.txt", &rest);
        assert!(status == 2 && text.contains(&format!("line {line}:")), "{text}");
    }
}

/// Explaining a violation costs little more than finding it.
#[test]
#[cfg(unix)]
fn a_violated_history_is_cheap() {
    let mut history = String::new();
    for at in 0..10_000u64 {
        let (client, call, version) = (at % 20, 10 * at, at / 2);
        let line = if at % 2 == 0 {
            format!("\"op\":\"put\",\"value\":\"{at}\",\"version\":{version},\"err\":\"OK\"")
        } else {
            let seen = if at == 7_001 { 3_000 } else { at - 1 };
            let version = seen / 2 + 1;
            format!(
                "\"op\":\"get\",\"out_value\":\"{seen}\",\"out_version\":{version},\"err\":\"OK\""
            )
        };
        let end = call + 5;
        history += &format!(
            "{{\"client\":{client},\"key\":\"k\",{line},\"call\":{call},\"return\":{end}}}\n"
        );
    }
    let path = file("violated.jsonl", &history);
    // The limit is on CPU time, so a busy machine cannot exceed it.
    let limited = r#"ulimit -t 4 && exec "$0" check "$1""#;
    let output = Command::new("sh")
        .args(["-c", limited, env!("CARGO_BIN_EXE_porcupine"), &path])
        .output()
        .expect("it starts");
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{}: {text}", output.status);
    assert!(text.contains("(line 7002)"), "{text}");
}
