//! Which tests `lab test` leaves out, and how to run them.

use std::fs;

use super::crates::two_crates;
use super::{command, text};

/// Besides its ordinary test, the crate `one` has a marked test, and a test program that cargo
/// builds only on request. Each of the two leaves a file behind when it runs.
#[test]
fn endurance_tests_run_only_on_request() {
    let folder = two_crates("endurance", "let _ = name;");
    let test =
        |name: &str| format!("#[test] fn {name}() {{ std::fs::write({name:?}, \"\").unwrap() }}");
    let one = folder.join("one");
    fs::create_dir(one.join("tests")).unwrap();
    fs::write(one.join("tests/mixed.rs"), format!("#[ignore = \"endurance\"] {}", test("marked")))
        .unwrap();
    fs::write(one.join("tests/long.rs"), test("apart")).unwrap();
    let manifest = fs::read_to_string(one.join("Cargo.toml")).unwrap();
    fs::write(one.join("Cargo.toml"), manifest + "[[test]]\nname = \"long\"\ntest = false\n")
        .unwrap();
    let run = |arguments: &[&str]| {
        let mut command = command(true, arguments);
        command.current_dir(&folder).env("CARGO_TARGET_DIR", folder.join("target"));
        let output = text(&command.output().unwrap());
        (["marked", "apart"].map(|name| fs::remove_file(one.join(name)).is_ok()), output)
    };
    let runs = [
        run(&["test"]),
        run(&["test", "--endurance"]),
        run(&["test", "one", "--test", "marked"]),
        run(&["test", "one", "--test", "apart"]),
        run(&["test", "two", "--endurance"]),
        run(&["test", "--endurance", "--exclude", "one"]),
    ];
    fs::remove_dir_all(&folder).unwrap();
    let summary = "did not run. For them: lab test --endurance\n\
                   PASS: 2 tests passed";
    let expected = [
        ([false, false], summary),
        ([true, true], "one: 2 passed, 0 failed\nPASS: 2 tests passed"),
        ([true, false], "PASS: 1 tests passed"),
        ([false, true], "PASS: 1 tests passed"),
        ([false, false], "there are no endurance tests in two"),
        ([false, false], "there are no endurance tests in everything"),
    ];
    for ((ran, output), (should_run, says)) in runs.into_iter().zip(expected) {
        assert_eq!(ran, should_run, "{output}");
        assert!(output.contains(says), "{output}");
    }
}
