//! The options of `lab test`, and how they reach the test processes.
//!
//! A test process reads its [`Settings`] from variables such as `LAB_SEED`. The user may have set
//! those too, in which case an option takes precedence. The doc comments on the fields are the text
//! of `--help`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use runner::{Backend, Mode, Settings};

use super::course;
use crate::binaries::{Selection, absolute, profile_to_repeat, share_runs_folder};
use crate::cli::choice::PartNames;
use crate::options::{backend, command, number, typed, warn_unused};
use crate::parts;

#[derive(Clone, clap::Args)]
pub struct TestArgs {
    #[command(flatten)]
    pub(super) parts: PartNames,
    /// Only the test with this name (basic_4b or TestBasic4B), or those whose names contain it
    #[arg(long = "test", id = "test", value_name = "TEST")]
    pub(super) filter: Option<String>,
    /// Only this milestone of a part of lab 3 and the earlier ones, up to the first failure
    #[arg(long, value_name = "NUMBER", value_parser = number(1))]
    pub(super) milestone: Option<u64>,
    /// Without a part: also test the crates that go beyond the course
    #[arg(long)]
    workspace: bool,
    /// Print the names of the selected tests instead of running them
    #[arg(long)]
    pub(super) list: bool,
    /// Run under this seed instead of each test's own
    #[arg(long, value_parser = number(0))]
    pub(super) seed: Option<u64>,
    /// Run under this many seeds in parallel, starting at --seed (or 1)
    #[arg(long, value_parser = number(1))]
    pub(super) seeds: Option<u64>,
    /// Run in the simulator (sim, the default), or on real threads and the real clock (threads)
    #[arg(long, value_parser = backend)]
    backend: Option<Backend>,
    /// Cargo profile to build the tests in; default: dev for many seeds, otherwise test
    #[arg(long)]
    profile: Option<String>,
    /// Print the title and the statistics of every test, not only of the course's own
    #[arg(long)]
    pub(super) verbose: bool,
    /// Run only the endurance tests of these crates, which are otherwise left out
    #[arg(long)]
    pub(super) endurance: bool,
    /// With --endurance: leave out the tests of this crate
    #[arg(long, value_name = "CRATE", requires = "endurance")]
    pub(super) exclude: Vec<String>,
    /// A part or a test, as the course's Makefile takes it: RUN="-run 3A"
    #[arg(long, allow_hyphen_values = true)]
    run: Option<String>,
    /// Only the tests that this target of the course's Makefile runs
    #[arg(long, hide = true, value_enum)]
    pub(super) suite: Option<course::Suite>,
    /// Do not run the tests with exactly this name; for .ci/imitate-macos
    #[arg(long, hide = true, value_name = "TEST")]
    pub(super) leave_out: Vec<String>,
    /// Accepted for cargo's sake: the output of tests is never captured
    #[arg(long, hide = true, aliases = ["no-capture", "show-output"])]
    nocapture: bool,
    /// Accepted for cargo's sake: a failure never stops the other tests
    #[arg(long, hide = true)]
    no_fail_fast: bool,
    /// Accepted for cargo's sake: a whole name never selects longer ones
    #[arg(long, hide = true)]
    exact: bool,
    /// Run all tests of this binary instead of building any
    #[arg(long, hide = true)]
    binary: Option<PathBuf>,
}

impl TestArgs {
    /// Translates `--run`, which holds options of `go test`, into our own options: `-run 3A`
    /// selects a part, and `-run TestBasic4B` a test. Others, such as `-v`, only get a warning.
    pub(super) fn with_run_applied(&self) -> TestArgs {
        let run = self.run.as_deref().unwrap_or_default().replace(['"', '\''], "");
        let (name, unused) = course::parse_run(&run);

        let mut args = self.clone();
        if let Some(name) = name {
            if parts::is_valid(name) {
                args.parts = PartNames::named(name);
            } else {
                warn_unused(&[("run", self.filter.is_some())], "another test is selected");
                args.filter.get_or_insert_with(|| name.to_owned());
            }
        }
        for word in unused {
            eprintln!("warning: {word} in {} has no effect", typed("run", "…"));
        }
        args
    }

    pub(crate) fn selection(&self) -> Result<Selection> {
        match &self.binary {
            Some(binary) => Ok(Selection::Binary(binary.clone())),
            None if self.is_workspace() => Ok(Selection::Workspace),
            None if self.parts.is_empty() => Selection::course(),
            None => self.parts.selection(),
        }
    }

    /// Whether the user has asked for the crates beyond the course too. The endurance tests have
    /// only one command, which covers all crates.
    fn is_workspace(&self) -> bool {
        (self.workspace || self.endurance) && self.parts.is_empty() && self.binary.is_none()
    }

    /// Whether the selection is the [course](Selection::course), by default or by its name.
    pub(super) fn is_course(&self) -> bool {
        let is_default = self.parts.is_empty() && self.binary.is_none() && !self.is_workspace();
        is_default || self.parts.text() == Selection::LABS
    }

    /// The cargo profile that the user has named, or else the one that suits the number of seeds.
    pub(super) fn profile(&self, selection: &Selection, settings: &Settings) -> &str {
        let seeds = match (self.seeds, settings.mode) {
            (Some(seeds), _) | (None, Mode::Sweep { seeds }) => seeds,
            (None, _) => 1,
        };
        self.profile.as_deref().unwrap_or(selection.profile_for(seeds))
    }

    /// An endurance test also runs if `--test` asks for it.
    pub(super) fn includes_endurance(&self) -> bool {
        self.endurance || self.filter.is_some()
    }

    pub(super) fn is_on_threads(&self, settings: &Settings) -> bool {
        self.backend.unwrap_or(settings.backend) == Backend::Threads
    }

    /// Passes the options on to a test process.
    pub(super) fn set_variables(&self, command: &mut Command, settings: &Settings) {
        let decimal = |value: Option<u64>| value.map(|value| value.to_string());
        let absolute_path =
            |path: &Option<PathBuf>| path.as_ref().map(|path| absolute(path).display().to_string());

        let variables = [
            ("LAB_REPEAT", Some(self.repeat_command(settings))),
            ("LAB_SEED", decimal(self.seed)),
            ("LAB_SEEDS", decimal(self.seeds)),
            ("LAB_BACKEND", self.backend.map(|backend| backend.to_string())),
            ("LAB_SUMMARY", absolute_path(&settings.summary)),
            ("LAB_HISTORY", absolute_path(&settings.history)),
            ("LAB_SCHEDULE", absolute_path(&settings.input)),
            // Some tests start cargo themselves, and should reuse the crates of this build.
            ("LAB_BUILD", self.is_workspace().then(|| "workspace".to_owned())),
        ];
        for (name, value) in variables {
            if let Some(value) = value {
                command.env(name, value);
            }
        }
        share_runs_folder(command);
    }

    /// The command that repeats a failure; see [`Settings::repeat`]. The test process fills in the
    /// placeholders `{test}` and `{seed}`.
    fn repeat_command(&self, settings: &Settings) -> String {
        let parts = self.parts.text().replace(' ', "");
        let (make_target, subcommand) = match parts.as_str() {
            "" if self.is_workspace() => ("test-all".to_owned(), "test --workspace".to_owned()),
            "" => ("test".to_owned(), "test".to_owned()),
            // This means all parts, whereas `make test-all` would build all crates.
            "all" => ("test LAB=all".to_owned(), "test all".to_owned()),
            _ => (format!("test-{parts}"), format!("test {parts}")),
        };

        let which_run =
            if self.is_on_threads(settings) { ("backend", "threads") } else { ("seed", "{seed}") };
        let mut options = vec![("test", "{test}"), which_run];
        let profile = self.profile.as_deref().and_then(profile_to_repeat);
        options.extend(profile.map(|name| ("profile", name)));
        command(&make_target, &subcommand, &options)
    }
}
