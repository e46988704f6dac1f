//! A check ends when its budget of time, steps or memory is used up, and wastes none of it.
//!
//! [`porcupine()`] runs the command, and the methods that follow it are assertions.

use serde_json::json;

use crate::support::{Exit, VALID_HISTORY, porcupine, write_file};

#[test]
fn an_exhausted_budget_gives_no_verdict() {
    porcupine(&["check", "--steps", "3", &write_file("budget.jsonl", VALID_HISTORY)])
        .exits(Exit::Unknown)
        .prints("unknown: the step budget is used up");
}

/// Concurrent appends of one letter, each with a different length, and a get that shows the same
/// number of this letter and then another one. No prefix of the result excludes an order, so all
/// sets of appends must be tried. The budget for time, steps or memory ends the check, and the
/// output says so.
#[test]
fn an_exponential_search_ends_with_its_budget() {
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

/// Explaining a violation costs little more than finding it.
#[test]
#[cfg(unix)]
fn a_violation_in_a_long_history_takes_little_cpu_time() {
    use std::process::Command;

    use crate::support::{PROGRAM, Run};

    // The operation at the first index returns the value of the one at the second.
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
    run.finds_violation();
    assert!(run.stdout.contains(&format!("(line {})", STALE_GET + 1)), "{}", run.stdout);
}
