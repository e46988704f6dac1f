//! Which tests `lab test` leaves out, and how to run them.

use std::fs;

use super::text;
use super::two_crates::TwoCrates;

/// The source of a test that leaves a file of its own name behind when it runs.
fn test_that_leaves_a_file(name: &str) -> String {
    format!("#[test] fn {name}() {{ std::fs::write({name:?}, \"\").unwrap() }}")
}

/// Two crates with an ordinary test each. The crate `one` also has both kinds of endurance test:
/// `marked` has the attribute, and `apart` is in a program that cargo builds only on request.
fn workspace_with_endurance_tests() -> TwoCrates {
    let workspace = TwoCrates::with_test("let _ = name;");

    let marked = format!("#[ignore = \"endurance\"] {}", test_that_leaves_a_file("marked"));
    workspace.write("one/tests/mixed.rs", &marked);

    workspace.write("one/tests/long.rs", &test_that_leaves_a_file("apart"));
    let manifest = workspace.read("one/Cargo.toml") + "[[test]]\nname = \"long\"\ntest = false\n";
    workspace.write("one/Cargo.toml", &manifest);
    workspace
}

/// Runs `lab`, whose output must contain `expected_text`. Returns the endurance tests that ran.
#[track_caller]
fn run(workspace: &TwoCrates, arguments: &[&str], expected_text: &str) -> Vec<&'static str> {
    let output = text(&workspace.lab(arguments).output().unwrap());
    assert!(output.contains(expected_text), "{output}");

    // Removing the files also prepares the workspace for the next command.
    let mut tests = vec!["marked", "apart"];
    tests.retain(|name| fs::remove_file(workspace.path("one").join(name)).is_ok());
    tests
}

#[test]
fn endurance_tests_run_only_on_request() {
    let workspace = workspace_with_endurance_tests();

    // By default, only the two ordinary tests run, and the summary mentions the others.
    let summary = "did not run. For them: lab test --endurance\nPASS: 2 tests passed";
    assert!(run(&workspace, &["test"], summary).is_empty());

    // They run with `--endurance`, or if they are named.
    let summary = "one: 2 passed, 0 failed\nPASS: 2 tests passed";
    assert_eq!(run(&workspace, &["test", "--endurance"], summary), ["marked", "apart"]);
    for name in ["marked", "apart"] {
        let ran = run(&workspace, &["test", "one", "--test", name], "PASS: 1 tests passed");
        assert_eq!(ran, [name]);
    }

    // Asking for them where there are none is an error.
    let error = "there are no endurance tests in two";
    assert!(run(&workspace, &["test", "two", "--endurance"], error).is_empty());
    let error = "there are no endurance tests in everything";
    assert!(run(&workspace, &["test", "--endurance", "--exclude", "one"], error).is_empty());
}
