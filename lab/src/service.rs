//! `lab new-service`: creates a service by copying the template, `services/tally`, under another
//! name.
//!
//! In the workspace of the labs, the service becomes one more crate. Anywhere else, it becomes a
//! workspace of its own, which depends on the labs through a URL or a folder.

mod elsewhere;
mod name;
mod origin;
mod programs;
mod template;
mod timed;

use std::fs;
use std::path::Path;

use anyhow::{Result, bail};
use heck::ToUpperCamelCase as _;

use crate::binaries::{cargo, workspace};
use crate::options::{POSITIONAL, typed, under_make};
use origin::Origin;
use template::Template;

/// Creates `services/NAME` in the workspace of the labs, or `NAME` in another folder, and prints
/// the next steps. `from` says where the crates of the labs are: a URL for git, or a folder. A
/// service that `is_timed` can have deadlines.
pub fn new_service(name: &str, from: Option<&str>, is_timed: bool) -> Result<()> {
    let here = std::env::current_dir()?;
    let is_in_package = here.ancestors().any(|folder| folder.join("Cargo.toml").is_file());
    if from.is_none() && is_in_package {
        let root = workspace()?;
        if template::folder(&root).is_dir() {
            return create_in_labs(&root, name, is_timed);
        }
    }
    create_elsewhere(name, from, is_timed)
}

/// Adds the service to the workspace of the labs at `root`.
fn create_in_labs(root: &Path, name: &str, is_timed: bool) -> Result<()> {
    let mut template = Template::read(root)?;
    if is_timed {
        timed::add_time(&mut template)?;
    }
    programs::make_optional(&mut template)?;
    write_service(&root.join("services").join(name), name, root, &template)?;

    // The new name changes the order of imports and the length of lines, so reformat. The code is
    // still correct if rustfmt is missing.
    let _ = cargo().current_dir(root).args(["fmt", "--quiet", "--package", name]).status();

    let page = if is_timed { "time" } else { "tutorial" };
    println!(
        "services/{name} is a replicated service. Next:\n  \
         make test-{name}   runs it under faults\n  \
         services/{name}/src/machine.rs   has its requests: add your own\n\
         docs/services/{page}.md explains the next steps."
    );
    Ok(())
}

/// Creates the service as a workspace of its own, below the current directory.
fn create_elsewhere(name: &str, from: Option<&str>, is_timed: bool) -> Result<()> {
    let origin = Origin::find(from)?;
    let labs = origin.fetch()?;

    let mut template = Template::read(&labs.folder)?;
    if is_timed {
        timed::add_time(&mut template)?;
    }
    elsewhere::make_standalone(&mut template, &labs.folder, &origin)?;
    programs::make_optional(&mut template)?;

    let folder = Path::new(name);
    write_service(folder, name, &labs.folder, &template)?;
    let manifest = folder.join("Cargo.toml");
    let _ = cargo().args(["fmt", "--quiet", "--manifest-path"]).arg(manifest).status();

    println!(
        "{name} is a replicated service. Next, in this folder:\n  \
         lab test --seeds 100   runs it under faults; so does cargo test\n  \
         cargo clippy   finds clocks and hash maps, which tests may miss\n  \
         src/machine.rs   has its requests: add your own"
    );
    Ok(())
}

/// Checks `name` against the labs at `root`, and writes the service to `folder`, which must be new.
fn write_service(folder: &Path, name: &str, root: &Path, template: &Template) -> Result<()> {
    // With an empty name, `folder` is the parent folder. The next check has the better message.
    if !name.is_empty() && folder.exists() {
        bail!("{} already exists", folder.trim_prefix(root).display());
    }
    if let Err(problem) = name::check(name, root, template) {
        // The user has typed `NAME=votes` after make, but only `votes` after `lab`.
        let option = if under_make() { "name" } else { POSITIONAL };
        bail!("{}: {problem}", typed(option, name));
    }

    let written = template.write_renamed(folder, name, &name.to_upper_camel_case());
    if written.is_err() {
        // The folder is new, so it holds nothing of the user's.
        let _ = fs::remove_dir_all(folder);
    }
    written
}
