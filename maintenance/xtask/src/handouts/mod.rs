//! `lab handout --check`: checks that a handout is usable and reveals no solution.
//!
//! A *handout* is the copy of the labs that learners get, with `todo!`s in place of the solutions.
//! Labs consist of *parts*, such as `3a`; `kv3` is the *classic lab*, with Put, Append and Get. In
//! the course *track* learners write a whole Raft, and in the rules track only its rules.
//!
//! For each part, with all parts before it solved:
//! - no line of a solution's code appears in the handout, whether from a library or from
//!   `solutions/`;
//! - each `todo!` is in a file that learners may write;
//! - it builds without a warning;
//! - each test of the part fails [quickly](runs), and its report names the part's
//!   `todo!`; those that `lab/labs.json` lists as needing nothing of the part pass;
//! - the tests before it in the same crates pass.
//!
//! A lab whose entry names its `stubs` is checked as a whole, and its tests must pass once it is
//! solved.
//!
//! The handout in which nothing is solved must be clean under clippy, whose advice would otherwise
//! lead learners to edit provided files.
//!
//! At the end, the command `lab` is built, which must share its crates with the tests, and all
//! tests run on the solution of the track. The tracks differ in lab 3 only, so the other parts are
//! built in the first track, and compared as text in the others.
//!
//! A check of all parts also runs the tests on [the model solutions and others](solutions), and one
//! of the classic lab on the solutions of that lab.

mod building;
mod part;
mod runs;
mod text;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use handout::{Asked, Plan, Track, Wanted, write_tree};
use lab::parts::{self, LABS, Lab, Part};

use crate::environment::repeat_without;
use crate::solutions::{self, Solution};
use building::{Build, build, build_tests, built_twice, cargo_config};
use part::check_tests;
use runs::check_passing;
pub use text::check_texts;
use text::unsolved;

/// How many problems of one kind are shown if several parts are checked. The rest are only counted.
const MAX_SHOWN_PROBLEMS: usize = 20;

/// Every part that a handout can have.
const ALL_PARTS: &str = "all";
/// The lab with Put, Append and Get.
const CLASSIC_LAB: &str = "kv3";

/// These would override the folders in which the handouts are built. In a folder of the checkout,
/// cargo would take the solved crates there for the handout's, which have the same names.
const FOLDER_VARIABLES: [&str; 3] =
    ["CARGO_TARGET_DIR", "CARGO_BUILD_TARGET_DIR", "CARGO_BUILD_BUILD_DIR"];

#[derive(clap::Args)]
pub struct HandoutArgs {
    #[command(flatten)]
    wanted: Wanted,
    /// Check the handouts: each part of --labs is handed out once, in both tracks without --track
    #[arg(long, conflicts_with_all = ["out", "solved"])]
    check: bool,
    /// With --check: seeds for each test of the solutions
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
}

/// Executes the command. Returns whether all checks passed.
pub fn handout(args: &HandoutArgs) -> Result<bool> {
    if !args.check {
        return handout::make(&args.wanted).map(|()| true);
    }

    if let Some(passed) = repeat_without(&FOLDER_VARIABLES)? {
        return Ok(passed);
    }

    let root = handout::root()?;
    let tracks = args.wanted.track.as_ref().map_or(&Track::ALL[..], std::slice::from_ref);
    let labs = handout::names(&root, args.wanted.labs.as_deref().unwrap_or(ALL_PARTS))?;
    check(&root, tracks, &labs, args.seeds)
}

/// Checks the handouts of each part in `labs`, with `seeds` for each test of the solutions. Prints
/// what is wrong, and returns whether nothing is.
fn check(root: &Path, tracks: &[Track], labs: &[String], seeds: u64) -> Result<bool> {
    let folder = root.join("target/handout");
    // One tree for all handouts: cargo rebuilds only what differs from the one before.
    let tree = folder.join("tree");
    fs::create_dir_all(folder.join(".cargo"))?;
    fs::create_dir_all(&tree)?;
    let all_parts = handout::names(root, ALL_PARTS)?;
    let mut checker = Checker { root, labs, all_parts, seeds, folder, tree, problem_count: 0 };

    checker.step("text of all handouts", |_| check_texts(root, tracks))?;
    // Cargo builds and tests there from now on.
    std::env::set_current_dir(&checker.tree)?;
    for (position, &track) in tracks.iter().enumerate() {
        let scope = if position == 0 { TrackScope::AllLabs } else { TrackScope::OnlyRaft };
        checker.check_track(track, scope)?;
    }
    Ok(checker.problem_count == 0)
}

/// Which labs of a track are built. The tracks differ only in lab 3, which is Raft.
#[derive(Clone, Copy, PartialEq)]
enum TrackScope {
    AllLabs,
    OnlyRaft,
}

impl TrackScope {
    /// Whether a handout is built for the parts of this lab.
    fn builds(self, lab: &Lab) -> bool {
        self == TrackScope::AllLabs || lab.package == "raft"
    }

    /// The parts whose tests run on the handout in which everything is solved.
    fn parts_tested_when_solved(self) -> &'static str {
        match self {
            TrackScope::AllLabs => "3a-4c",
            // The given rsm has to work on the Raft of either track.
            TrackScope::OnlyRaft => "3a-4a,4c",
        }
    }
}

/// Writes one handout after the other to the same tree. Each check returns the problems it finds.
struct Checker<'a> {
    root: &'a Path,
    /// The parts to check.
    labs: &'a [String],
    all_parts: Vec<String>,
    seeds: u64,
    /// Has the tree, cargo's settings for it, and its target directory.
    folder: PathBuf,
    /// The folder with the current handout.
    tree: PathBuf,
    problem_count: usize,
}

impl Checker<'_> {
    fn checks_all_parts(&self) -> bool {
        self.labs == self.all_parts
    }

    /// Checks the handout of each part, the solved handout, and the solutions of a track.
    fn check_track(&mut self, track: Track, scope: TrackScope) -> Result<()> {
        let title = |subject: &str| format!("{} {subject}", track.name());
        if self.checks_all_parts() {
            self.step(&title("clippy"), |checker| checker.lint(track))?;
        }

        let requested = self.labs;
        let is_requested = |part: &&Part| requested.contains(&part.name);
        let labs = LABS.labs.iter().filter(|lab| lab.parts.iter().any(|part| is_requested(&part)));
        for lab in labs.clone().filter(|lab| scope.builds(lab)) {
            if lab.stubs.is_some() {
                self.step(&title(&lab.name), |checker| checker.check_whole_lab(track, lab))?;
                continue;
            }
            for part in lab.parts.iter().filter(is_requested) {
                self.step(&title(&part.name), |checker| checker.check_stubs(track, &[part]))?;
            }
        }

        if labs.clone().any(|lab| lab.in_every_handout) {
            let tested = scope.parts_tested_when_solved();
            self.step(&title("solved"), |checker| checker.check_solved(track, tested))?;
        }

        // Listing the solutions builds the last release, so do that only if one will be tested.
        if !labs.clone().any(|lab| lab.name == CLASSIC_LAB) {
            return Ok(());
        }
        for solution in solutions::for_track(self.root, track)? {
            let parts = self.parts_to_test(&solution)?;
            if !parts.is_empty() {
                self.step(&solution.folder, |checker| checker.check_solution(&solution, &parts))?;
            }
        }
        Ok(())
    }

    /// Runs a check, and prints its time and its problems.
    fn step(
        &mut self,
        title: &str,
        check: impl FnOnce(&Self) -> Result<Vec<String>>,
    ) -> Result<()> {
        let started = labrt::now();
        let problems = check(self)?;
        let took = started.elapsed().as_secs_f64();

        println!("{title}: {} problems ({took:.0} s)", problems.len());
        let shown = if self.labs.len() == 1 { usize::MAX } else { MAX_SHOWN_PROBLEMS };
        for problem in problems.iter().take(shown) {
            println!("  {problem}");
        }
        self.problem_count += problems.len();
        Ok(())
    }

    /// Writes the settings for testing these parts. Cargo finds them in the folder above the tree.
    fn configure_for(&self, parts: &str) -> std::io::Result<()> {
        let config = cargo_config(&self.folder.join("build"), parts);
        fs::write(self.folder.join(".cargo/config.toml"), config)
    }

    /// Replaces the current handout. A solution that a learner would be warned of fails its tests.
    fn write_handout(&self, mut files: BTreeMap<PathBuf, handout::File>) -> Result<()> {
        handout::make_tests_strict(&mut files);
        write_tree(&files, &self.tree)
    }

    /// Runs clippy on the handout in which nothing is solved.
    fn lint(&self, track: Track) -> Result<Vec<String>> {
        self.configure_for(ALL_PARTS)?;
        self.write_handout(unsolved(self.root, track)?.files)?;
        Ok(match build(&["clippy", "--quiet", "--workspace"])? {
            Build::Succeeded { warnings } => warnings,
            Build::Failed { errors } => vec![errors],
        })
    }

    /// Checks the handout of these parts, with all parts before them solved.
    fn check_stubs(&self, track: Track, parts: &[&'static Part]) -> Result<Vec<String>> {
        let labs = parts.iter().map(|part| part.name.clone()).collect();
        let plan =
            Plan::new(self.root, Asked { track, labs, solved: self.parts_before(parts[0]) })?;
        plan.check_labs(self.root)?;

        self.write_handout(plan.files.clone())?;
        self.configure_for(&parts[0].name)?;
        check_tests(&plan, parts)
    }

    /// Checks the stubs of a lab that has one set for all its parts, and then its solution.
    fn check_whole_lab(&self, track: Track, lab: &'static Lab) -> Result<Vec<String>> {
        let parts: Vec<&Part> = lab.parts.iter().collect();
        let mut problems = self.check_stubs(track, &parts)?;

        let mut solved = self.parts_before(parts[0]);
        solved.extend(parts.iter().map(|part| part.name.clone()));
        let asked = Asked { track, labs: solved.clone(), solved };
        self.write_handout(Plan::new(self.root, asked)?.files)?;
        match build_tests(&parts) {
            Ok(tests) => problems.extend(check_passing(&tests, self.seeds)?),
            Err(error) => {
                problems.push(format!("its solution does not build in a handout: {error}"))
            }
        }
        Ok(problems)
    }

    fn parts_before(&self, part: &Part) -> Vec<String> {
        self.all_parts.iter().take_while(|name| **name != part.name).cloned().collect()
    }

    /// Checks the handout in which everything is solved, with the tests of the `tested` parts.
    fn check_solved(&self, track: Track, tested: &str) -> Result<Vec<String>> {
        let asked = Asked { track, labs: self.all_parts.clone(), solved: self.all_parts.clone() };
        self.write_handout(Plan::new(self.root, asked)?.files)?;
        self.configure_for(tested)?;

        // No test needs the command `lab`, but every learner does.
        let mut problems = match build(&["build", "--quiet", "--package=lab"])? {
            Build::Succeeded { warnings } => warnings,
            Build::Failed { errors } => {
                vec![format!("the command `lab` does not build:\n{errors}")]
            }
        };
        problems.extend(built_twice(self.root)?);
        problems.extend(check_passing(&build_tests(&parts::parse("labs", tested)?)?, self.seeds)?);
        Ok(problems)
    }

    /// Unless all parts are checked, a solution is tested only on those of the classic lab.
    fn parts_to_test(&self, solution: &Solution) -> Result<Vec<&'static Part>> {
        let mut tested = parts::parse("labs", solution.parts)?;
        if !self.checks_all_parts() {
            tested.retain(|part| part.lab == CLASSIC_LAB && self.labs.contains(&part.name));
        }
        Ok(tested)
    }

    /// Puts a solution into today's handout, and runs the tests of these parts on it.
    fn check_solution(&self, solution: &Solution, parts: &[&'static Part]) -> Result<Vec<String>> {
        self.write_handout(solution.in_handout(self.root)?)?;
        self.configure_for(solution.parts)?;
        match build_tests(parts) {
            Ok(tests) => check_passing(&tests, self.seeds),
            Err(error) => Ok(vec![error.to_string()]),
        }
    }
}
