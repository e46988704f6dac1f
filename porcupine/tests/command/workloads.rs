//! Usual workloads get a verdict, and get it within the limits of the command.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use crate::fields::lines;
use crate::formats::expect;
use crate::{file, porcupine};

#[test]
fn a_store_has_deletes_and_any_values() {
    let calls = [
        r#""op":"put","key":"k","value":1"#,
        r#""op":"cas","key":"k","value":[1,""]"#,
        r#""op":"get","key":"k","out_value":"""#,
        r#""op":"delete","key":"k","out_value":true"#,
        r#""op":"delete","key":"k","err":"ErrNoKey""#,
        r#""op":"get","key":"k","out_value":null"#,
    ];
    expect("kv.jsonl", &lines(&calls), &[], 0, "linearizable (6 operations of kv");
    let back = lines(&[calls[0], calls[1], calls[3], calls[2]]);
    expect("kv2.jsonl", &back, &[], 1, "client 1's k: get: \"\" (line 4)");
    expect("kv3.jsonl", &lines(&[calls[0], calls[5]]), &[], 1, "(2 operations of kv");
    let versioned = lines(&[r#""op":"put","key":"k","value":1,"version":3"#, calls[3]]);
    expect("kv4.jsonl", &versioned, &[], 2, "expected one without a version");
}

#[test]
fn operations_may_have_other_names() {
    let text = "0 :invoke :write-set 1\n0 :ok :write-set 1\n0 :invoke :peek nil\n0 :ok :peek 2\n";
    expect("rename.txt", text, &[], 2, "--rename gives it another name");
    expect(
        "rename.txt",
        text,
        &["--rename", ":write-set=write,peek=read"],
        1,
        "client 0's read: 2",
    );
    expect("rename.txt", text, &["--rename", "peek"], 2, "write-set=write");
    let set = lines(&[r#""op":"set","key":"k","value":"a","version":0"#]);
    expect("rename.jsonl", &set, &["--rename", "set=put"], 0, "(1 operations of versioned-kv");
}

/// Adds of the numbers below `count`, and a read that lacks 6.
fn lost_add(count: usize) -> String {
    let add = |at| format!("{0} :invoke :add {at}\n{0} :ok :add {at}\n", at % 10);
    let members: Vec<String> = (0..count).filter(|at| *at != 6).map(|at| at.to_string()).collect();
    (0..count).map(add).collect::<String>()
        + &format!("0 :invoke :read nil\n0 :ok :read #{{{}}}\n", members.join(" "))
}

#[test]
fn the_additions_to_a_verdict_need_little_memory() {
    let lost = file("lost.txt", &lost_add(3_000));
    let (_, json) = porcupine(&["check", "--json", "--memory", "100M", &lost]);
    assert!(json.contains(r#""read_your_writes":"holds""#), "{json}");
    let (status, text) = porcupine(&["check", "--memory", "100M", &lost]);
    assert!(text.contains("NOT linearizable"), "{text}");
    assert!(!text.contains("only the verdict is complete"), "{text}");
    assert_eq!(status, 1);
}

#[test]
fn an_explanation_shows_the_difference() {
    let (_, text) = porcupine(&["check", "--explain", &file("lost2.txt", &lost_add(300))]);
    assert!(
        text.contains("client 6: add 6: ok") && text.contains("the last read lacks 6."),
        "{text}"
    );
    assert!(text.contains("11, 12, and 287 more}") && text.len() < 1_500, "{text}");
    let phantom = lost_add(300).replace("#{", "#{6 777 ");
    expect(
        "phantom.txt",
        &phantom,
        &["--explain"],
        1,
        "the last read has 777, which nobody added.",
    );
    let long =
        |op: &str, end: &str| format!(r#""op":"{op}","value":"{}{end}""#, "é".repeat(100_000));
    let path = file("long.jsonl", &lines(&[&long("write", "x"), &long("read", "y")]));
    for form in [&["--explain"][..], &["--explain", "--json"]] {
        let (_, text) = porcupine(&[&["check", &path], form].concat());
        assert!(
            text.contains("more characters) …éé") && text.contains("ééy") && text.len() < 6_000,
            "{text}"
        );
    }
}

/// A history in Jepsen's text format. Each call has its outcome, function, argument and answer, and
/// a client of its own.
fn one_by_one(calls: &[(&str, &str, &str, &str)]) -> String {
    let events = calls.iter().enumerate().map(|(at, (outcome, function, argument, answer))| {
        let answer = if answer.is_empty() { argument } else { answer };
        format!("{at} :invoke :{function} {argument}\n{at} :{outcome} :{function} {answer}\n")
    });
    events.collect()
}

#[test]
fn an_explanation_names_the_writer_even_if_it_failed() {
    let mut many: Vec<String> = (10..30).map(|at| format!("[[:append :x {at}]]")).collect();
    let seen: String = (10..30).map(|at| format!("{at} ")).collect();
    many.extend([format!("[[:r :x [{seen} 1]]]"), "[[:append :x 1] [:append :y 77]]".to_owned()]);
    let before = many[..20].iter().map(|append| ("ok", "txn", &**append, ""));
    let read_x = ("ok", "txn", "[[:r :x]]", &*many[20]);
    let read_y = ("ok", "txn", "[[:r :y] [:r :z]]", "[[:r :y []] [:r :z nil]]");
    let lists =
        |calls: &[_]| one_by_one(&Vec::from_iter(before.clone().chain(calls.iter().copied())));
    let (half, failed) = (("info", "txn", &*many[21], ""), ("fail", "txn", &*many[21], ""));
    for (history, writer) in [
        (lists(&[half, read_x, read_y]), "never] client 20: append 1 to :x, append 77"),
        (lists(&[failed, read_x]), "failed] client 20: append 1 to :x, append 77"),
        (lists(&[read_x, half]), "never] client 21: append 1 to :x"),
        (
            one_by_one(&[
                ("fail", "write", "4", ""),
                ("fail", "write", "5", ""),
                ("ok", "read", "nil", "5"),
            ]),
            "failed] client 1: write 5\n",
        ),
        (
            one_by_one(&[("fail", "enqueue", "5", ""), ("ok", "dequeue", "nil", "5")]),
            "failed] client 0: enqueue 5\n",
        ),
        (
            one_by_one(&[
                ("info", "add", "5", ""),
                ("ok", "read", "nil", "#{5}"),
                ("ok", "read", "nil", "#{}"),
            ]),
            "never] client 0: add 5",
        ),
    ] {
        let (status, text) = porcupine(&["check", "--explain", &file("writer.txt", &history)]);
        let listed = text.split_once("are written by:\n").map_or("", |(_, rest)| rest);
        let listed = listed.split_once("  No order").map_or(listed, |(listed, _)| listed);
        assert!(status == 1 && listed.contains(writer) && listed.lines().count() == 1, "{text}");
    }
}

#[test]
fn only_a_call_may_leave_out_the_result_of_a_read() {
    let call = "[[:append :y 3] [:r :y]]";
    let history = |answer| one_by_one(&[("ok", "txn", call, answer)]);
    expect("short.txt", &history("[[:append :y 3] [:r :y [3]]]"), &[], 0, "of list-append");
    expect("short2.txt", &history(call), &[], 2, "with the result of the read");
    let write = one_by_one(&[("ok", "txn", "[[:append :y]]", "")]);
    expect("short3.txt", &write, &[], 2, "[function key value]");
}

/// The page cannot be written before the verdict has been read: it goes into a pipe that is full.
#[test]
#[cfg(unix)]
fn the_verdict_comes_first() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_porcupine"));
    command.args(["check", "--html", "/dev/stderr", &file("first.txt", &lost_add(1_000))]);
    let mut child = command
        .args(["--timeout", "60s"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let first = BufReader::new(child.stdout.take().unwrap()).lines().next();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(first.unwrap().unwrap().contains("NOT linearizable"));
}

#[test]
fn the_limits_hold_while_a_file_is_read() {
    // Standard input stays open, so only the limit ends the command.
    let mut command = Command::new(env!("CARGO_BIN_EXE_porcupine"));
    command.args(["check", "--json", "--timeout", "100ms", "-", "next.jsonl"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let _input = child.stdin.take();
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(text.matches(r#""verdict":"unknown""#).count(), 2, "{text}");
    assert_eq!(output.status.code(), Some(3));

    let (bad, large) = (file("small.txt", &lost_add(10)), file("large.txt", &lost_add(200_000)));
    let (status, text) = porcupine(&["check", "--memory", "16M", &bad, &large]);
    assert!(text.contains("large.txt: unknown: the memory budget is used up"), "{text}");
    assert_eq!(status, 1, "{text}");
}

#[test]
fn the_page_has_the_names_of_clients() {
    let text = lines(&[r#""op":"write","value":1"#]).replace("\"client\":1", "\"client\":\"ada\"");
    let page = file("named.html", "");
    assert_eq!(porcupine(&["show", &file("named.jsonl", &text), "--html", &page]).0, 0);
    assert!(std::fs::read_to_string(page).unwrap().contains(r#""names":["ada"]"#));
}
