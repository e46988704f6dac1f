//! A slice of a sweep stands only for runs under its own settings.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{ERROR, PASS, assert_result, from_make, lab, text, this_binary};

/// Runs one of the two slices of a sweep with this test program.
fn sweep_with(binary: &str, folder: &Path, slice: &str) -> Command {
    let mut sweep = from_make(&["sweep", "--binary", binary, "--test", "misbehaving::panics"]);
    sweep.args(["--seeds", "2", "--part", slice, "--folder"]).arg(folder);
    sweep.env_remove(super::misbehaving::VARIABLE);
    sweep
}

#[track_caller]
fn is_skipped(sweep: &mut Command) -> bool {
    let output = sweep.output().unwrap();
    assert_eq!(output.status.code(), Some(PASS), "{}", text(&output));
    text(&output).contains("are there already")
}

#[test]
fn a_slice_is_run_again_under_other_settings() {
    let folder = tempfile::tempdir().unwrap();
    let mut sweep = sweep_with(&this_binary(), folder.path(), "1/2");
    assert!(!is_skipped(&mut sweep));

    // Each step adds one difference to the command.
    assert!(!is_skipped(sweep.env("LAB_DISK", "files")));
    assert!(!is_skipped(sweep.env("LAB_OF_THE_FUTURE", "private")));
    assert!(!is_skipped(sweep.env("RUSTFLAGS", "--cfg other")));
    assert!(!is_skipped(sweep.args(["--worker-timeout", "500"])));

    // None of these changes a run.
    sweep.envs([("LAB_BUILD", "workspace"), ("LAB_SEED", "9"), ("LAB_LOAD", "")]);
    assert!(is_skipped(sweep.args(["--jobs", "3"])));

    let report = fs::read_to_string(folder.path().join("part-1-of-2.json")).unwrap();
    assert!(report.contains(r#""LAB_DISK": "files""#), "{report}");
    assert!(!report.contains(r#""private""#), "{report}");
}

#[test]
fn another_slice_or_setting_does_not_complete_a_sweep() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    assert!(!is_skipped(&mut sweep_with(&this_binary(), folder, "1/2")));

    let mut second = sweep_with(&this_binary(), folder, "2/2");
    fs::copy(folder.join("part-1-of-2.json"), folder.join("part-2-of-2.json")).unwrap();
    assert!(!is_skipped(&mut second));

    assert!(!is_skipped(second.env("LAB_RULES", "paper")));
    assert_result(&lab(&["merge", folder.to_str().unwrap()]), ERROR, "differ in LAB_RULES");
}

#[test]
#[cfg(unix)]
fn a_slice_is_not_skipped_for_another_binary_at_the_same_path() {
    let folder = tempfile::tempdir().unwrap();
    let binary = folder.path().join("tests");
    std::os::unix::fs::symlink(this_binary(), &binary).unwrap();
    let mut sweep = sweep_with(binary.to_str().unwrap(), folder.path(), "1/2");
    assert!(!is_skipped(&mut sweep));

    fs::remove_file(&binary).unwrap();
    fs::write(&binary, "not a program").unwrap();
    assert_result(&sweep.output().unwrap(), ERROR, "cannot start");
}

#[test]
#[cfg(unix)]
fn the_lock_file_of_a_first_build_is_no_change_of_the_code() {
    let project = tempfile::tempdir().unwrap();
    let project = project.path();
    fs::write(project.join("Cargo.toml"), "[workspace]\n").unwrap();

    let binary = rig::package_folder().join("tests/stand-in/first-build");
    let mut sweep = sweep_with(binary.to_str().unwrap(), &project.join("reports"), "1/2");
    sweep.current_dir(project).env("PROJECT", project).env("TEST_PROGRAM", this_binary());
    assert!(!is_skipped(&mut sweep));
    assert!(is_skipped(&mut sweep));
}
