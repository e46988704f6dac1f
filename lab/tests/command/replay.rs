//! `lab replay`, which repeats one run, and `lab log`, which prints the run's events (its *trace*).
//! A run is chosen by its seed, or by a *schedule*: a JSON file with a seed and a list of faults.
//!
//! The commands run the tests in [`misbehaving`](super::misbehaving), which go wrong as their names
//! say under [`bad_seeds`].

use std::process::{Command, Output};

use serde_json::{Value, json};

use super::{ERROR, FAIL, PASS, assert_result, bad_seeds, from_make, good_seed, text, this_binary};

/// Runs `lab` with a folder of its own for logs and traces. Several tests replay the same test
/// under the same seed, and would otherwise overwrite each other's files.
struct IsolatedLab {
    folder: tempfile::TempDir,
}

impl IsolatedLab {
    fn new() -> IsolatedLab {
        IsolatedLab { folder: tempfile::tempdir().unwrap() }
    }

    fn command(&self, subcommand: &str) -> Command {
        let mut command = from_make(&[subcommand, "--binary", &this_binary()]);
        command.env("LAB_RUNS", self.folder.path().join("lab"));
        command
    }

    /// Runs `lab <subcommand>` on a test of this program.
    fn run(&self, subcommand: &str, test: &str, options: &[&str]) -> Output {
        self.command(subcommand).args(["--test", test]).args(options).output().unwrap()
    }

    /// Runs `lab replay --schedule`, and returns all that it has printed.
    fn replay_schedule(&self, schedule: &Value, options: &[&str]) -> String {
        let path = self.folder.path().join("schedule.json");
        std::fs::write(&path, schedule.to_string()).unwrap();
        text(&self.command("replay").arg("--schedule").arg(path).args(options).output().unwrap())
    }
}

/// A schedule without faults, which names no test.
fn schedule(seed: u64) -> Value {
    json!({
        "seed": seed, "servers": 3, "clients": 1, "operations": 1, "duration_ms": 1, "faults": [],
    })
}

#[test]
fn a_replay_repeats_one_run() {
    let lab = IsolatedLab::new();
    let good = good_seed().to_string();
    let passed = lab.run("replay", "misbehaving::panics", &["--seed", &good]);
    assert_result(&passed, PASS, &format!("panics seed {good}: pass; both runs are equal"));
    assert!(text(&passed).starts_with("  log: "), "{}", text(&passed));

    let bad = bad_seeds()[0].to_string();
    let failed = lab.run("replay", "misbehaving::panics", &["--seed", &bad]);
    assert_result(&failed, FAIL, &format!("panics seed {bad}: fail; both runs are equal"));

    // Even a run that passes must have the expected trace hash.
    let wrong_hash = ["--seed", &good, "--expect", "0000000000000001"];
    let other = lab.run("replay", "misbehaving::panics", &wrong_hash);
    assert_result(&other, FAIL, "NOT THE SAME RUN");
}

#[test]
fn a_run_that_differs_each_time_fails_its_replay() {
    let lab = IsolatedLab::new();
    assert_result(&lab.run("replay", "counts_its_runs", &[]), FAIL, "NOT REPEATABLE");
}

#[test]
fn a_replay_needs_exactly_one_test() {
    let lab = IsolatedLab::new();
    let output = lab.run("replay", "misbehaving::", &[]);
    assert_result(&output, ERROR, "matches several tests: misbehaving::aborts");
}

#[test]
fn a_schedule_decides_the_test_and_the_seed() {
    let lab = IsolatedLab::new();
    let seed = good_seed();
    let mut schedule = schedule(seed);
    schedule["package"] = "lab".into();
    schedule["test"] = "panics".into();

    let report = lab.replay_schedule(&schedule, &[]);
    assert!(report.contains(&format!("panics seed {seed}: pass")), "{report}");

    let error = lab.replay_schedule(&schedule, &["--test", "aborts"]);
    assert!(error.ends_with("is a schedule for panics, not for aborts\n"), "{error}");
}

#[test]
fn a_handwritten_schedule_takes_its_test_from_an_option() {
    let lab = IsolatedLab::new();
    let seed = bad_seeds()[0];

    let error = lab.replay_schedule(&schedule(seed), &[]);
    assert!(error.ends_with("such as TEST=nemesis_raft\n"), "{error}");

    let report = lab.replay_schedule(&schedule(seed), &["--test", "misbehaving::panics"]);
    assert!(report.contains(&format!("panics seed {seed}: fail")), "{report}");
}

#[test]
fn an_empty_object_is_not_a_schedule() {
    let lab = IsolatedLab::new();
    let error = lab.replay_schedule(&json!({}), &[]);
    assert!(error.contains("is not a schedule"), "{error}");
}

/// A run that ends its process cannot write anything at its end, so its log is written line by
/// line.
#[test]
fn a_replay_that_crashes_still_has_a_log() {
    let lab = IsolatedLab::new();
    let seed = bad_seeds()[0].to_string();
    let output = lab.run("replay", "misbehaving::aborts", &["--seed", &seed]);
    assert_result(&output, FAIL, "the test process exited during the run: aborted (signal 6)");

    let said = text(&output);
    let log = said.lines().find_map(|line| line.strip_prefix("  log: ")).unwrap();
    assert!(log.ends_with(&format!("lab/aborts-{seed}/log.txt")), "{log}");
    let log = std::fs::read_to_string(log).unwrap();
    assert!(log.contains(" INFO test bad: true\n"), "{log}");
}

/// The guides send students to a plain `lab log` to see their RPCs.
#[test]
fn a_log_shows_rpcs_unless_other_topics_are_chosen() {
    let sent = json!({
        "from": "server-0-0", "to": "server-0-1", "service": "Raft", "method": "RequestVote",
        "bytes": 9, "fate": "delivered",
    });
    let event = json!({ "rpc": { "call": 1, "what": { "sent": sent } } });
    let trace = tempfile::NamedTempFile::new().unwrap();
    let record = json!({ "t": 0, "node": "server-0-0", "event": event });
    std::fs::write(&trace, format!("{record}\n")).unwrap();

    let log = |options: &[&str]| {
        let mut command = Command::new(rig::program("lab"));
        text(&command.args(["log", "--file"]).arg(trace.path()).args(options).output().unwrap())
    };
    assert!(log(&[]).contains("Raft.RequestVote"), "{}", log(&[]));
    assert!(!log(&["--topics", "election"]).contains("Raft.RequestVote"));
}

/// If a run has no trace yet, it is repeated for its log. Only the requested output is printed.
#[test]
fn a_log_in_columns() {
    let lab = IsolatedLab::new();
    let seed = bad_seeds()[0].to_string();
    let options = ["--seed", seed.as_str(), "--topics", "fault", "--width", "80"];

    // The second round finds the trace that the first has written.
    for _ in 0..2 {
        let output = lab.run("log", "misbehaving::panics", &options);
        let text = text(&output);
        assert!(output.status.success(), "{text}");
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(printed.lines().next(), Some("   seconds"), "{text}");
        assert!(!printed.contains('\x1b') && !printed.contains("repeat with"), "{text}");
    }

    let output = lab.run("log", "no_such_test", &options);
    assert_eq!(output.status.code(), Some(ERROR), "{}", text(&output));
}

#[test]
fn a_missing_trace_is_an_error() {
    let output = super::lab(&["log", "--file", "no such file"]);
    assert_result(&output, ERROR, "cannot read no such file");
}
