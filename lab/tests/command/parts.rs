//! `lab sweep --folder`, which divides its seeds into parts and keeps a report for each, so that a
//! later call can resume the sweep.
//!
//! The sweeps run the test `misbehaving::panics`, under two seeds with which it passes.

use std::fs;
use std::path::PathBuf;
use std::process::Output;

use super::{
    ERROR, FAIL, PASS, assert_result, first_of_two_good_seeds, lab, on_misbehaving, temporary,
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
    assert_result(&folder.sweep(first, &["--part", "2/2"]), PASS, "part 2 of 2");
    assert!(!folder.part(1).exists());
    assert_result(&folder.merge(), FAIL, "MISSING: part 1 of 2");

    // The next call runs only the other part.
    assert_result(&folder.sweep(first, &[]), PASS, "1 of 2 parts are there already");
    assert_result(&folder.merge(), PASS, "PASS: 2 of 2 runs passed");

    // A further call has nothing to do.
    let before = fs::metadata(folder.part(1)).unwrap().modified().unwrap();
    assert_result(&folder.sweep(first, &[]), PASS, "2 of 2 parts are there already");
    assert_eq!(fs::metadata(folder.part(1)).unwrap().modified().unwrap(), before);
}

#[test]
fn a_part_is_run_again_after_the_code_changes() {
    let folder = Folder::new("other-code");
    let first = first_of_two_good_seeds();
    assert_result(&folder.sweep(first, &[]), PASS, "part 2 of 2");

    let mut report: serde_json::Value =
        serde_json::from_str(&fs::read_to_string(folder.part(1)).unwrap()).unwrap();
    report["code"] = "another commit".into();
    fs::write(folder.part(1), report.to_string()).unwrap();

    assert_result(&folder.sweep(first, &[]), PASS, "1 of 2 parts are there already");
    assert!(!fs::read_to_string(folder.part(1)).unwrap().contains("another commit"));
}

#[test]
fn another_sweep_cannot_overwrite_a_directory() {
    let folder = Folder::new("another");
    let first = first_of_two_good_seeds();
    assert_result(&folder.sweep(first, &[]), PASS, "part 2 of 2");
    let before = fs::read(folder.part(1)).unwrap();

    assert_result(&folder.sweep(first + 1000, &[]), ERROR, "belongs to another sweep");
    assert_eq!(fs::read(folder.part(1)).unwrap(), before);
}
