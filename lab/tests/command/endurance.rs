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

#[test]
fn endurance_tests_run_only_on_request() {
    let workspace = workspace_with_endurance_tests();
    let check = |arguments: &[&str], expected_to_run: &[&str], expected_text: &str| {
        let output = text(&workspace.lab(arguments).output().unwrap());

        for name in ["marked", "apart"] {
            let has_run = fs::remove_file(workspace.path("one").join(name)).is_ok();
            assert_eq!(has_run, expected_to_run.contains(&name), "{name}: {output}");
        }
        assert!(output.contains(expected_text), "{output}");
    };

    // By default, only the two ordinary tests run, and the summary mentions the others.
    check(&["test"], &[], "did not run. For them: lab test --endurance\nPASS: 2 tests passed");

    // They run with `--endurance`, or if they are named.
    check(
        &["test", "--endurance"],
        &["marked", "apart"],
        "one: 2 passed, 0 failed\nPASS: 2 tests passed",
    );
    check(&["test", "one", "--test", "marked"], &["marked"], "PASS: 1 tests passed");
    check(&["test", "one", "--test", "apart"], &["apart"], "PASS: 1 tests passed");

    // Asking for them where there are none is an error.
    check(&["test", "two", "--endurance"], &[], "there are no endurance tests in two");
    check(
        &["test", "--endurance", "--exclude", "one"],
        &[],
        "there are no endurance tests in everything",
    );
}
