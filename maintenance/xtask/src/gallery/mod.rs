//! `lab gallery`: measures how many planted bugs the lab tests catch.
//!
//! ```text
//!   gallery/*.bugs ──▶ one build with all bugs ──▶ each bug alone ──▶ gallery/score.tsv
//!    (handout::bugs)    (planting.rs)               (hunt.rs)          (table.rs)
//! ```
//!
//! To *plant* the bugs is to build a copy of the sources that has each of them behind a numbered
//! *switch*. The environment variable [`VARIABLE`] lists the switches that are on. To *hunt* a bug
//! is to turn on its switch, and run tests until one fails.
//!
//! `maintenance/gallery/course/` has the bugs of a second Raft: the solution of the course track,
//! which shows the tests only what a learner's Raft shows. Its copy is a handout in which all parts
//! are solved.

mod accusations;
mod claims;
mod hunt;
pub mod mutants;
mod parallel;
mod planting;
mod reports;
mod run;
mod safety;
mod scoring;
mod table;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::ArgAction;
use handout::bugs::{Bug, Kind};
use handout::gallery::{Raft, all_bugs, black_box};
use handout::plant::VARIABLE;
use lab::binaries::{QUICK, workspace};
use lab::drive::Interrupts;
use lab::options::{jobs_or_cores, number, yes_or_no};
use lab::play;

use crate::environment::repeat_without;
use hunt::{Budget, Suite, hunt};
use planting::{Planted, plant, plant_own, plant_with_profile};
use scoring::score_tests;

/// For each bug, the test and the seed that have caught it when the results were last written.
const SCORES: &str = "maintenance/gallery/score.tsv";

/// The switch that disables our Raft's assertions about its own state.
const NO_ASSERTS: &str = "no-asserts";

/// A bug that the first tests catch immediately. It shows that failures are detected.
const CANARY: &str = "half-is-a-majority";

#[derive(clap::Args)]
pub struct Gallery {
    /// Only bugs whose names contain this word, or one of several words with commas
    #[arg(long)]
    bug: Option<String>,
    /// The largest number of seeds for each bug
    #[arg(long, default_value = "200", value_parser = number(1))]
    seeds: u64,
    /// The largest number of CPU seconds for each bug
    #[arg(long, default_value = "10", value_parser = number(1))]
    cpu: u64,
    /// no: the invariant checker does not see the steps of our Raft, as with a learner's Raft
    #[arg(long, action = ArgAction::Set, default_value = "yes", value_parser = yes_or_no)]
    #[arg(value_name = "yes/no")]
    inside: bool,
    /// Open the page of `lab play` at this port, with the one bug that has this name
    #[arg(long, requires = "bug")]
    play: Option<u16>,
    /// Only build the test of `lab play` with the one bug that has this name, and print it as JSON
    #[arg(long, hide = true, requires = "bug", conflicts_with = "play")]
    build_for_play: bool,
    /// yes: write the results to maintenance/gallery/score.tsv, and their summary to
    /// maintenance/gallery/README.md
    #[arg(long, action = ArgAction::Set, default_value = "no", value_parser = yes_or_no)]
    #[arg(value_name = "yes/no")]
    write: bool,
    /// Instead of scoring the tests, measure the CPU time and the memory of their failure reports
    #[arg(long, value_enum, conflicts_with = "play")]
    reports: Option<reports::TestScope>,
    /// Instead of scoring the tests, check the facts and the hints in their failure reports
    #[arg(long, value_enum, conflicts_with_all = ["play", "reports"])]
    audit: Option<reports::TestScope>,
    /// yes: instead of scoring the tests, check which bugs count as safety violations
    #[arg(long, action = ArgAction::Set, default_value = "no", value_parser = yes_or_no)]
    #[arg(value_name = "yes/no")]
    #[arg(conflicts_with_all = ["play", "reports", "audit", "mutants"])]
    #[arg(conflicts_with_all = ["write", "seeds", "cpu", "inside"])]
    safety: bool,
    /// Instead of the written bugs, test mechanical changes of this code
    #[arg(long, value_enum, value_name = "CODE")]
    #[arg(conflicts_with_all = ["play", "reports", "write", "seeds", "inside"])]
    mutants: Option<mutants::Code>,
    /// Worker processes at a time; default: one for each core
    #[arg(long, value_parser = number(1))]
    jobs: Option<u64>,
}

impl Gallery {
    /// The value of `--bug`. The default is the empty word, which every name contains.
    fn names(&self) -> &str {
        self.bug.as_deref().unwrap_or_default()
    }

    /// Whether `--bug` has a part of this bug's name, or the name of its folder, such as `course`.
    fn selects(&self, bug: &Bug) -> bool {
        let is_in_folder = |name| bug.file.split('/').next() == Some(name);
        self.names()
            .split(',')
            .map(str::trim)
            .any(|name| bug.id.contains(name) || is_in_folder(name))
    }
}

/// Executes the command in the mode that `args` select. Returns whether its checks have passed.
pub fn gallery(args: &Gallery) -> Result<bool> {
    let root = workspace()?;
    let names = args.names();
    let jobs = jobs_or_cores(args.jobs);
    if let Some(port) = args.play {
        play(names, port)?;
        return Ok(true);
    }
    if args.build_for_play {
        println!("{}", serde_json::to_string(&plant_for_play(names)?)?);
        return Ok(true);
    }
    // All tests would inherit the user's settings for runs.
    if let Some(passed) = repeat_without(&handout::RUN_VARIABLES)? {
        return Ok(passed);
    }
    if let Some(code) = args.mutants {
        let limit = Duration::from_secs(args.cpu);
        let audits = args.audit.is_some();
        return mutants::run(&root, &mutants::Options { code, names, limit, audits, jobs });
    }

    let scores = std::fs::read_to_string(root.join(SCORES)).unwrap_or_default();
    let is_selected = |bug: &Bug| args.selects(bug);
    if let Some(scope) = args.reports {
        let costs =
            examine_bugs(&root, &is_selected, |planted| reports::measure(planted, scope, &scores))?;
        return Ok(reports::summarise(&costs));
    }
    if let Some(scope) = args.audit {
        let reports = examine_bugs(&root, &is_selected, |planted| {
            reports::audit(planted, scope, &scores, jobs)
        })?;
        return accusations::summarise(&root, &reports);
    }
    if args.safety {
        let wanted = |bug: &Bug| is_selected(bug) && safety::applies_to(bug);
        let interrupts = Interrupts::catch()?;
        let trials = examine_bugs(&root, &wanted, |planted| {
            safety::try_bugs(planted, &scores, jobs, &interrupts)
        })?;
        return safety::summarise(&trials);
    }

    score_tests(&root, args, &scores)
}

/// Plants the `wanted` bugs of each Raft with a learner's build profile, and collects what
/// `examine` finds out about them.
fn examine_bugs<T>(
    root: &Path,
    wanted: &dyn Fn(&Bug) -> bool,
    examine: impl Fn(&Planted) -> Result<Vec<T>>,
) -> Result<Vec<T>> {
    let mut findings = Vec::new();
    for raft in [Raft::Own, Raft::Course] {
        if let Some(planted) = plant_with_profile(QUICK, root, raft, wanted)? {
            findings.extend(examine(&planted)?);
        }
    }
    Ok(findings)
}

/// Plants one bug and checks that the tests find it.
pub fn canary(jobs: u64) -> Result<()> {
    let Planted { bugs, chosen, tests } = plant_own(&workspace()?, |bug| bug.id == CANARY)?;
    let suite = Suite::unmeasured(tests);
    // These are the defaults of `lab gallery`.
    let budget = Budget { seeds: 200, cpu_s: 10, jobs: jobs_or_cores(Some(jobs)) };

    let interrupts = &Interrupts::catch()?;
    for switch in chosen {
        match hunt(&bugs[switch], &[switch], &suite, &budget, interrupts)? {
            Some(row) if row.caught.is_none() => {
                bail!(
                    "the planted bug {CANARY} was not caught, so the tests would miss other bugs \
                     too"
                )
            }
            Some(row) => println!("planted and found: {}", row.terminal_line()),
            // The user has interrupted.
            None => {}
        }
    }
    Ok(())
}

/// Opens the page of `lab play` on a cluster that has this bug.
fn play(bug: &str, port: u16) -> Result<()> {
    let play::PlantedTest { test, variables } = plant_for_play(bug)?;
    let build = Box::new(move || Ok(test.clone()));
    let bug = Some(bug.to_owned());
    play::play(play::Play { build, variables, bug, max_raft_state: None, port })
}

/// Builds the test behind `lab play` with this bug. A few short runs are not worth optimising.
fn plant_for_play(bug: &str) -> Result<play::PlantedTest> {
    eprintln!("Building a copy of the labs with the bug {bug}; the first time takes some minutes");
    let is_wanted = |planted: &Bug| planted.id == bug;
    let planted = plant_with_profile(QUICK, &workspace()?, Raft::Own, &is_wanted)?;
    let Planted { bugs, chosen, tests } =
        planted.context("maintenance/gallery/ has no such bug")?;

    // The classic lab shares its crate with lab 4, but has a service and a test of its own.
    let mut edits = chosen.iter().flat_map(|&number| &bugs[number].edits);
    let is_classic = edits.any(|edit| edit.file.starts_with("kvraft/src/append/"));
    let path = if is_classic { "append::playground::play_append" } else { "play::play" };
    let test = tests.into_iter().find(|test| test.path == path);
    let test = test.with_context(|| format!("{bug}: `lab play` has no test for it"))?;

    let switches: Vec<String> = (0..bugs.len())
        .filter(|&switch| chosen.contains(&switch) || bugs[switch].id == NO_ASSERTS)
        .map(|switch| switch.to_string())
        .collect();
    Ok(play::PlantedTest { test, variables: vec![(VARIABLE.to_owned(), switches.join(","))] })
}
