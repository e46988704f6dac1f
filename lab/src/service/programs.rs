//! Puts the programs of a new service behind the cargo feature `daemon`, so that its simulated
//! tests build neither the server framework nor TLS.
//!
//! The template itself always depends on `daemon`, so that every build of the workspace checks its
//! programs.

use std::ffi::OsStr;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::template::{CRATE_NAME, Template};

/// Makes the dependency on `daemon` optional, and lets the server and the examples require it.
pub fn make_optional(template: &mut Template) -> Result<()> {
    let targets = program_targets(template);
    let manifest = template.file_mut("Cargo.toml").context("the template has no Cargo.toml")?;
    let dependency = manifest
        .lines()
        .find(|line| line.starts_with("daemon"))
        .context("Cargo.toml of the template lacks the dependency `daemon`")?;

    // The line is `daemon = { … }` in a standalone service, and else `daemon.workspace = true`.
    let unclosed = dependency.strip_suffix(" }").unwrap_or("daemon = { workspace = true");
    *manifest = manifest
        .replace(dependency, &format!("{unclosed}, optional = true }}"))
        .replace("\n[dependencies]\n", &format!("\n{targets}[dependencies]\n"));
    Ok(())
}

/// The tables of the manifest that declare the server and each example.
fn program_targets(template: &Template) -> String {
    let mut targets = String::from("# Build these with `--features daemon`.\n");
    targets += &target_table("bin", CRATE_NAME);
    for path in template.files.keys() {
        if path.parent() == Some(Path::new("examples"))
            && let Some(name) = path.file_stem().and_then(OsStr::to_str)
        {
            targets += &target_table("example", name);
        }
    }
    targets
}

fn target_table(kind: &str, name: &str) -> String {
    format!("[[{kind}]]\nname = {name:?}\nrequired-features = [\"daemon\"]\n\n")
}
