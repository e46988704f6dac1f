//! Which crates `make test` takes, and which it leaves to `make test-all`.

use std::process::Command;

use super::two_crates::TwoCrates;
use super::{ERROR, FAIL, PASS, assert_result, code_and_stdout, text};

const LEFT_OUT: &str =
    "These crates go beyond the course, and were left out. For them: make test-all\n  two\n";

/// The crate `two` goes beyond the course, and its test fails with the command that would repeat a
/// lab test. No list names `one`, as with a crate that a user has added, and `gone` stands for a
/// crate whose folder has been deleted.
fn workspace() -> TwoCrates {
    let body = r#"assert!(name == "one", "{}", std::env::var("LAB_REPEAT").unwrap());"#;
    let workspace = TwoCrates::with_test(body);
    let lists = "[workspace.metadata.lab]\nbeyond-the-course = [\"gone\", \"two\"]\n";
    workspace.write("Cargo.toml", &(workspace.read("Cargo.toml") + lists));
    workspace
}

/// `lab` in that workspace. It has no Makefile, so `lab` must be told to suggest make's commands.
fn under_make(workspace: &TwoCrates, arguments: &[&str]) -> Command {
    let mut lab = workspace.lab(arguments);
    lab.env("LAB_MAKE", "make");
    lab
}

#[test]
fn the_default_builds_only_the_course_and_names_the_rest() {
    let workspace = workspace();
    workspace.write("two/src/lib.rs", "This does not compile.");

    let (code, printed) = code_and_stdout(&mut under_make(&workspace, &["test"]));
    assert_eq!(code, Some(PASS), "{printed}");
    assert!(printed.ends_with(&format!("{LEFT_OUT}PASS: 1 tests passed, 0 failed\n")), "{printed}");

    // A test that is not found may be in one of the other crates.
    let missing = under_make(&workspace, &["test", "--test", "elsewhere"]).output().unwrap();
    assert_result(&missing, ERROR, LEFT_OUT);
}

#[test]
fn a_failure_beyond_the_course_is_repeated_with_all_crates() {
    let workspace = workspace();
    let output = under_make(&workspace, &["test", "--workspace"]).output().unwrap();

    assert_result(&output, FAIL, "FAIL: 1 tests passed, 1 failed");
    assert_result(&output, FAIL, "make test-all TEST={test} SEED={seed}");
    assert!(!text(&output).contains("left out"));
}
