//! `lab hunt`, which searches for failing seeds and keeps them in a file between calls.
//!
//! It runs the test `misbehaving::panics`, which fails under [`bad_seeds`].

use std::fs;
use std::path::Path;
use std::process::Output;

use super::{ERROR, FAIL, PASS, assert_result, bad_seeds, from_make, temporary, this_binary};

/// Whether the test has its bug, which an environment variable decides.
#[derive(PartialEq)]
enum Code {
    Buggy,
    Fixed,
}

/// Hunts for a few seconds from the seed `first` on, with the known failures in `file`.
fn hunt(file: &Path, first: u64, code: Code) -> Output {
    let first = first.to_string();
    let mut command = from_make(&["hunt", "--binary", &this_binary()]);
    command.args(["--test", "misbehaving::panics", "--canary", "no"]);

    // On a busy machine, the report of a failure may take seconds.
    let minutes = if code == Code::Buggy { "0.1" } else { "0.02" };
    command.args(["--minutes", minutes, "--first", &first, "--file", file.to_str().unwrap()]);
    if code == Code::Fixed {
        command.env_remove(super::misbehaving::VARIABLE);
    }
    command.output().unwrap()
}

/// After a failure is fixed, it remains as a regression test.
#[test]
#[ignore = "endurance"]
fn a_hunt_starts_with_the_failures_that_are_known() {
    let file = temporary("seeds.jsonl");
    // The first seed fails, so that a busy machine has time to find a failure.
    let first = *bad_seeds().iter().min().unwrap();
    assert_result(&hunt(&file, first, Code::Buggy), FAIL, "FAIL panics seed ");
    let found = fs::read_to_string(&file).unwrap();
    // The file keeps at most three seeds of one cause. A busy machine may find fewer.
    assert!((1..=3).contains(&found.lines().count()), "{found}");

    // Later hunts see the bug persist, disappear and return.
    assert_result(&hunt(&file, first, Code::Buggy), FAIL, "STILL FAILS panics seed ");
    assert_result(&hunt(&file, first, Code::Fixed), PASS, "fixed: panics seed ");
    assert_result(&hunt(&file, first, Code::Buggy), FAIL, "REGRESSION since ");

    // With other variables a seed gives another run, so its pass proves no fix.
    fs::write(&file, found.replace(r#""seed":"#, r#""variables":{"LAB_DISK":"files"},"seed":"#))
        .unwrap();
    assert_result(
        &hunt(&file, first, Code::Fixed),
        PASS,
        "still open: LAB_DISK=files panics seed ",
    );

    // A damaged file is reported, and not overwritten.
    fs::write(&file, "{}\n").unwrap();
    assert_result(&hunt(&file, first, Code::Buggy), ERROR, "seeds.jsonl:1: no failure");
    assert_eq!(fs::read_to_string(&file).unwrap(), "{}\n");
    fs::remove_file(&file).unwrap();
}
