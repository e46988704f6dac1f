//! `lab new-service`, and the steps of docs/services/tutorial.md and its sequels for the new
//! service, in a copy of the workspace.

mod cluster;
mod markdown;
mod origin;
mod pages;
mod workspace;

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use compat::{program, root};

use workspace::Workspace;

const CRATE_REFERENCE: &str = include_str!("../../../../docs/reference/service-crate.md");

/// The exit codes of `lab` and of a service's program.
const PASS: i32 = 0;
const FAIL: i32 = 1;
const ERROR: i32 = 2;

#[test]
fn names_that_a_service_cannot_have() {
    let workspace = Workspace::new("names");

    for name in ["", "Votes", "my-votes", "2nd", "a/b", "../x", "_x"] {
        let error = workspace.expect_refusal(name);
        let expected = format!("NAME={name}: a name must consist of lower-case letters");
        assert!(error.starts_with(&expected), "{error}");
    }

    for (name, expected) in [
        ("match", "NAME=match: is reserved by Rust or cargo"),
        ("kv3a", "NAME=kv3a: is a part of the labs"),
        ("raft", "NAME=raft: a crate of this name already exists"),
        ("serde", "NAME=serde: a crate of this name already exists"),
        ("request", "NAME=request: the template already uses Request: choose another name"),
        ("tally", "services/tally already exists"),
    ] {
        assert_eq!(workspace.expect_refusal(name), expected);
    }

    // The template uses `daemon::App` only with its path, so that does not collide with a machine.
    run_ok(&mut workspace.new_service("app"));

    // If a folder of that name lacks its manifest, the error names the missing file.
    fs::create_dir(workspace.folder.join("services/votes")).unwrap();
    let error = workspace.expect_refusal("votes");
    assert!(error.contains("services/votes/Cargo.toml"), "{error}");
}

/// `--timed` edits the template by quoting it. The next test notices a stale edit too, but slowly.
#[test]
fn the_edits_for_a_timed_service_fit_the_template() {
    let workspace = Workspace::new("timed-edits");
    run_ok(workspace.new_service("leases").arg("--timed"));

    let machine = fs::read_to_string(workspace.folder.join("services/leases/src/machine.rs"));
    assert!(machine.unwrap().contains("impl Timed for Leases"));
}

#[test]
#[ignore = "endurance"]
fn a_timed_service_passes_its_tests() {
    let workspace = Workspace::new("timed");
    run_ok(workspace.new_service("leases").arg("--timed"));
    let tested = workspace.run_tests("leases");
    assert!(tested.contains("Test: a count expires") && tested.contains("4 passed"), "{tested}");

    // A query that nobody answers exits with 1. A program without queries would exit with 2.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let members = format!("1={}", silent.local_addr().unwrap());
    let mut query = Command::new(workspace.target.join("debug/leases"));
    query.args(["call", "--seconds", "0", "--query", r#""pears""#, "--cluster", &members]);
    run_expecting(FAIL, &mut query);
}

/// The upgrade tests wrap the service's machine, so they must pass its own activation on to it.
#[test]
#[ignore = "endurance"]
fn a_service_that_has_changed_its_behaviour_passes_its_tests() {
    let workspace = Workspace::new("versioned");
    run_ok(&mut workspace.new_service("fees"));

    let path = workspace.folder.join("services/fees/src/machine.rs");
    let mut machine = fs::read_to_string(&path).unwrap();
    let activation = "const VERSION: u32 = 1;
        fn upgraded(&mut self, versions: std::ops::RangeInclusive<u32>) {
            if versions.contains(&1) { self.has_fee = true; }
        }";
    for (line, addition) in [
        ("counts: BTreeMap<String, u64>,", "#[serde(default)] has_fee: bool,"),
        ("type Reply = Reply;", activation),
        ("request: Request) -> Reply {", "assert!(self.has_fee);"),
    ] {
        assert!(machine.contains(line), "the template lacks {line:?}");
        machine = machine.replace(line, &format!("{line}\n{addition}"));
    }
    fs::write(&path, machine).unwrap();

    let tested = workspace.run_tests("fees");
    assert!(tested.contains("3 passed"), "{tested}");
}

/// Elsewhere, the service has a manifest of its own, which cargo accepts with the versions of the
/// labs.
#[test]
fn a_service_outside_the_workspace() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let new_service = |from: &str| from_shell(&["new-service", "stock", "--from", from]);

    run_expecting(ERROR, new_service("/nonexistent/labs").current_dir(folder));

    let created = run_ok(new_service(root().to_str().unwrap()).current_dir(folder));
    assert!(created.contains("lab test --seeds 100"), "{created}");
    let lints = fs::read_to_string(folder.join("stock/clippy.toml")).unwrap();
    assert!(lints.contains("SystemTime::now"), "{lints}");

    // It optimises every crate that the manual recommends for a handwritten manifest.
    let manifest = fs::read_to_string(folder.join("stock/Cargo.toml")).unwrap();
    let (_, table) = CRATE_REFERENCE.split_once("[profile.dev.package]\n").unwrap();
    for line in table.lines().take_while(|line| *line != "```") {
        let setting = line.split_once(" #").map_or(line, |(setting, _comment)| setting);
        assert!(manifest.lines().any(|written| written == setting), "no {setting}:\n{manifest}");
    }

    // `cargo tree` does not need the crates for other platforms, which may not be on this machine.
    let mut tree = lab::binaries::cargo();
    tree.current_dir(folder.join("stock")).env_remove("CARGO_TARGET_DIR");
    let dependencies = run_ok(tree.args(["tree", "--offline"]));
    assert!(dependencies.contains(root().join("tester").to_str().unwrap()), "{dependencies}");

    // Only the real programs depend on TLS.
    assert!(!dependencies.contains("rustls"), "the simulated tests need TLS:\n{dependencies}");
    assert!(run_ok(tree.args(["--features", "daemon"])).contains("rustls"));
}

/// `lab` as a user starts it, whatever make has exported to this test.
fn from_shell(arguments: &[&str]) -> Command {
    let mut lab = Command::new(program("lab"));
    lab.args(arguments).env("CARGO_TERM_COLOR", "never");
    for name in ["MAKELEVEL", "LAB_MAKE", "TEST", "SEED", "SEEDS", "BACKEND"] {
        lab.env_remove(name);
    }
    lab
}

/// Runs a command that must succeed, and returns all that it has printed.
#[track_caller]
fn run_ok(command: &mut Command) -> String {
    run_expecting(PASS, command)
}

#[track_caller]
fn run_expecting(exit_code: i32, command: &mut Command) -> String {
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy_owned([output.stdout, output.stderr].concat());
    assert_eq!(output.status.code(), Some(exit_code), "{command:?}\n{printed}");
    printed
}
