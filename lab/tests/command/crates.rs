//! Commands on a crate that belongs to no part of the labs, such as a service.
//!
//! The first tests use this crate, whose test `misbehaving::panics` fails under [`bad_seeds`]. The
//! others generate a small workspace with [`two_crates`].

use super::{bad_seeds, from_make, from_shell, text};

/// Runs `lab` at the root of this repository. Returns its exit code and its output.
fn lab(arguments: &[&str]) -> (Option<i32>, String) {
    let output = from_make(arguments).current_dir("..").output().unwrap();
    (output.status.code(), text(&output))
}

#[test]
fn a_crate_is_swept_and_its_failures_are_repeated() {
    let test = ["--lab", "lab", "--test", "misbehaving::panics"];
    let (code, text) =
        lab(&[&["sweep"][..], &test, &["--seeds", "40", "--profile", "test"]].concat());
    assert_eq!(code, Some(1), "{text}");
    let bad = bad_seeds();
    assert!(text.contains(&format!("{} × task panic: ", bad.len())), "{text}");

    // The command is the last line of its group. Turn its variables into options, and run it.
    let repeat = text.lines().find_map(|line| line.trim().strip_prefix("make replay ")).unwrap();
    let words = repeat.split(' ').filter_map(|word| word.split_once('='));
    let options: Vec<String> = words
        .flat_map(|(name, value)| [format!("--{}", name.to_lowercase()), value.into()])
        .collect();
    assert_eq!(options[..2], ["--lab", "lab"], "{repeat}");
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    let (code, text) = lab(&[&["replay"][..], &options].concat());
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("fail; both runs are equal"), "{text}");

    // The other commands accept the crate too.
    let seed = bad[0].to_string();
    let (code, text) = lab(&[&["log"][..], &test, &["--seed", &seed, "--width", "80"]].concat());
    assert_eq!((code, text.lines().next()), (Some(0), Some("   seconds")), "{text}");
    let (code, text) = lab(&[&["determinism"][..], &test, &["--seeds", "2"]].concat());
    assert_eq!(code, Some(0), "{text}");
}

#[test]
fn a_schedule_names_its_crate() {
    let good = super::good_seed();
    let path = super::temporary("crate-schedule.json");
    let faults = r#""servers":3,"clients":1,"operations":1,"duration_ms":1,"faults":[]"#;
    let json = format!(r#"{{"package":"lab","test":"panics","seed":{good},{faults}}}"#);
    std::fs::write(&path, json).unwrap();

    let (code, text) = lab(&["replay", "--schedule", path.to_str().unwrap()]);
    std::fs::remove_file(&path).unwrap();
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("panics seed"), "{text}");
}

/// Writes a workspace with the crates `one` and `two`. Each has a test with this `body`, in which
/// the variable `name` holds the name of the crate.
pub(super) fn two_crates(folder: &str, body: &str) -> std::path::PathBuf {
    let folder = super::temporary(folder);
    for name in ["one", "two"] {
        std::fs::create_dir_all(folder.join(name).join("src")).unwrap();
        let manifest = format!("[package]\nname = \"{name}\"\nedition = \"2024\"\n");
        std::fs::write(folder.join(name).join("Cargo.toml"), manifest).unwrap();
        let test = format!("#[test] fn test() {{ let name = {name:?}; {body} }}");
        std::fs::write(folder.join(name).join("src/lib.rs"), test).unwrap();
    }

    let manifest = "[workspace]\nresolver = \"3\"\nmembers = [\"one\", \"two\"]\n";
    std::fs::write(folder.join("Cargo.toml"), manifest).unwrap();
    folder
}

/// Students work in the folder of a crate. What the grader rejects must fail there too.
#[test]
fn a_handout_gives_the_same_results_in_each_of_its_folders() {
    let folder = two_crates("handout", "static mut CALLS: u8 = 0;");
    std::fs::write(folder.join("editable.txt"), "one/src/\n").unwrap();
    std::fs::create_dir(folder.join(".cargo")).unwrap();
    std::fs::write(folder.join(".cargo/provided.txt"), "00000000 two/Cargo.toml\n").unwrap();

    let run = |below: &str, arguments: &[&str]| {
        let mut command = from_shell(arguments);
        command.current_dir(folder.join(below)).env("CARGO_TARGET_DIR", folder.join("target"));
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
    assert!(folder.join("seeds.jsonl").is_file() && folder.join("one/mine").is_file());
    std::fs::remove_dir_all(&folder).unwrap();
}

/// The programs of `one` wait for a file that `two` writes.
#[test]
fn several_crates_are_tested_at_a_time_unless_on_threads() {
    let body = r#"
        std::fs::write(format!("../{name}.began"), "").unwrap();
        let tenths: u32 = std::env::var("TENTHS").unwrap().parse().unwrap();
        assert!((0..tenths).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(100));
            std::fs::exists("../two.began").unwrap()
        }));"#;
    let folder = two_crates("crates-at-a-time", body);
    // A second program of `one` waits at the same time.
    std::fs::create_dir(folder.join("one/tests")).unwrap();
    std::fs::copy(folder.join("one/src/lib.rs"), folder.join("one/tests/more.rs")).unwrap();

    // On threads, `two` cannot begin while `one` waits, so that wait is kept short.
    let [threads, sim] = [("threads", "10"), ("sim", "600")].map(|(backend, tenths)| {
        let mut command = from_make(&["test", "--backend", backend]);
        command.current_dir(&folder).env("CARGO_TARGET_DIR", folder.join("target"));
        let output = command.env("TENTHS", tenths).output().unwrap();
        std::fs::remove_file(folder.join("two.began")).unwrap();
        text(&output)
    });
    std::fs::remove_dir_all(&folder).unwrap();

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
    let folder = two_crates("two-crates", body);

    let [passes, fails] = ["none", "two"].map(|fails| {
        let mut command = from_make(&["test"]);
        command.current_dir(&folder).env("CARGO_TARGET_DIR", folder.join("target"));
        text(&command.env("FAILS", fails).output().unwrap())
    });
    std::fs::remove_dir_all(&folder).unwrap();

    let expected =
        "one: 1 passed, 0 failed\ntwo: 1 passed, 0 failed\nPASS: 2 tests passed, 0 failed\n";
    assert!(passes.starts_with(expected) && !passes.contains(" of "), "{passes}");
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
    let folder = two_crates("skips", body);
    let run = |arguments: &[&str], variables: &[(&str, &str)]| {
        let mut command = from_make(arguments);
        command.current_dir(&folder).env("CARGO_TARGET_DIR", folder.join("target"));
        let output = command.envs(variables.iter().copied()).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };

    let all = run(&["test"], &[("BOTH", "1")]);
    let (lenient_code, lenient) = run(&["test", "one,two"], &[("LAB_MAY_SKIP", "axe,saw")]);
    let (strict_code, strict) = run(&["test"], &[("LAB_MAY_SKIP", "saw")]);
    std::fs::remove_dir_all(&folder).unwrap();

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
    let folder = two_crates("outside/inside", "assert!(!cfg!(changed), \"{name} is new\");");
    let above = folder.parent().unwrap();
    let run = || {
        let mut command = from_make(&["test", "one"]);
        command.current_dir(&folder).env("CARGO_TARGET_DIR", folder.join("target"));
        text(&command.env_remove("RUSTFLAGS").output().unwrap())
    };

    let before = [run(), run()];
    std::fs::create_dir(above.join(".cargo")).unwrap();
    std::fs::write(above.join(".cargo/config.toml"), "build.rustflags = [\"--cfg=changed\"]")
        .unwrap();
    let after = run();
    std::fs::remove_dir_all(above).unwrap();

    assert!(before[0].contains("Compiling one"), "a build shows its progress: {}", before[0]);
    assert!(before[1].contains("PASS: 1 tests") && !before[1].contains("Compiling"), "{before:?}");
    assert!(after.contains("one is new"), "{after}");
}

/// With cargo's `build.build-dir`, the tests are not in the target folder of `lab`. `LAB_RUNS`
/// separates them in the same way.
#[test]
fn tests_write_their_runs_where_the_command_looks() {
    let body = r#"std::fs::write("../runs", std::env::var("LAB_RUNS").unwrap()).unwrap();"#;
    let folder = two_crates("runs-folder", body);
    let mut test = from_make(&["test", "one"]);
    test.env_remove("LAB_RUNS");
    test.current_dir(&folder).env("CARGO_TARGET_DIR", folder.join("target")).output().unwrap();
    let told = std::fs::read_to_string(folder.join("runs")).unwrap();
    let target = std::path::Path::new(env!("CARGO_BIN_EXE_lab")).parent().unwrap();
    assert!(target.starts_with(told.strip_suffix("/lab").unwrap()), "{told}");

    // If the user chooses the folder, `lab log` finds the trace there.
    let this_binary = std::env::current_exe().unwrap();
    let seed = bad_seeds()[0].to_string();
    let which = ["--binary", this_binary.to_str().unwrap(), "--test", "panics", "--seed", &seed];
    let mut log = from_make(&[&["log"][..], &which].concat());
    let output = log.env("LAB_RUNS", folder.join("elsewhere")).output().unwrap();
    let has_trace = folder.join(format!("elsewhere/panics-{seed}/trace.jsonl")).is_file();
    std::fs::remove_dir_all(&folder).unwrap();
    assert!(output.status.success() && has_trace, "{}", text(&output));
}
