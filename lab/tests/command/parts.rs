//! The commands that keep results between calls: sweeps in parts, and hunts.
//!
//! Both run the test `misbehaving::panics`, which fails under [`bad_seeds`]. The numbers given to
//! [`assert_result`] are exit codes: 0 for a pass, 1 for a failure, and 2 for an error.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use super::{
    assert_result, bad_seeds, first_of_two_good_seeds, from_make, lab, on_misbehaving, temporary,
    this_binary,
};

/// The folder of a sweep in two parts, which is removed when this value is dropped.
struct Folder {
    path: PathBuf,
}

impl Folder {
    fn new(name: &str) -> Folder {
        Folder { path: temporary(name) }
    }

    /// Sweeps two seeds from `first` on in two parts.
    fn sweep(&self, first: u64, options: &[&str]) -> Output {
        let first = first.to_string();
        let mut arguments = vec!["--first", &first, "--seeds", "2", "--jobs", "1"];
        arguments.extend(["--parts", "2", "--folder", self.path.to_str().unwrap()]);
        arguments.extend(options);
        on_misbehaving("sweep", "misbehaving::panics", &arguments)
    }

    fn part(&self, number: u64) -> PathBuf {
        self.path.join(format!("part-{number}-of-2.json"))
    }

    fn merge(&self) -> Output {
        lab(&["merge", self.path.to_str().unwrap()])
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path); // it may never have been made
    }
}

/// Any scheduler may start a part again. Finished parts are not run twice.
#[test]
fn a_sweep_resumes_with_the_missing_parts() {
    let folder = Folder::new("parts");
    let first = first_of_two_good_seeds();

    // One part alone does not pass.
    assert_result(&folder.sweep(first, &["--part", "2/2"]), 0, "part 2 of 2");
    assert!(!folder.part(1).exists());
    assert_result(&folder.merge(), 1, "MISSING: part 1 of 2");

    // The next call runs only the other part.
    assert_result(&folder.sweep(first, &[]), 0, "1 of 2 parts are there already");
    assert_result(&folder.merge(), 0, "PASS: 2 of 2 runs passed");

    // A further call has nothing to do.
    let before = fs::metadata(folder.part(1)).unwrap().modified().unwrap();
    assert_result(&folder.sweep(first, &[]), 0, "2 of 2 parts are there already");
    assert_eq!(fs::metadata(folder.part(1)).unwrap().modified().unwrap(), before);
}

#[test]
fn a_part_is_run_again_after_the_code_changes() {
    let folder = Folder::new("other-code");
    let first = first_of_two_good_seeds();
    assert_result(&folder.sweep(first, &[]), 0, "part 2 of 2");

    let mut report: serde_json::Value =
        serde_json::from_str(&fs::read_to_string(folder.part(1)).unwrap()).unwrap();
    report["code"] = "another commit".into();
    fs::write(folder.part(1), report.to_string()).unwrap();

    assert_result(&folder.sweep(first, &[]), 0, "1 of 2 parts are there already");
    assert!(!fs::read_to_string(folder.part(1)).unwrap().contains("another commit"));
}

#[test]
fn another_sweep_cannot_overwrite_a_directory() {
    let folder = Folder::new("another");
    let first = first_of_two_good_seeds();
    assert_result(&folder.sweep(first, &[]), 0, "part 2 of 2");
    let before = fs::read(folder.part(1)).unwrap();

    assert_result(&folder.sweep(first + 1000, &[]), 2, "belongs to another sweep");
    assert_eq!(fs::read(folder.part(1)).unwrap(), before);
}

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
    assert_result(&hunt(&file, first, Code::Buggy), 1, "FAIL panics seed ");
    let found = fs::read_to_string(&file).unwrap();
    // The file keeps at most three seeds of one cause. A busy machine may find fewer.
    assert!((1..=3).contains(&found.lines().count()), "{found}");

    // Later hunts see the bug persist, disappear and return.
    assert_result(&hunt(&file, first, Code::Buggy), 1, "STILL FAILS panics seed ");
    assert_result(&hunt(&file, first, Code::Fixed), 0, "fixed: panics seed ");
    assert_result(&hunt(&file, first, Code::Buggy), 1, "REGRESSION since ");

    // A damaged file is reported, and not overwritten.
    fs::write(&file, "{}\n").unwrap();
    assert_result(&hunt(&file, first, Code::Buggy), 2, "seeds.jsonl:1: no failure");
    assert_eq!(fs::read_to_string(&file).unwrap(), "{}\n");
    fs::remove_file(&file).unwrap();
}
