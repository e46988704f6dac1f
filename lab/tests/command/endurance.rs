//! Which tests `lab test` leaves out, and how to run them.

use std::fs;

use super::crates::two_crates;
use super::{from_make, text};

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

    let check = |arguments: &[&str], expected_to_run: &[&str], expected_text: &str| {
        let mut command = from_make(arguments);
        command.current_dir(&folder).env("CARGO_TARGET_DIR", folder.join("target"));
        let output = text(&command.output().unwrap());

        for name in ["marked", "apart"] {
            let has_run = fs::remove_file(one.join(name)).is_ok();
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

    fs::remove_dir_all(&folder).unwrap();
}
