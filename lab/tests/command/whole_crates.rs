//! `lab test` on whole crates: how their processes are scheduled, and what is printed of them.
//!
//! Each test generates a workspace with the crates `one` and `two`. Both get a test with the given
//! `body`, in which the variable `name` holds the name of the crate.

use std::fs;

use super::two_crates::TwoCrates;
use super::{FAIL, PASS, code_and_stdout, text};

/// The tests of `one` wait for a file that `two` writes, so they pass only if both run together.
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

/// The test of `one` is skipped for two missing programs, and that of `two` for one of them if
/// the variable `BOTH` is set.
fn workspace_with_skips() -> TwoCrates {
    let body = r#"
        if name == "one" {
            println!("SKIPPED: saw is not installed [test]\nSKIPPED: axe is not installed [test]");
        } else if std::env::var_os("BOTH").is_some() {
            println!("SKIPPED: saw is not installed");
        }"#;
    TwoCrates::with_test(body)
}

#[test]
fn a_skipped_test_has_not_passed() {
    let workspace = workspace_with_skips();
    let all = code_and_stdout(workspace.lab(&["test"]).env("BOTH", "1"));

    // Each test counts once, however many reasons it has.
    let expected = "one: 0 passed, 0 failed, 1 skipped\ntwo: 0 passed, 0 failed, 1 skipped\n\
                    SKIPPED: axe is not installed\nSKIPPED: saw is not installed (2 tests)\n\
                    FAIL no test has passed: all were skipped or left out\n\
                    FAIL: 0 tests passed, 0 failed, 2 skipped\n";
    assert_eq!(all, (Some(FAIL), expected.to_owned()));
}

#[test]
fn lab_may_skip_allows_only_the_listed_reasons() {
    let workspace = workspace_with_skips();

    let (lenient_code, lenient) =
        code_and_stdout(workspace.lab(&["test", "one,two"]).env("LAB_MAY_SKIP", "axe,saw"));
    assert_eq!(lenient_code, Some(PASS), "{lenient}");
    assert!(lenient.ends_with("PASS: 1 tests passed, 0 failed, 1 skipped\n"), "{lenient}");

    let (strict_code, strict) =
        code_and_stdout(workspace.lab(&["test"]).env("LAB_MAY_SKIP", "saw"));
    assert_eq!(strict_code, Some(FAIL), "{strict}");
    assert!(strict.contains("FAIL LAB_MAY_SKIP does not allow this skip: axe"), "{strict}");
    assert!(!strict.contains("allow this skip: saw"), "{strict}");
}
