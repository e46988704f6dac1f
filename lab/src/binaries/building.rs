//! Has cargo build the test binaries of a [`Selection`].
//!
//! For crates, all test targets are built. A *part* of the course, such as 3A, needs only its *lab
//! tests*, which are in the target `lab` of its packages:
//!
//! ```text
//!   cargo test --no-run --profile test … -p raft --test lab
//! ```

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Result, bail};

use super::built::{Binary, Built};
use super::profiles::QUICK;
use super::project::{at_root, cargo, packages, whole_workspace_options};
use super::{Purpose, Selection};

impl Selection {
    /// Builds the binaries in a profile of cargo, if something has changed. Cargo's messages go to
    /// stderr. With `sweep`, a part's test targets that use no seeds are left out.
    pub fn build(&self, profile: &str, sweep: bool) -> Result<Built> {
        if let Selection::Binary(path) = self {
            return Ok(Built { binaries: vec![Binary::prebuilt(path)], library: false });
        }
        Built::by(self.command(profile, sweep, builds_whole_workspace()?))
    }

    /// [`build`](Selection::build), with a named purpose in place of the flag.
    pub(crate) fn build_for(&self, purpose: Purpose, profile: &str) -> Result<Built> {
        self.build(profile, purpose == Purpose::Sweep)
    }

    /// The command that builds the binaries in a profile of cargo. With `whole_workspace`, the lab
    /// tests of all packages are built, not only those of the selected ones.
    pub fn command(&self, profile: &str, for_sweep: bool, whole_workspace: bool) -> Command {
        let mut command = cargo();
        command.args(["test", "--no-run", "--profile", profile]);
        command.args(self.allocator_option(profile));
        at_root(&mut command).arg("--message-format=json-render-diagnostics");

        let Selection::Parts(parts) = self else {
            command.args(self.package_options());
            return command;
        };

        let built = if whole_workspace { &Selection::Workspace } else { self };
        command.args(built.package_options());
        command.args(["--test", "lab"]);
        if !for_sweep {
            for second_target in parts.iter().filter_map(|part| part.second_target.as_ref()) {
                command.args(["--test", second_target]);
            }
        }
        command
    }

    /// The [`command`](Selection::command) that builds only the selected packages.
    pub(crate) fn command_for(&self, purpose: Purpose, profile: &str) -> Command {
        let whole_workspace = false;
        self.command(profile, purpose == Purpose::Sweep, whole_workspace)
    }

    /// Builds the lab tests of these packages in another workspace, for which `command` is
    /// `cargo test`.
    pub fn build_labs_with(&self, profile: &str, mut command: Command) -> Result<Built> {
        command.args(["--quiet", "--no-run", "--profile", profile, "--test", "lab*"]);
        command.arg("--message-format=json-render-diagnostics").args(self.package_options());
        command.args(self.allocator_option(profile));
        Built::by(command)
    }

    /// The options that make cargo select these packages.
    pub fn package_options(&self) -> Vec<String> {
        if matches!(self, Selection::Workspace) {
            return whole_workspace_options();
        }
        let packages = self.named_packages().into_iter();
        packages.flat_map(|package| ["-p".to_owned(), package.clone()]).collect()
    }

    /// The packages that are selected by their names or through their parts.
    fn named_packages(&self) -> BTreeSet<&String> {
        match self {
            Selection::Parts(parts) => parts.iter().flat_map(|part| &part.packages).collect(),
            Selection::Packages(packages) => packages.iter().collect(),
            Selection::Workspace | Selection::Binary(_) => BTreeSet::new(),
        }
    }

    /// The option for cargo that gives the tests mimalloc, if that pays off in this profile and
    /// they can use it (tester/allocator).
    pub fn allocator_option(&self, profile: &str) -> Option<&'static str> {
        (profile != QUICK && self.depends_on_allocator()).then_some("--features=allocator/mimalloc")
    }

    /// Whether a selected package uses our crate `allocator`, and not a namesake from a registry.
    fn depends_on_allocator(&self) -> bool {
        let mut selected = packages().unwrap_or_default();
        if !matches!(self, Selection::Workspace) {
            let names = self.named_packages();
            selected.retain(|package| names.contains(&*package.name));
        }
        selected
            .iter()
            .flat_map(|package| &package.dependencies)
            .any(|dependency| dependency.name == "allocator" && dependency.path.is_some())
    }
}

/// Whether `LAB_BUILD=workspace` requests one build for all parts. Otherwise cargo may enable other
/// features of the dependencies for each package, and then compiles them again.
fn builds_whole_workspace() -> Result<bool> {
    match std::env::var("LAB_BUILD").as_deref() {
        Err(_) | Ok("") => Ok(false),
        Ok("workspace") => Ok(true),
        Ok(other) => bail!("LAB_BUILD={other}: expected `workspace` or nothing"),
    }
}
