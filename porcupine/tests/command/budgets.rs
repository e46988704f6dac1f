//! A check ends when its budget of time, steps or memory is used up, and wastes none of it.
//!
//! [`porcupine()`] runs the command, and the methods that follow it are assertions.
//!
//! [`lost_add`] builds a history that adds the numbers below a count to a set, and then reads all
//! of them except 6.

use std::process::{Command, Stdio};

use serde_json::json;

use crate::support::{Exit, VALID_HISTORY, lost_add, porcupine, program, write_file};

#[test]
fn an_exhausted_budget_gives_no_verdict() {
    porcupine(&["check", "--steps", "3", &write_file("budget.jsonl", VALID_HISTORY)])
        .exits(Exit::Unknown)
        .prints("unknown: the step budget is used up");
}

/// Concurrent appends of one letter, each with a different length, and a get that shows the same
/// number of this letter and then another one. No prefix of the result excludes an order, so all
/// sets of appends must be tried.
fn exponential_history() -> String {
    let mut history = String::new();
    let mut all_appended = String::new();
    // There are 2^24 sets of these appends, far more than any of the budgets allows.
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
    history
}

#[test]
fn an_exponential_search_ends_with_its_budget() {
    let path = write_file("appends.jsonl", &exponential_history());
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

/// The hard key would use up the CPU time, and leave none to explain the other.
#[test]
#[cfg(unix)]
fn an_explanation_does_not_wait_for_another_key() {
    use crate::support::Run;

    let lost_append = r#"{"client":40,"op":"append","key":"z","value":"x","call":0,"return":1}
        {"client":40,"op":"get","key":"z","out_value":"","call":2,"return":3}"#;
    let path = write_file("hard-key.jsonl", &(exponential_history() + lost_append));

    let limited = r#"ulimit -t 10 && exec "$0" check --explain "$1""#;
    Run::of(Command::new("sh").args(["-c", limited]).arg(program()).arg(&path))
        .finds_violation()
        .prints("These 2 operations contradict each other");
}

/// Puts and gets alternate, and each put writes its own index. Each get sees the put before it,
/// except that the one at index `stale_get` sees the one at `old_put`.
#[cfg(unix)]
fn long_history(stale_get: u64, old_put: u64) -> String {
    let mut history = String::new();
    for index in 0..10_000u64 {
        let mut line = if index % 2 == 0 {
            json!({"op": "put", "value": index.to_string(), "version": index / 2})
        } else {
            let seen = if index == stale_get { old_put } else { index - 1 };
            json!({"op": "get", "out_value": seen.to_string(), "out_version": seen / 2 + 1})
        };
        line["client"] = json!(index % 20);
        line["key"] = json!("k");
        line["err"] = json!("OK");
        line["call"] = json!(10 * index);
        line["return"] = json!(10 * index + 5);
        history += &format!("{line}\n");
    }
    history
}

/// Explaining a violation costs little more than finding it.
#[test]
#[cfg(unix)]
fn a_violation_in_a_long_history_takes_little_cpu_time() {
    use crate::support::Run;

    const STALE_GET: u64 = 7_001;
    const OLD_PUT: u64 = 3_000;
    let path = write_file("violated.jsonl", &long_history(STALE_GET, OLD_PUT));

    // The limit is on CPU time, so a busy machine cannot exceed it.
    let limited = r#"ulimit -t 4 && exec "$0" check "$1""#;
    let run = Run::of(Command::new("sh").args(["-c", limited]).arg(program()).arg(&path));
    run.finds_violation();
    assert!(run.stdout.contains(&format!("(line {})", STALE_GET + 1)), "{}", run.stdout);
}

// ---- the limits also cover the work before and after the search ----

/// The checks of weaker guarantees, which follow a violation, must finish within the limit too.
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

/// The page goes into a pipe that nobody reads, so writing it blocks. The verdict can therefore
/// arrive only if it is printed before the page is written.
#[test]
#[cfg(unix)]
fn the_verdict_comes_first() {
    use std::io::{BufRead, BufReader};

    let mut command = Command::new(program());
    command.args(["check", "--html", "/dev/stderr", &write_file("first.txt", &lost_add(1_000))]);
    let mut child = command
        .args(["--timeout", "60s"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();

    let first_line = BufReader::new(child.stdout.take().unwrap()).lines().next();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(first_line.unwrap().unwrap().contains("NOT linearizable"));
}

#[test]
fn the_timeout_holds_while_a_file_is_read() {
    // Standard input stays open, so only the limit ends the command.
    let mut command = Command::new(program());
    command.args(["check", "--json", "--timeout", "100ms", "-", "next.jsonl"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let _open_stdin = child.stdin.take();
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
