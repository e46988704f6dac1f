//! The options with which every command chooses its tests, such as `4c --test snapshot`.
//!
//! A *part* is a step of the course, such as 4C. The doc comments on the fields are the text of
//! `--help`.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;

use crate::binaries::{Build, Selection};
use crate::options;

/// The parts or crates to which a command applies. Every command accepts both ways to name them.
#[derive(Clone, Args)]
pub struct PartNames {
    /// A part (4c), a lab (4), a range (3a-4c), a list (3a,kv3a), all parts (all), a crate, or the
    /// crates of the course (labs). Any other word is the name of a test, as in --test
    #[arg(value_name = "PART")]
    names: Vec<String>,
    /// Another way to name the part
    #[arg(long, short = 'p', aliases = ["labs", "package"], value_name = "PART")]
    lab: Option<String>,
}

impl PartNames {
    /// The same as `--lab text`.
    pub fn named(text: &str) -> PartNames {
        PartNames { names: Vec::new(), lab: Some(text.to_owned()) }
    }

    /// All names, separated by commas. Empty if the user has named nothing.
    pub fn text(&self) -> String {
        self.lab.iter().chain(&self.names).cloned().collect::<Vec<_>>().join(",")
    }

    pub fn is_empty(&self) -> bool {
        self.text().is_empty()
    }

    /// Resolves the names. Fails if one is neither a part nor a crate.
    pub fn selection(&self) -> Result<Selection> {
        let option_in_errors = if self.names.is_empty() { "lab" } else { options::POSITIONAL };
        Selection::parse(option_in_errors, &self.text())
    }
}

/// The tests to run, and how to build them.
#[derive(Args)]
pub struct TestChoice {
    #[command(flatten)]
    pub parts: PartNames,
    /// Only the test with this name (basic_4b or TestBasic4B), or those whose names contain it
    #[arg(long)]
    pub test: Option<String>,
    /// Cargo profile to build the tests in; default: dev for many seeds, otherwise test
    #[arg(long)]
    pub profile: Option<String>,
    /// Run all tests of this binary instead of building any
    #[arg(long, hide = true)]
    pub binary: Option<PathBuf>,
}

impl TestChoice {
    /// The profile that the user has asked for, or the command's `default`.
    pub fn profile_or(&self, default: &str) -> String {
        self.profile.as_deref().unwrap_or(default).to_owned()
    }

    /// Warns of these options and of `others`, for a command that reads a file instead of running a
    /// test.
    pub fn warn_unused(&self, others: &[(&str, bool)]) {
        self.warn_unused_because(others, "the run is read from a file");
    }

    /// Warns that these options and `others` have no effect. Each of the `others` is a name, and
    /// whether the user has given it.
    pub fn warn_unused_because(&self, others: &[(&str, bool)], reason: &str) {
        let own = [
            ("lab", !self.parts.is_empty()),
            ("test", self.test.is_some()),
            ("profile", self.profile.is_some()),
        ];
        options::warn_unused(&[&own, others].concat(), reason);
    }

    /// Describes what to build, without building it yet.
    pub fn build(&self, default_profile: &str) -> Result<Build> {
        Ok(Build { selection: self.selection()?, profile: self.profile_or(default_profile) })
    }

    /// Like [`build`](TestChoice::build), with the default that suits this number of seeds.
    pub(crate) fn build_for_seeds(&self, seeds: u64) -> Result<Build> {
        let selection = self.selection()?;
        let profile = self.profile_or(selection.profile_for(seeds));
        Ok(Build { selection, profile })
    }

    fn selection(&self) -> Result<Selection> {
        match &self.binary {
            Some(binary) => Ok(Selection::Binary(binary.clone())),
            None => self.parts.selection(),
        }
    }
}
