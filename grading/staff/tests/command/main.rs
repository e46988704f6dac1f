//! Tests that run `lab grade` as a real process.
//!
//! `course` and `repository` are their fixtures. This program also plays a dishonest submission:
//! the module `grade` has the grader run the tests in `cheats`.

#[cfg(unix)]
mod accounting;
#[cfg(target_os = "linux")]
mod autograder;
#[cfg(target_os = "linux")]
mod cheats;
#[cfg(unix)]
mod checkout;
#[cfg(unix)]
mod course;
#[cfg(unix)]
mod earlier;
#[cfg(unix)]
mod environment;
#[cfg(unix)]
mod exports;
#[cfg(target_os = "linux")]
mod grade;
#[cfg(unix)]
mod grade_file;
#[cfg(unix)]
mod gradebook;
#[cfg(unix)]
mod history;
#[cfg(target_os = "linux")]
mod machine;
#[cfg(unix)]
mod mistakes;
#[cfg(unix)]
mod office;
#[cfg(unix)]
mod other_work;
#[cfg(unix)]
mod outdated;
#[cfg(unix)]
mod outputs;
#[cfg(unix)]
mod penalties;
#[cfg(unix)]
mod platforms;
#[cfg(unix)]
mod random_histories;
#[cfg(unix)]
mod regraded;
#[cfg(unix)]
mod releases;
#[cfg(unix)]
mod repository;
#[cfg(unix)]
mod sequences;
#[cfg(unix)]
mod teams;
#[cfg(unix)]
mod uploads;
mod workspace;

use std::process::{Command, Output};

/// `lab <arguments>`, without the settings that this process may have inherited.
#[cfg(unix)]
fn command(arguments: &[&str]) -> Command {
    let mut command = environment::isolated(runner::cargo_paths::program("staff"));
    command.args(arguments);
    command
}

/// Everything that a command has printed.
fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

#[cfg(target_os = "linux")]
fn temporary(name: &str) -> std::path::PathBuf {
    std::env::temp_dir().join(format!("lab-staff-{}-{name}", std::process::id()))
}

/// `lab` passes on all options, and the exit code.
#[test]
fn lab_starts_the_commands() {
    let lab = |arguments: &[&str]| {
        let mut cargo = lab::binaries::cargo();
        let output = cargo.args(["run", "--quiet", "--package", "lab", "--"]).args(arguments);
        let output = output.env_remove("MAKELEVEL").output().unwrap();
        (output.status.code(), text(&output))
    };

    let (code, help) = lab(&["grade", "--help"]);
    assert!(code == Some(0) && help.contains("Usage: lab grade"), "{help}");

    let (code, error) = lab(&["check-marks", "--seeds", "0"]);
    assert_eq!(code, Some(2), "{error}");
    // Cargo's own lines come first.
    let last = error.lines().last().unwrap();
    assert!(last.starts_with("--seeds 0: must be a whole number from 1"), "{error}");
}
