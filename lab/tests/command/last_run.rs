//! `lab log` without a test, which shows the run of the last command.
//!
//! The commands run `misbehaving::panics`, which fails under some seeds. `lab log` prints the log
//! to stdout, and the run's name, `panics-<seed>`, to stderr.

use std::fs;
use std::process::Command;

use super::{bad_seeds, good_seed, misbehaving};

/// The subject of `a_run_on_threads_has_no_log`. It fails only if that test runs it on threads.
/// Like a test of a cluster, it then leaves a file, but no log.
#[test]
fn fails_on_threads() {
    let is_asked = std::env::var_os(misbehaving::VARIABLE).is_some();
    runner::lab_test!(move || {
        runner::current().artifact("notes", "notes", |_, _| Ok(Some(runner::Highlight::default())));
        assert!(labrt::is_simulated() || !is_asked);
    });
}

/// `lab` and this test program in a target folder of their own. They keep their last run there, so
/// the commands of concurrent tests cannot replace it.
struct Installation {
    target: tempfile::TempDir,
}

struct Printed {
    stdout: String,
    stderr: String,
}

impl Installation {
    fn new() -> Installation {
        let target = tempfile::tempdir_in(rig::temporary_folder()).unwrap();
        // This file marks the folder as a target folder of cargo.
        fs::write(target.path().join("CACHEDIR.TAG"), "").unwrap();

        let programs = target.path().join("debug");
        fs::create_dir(&programs).unwrap();
        if fs::hard_link(rig::program("lab"), programs.join("lab")).is_err() {
            // With `build.build-dir`, the target folder may be on another file system.
            rig::succeeds(Command::new("install").arg(rig::program("lab")).arg(&programs));
        }
        fs::hard_link(std::env::current_exe().unwrap(), programs.join("tests")).unwrap();
        Installation { target }
    }

    /// Runs `lab` on the tests of this program, without the `LAB_…` settings of this process.
    fn run(&self, arguments: &[&str]) -> Printed {
        let programs = self.target.path().join("debug");
        let mut command = Command::new(programs.join("lab"));
        command.args(arguments).arg("--binary").arg(programs.join("tests"));
        command.env(misbehaving::VARIABLE, "1");
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("LAB_")) {
            command.env_remove(name);
        }

        let output = command.output().unwrap();
        Printed {
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Makes a replay under `seed` the last run.
    fn replay(&self, seed: u64) {
        self.run(&["replay", "--test", "misbehaving::panics", "--seed", &seed.to_string()]);
    }

    /// Asserts that `lab log` shows the run with this seed, and returns its output.
    #[track_caller]
    fn assert_log_shows(&self, seed: u64) -> Printed {
        let log = self.run(&["log"]);
        assert!(log.stderr.contains(&format!("panics-{seed}\n")), "{}{}", log.stdout, log.stderr);
        log
    }
}

#[test]
fn the_last_run_is_shown_whether_it_passed_or_not() {
    let lab = Installation::new();
    let error = lab.run(&["log"]).stderr;
    assert!(error.starts_with("no test has run yet: "), "{error}");

    // A failed run has a log already. A run that passed is repeated for it, even if an older run of
    // the same test has left one.
    let bad = bad_seeds();
    let good = good_seed();
    for seed in [bad[0], good] {
        let report =
            lab.run(&["test", "--test", "misbehaving::panics", "--seed", &seed.to_string()]).stdout;
        assert_eq!(report.contains("see the messages of this run"), seed != good, "{report}");

        let Printed { stdout, stderr } = lab.assert_log_shows(seed);
        assert!(stdout.starts_with("   seconds"), "{stdout}{stderr}");
        assert_eq!(stderr.contains("both runs are equal"), seed == good, "{stderr}");
    }
}

#[test]
fn a_replay_becomes_the_last_run() {
    let lab = Installation::new();
    lab.run(&["test", "--test", "misbehaving::panics", "--seed", &good_seed().to_string()]);

    let seed = bad_seeds()[1];
    lab.replay(seed);
    lab.assert_log_shows(seed);
}

#[test]
fn reading_another_run_does_not_make_it_the_last_one() {
    let lab = Installation::new();
    let seed = bad_seeds()[1];
    lab.replay(seed);

    // The name is spelt as in the course's Go code, which must work too.
    let notes = lab.run(&["log", "--test", "TestPanics", "--seed", "99"]).stderr;
    assert!(notes.contains("panics-99\n"), "{notes}");
    lab.assert_log_shows(seed);
}

#[test]
fn a_mistyped_name_or_a_plain_test_keeps_the_last_run() {
    let lab = Installation::new();
    let seed = bad_seeds()[1];
    lab.replay(seed);

    for test in ["panisc", "is_no_lab_test"] {
        lab.run(&["test", "--test", test]);
        lab.assert_log_shows(seed);
    }
}

#[test]
fn the_first_failure_of_a_sweep_becomes_the_last_run() {
    let lab = Installation::new();
    let bad = bad_seeds();
    lab.replay(bad[1]);

    lab.run(&["sweep", "--test", "misbehaving::panics", "--seeds", "40"]);
    lab.assert_log_shows(bad[0]);

    // Naming a part of the labs does not select another run.
    let notes = lab.run(&["log", "4c"]).stderr;
    assert!(notes.starts_with("warning: ") && notes.contains(" has no effect"), "{notes}");
}

#[test]
fn a_run_on_threads_has_no_log() {
    let lab = Installation::new();

    // Leave an earlier run with a log, which the run on threads must replace.
    let seed = bad_seeds()[0];
    lab.run(&["test", "--test", "misbehaving::panics", "--seed", &seed.to_string()]);
    lab.assert_log_shows(seed);

    let report = lab.run(&["test", "--test", "fails_on_threads", "--backend", "threads"]).stdout;
    assert!(report.contains("repeat with") && !report.contains("see the messages"), "{report}");

    let notes = lab.run(&["log"]).stderr;
    assert!(notes.starts_with("warning: a run on threads has no log"), "{notes}");
}
