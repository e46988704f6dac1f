//! Runs the tests of a handout that has been built, and describes each unexpected result.
//!
//! A test of a solved part must pass. A test of the part that is handed out must fail at one of its
//! *stubs*: a `todo!` whose message begins with the name of the part, as in `3A: `.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::binaries::{Test, divert_runs};
use lab::parts::Part;

/// The CPU time within which a test must reach the `todo!` of its part, when built by
/// [`super::building`]. A learner's build is optimised, and several times as fast.
const MAX_TIME_TO_FAIL: Duration = Duration::from_secs(3);

/// Other processes can slow a run down through the caches, so a slow run is repeated this often.
const TIMING_RETRIES: usize = 2;

/// How many lines of a test's output a problem quotes.
const QUOTED_LINES: usize = 6;

/// Each test must fail quickly, and at a stub of one of these `parts`.
pub fn check_stub_failures(tests: &[Test], parts: &[&Part]) -> Result<Vec<String>> {
    let labels: Vec<String> = parts.iter().map(|part| part.name.to_uppercase() + ": ").collect();
    let mut problems = Vec::new();
    for test in tests {
        let TimedRun { passed, text, cpu } = run_timed(test)?;
        if passed || !labels.iter().any(|label| text.contains(label)) {
            let wrong = if passed {
                "passes without a solution"
            } else {
                "fails, but its report does not name the todo!"
            };
            let quoted: Vec<&str> =
                text.lines().filter(|line| !line.is_empty()).take(QUOTED_LINES).collect();
            problems.push(format!("{} {wrong}: {}", test.path, quoted.join(" | ")));
        }

        let cpu = remeasure_if_slow(test, cpu)?;
        if cpu > MAX_TIME_TO_FAIL {
            problems.push(format!("{} takes {:.1} CPU s to fail", test.path, cpu.as_secs_f64()));
        }
    }
    Ok(problems)
}

/// Repeats a test whose first run took too much `cpu` time, and returns its best time.
fn remeasure_if_slow(test: &Test, mut cpu: Duration) -> Result<Duration> {
    for _ in 0..TIMING_RETRIES {
        if cpu > MAX_TIME_TO_FAIL {
            cpu = cpu.min(run_timed(test)?.cpu);
        }
    }
    Ok(cpu)
}

struct TimedRun {
    passed: bool,
    /// What the test has printed.
    text: String,
    /// The CPU time, which depends far less on the machine's load than the wall-clock time.
    cpu: Duration,
}

/// Runs a test in a shell that reports its CPU time.
fn run_timed(test: &Test) -> Result<TimedRun> {
    let mut command = test.process(Path::new("sh"));
    command.args(["-c", r#""$@" 2>&1; status=$?; times >&2; exit $status"#, "sh"]);
    command.arg(&test.binary).args(test.command().get_args());
    let run = divert_runs(&mut command).output().context("cannot start sh")?;

    // The last line has the user and the system time of the children, as in `0m1.25s 0m0.03s`.
    // Read as one duration, that is their sum.
    let times = String::from_utf8_lossy(&run.stderr).replace(',', ".");
    let cpu = times.lines().last().and_then(|line| humantime::parse_duration(line).ok());
    let cpu = cpu.with_context(|| format!("the shell's `times` has printed {times:?}"))?;

    let text = String::from_utf8_lossy(&run.stdout).into_owned();
    Ok(TimedRun { passed: run.status.success(), text, cpu })
}

/// Runs each test under this many `seeds`, and returns a problem for each one that fails.
pub fn check_passing(tests: &[Test], seeds: u64) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for tests in tests.chunk_by(|a, b| a.binary == b.binary) {
        let names = tests.iter().map(|test| &test.path);
        let mut command = Command::new(&tests[0].binary);
        command.current_dir(&tests[0].folder).arg("--exact").args(names).stdin(Stdio::null());
        if seeds > 1 {
            command.env("LAB_SEEDS", seeds.to_string());
        }

        let run = command.output()?;
        if !run.status.success() {
            let text = String::from_utf8_lossy(&run.stdout).into_owned();
            let failed: Vec<&str> =
                text.lines().filter(|line| line.ends_with("... FAILED")).collect();
            problems.extend(failed.iter().map(|line| format!("must pass: {line}")));
            if failed.is_empty() {
                // The process has ended without naming a test.
                problems.push(format!("{}: {}", tests[0].package, run.status));
            }
        }
    }
    Ok(problems)
}

#[cfg(all(test, unix))]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use lab::parts;

    use super::*;

    /// A test whose program is a shell script in `folder`.
    fn script_as_test(folder: &Path, text: &str) -> Test {
        let [script, binary] = ["script", "test"].map(|name| folder.join(name));
        fs::write(&script, format!("#!/bin/sh\n{text}\n")).unwrap();
        // A child of another test could inherit a file that this process writes, and Linux does not
        // execute a file that is open for writing.
        let mut install = Command::new("install");
        assert!(install.args([&script, &binary]).status().unwrap().success());
        let [package, part, path] = ["raft", "3a", "stub_3a"].map(str::to_owned);
        Test { package, part, path, binary, folder: folder.to_owned() }
    }

    #[test]
    fn the_failures_of_stubs_stay_out_of_the_users_folder() {
        let folder = tempfile::tempdir().unwrap();
        let test = script_as_test(folder.path(), "printf %s \"$LAB_RUNS\" >runs; exit 1");
        check_stub_failures(&[test], &[parts::PARTS[2]]).unwrap();
        let runs = PathBuf::from(fs::read_to_string(folder.path().join("runs")).unwrap());
        assert!(runs.is_absolute() && runs != runner::runs_folder(), "{}", runs.display());
    }

    #[test]
    fn a_stub_is_timed_by_what_it_computes_and_not_by_what_it_waits() {
        let folder = tempfile::tempdir().unwrap();
        // The kernel ends the loop after one CPU second.
        let script = "echo 3A: >&2; sleep 2; ulimit -c 0; ulimit -t 1; while :; do :; done";
        let TimedRun { passed, text, cpu } =
            run_timed(&script_as_test(folder.path(), script)).unwrap();
        assert!(!passed && text.starts_with("3A:"), "{text}");
        assert_eq!(cpu.as_secs_f64().round(), 1.0);
    }
}
