//! Commands on a crate that belongs to no part of the labs, such as a service.
//!
//! The first tests use this crate, whose test `misbehaving::panics` fails under [`bad_seeds`]. The
//! others generate a small workspace with [`TwoCrates`].

use std::fs;
use std::path::Path;
use std::process::Output;

use serde_json::json;

use super::two_crates::TwoCrates;
use super::{assert_result, bad_seeds, from_make, from_shell, good_seed, text, this_binary};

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
    assert_result(&sweep, 1, &format!("{} × task panic: ", bad.len()));

    // The command that the sweep suggests repeats the failure.
    let options = suggested_replay_options(&text(&sweep));
    assert_eq!(options[..2], ["--lab", "lab"], "{options:?}");
    let replay = from_make(&["replay"]).args(options).current_dir("..").output().unwrap();
    assert_result(&replay, 1, "fail; both runs are equal");

    // The other commands accept the crate too.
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
    assert_result(&replay, 0, "panics seed");
}

/// Students work in the folder of a crate. What the grader rejects must fail there too.
#[test]
fn a_handout_gives_the_same_results_in_each_of_its_folders() {
    // The student's code has a forbidden static, and a provided file differs from its checksum.
    let workspace = TwoCrates::with_test("static mut CALLS: u8 = 0;");
    workspace.write("editable.txt", "one/src/\n");
    workspace.write(".cargo/provided.txt", "00000000 two/Cargo.toml\n");

    let run = |below: &str, arguments: &[&str]| {
        let mut command = from_shell(arguments);
        command
            .current_dir(workspace.path(below))
            .env("CARGO_TARGET_DIR", workspace.path("target"));
        let output = command.output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };

    for arguments in [&["test"][..], &["test", "two"], &["check"]] {
        let (code, report) = run("", arguments);
        assert_eq!(code, Some(1), "{report}");
        assert!(report.contains("the grader rejects 1"), "{report}");
        assert!(report.contains("ignores your changes to two/Cargo.toml"), "{report}");
        assert_eq!(run("one/src", arguments), (code, report));
    }

    // The project's own file is at the root, and a file that the user names is where the user is.
    run("one", &["hunt", "--lab", "two", "--test", "none", "--profile", "test"]);
    run("one", &["hunt", "--lab", "two", "--test", "none", "--profile", "test", "--file", "mine"]);
    assert!(workspace.path("seeds.jsonl").is_file() && workspace.path("one/mine").is_file());
}

/// The programs of `one` wait for a file that `two` writes.
#[test]
fn several_crates_are_tested_at_a_time_unless_on_threads() {
    let body = r#"
        std::fs::write(format!("../{name}.began"), "").unwrap();
        let seconds: u32 = std::env::var("TIMEOUT_SECONDS").unwrap().parse().unwrap();
        assert!((0..seconds * 10).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(100));
            std::fs::exists("../two.began").unwrap()
        }));"#;
    let workspace = TwoCrates::with_test(body);
    // A second program of `one` waits at the same time.
    workspace.write("one/tests/more.rs", &workspace.read("one/src/lib.rs"));

    let run = |backend: &str, timeout_seconds: &str| {
        let mut lab = workspace.lab(&["test", "--backend", backend]);
        let output = lab.env("TIMEOUT_SECONDS", timeout_seconds).output().unwrap();
        fs::remove_file(workspace.path("two.began")).unwrap();
        text(&output)
    };

    // On threads, `two` cannot begin while `one` waits, so that wait is kept short.
    let threads = run("threads", "1");
    let sim = run("sim", "60");
    assert!(sim.starts_with("one: 2 passed, 0 failed\ntwo: 1 passed, 0 failed\n"), "{sim}");
    assert!(threads.contains("one: 0 passed, 2 failed\ntwo: 1 passed, 0 failed\n"), "{threads}");
}

/// The tests print lines, and one of them fails if it is told to.
#[test]
fn a_run_of_all_crates_shows_only_the_output_of_failures() {
    let body = r#"
        println!("out of {name}");
        eprintln!("error of {name}");
        assert!(std::env::var("FAILS").unwrap() != name);"#;
    let workspace = TwoCrates::with_test(body);
    let run_failing =
        |name: &str| text(&workspace.lab(&["test"]).env("FAILS", name).output().unwrap());

    let passes = run_failing("none");
    let expected =
        "one: 1 passed, 0 failed\ntwo: 1 passed, 0 failed\nPASS: 2 tests passed, 0 failed\n";
    assert!(passes.starts_with(expected) && !passes.contains(" of "), "{passes}");

    let fails = run_failing("two");
    for line in ["out of two", "error of two", "two: 0 passed, 1 failed", "FAIL: 1 tests passed"] {
        assert!(fails.contains(line), "{line}: {fails}");
    }
    assert!(!fails.contains("of one"), "{fails}");
}

/// The test of `one` is skipped for two missing programs, and that of `two` for one of them or not
/// at all.
#[test]
fn a_skipped_test_has_not_passed() {
    let body = r#"
        if name == "one" {
            println!("SKIPPED: saw is not installed [test]\nSKIPPED: axe is not installed [test]");
        } else if std::env::var_os("BOTH").is_some() {
            println!("SKIPPED: saw is not installed");
        }"#;
    let workspace = TwoCrates::with_test(body);
    let run = |arguments: &[&str], variables: &[(&str, &str)]| {
        let output = workspace.lab(arguments).envs(variables.iter().copied()).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };

    let all = run(&["test"], &[("BOTH", "1")]);
    let (lenient_code, lenient) = run(&["test", "one,two"], &[("LAB_MAY_SKIP", "axe,saw")]);
    let (strict_code, strict) = run(&["test"], &[("LAB_MAY_SKIP", "saw")]);

    // Each test counts once, however many reasons it has.
    let expected = "one: 0 passed, 0 failed, 1 skipped\ntwo: 0 passed, 0 failed, 1 skipped\n\
                    SKIPPED: axe is not installed\nSKIPPED: saw is not installed (2 tests)\n\
                    PASS: 0 tests passed, 0 failed, 2 skipped\n";
    assert_eq!(all, (Some(0), expected.to_owned()));

    // With `LAB_MAY_SKIP`, only the listed reasons are acceptable.
    assert_eq!(lenient_code, Some(0), "{lenient}");
    assert!(lenient.ends_with("PASS: 1 tests passed, 0 failed, 1 skipped\n"), "{lenient}");
    assert_eq!(strict_code, Some(1), "{strict}");
    assert!(strict.contains("FAIL LAB_MAY_SKIP does not allow this skip: axe"), "{strict}");
    assert!(!strict.contains("allow this skip: saw"), "{strict}");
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
    let folder_of_lab = Path::new(env!("CARGO_BIN_EXE_lab")).parent().unwrap();
    assert!(folder_of_lab.starts_with(target), "{runs}");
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
