//! Tests of the commands. `lab grade` runs the cheats of this test binary.

#[cfg(target_os = "linux")]
mod cheats;
#[cfg(unix)]
mod course;
#[cfg(unix)]
mod earlier;
#[cfg(target_os = "linux")]
mod grade;
#[cfg(unix)]
mod gradebook;
#[cfg(unix)]
mod history;
#[cfg(target_os = "linux")]
mod machine;
#[cfg(unix)]
mod mistakes;
#[cfg(unix)]
mod penalties;
#[cfg(unix)]
mod platforms;
#[cfg(unix)]
mod random_histories;
#[cfg(unix)]
mod repository;
#[cfg(unix)]
mod teams;

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Output};

use lab::parts::PARTS;

/// `lab <arguments>`.
#[cfg(unix)]
fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_staff"));
    command.args(arguments).env_remove("MAKELEVEL");
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("LAB_")) {
        command.env_remove(name);
    }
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

/// The direct dependencies of each package in `Cargo.lock`.
fn locked_dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let lock = include_str!("../../../../Cargo.lock").parse::<toml::Table>().unwrap();
    let text = |value: &toml::Value| value.as_str().unwrap().to_owned();
    let mut needs: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for package in lock["package"].as_array().unwrap() {
        let all = package.get("dependencies").and_then(toml::Value::as_array);
        // A dependency is given by its name, and by its version if there are several versions.
        let names =
            all.into_iter().flatten().map(|entry| text(entry).split(' ').next().unwrap().into());
        needs.entry(text(&package["name"])).or_default().extend(names);
    }
    needs
}

/// A first `make test-4c` must not build the TLS and gRPC libraries of the real cluster.
#[test]
fn the_labs_build_neither_tls_nor_grpc() {
    let needs = locked_dependencies();
    let mut todo: Vec<&str> = PARTS.iter().flat_map(|part| part.packages).copied().collect();
    todo.push("lab");
    let mut built = BTreeSet::new();
    while let Some(package) = todo.pop() {
        if built.insert(package) {
            todo.extend(needs[package].iter().map(String::as_str));
        }
    }

    for package in ["rustls", "ring", "tokio", "tonic"] {
        assert!(needs.contains_key(package), "{package} has another name now");
        assert!(!built.contains(package), "the labs build {package}");
    }
}

/// `grading/kvsrv.toml` gives the points for the lock to the tests with `lock` in their path.
#[test]
fn the_tests_of_the_lock_and_no_others_count_for_it() {
    let root = handout::root().unwrap();
    for name in handout::tracked(&root).unwrap() {
        let Some(module) = name.strip_prefix("kvsrv/tests/lab/") else { continue };
        let source = std::fs::read_to_string(root.join(&name)).unwrap();
        for test in source.split("#[test]").skip(1) {
            let function = test.split('(').next().unwrap();
            let is_selected = module.contains("lock") || function.contains("lock");
            assert_eq!(is_selected, source.contains("Lock::new"), "{name}: {function}");
        }
    }
}
