//! Builds test binaries and lists their tests.
//!
//! A [`Selection`] says which tests the user wants. Cargo builds it into one [`Binary`] for each
//! test target, and each binary is then asked for its [`Test`]s.
//!
//! ```text
//!   "3a" ──selection.rs──▶ Selection ──building.rs──▶ Built ──listing.rs──▶ Vec<Test>
//! ```

mod building;
mod built;
mod listing;
mod names;
mod profiles;
mod project;
mod selection;

use anyhow::Result;

pub use built::{Binary, Built, Test, absolute, divert_runs};
pub(crate) use built::{NO_PACKAGE, share_runs_folder, test_name};
pub(crate) use listing::remove_repetitions;
pub use profiles::{OPTIMISED, QUICK, profile_for};
pub(crate) use profiles::{are_interchangeable, profile_to_repeat};
pub(crate) use project::{TestedCrates, at_root, packages, root};
pub use project::{cargo, crates, workspace};
pub use selection::Selection;

/// What the tests are built for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// `lab test`, which runs every kind of test.
    Test,
    /// A command that chooses the seeds itself, and so leaves out the targets that use none.
    Sweep,
}

impl Purpose {
    /// Converts the flag that the public functions take.
    fn sweep_if(for_sweep: bool) -> Purpose {
        if for_sweep { Purpose::Sweep } else { Purpose::Test }
    }
}

/// A description of what to build: tests, and their profile.
#[derive(Clone, Debug)]
pub struct Build {
    pub selection: Selection,
    /// A profile of the workspace, such as `test`, `dev` or `soak`.
    pub profile: String,
}

impl Build {
    /// Builds the tests for a sweep or a replay and returns those that `filter` selects: see
    /// [`Selection::tests`].
    pub fn tests(&self, filter: Option<&str>) -> Result<Vec<Test>> {
        let built = self.selection.build_for(Purpose::Sweep, &self.profile)?;
        self.selection.tests_for(Purpose::Sweep, &built.binaries, filter)
    }
}
