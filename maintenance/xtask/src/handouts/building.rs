//! Runs cargo on the handout in the current folder, for `lab handout --check`.
//!
//! The check builds one handout for each part of the labs, so the settings here trade the speed of
//! the tests against the time that it takes to compile them.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result};
use lab::binaries::{Selection, Test, cargo};
use lab::parts::{self, Part};

/// The crates from Raft upwards are built again for most handouts, so they are built incrementally
/// and not optimised. Those below are built once, and every run uses them. The check builds in
/// `dev`, because a handout's own settings for `test` would override these.
const PROFILE: &str = r#"[profile.dev]
opt-level = 0
debug = false

[profile.dev.package]
events = { opt-level = 1 }
labgob = { opt-level = 1 }
labrpc = { opt-level = 1 }
labrt = { opt-level = 1 }
# Cargo also reads the repository's settings, which would compile all of it after each change.
tester = { codegen-units = 256, incremental = true }
"#;

/// Added to [`PROFILE`] for the tests of the services. The course's Raft encodes its whole log for
/// each entry, which takes most of their time unless it is optimised.
const FAST_RAFT: &str = "raft = { opt-level = 2 }\n";

/// The script that checks that cargo builds no crate twice.
const FEATURES: &str = ".ci/features";

/// The text of `.cargo/config.toml` for testing `parts`, such as `3a-4c`, in a `target` directory.
pub fn cargo_config(target: &Path, parts: &str) -> String {
    // The services on top of Raft begin with lab 4.
    let tests_only_services = !parts.starts_with(['1', '2', '3']);
    let raft = if tests_only_services { FAST_RAFT } else { "" };
    format!("[build]\ntarget-dir = {target:?}\nbuild-dir = {target:?}\n{PROFILE}{raft}")
}

/// What cargo has said.
pub enum Build {
    Succeeded { warnings: Vec<String> },
    Failed { errors: String },
}

/// Runs cargo in the current folder.
pub fn build(arguments: &[&str]) -> Result<Build> {
    let built = cargo().args(arguments).output().context("cannot start cargo")?;
    let text = String::from_utf8_lossy_owned(built.stderr);
    if !built.status.success() {
        return Ok(Build::Failed { errors: text });
    }
    let warnings = text.split("\n\n").filter(|paragraph| paragraph.contains("warning"));
    Ok(Build::Succeeded { warnings: warnings.map(str::to_owned).collect() })
}

/// Crates that the handout in the current folder would build twice.
pub fn built_twice(root: &Path) -> Result<Vec<String>> {
    let packages: BTreeSet<_> = parts::PARTS.iter().flat_map(|part| &part.packages).collect();
    let mut check = std::process::Command::new("bash");
    let checked = check.arg(root.join(FEATURES)).args(packages).output().context(FEATURES)?;
    let text = String::from_utf8_lossy(&checked.stderr);
    Ok(if checked.status.success() { Vec::new() } else { vec![format!("{FEATURES}: {text}")] })
}

/// Builds and lists the lab tests of these parts.
pub fn build_tests(parts: &[&'static Part]) -> Result<Vec<Test>> {
    let selection = Selection::Parts(parts.to_vec());
    let for_sweep = true;
    let built = selection.build("dev", for_sweep)?;
    selection.tests(&built.binaries, None, for_sweep)
}
