//! Commands on a crate that belongs to no part of the labs, such as a service. The crate is this one,
//! with its misbehaving tests.

use super::{bad_seeds, command, text};

fn lab(arguments: &[&str]) -> (Option<i32>, String) {
    let output = command(true, arguments).current_dir("..").output().unwrap();
    (output.status.code(), text(&output))
}

#[test]
fn a_crate_is_swept_and_its_failures_are_repeated() {
    let test = ["--lab", "lab", "--test", "misbehaving::panics"];
    let (code, text) = lab(&[&["sweep"][..], &test, &["--seeds", "40"]].concat());
    assert_eq!(code, Some(1), "{text}");
    let bad = bad_seeds();
    assert!(text.contains(&format!("{} × task panic: ", bad.len())), "{text}");
    // The command is the last line of its group.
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
    let seed = bad[0].to_string();
    let (code, text) = lab(&[&["log"][..], &test, &["--seed", &seed, "--width", "80"]].concat());
    assert_eq!((code, text.lines().next()), (Some(0), Some("   seconds")), "{text}");
    let (code, text) = lab(&[&["determinism"][..], &test, &["--seeds", "2"]].concat());
    assert_eq!(code, Some(0), "{text}");
}

#[test]
fn a_schedule_names_its_crate() {
    let good = (1..).find(|seed| !bad_seeds().contains(seed)).unwrap();
    let path = super::temporary("crate-schedule.json");
    let faults = r#""servers":3,"clients":1,"operations":1,"duration_ms":1,"faults":[]"#;
    let json = format!(r#"{{"package":"lab","test":"panics","seed":{good},{faults}}}"#);
    std::fs::write(&path, json).unwrap();
    let (code, text) = lab(&["replay", "--schedule", path.to_str().unwrap()]);
    std::fs::remove_file(&path).unwrap();
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("panics seed"), "{text}");
}

/// A workspace with the crates `one` and `two`, which have a test with this body each.
fn two_crates(folder: &str, body: &str) -> std::path::PathBuf {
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
    let [threads, sim] = [("threads", "10"), ("sim", "600")].map(|(backend, tenths)| {
        let mut command = command(true, &["test", "--backend", backend]);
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
        println!("out of {name}\nSKIPPED: a part");
        eprintln!("error of {name}");
        assert!(std::env::var("FAILS").unwrap() != name);"#;
    let folder = two_crates("two-crates", body);
    let [passes, fails] = ["none", "two"].map(|fails| {
        let mut command = command(true, &["test"]);
        command.current_dir(&folder).env("CARGO_TARGET_DIR", folder.join("target"));
        text(&command.env("FAILS", fails).output().unwrap())
    });
    std::fs::remove_dir_all(&folder).unwrap();
    let expected = "SKIPPED: a part\none: 1 passed, 0 failed\nSKIPPED: a part\n\
                    two: 1 passed, 0 failed\nPASS: 2 tests passed, 0 failed\n";
    assert!(passes.starts_with(expected) && !passes.contains(" of "), "{passes}");
    for line in ["out of two", "error of two", "two: 0 passed, 1 failed", "FAIL: 1 tests passed"] {
        assert!(fails.contains(line), "{line}: {fails}");
    }
    assert!(!fails.contains("of one"), "{fails}");
}

#[test]
fn only_programs_for_tests_lose_their_optimisation() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/quick-rustc");
    for (package, target, options, is_lowered) in [
        ("labrt", "simulator", "-C opt-level=3 --test", true),
        ("labrt", "labrt", "-C opt-level=3 --test", true),
        ("labrt", "labrt", "--crate-type lib -C opt-level=3", false),
        ("raft", "lab", "-C opt-level=3 --test", false),
        ("votes", "lab", "-C opt-level=3 --test", false),
        ("kvd", "kvd", "--crate-type bin -C opt-level=2", false),
        ("view", "page", "--test", false),
    ] {
        let mut command = std::process::Command::new(script);
        command.env("CARGO_PKG_NAME", package).env("CARGO_CRATE_NAME", target);
        let output = command.arg("echo").args(options.split(' ')).output().unwrap();
        let lowered = format!("-C debug-assertions=off {options} -C opt-level=0");
        assert_eq!(text(&output).trim(), if is_lowered { &lowered } else { options }, "{target}");
    }
}

/// The script of this workspace makes the test fail.
#[test]
fn the_script_of_a_workspace_compiles_its_tests_if_it_can_run() {
    use std::os::unix::fs::PermissionsExt as _;
    let folder = two_crates("quick rustc", "assert!(!cfg!(quick), \"{name} is quick\");");
    let script = folder.join("scripts/quick-rustc");
    std::fs::create_dir(folder.join("scripts")).unwrap();
    std::fs::write(&script, "#!/bin/sh\nexec \"$@\" --cfg quick\n").unwrap();
    let [runs, cannot_run] = [0o755, 0o644].map(|mode| {
        std::fs::set_permissions(&script, std::fs::Permissions::from_mode(mode)).unwrap();
        let mut command = command(true, &["test"]);
        command.current_dir(&folder).env("CARGO_TARGET_DIR", folder.join(format!("target{mode}")));
        text(&command.env_remove("RUSTC_WRAPPER").output().unwrap())
    });
    std::fs::remove_dir_all(&folder).unwrap();
    assert!(runs.contains("one is quick"), "{runs}");
    assert!(cannot_run.contains("PASS: 2 tests passed"), "{cannot_run}");
}
