//! The commands that handouts leave out: those for staff, for real clusters and for new services.
//! A command that is added here needs no entry in `lab/handout/data`.
//!
//! A *handout* is the learner's copy of the labs. The *gallery* is a collection of known bugs that
//! can be *planted* in the code, to check that the tests catch them. Most of these commands only
//! forward their options to the grader, `staff`, or to our tools in `xtask`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use clap::ArgAction;

use crate::cli::choice::TestChoice;
use crate::options::yes_or_no;
use crate::{binaries, programs, service};

#[derive(clap::Subcommand)]
pub enum Command {
    /// Grade submissions: build each on a clean tree and run the tests under secret seeds
    Grade(programs::Options),
    /// Write a copy of the labs without the solutions, for learners
    Handout(programs::Options),
    /// Plant the bugs of the gallery, one at a time, and print which ones the lab tests catch
    Gallery(programs::Options),
    /// Check that tests still reach the cases for which they exist (maintenance/marks.txt)
    CheckMarks(programs::Options),
    /// Measure the cost of a simulated RPC in each part: CPU time, instructions, allocations
    Bench(programs::Options),
    /// Create a replicated service with tests: in services/NAME, or in NAME outside this workspace
    NewService {
        /// Lower-case letters, digits and _
        name: String,
        /// Git URL or directory of the labs' crates; default: where this program was installed from
        #[arg(long, value_name = "URL")]
        from: Option<String>,
        /// Give the service deadlines and queries; a running service cannot get deadlines later
        #[arg(long)]
        timed: bool,
    },
    /// Render the recordings of a real cluster (kvd --record) as a page
    Page {
        /// The folder with the recordings
        folder: PathBuf,
    },
}

pub fn execute(command: Command) -> Result<ExitCode> {
    match command {
        Command::Gallery(options) => run_xtask("gallery", options),
        Command::CheckMarks(options) => run_xtask("check-marks", options),
        Command::Bench(options) => run_xtask("bench", with_part("--lab", options)),
        Command::Handout(options) => run_xtask("handout", with_part("--labs", options)),
        Command::Grade(options) => {
            require_folder("grading")?;
            programs::run("staff", &["grade"], options)
        }
        Command::NewService { name, from, timed } => {
            if from.is_none() {
                require_folder("services")?;
            }
            service::new_service(&name, from.as_deref(), timed).map(|()| ExitCode::SUCCESS)
        }
        Command::Page { folder } => {
            let page = view::draw_recordings(&folder)?;
            println!("{}", page.display());
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Fails in a checkout from which this folder was deleted, to keep only the course.
fn require_folder(folder: &str) -> Result<()> {
    let root = binaries::root();
    let is_checkout = root.join("lab/handout").is_dir();
    ensure!(
        !is_checkout || root.join(folder).is_dir(),
        "this command needs the folder {folder}/, which this copy of the project lacks"
    );
    Ok(())
}

fn run_xtask(subcommand: &str, options: programs::Options) -> Result<ExitCode> {
    programs::run("xtask", &[subcommand], options)
}

/// Puts `option` before a leading part, as in `lab bench 4c`, because `xtask` needs that.
fn with_part(option: &str, mut given: programs::Options) -> programs::Options {
    let first = given.options.first().map(|first| first.to_string_lossy());
    if first.is_some_and(|first| !first.starts_with('-') && !first.contains('=')) {
        given.options.insert(0, option.into());
    }
    given
}

// The option of `lab play` that needs the gallery. Not a doc comment: clap would show that.
#[derive(clap::Args)]
pub struct Planted {
    /// Play with this bug of the gallery (maintenance/gallery), such as commits-earlier-terms
    #[arg(long)]
    pub bug: Option<String>,
}

/// `lab play --bug`.
pub fn play_with_bug(bug: &str, choice: &TestChoice, port: u16) -> Result<ExitCode> {
    choice.warn_unused_because(&[], "the bug decides which test runs");
    let options = ["--bug", bug, "--play", &port.to_string()].map(Into::into).to_vec();
    run_xtask("gallery", programs::Options { options })
}

// The first step of `lab hunt`, which needs the gallery. Not a doc comment: clap would show that.
#[derive(clap::Args)]
pub struct Canary {
    /// no: skip the first step, which plants a bug and checks that the tests find it
    #[arg(long, action = ArgAction::Set, default_value = "yes", value_parser = yes_or_no)]
    #[arg(value_name = "yes/no")]
    canary: bool,
}

impl Canary {
    /// Plants one bug, unless the user has declined, and fails if the tests do not find it.
    pub fn run(&self, jobs: usize) -> Result<()> {
        if !self.canary {
            return Ok(());
        }

        let arguments = ["canary", "--jobs", &jobs.to_string()].map(Into::into);
        match programs::run_to_end("xtask", arguments)? {
            // There is no exit code after Ctrl-C, which also reaches the hunt and stops it.
            Some(0) | None => Ok(()),
            Some(_) => bail!("the check with a planted bug failed; skip it with --canary no"),
        }
    }
}
