//! Builds test binaries and lists their tests.
//!
//! A [`Selection`] says which tests the user wants. Cargo builds it into one [`Binary`] for each
//! test target, and each binary is then asked for its [`Test`]s.
//!
//! Several functions have a parameter `sweep`. It is true for commands that choose the seeds
//! themselves, and leaves out the test targets that do not use seeds.

mod built;
mod names;
mod pgo;
mod profiles;
mod project;
mod selection;

use anyhow::{Result, bail};

pub(crate) use built::share_runs_folder;
pub use built::{Binary, Built, Test, absolute, divert_runs};
pub use profiles::{OPTIMISED, QUICK, profile_for};
pub(crate) use project::{at_root, packages, root};
pub use project::{cargo, crates, mark_versions, workspace};
pub use selection::Selection;
pub(crate) use selection::remove_repetitions;

impl Selection {
    /// Builds the binaries in a profile of cargo or in `pgo`, if something has changed. Cargo's
    /// messages go to stderr.
    pub fn build(&self, profile: &str, sweep: bool) -> Result<Built> {
        if let Selection::Binary(path) = self {
            let binary = Binary {
                package: "-".to_owned(),
                target: String::new(),
                path: path.clone(),
                folder: ".".into(),
            };
            return Ok(Built { binaries: vec![binary], library: false });
        }
        if profile == pgo::NAME {
            return pgo::build(self, sweep);
        }
        Built::by(self.command(profile, sweep, builds_whole_workspace()?))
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

/// Tests, and the profile in which they are built.
#[derive(Clone, Debug)]
pub struct Build {
    pub selection: Selection,
    /// A profile of the workspace: `test`, `sweep`, `soak`, …, or `pgo`.
    pub profile: String,
}

impl Build {
    /// Builds the tests for a sweep or a replay and returns those that `filter` selects: see
    /// [`Selection::tests`].
    pub fn tests(&self, filter: Option<&str>) -> Result<Vec<Test>> {
        let sweep = true;
        let built = self.selection.build(&self.profile, sweep)?;
        self.selection.tests(&built.binaries, filter, sweep)
    }
}
