//! Commands on a crate that belongs to no part of the labs, such as a service.
//!
//! The first tests use this crate, whose test `misbehaving::panics` fails under [`bad_seeds`]. The
//! others generate a small workspace with [`TwoCrates`].

use std::fs;
use std::process::Output;

use serde_json::json;

use super::two_crates::TwoCrates;
use super::{
    FAIL, PASS, assert_result, bad_seeds, code_and_stdout, from_make, from_shell, good_seed, text,
    this_binary,
};

/// Runs `lab <subcommand>` on `misbehaving::panics` at the root of this repository. It names this
/// crate instead of a test program.
fn on_this_crate(subcommand: &str, options: &[&str]) -> Output {
    let mut lab = from_make(&[subcommand, "--lab", "lab", "--test", "misbehaving::panics"]);
    lab.args(options).current_dir("..").output().unwrap()
}

/// Finds `make replay LAB=a SEED=1` in a report, and returns `--lab a --seed 1`.
fn suggested_replay_options(report: &str) -> Vec<String> {
    let variables = report.lines().find_map(|line| line.trim().strip_prefix("make replay "));
    let mut options = Vec::new();
    for (name, value) in variables.expect(report).split(' ').filter_map(|word| word.split_once('='))
    {
        options.push(format!("--{}", name.to_lowercase()));
        options.push(value.to_owned());
    }
    options
}

#[test]
fn a_crate_is_swept_and_its_failures_are_repeated() {
    let bad = bad_seeds();
    let sweep = on_this_crate("sweep", &["--seeds", "40", "--profile", "test"]);
    assert_result(&sweep, FAIL, &format!("{} × task panic: ", bad.len()));

    // The command that the sweep suggests repeats the failure.
    let options = suggested_replay_options(&text(&sweep));
    assert_eq!(options[..2], ["--lab", "lab"], "{options:?}");
    let replay = from_make(&["replay"]).args(options).current_dir("..").output().unwrap();
    assert_result(&replay, FAIL, "fail; both runs are equal");

    // The other commands accept the crate too. `log` reads the trace that the replay has written,
    // so the two must not run at the same time.
    let log = on_this_crate("log", &["--seed", &bad[0].to_string(), "--width", "80"]);
    let columns = text(&log);
    assert!(log.status.success(), "{columns}");
    assert_eq!(columns.lines().next(), Some("   seconds"), "{columns}");

    let determinism = on_this_crate("determinism", &["--seeds", "2"]);
    assert!(determinism.status.success(), "{}", text(&determinism));
}

#[test]
fn a_schedule_names_its_crate() {
    let schedule = json!({
        "package": "lab", "test": "panics", "seed": good_seed(),
        "servers": 3, "clients": 1, "operations": 1, "duration_ms": 1, "faults": [],
    });
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schedule.json");
    fs::write(&path, schedule.to_string()).unwrap();

    let replay = from_make(&["replay", "--schedule"]).arg(path).current_dir("..").output().unwrap();
    assert_result(&replay, PASS, "panics seed");
}

/// A handout, which is a student's copy of the labs. The student's code has a forbidden static, and
/// a provided file differs from its checksum.
fn handout_with_mistakes() -> TwoCrates {
    let handout = TwoCrates::with_test("static mut CALLS: u8 = 0;");
    handout.write("editable.txt", "one/src/\n");
    handout.write(".cargo/provided.txt", "00000000 two/Cargo.toml\n");
    handout
}

/// Runs `lab` in a `folder` of the workspace. Returns its exit code and its stdout.
fn run_in(workspace: &TwoCrates, folder: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let mut lab = from_shell(arguments);
    lab.current_dir(workspace.path(folder)).envs(workspace.cargo_folders());
    code_and_stdout(&mut lab)
}

/// Students work in the folder of a crate. What the grader rejects must fail there too.
#[test]
fn a_handout_gives_the_same_results_in_each_of_its_folders() {
    let handout = handout_with_mistakes();
    for arguments in [&["test"][..], &["test", "two"], &["check"]] {
        let (code, report) = run_in(&handout, "", arguments);
        assert_eq!(code, Some(FAIL), "{report}");
        assert!(report.contains("the grader rejects 1"), "{report}");
        assert!(report.contains("ignores your changes to two/Cargo.toml"), "{report}");
        assert_eq!(run_in(&handout, "one/src", arguments), (code, report));
    }
}

#[test]
fn a_default_file_is_at_the_root_and_a_named_file_is_where_the_user_is() {
    let handout = handout_with_mistakes();
    // A hunt creates its file of failures even though it then finds no such test.
    let hunt = ["hunt", "--lab", "two", "--test", "none", "--profile", "test"];

    run_in(&handout, "one", &hunt);
    assert!(handout.path("seeds.jsonl").is_file());

    run_in(&handout, "one", &[&hunt[..], &["--file", "mine"]].concat());
    assert!(handout.path("one/mine").is_file());
}

/// Only cargo decides what is built again. Here a setting in the folder above has changed.
#[test]
fn a_change_outside_the_workspace_is_noticed() {
    let workspace = TwoCrates::with_test("assert!(!cfg!(changed), \"{name} is new\");");
    let run = || text(&workspace.lab(&["test", "one"]).env_remove("RUSTFLAGS").output().unwrap());

    let first = run();
    assert!(first.contains("Compiling one"), "a build shows its progress: {first}");
    let unchanged = run();
    assert!(unchanged.contains("PASS: 1 tests") && !unchanged.contains("Compiling"), "{unchanged}");

    workspace.write("../.cargo/config.toml", r#"build.rustflags = ["--cfg=changed"]"#);
    let changed = run();
    assert!(changed.contains("one is new"), "{changed}");
}

/// With cargo's `build.build-dir`, the tests are not in the target folder of `lab`, so `lab` must
/// tell them through `LAB_RUNS` where to write.
#[test]
fn tests_write_their_runs_where_the_command_looks() {
    let body = r#"std::fs::write("../runs", std::env::var("LAB_RUNS").unwrap()).unwrap();"#;
    let workspace = TwoCrates::with_test(body);
    workspace.lab(&["test", "one"]).env_remove("LAB_RUNS").output().unwrap();

    let runs = workspace.read("runs");
    let target = runs.strip_suffix("/lab").unwrap();
    assert!(rig::program("lab").starts_with(target), "{runs}");
}

#[test]
fn the_user_can_choose_the_folder_for_runs() {
    let folder = tempfile::tempdir().unwrap();
    let runs = folder.path().join("elsewhere");
    let seed = bad_seeds()[0].to_string();

    let mut log =
        from_make(&["log", "--binary", &this_binary(), "--test", "panics", "--seed", &seed]);
    let output = log.env("LAB_RUNS", &runs).output().unwrap();

    let has_trace = runs.join(format!("panics-{seed}/trace.jsonl")).is_file();
    assert!(output.status.success() && has_trace, "{}", text(&output));
}
