//! Sweeps in parts, and hunts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use super::{bad_seeds, command, lab, on_misbehaving, temporary, text};

/// Two seeds that pass, next to each other.
fn good() -> u64 {
    let bad = bad_seeds();
    (1..40).find(|seed| !bad.contains(seed) && !bad.contains(&(seed + 1))).unwrap()
}

struct Folder(PathBuf);

impl Folder {
    fn new(name: &str) -> Folder {
        Folder(temporary(name))
    }

    /// Sweeps two seeds from `first` on in two parts.
    fn sweep(&self, first: u64, more: &[&str]) -> Output {
        let first = first.to_string();
        let mut arguments = vec!["--first", &first, "--seeds", "2", "--jobs", "1"];
        arguments.extend(["--parts", "2", "--folder", self.0.to_str().unwrap()]);
        arguments.extend(more);
        on_misbehaving("sweep", "misbehaving::panics", &arguments)
    }

    fn part(&self, number: u64) -> PathBuf {
        self.0.join(format!("part-{number}-of-2.json"))
    }

    fn merge(&self) -> Output {
        lab(&["merge", self.0.to_str().unwrap()])
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0); // it may never have been made
    }
}

fn ends(output: &Output, code: i32, words: &str) {
    let text = text(output);
    assert_eq!(output.status.code(), Some(code), "{text}");
    assert!(text.contains(words), "{text}");
}

/// Any scheduler may start a part again. Finished parts are not run twice.
#[test]
fn a_sweep_resumes_with_the_missing_parts() {
    let folder = Folder::new("parts");
    ends(&folder.sweep(good(), &["--part", "2/2"]), 0, "part 2 of 2");
    assert!(!folder.part(1).exists());
    ends(&folder.merge(), 1, "MISSING: part 1 of 2");
    ends(&folder.sweep(good(), &[]), 0, "1 of 2 parts are there already");
    ends(&folder.merge(), 0, "PASS: 2 of 2 runs passed");
    let before = fs::metadata(folder.part(1)).unwrap().modified().unwrap();
    ends(&folder.sweep(good(), &[]), 0, "2 of 2 parts are there already");
    assert_eq!(fs::metadata(folder.part(1)).unwrap().modified().unwrap(), before);
}

#[test]
fn a_part_is_run_again_after_the_code_changes() {
    let folder = Folder::new("other-code");
    ends(&folder.sweep(good(), &[]), 0, "part 2 of 2");
    let mut report: serde_json::Value =
        serde_json::from_str(&fs::read_to_string(folder.part(1)).unwrap()).unwrap();
    report["code"] = "another commit".into();
    fs::write(folder.part(1), report.to_string()).unwrap();
    ends(&folder.sweep(good(), &[]), 0, "1 of 2 parts are there already");
    assert!(!fs::read_to_string(folder.part(1)).unwrap().contains("another commit"));
}

#[test]
fn another_sweep_cannot_overwrite_a_directory() {
    let folder = Folder::new("another");
    ends(&folder.sweep(good(), &[]), 0, "part 2 of 2");
    let before = fs::read(folder.part(1)).unwrap();
    ends(&folder.sweep(good() + 1000, &[]), 2, "belongs to another sweep");
    assert_eq!(fs::read(folder.part(1)).unwrap(), before);
}

fn hunt(file: &Path, first: u64, misbehaves: bool) -> Output {
    let this = std::env::current_exe().unwrap();
    let (this, first) = (this.to_str().unwrap(), first.to_string());
    let mut command = command(
        true,
        &["hunt", "--binary", this, "--test", "misbehaving::panics", "--canary", "no"],
    );
    // On a busy machine, the report of a failure may take seconds.
    let minutes = if misbehaves { "0.1" } else { "0.02" };
    command.args(["--minutes", minutes, "--first", &first, "--file", file.to_str().unwrap()]);
    if !misbehaves {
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
    ends(&hunt(&file, first, true), 1, "FAIL panics seed ");
    let found = fs::read_to_string(&file).unwrap();
    // The file keeps at most three seeds of one cause. A busy machine may find fewer.
    assert!((1..=3).contains(&found.lines().count()), "{found}");
    ends(&hunt(&file, first, true), 1, "STILL FAILS panics seed ");
    ends(&hunt(&file, first, false), 0, "fixed: panics seed ");
    ends(&hunt(&file, first, true), 1, "REGRESSION since ");
    fs::write(&file, "{}\n").unwrap();
    ends(&hunt(&file, first, true), 2, "seeds.jsonl:1: no failure");
    assert_eq!(fs::read_to_string(&file).unwrap(), "{}\n");
    fs::remove_file(&file).unwrap();
}
