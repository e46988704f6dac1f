//! Usual workloads get a verdict, and get it within the limits of the command.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions.
//! [`json_lines`] adds a client and successive times to the fields of some operations.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use crate::support::{Exit, PROGRAM, check, check_with, json_lines, porcupine, write_file};

#[test]
fn a_store_has_deletes_and_any_values() {
    let put = r#""op":"put","key":"k","value":1"#;
    let cas_to_empty = r#""op":"cas","key":"k","value":[1,""]"#;
    let get_empty = r#""op":"get","key":"k","out_value":"""#;
    let delete = r#""op":"delete","key":"k","out_value":true"#;
    let delete_nothing = r#""op":"delete","key":"k","err":"ErrNoKey""#;
    let get_nothing = r#""op":"get","key":"k","out_value":null"#;

    let legal = json_lines(&[put, cas_to_empty, get_empty, delete, delete_nothing, get_nothing]);
    check(&legal).passes().prints("linearizable (6 operations of kv");

    let lost_delete = json_lines(&[put, cas_to_empty, delete, get_empty]);
    check(&lost_delete).finds_violation().prints("client 1's k: get: \"\" (line 4)");

    let lost_put = json_lines(&[put, get_nothing]);
    check(&lost_put).finds_violation().prints("(2 operations of kv");

    let versioned = json_lines(&[r#""op":"put","key":"k","value":1,"version":3"#, delete]);
    check(&versioned).rejects("expected one without a version");
}

#[test]
fn operations_may_have_other_names() {
    let text = "0 :invoke :write-set 1\n0 :ok :write-set 1\n0 :invoke :peek nil\n0 :ok :peek 2\n";
    check(text).rejects("--rename gives it another name");
    check_with(text, &["--rename", ":write-set=write,peek=read"])
        .finds_violation()
        .prints("client 0's read: 2");
    check_with(text, &["--rename", "peek"]).rejects("write-set=write");

    let set = json_lines(&[r#""op":"set","key":"k","value":"a","version":0"#]);
    check_with(&set, &["--rename", "set=put"]).passes().prints("(1 operations of versioned-kv");
}

/// Adds of the numbers below `count`, and a read that lacks 6.
fn lost_add(count: usize) -> String {
    let add = |value| format!("{0} :invoke :add {value}\n{0} :ok :add {value}\n", value % 10);
    let members: Vec<String> =
        (0..count).filter(|value| *value != 6).map(|value| value.to_string()).collect();
    (0..count).map(add).collect::<String>()
        + &format!("0 :invoke :read nil\n0 :ok :read #{{{}}}\n", members.join(" "))
}

#[test]
fn the_additions_to_a_verdict_need_little_memory() {
    let lost = write_file("lost.txt", &lost_add(3_000));
    porcupine(&["check", "--json", "--memory", "100M", &lost])
        .prints(r#""read_your_writes":"holds""#);
    porcupine(&["check", "--memory", "100M", &lost])
        .finds_violation()
        .prints("NOT linearizable")
        .omits("only the verdict is complete");
}

#[test]
fn an_explanation_shows_the_difference() {
    let run = porcupine(&["check", "--explain", &write_file("lost2.txt", &lost_add(300))]);
    run.prints("client 6: add 6: ok")
        .prints("the last read lacks 6.")
        .prints("11, 12, and 287 more}");
    assert!(run.text.len() < 1_500, "{}", run.text);
}

#[test]
fn an_explanation_shows_a_member_that_nobody_added() {
    let phantom = lost_add(300).replace("#{", "#{6 777 ");
    check_with(&phantom, &["--explain"])
        .finds_violation()
        .prints("the last read has 777, which nobody added.");
}

#[test]
fn an_explanation_shortens_long_values() {
    let long =
        |op: &str, end: &str| format!(r#""op":"{op}","value":"{}{end}""#, "é".repeat(100_000));
    let path = write_file("long.jsonl", &json_lines(&[&long("write", "x"), &long("read", "y")]));
    for form in [&["--explain"][..], &["--explain", "--json"]] {
        let run = porcupine(&[&["check", &path], form].concat());
        run.prints("more characters) …éé").prints("ééy");
        assert!(run.text.len() < 6_000, "{}", run.text);
    }
}

/// An operation in Jepsen's text format.
#[derive(Clone, Copy)]
struct Call<'a> {
    /// The type of its second event.
    outcome: &'a str,
    function: &'a str,
    argument: &'a str,
    answer: &'a str,
}

fn answered<'a>(function: &'a str, argument: &'a str, answer: &'a str) -> Call<'a> {
    Call { outcome: "ok", function, argument, answer }
}

fn failed<'a>(function: &'a str, argument: &'a str) -> Call<'a> {
    Call { outcome: "fail", function, argument, answer: argument }
}

fn timed_out<'a>(function: &'a str, argument: &'a str) -> Call<'a> {
    Call { outcome: "info", function, argument, answer: argument }
}

/// A history in which the calls do not overlap. The client of each is its index.
fn one_by_one(calls: &[Call<'_>]) -> String {
    let mut text = String::new();
    for (client, Call { outcome, function, argument, answer }) in calls.iter().enumerate() {
        text += &format!("{client} :invoke :{function} {argument}\n");
        text += &format!("{client} :{outcome} :{function} {answer}\n");
    }
    text
}

/// Asserts that the explanation of a violation lists exactly one writer, whose line has `expected`.
#[track_caller]
fn assert_only_writer(calls: &[Call<'_>], expected: &str) {
    let run = check_with(&one_by_one(calls), &["--explain"]);
    run.finds_violation();

    let (_, rest) = run.text.split_once("are written by:\n").expect(&run.text);
    let writers = rest.split_once("  No order").map_or(rest, |(writers, _)| writers);
    assert!(writers.contains(expected) && writers.lines().count() == 1, "{}", run.text);
}

#[test]
fn an_explanation_names_the_writer_even_if_it_failed() {
    let register = [failed("write", "4"), failed("write", "5"), answered("read", "nil", "5")];
    assert_only_writer(&register, "failed] client 1: write 5\n");

    let queue = [failed("enqueue", "5"), answered("dequeue", "nil", "5")];
    assert_only_writer(&queue, "failed] client 0: enqueue 5\n");

    let set =
        [timed_out("add", "5"), answered("read", "nil", "#{5}"), answered("read", "nil", "#{}")];
    assert_only_writer(&set, "never] client 0: add 5");
}

#[test]
fn an_explanation_picks_the_suspicious_writer_among_many() {
    // Clients 0 to 19 append to :x, and play no part in the violation.
    let appends: Vec<String> = (10..30).map(|value| format!("[[:append :x {value}]]")).collect();
    let innocent: Vec<_> = appends.iter().map(|steps| answered("txn", steps, steps)).collect();
    let innocent_values: String = (10..30).map(|value| format!("{value} ")).collect();

    let suspect = "[[:append :x 1] [:append :y 77]]";
    let list_with_1 = format!("[[:r :x [{innocent_values} 1]]]");
    let sees_1 = answered("txn", "[[:r :x]]", &list_with_1);
    let misses_77 = answered("txn", "[[:r :y] [:r :z]]", "[[:r :y []] [:r :z nil]]");

    let half_seen = [&innocent[..], &[timed_out("txn", suspect), sees_1, misses_77]].concat();
    assert_only_writer(&half_seen, "never] client 20: append 1 to :x, append 77");

    let seen_but_failed = [&innocent[..], &[failed("txn", suspect), sees_1]].concat();
    assert_only_writer(&seen_but_failed, "failed] client 20: append 1 to :x, append 77");

    let seen_too_early = [&innocent[..], &[sees_1, timed_out("txn", suspect)]].concat();
    assert_only_writer(&seen_too_early, "never] client 21: append 1 to :x");
}

#[test]
fn only_a_call_may_leave_out_the_result_of_a_read() {
    let call = "[[:append :y 3] [:r :y]]";
    let history = |answer| one_by_one(&[answered("txn", call, answer)]);
    check(&history("[[:append :y 3] [:r :y [3]]]")).passes().prints("of list-append");
    check(&history(call)).rejects("with the result of the read");

    let write = one_by_one(&[answered("txn", "[[:append :y]]", "[[:append :y]]")]);
    check(&write).rejects("[function key value]");
}

/// The page cannot be written before the verdict has been read: it goes into a pipe that is full.
#[test]
#[cfg(unix)]
fn the_verdict_comes_first() {
    let mut command = Command::new(PROGRAM);
    command.args(["check", "--html", "/dev/stderr", &write_file("first.txt", &lost_add(1_000))]);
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
fn the_timeout_holds_while_a_file_is_read() {
    // Standard input stays open, so only the limit ends the command.
    let mut command = Command::new(PROGRAM);
    command.args(["check", "--json", "--timeout", "100ms", "-", "next.jsonl"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let _input = child.stdin.take();
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(text.matches(r#""verdict":"unknown""#).count(), 2, "{text}");
    assert_eq!(output.status.code(), Some(Exit::Unknown as i32));
}

/// The violation in the first file still counts when the second one ends the command.
#[test]
fn the_memory_limit_holds_while_a_file_is_read() {
    let bad = write_file("small.txt", &lost_add(10));
    let large = write_file("large.txt", &lost_add(200_000));
    porcupine(&["check", "--memory", "16M", &bad, &large])
        .finds_violation()
        .prints("large.txt: unknown: the memory budget is used up");
}

#[test]
fn the_page_has_the_names_of_clients() {
    let text =
        json_lines(&[r#""op":"write","value":1"#]).replace("\"client\":1", "\"client\":\"ada\"");
    let page = write_file("named.html", "");
    porcupine(&["show", &write_file("named.jsonl", &text), "--html", &page]).passes();
    assert!(std::fs::read_to_string(page).unwrap().contains(r#""names":["ada"]"#));
}
