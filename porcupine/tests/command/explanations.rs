//! What `--explain` says about a violation: how a large answer is wrong, and who wrote the values
//! in it.
//!
//! [`porcupine()`] and [`check_with`] run the command, and the methods that follow them are
//! assertions. [`lost_add`] builds a history that adds the numbers below a count to a set, and then
//! reads all of them except 6.

use rig::browser::{browse, data};

use crate::support::{check_with, json_lines, lost_add, porcupine, write_file};

/// The read has 299 members, of which the explanation lists only the first twelve.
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
    // Give the read its missing 6, and also a number beyond those that were added.
    let phantom = lost_add(300).replace("#{", "#{6 777 ");
    check_with(&phantom, &["--explain"])
        .finds_violation()
        .prints("the last read has 777, which nobody added.");
}

/// The two values differ only in their last character, which must stay visible.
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

/// The put and the get have different words before their values, so the texts are not aligned.
#[test]
fn an_explanation_keeps_the_place_where_long_values_differ() {
    let numbers: String = (0..2000).map(|number| format!("{number},")).collect();
    for padding in ["x".repeat(300), "é".repeat(5000), numbers] {
        let call = |op: &str, field: &str, status: &str| {
            format!(r#""op":"{op}","key":"k","{field}":"{padding}<{status}>{padding}""#)
        };
        let history = json_lines(&[
            &call("put", "value", "pending"),
            &call("put", "value", "shipped"),
            &call("get", "out_value", "pending"),
        ]);

        let run = check_with(&history, &["--explain"]);
        for (times, status) in [("[20, 25]", "<shipped>"), ("[30, 35]", "<pending>")] {
            let line = run.text.lines().find(|line| line.contains(times)).unwrap();
            assert!(line.contains(status), "{}", run.text);
        }
        assert!(run.text.len() < 8_000, "{}", run.text);
    }
}

/// Only the read is needed for the contradiction. Its stale value is that of the third key.
#[test]
fn an_explanation_keeps_the_values_between_long_keys() {
    let transaction = |function: &str, values: [u32; 4]| {
        let step =
            |key: usize| format!(r#"["{function}","{key}{}",{}]"#, "k".repeat(500), values[key]);
        let steps = [0, 1, 2, 3].map(step).join(",");
        format!(r#""op":"txn","value":[{steps}],"out_value":[{steps}]"#)
    };
    let history = json_lines(&[
        &transaction("w", [1, 1, 111, 1]),
        &transaction("w", [2, 2, 222, 2]),
        &transaction("r", [2, 2, 111, 2]),
    ]);
    check_with(&history, &["--explain"]).prints("kkk\": 111, read").prints("kkk\" 222, write");
}

/// Both keys are violated. The verdict names the one with fewer operations, which sorts last.
#[test]
fn the_explanation_and_the_page_are_about_the_key_of_the_verdict() {
    let history = json_lines(&[
        r#""op":"write","key":"apple","value":1"#,
        r#""op":"write","key":"apple","value":2"#,
        r#""op":"read","key":"apple","value":1"#,
        r#""op":"write","key":"pear","value":1"#,
        r#""op":"read","key":"pear","value":null"#,
    ]);
    let page_path = write_file("two-keys.html", "");
    let run = check_with(&history, &["--explain", "--html", &page_path]);
    run.finds_violation().prints("These 2 operations contradict").prints("pear").omits("apple");

    let page = std::fs::read_to_string(page_path).unwrap();
    let Some((dom, _)) = browse("two-keys-opened.html", &page, "violation") else { return };
    assert_eq!(data(&dom, "selected"), "4", "the read of pear");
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
/// The line starts with the interval of the call, which ends in `failed]` or, after a timeout, in
/// `never]`.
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

/// The text of "v148" is part of "v1486", and that of "1," of "21,", but neither write was read.
#[test]
fn a_write_whose_value_is_only_a_substring_is_not_named() {
    let call = |op: &str, value: &str| format!(r#""op":"{op}","key":"k","value":"{value}""#);
    let get = |value: &str| format!(r#""op":"get","key":"k","out_value":"{value}""#);

    let stale_read = json_lines(&[
        &call("put", "v148"),
        &call("append", "1,"),
        &call("put", "v1486"),
        &call("append", "21,"),
        &call("put", "v2"),
        &get("v148621,"),
    ]);
    check_with(&stale_read, &["--explain"])
        .finds_violation()
        .prints("put('k', 'v1486')")
        .prints("append('k', '21,')")
        .omits("'v148'")
        .omits("'1,'");
}

/// Each of the first writes fits its neighbours in the value that is read, but no sequence of
/// writes with it gives the whole value.
#[test]
fn a_write_is_named_only_if_the_whole_value_can_be_built_with_it() {
    let call = |op: &str, value: &str| format!(r#""op":"{op}","key":"k","value":"{value}""#);
    let innocent = [call("put", "v1"), call("append", "4"), call("append", "8")];
    let get = r#""op":"get","key":"k","out_value":"v14846""#;

    let overwritten = [call("put", "v14846"), call("put", "v2")];
    let failed = [call("put", "v14846") + r#","err":"Fail""#];
    for writes in [&overwritten[..], &failed] {
        let lines: Vec<&str> = innocent.iter().chain(writes).map(String::as_str).collect();
        let run = check_with(&json_lines(&[&lines[..], &[get]].concat()), &["--explain"]);

        run.prints("put('k', 'v14846')").omits("put('k', 'v1')").omits(": append('k'");
    }
}
