//! `lab determinism`: checks that a run depends only on its seed.
//!
//! Every run is executed three times: twice in one process, compared event by event, and once in
//! another process, compared by the hash of the trace. The third run finds differences between
//! processes: hasher keys, addresses, environment variables.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use runner::Backend;
use runner::protocol::RunRecord;

use crate::binaries::{Build, Test, profile_for};
use crate::drive::{End, Interrupts, Listener, Outcome, Plan, drive};
use crate::options::{check_seeds, command, typed};
use crate::progress::Progress;
use crate::sweep::Sweep;

/// The result of the command.
pub struct Checked {
    /// Whether at least one run was compared, and none has diverged.
    pub passed: bool,
    pub end: End,
}

/// Checks the runs that `args` describes. With `other_profile`, the third run uses a build in this
/// profile.
pub fn determinism(args: &Sweep, other_profile: Option<&str>) -> Result<Checked> {
    check_seeds("first", args.first, args.seeds)?;
    // Users choose the other profile to differ from this one, so that must not depend on the lab.
    let build = match other_profile {
        Some(_) => args.choice.build(profile_for(args.seeds))?,
        None => args.choice.build_for_seeds(args.seeds)?,
    };
    let filter = args.choice.test.as_deref();
    reject_sweep_only_options(args)?;

    let tests = build.tests(filter)?;
    let other_build = match other_profile {
        Some(profile) => Build { profile: profile.to_owned(), ..build }.tests(filter)?,
        None => tests.clone(),
    };
    let end_seed = args.first + args.seeds;
    println!("{} tests, seeds {} to {}, three runs each", tests.len(), args.first, end_seed - 1);

    let interrupts = Interrupts::catch()?;
    let mut comparison = Comparison::new(tests.len() as u64 * args.seeds);
    let plan =
        Plan { tests: &tests, seeds: (args.first..end_seed).into(), twice: true, ..args.plan() };
    let mut end = drive(&plan, &interrupts, &mut comparison)?;
    if end == End::Complete {
        let third_runs = Plan { tests: &other_build, twice: false, ..plan };
        end = drive(&third_runs, &interrupts, &mut comparison)?;
    }

    comparison.print_verdict();
    Ok(Checked { passed: comparison.diverged == 0 && comparison.repeated > 0, end })
}

/// This command shares its options with `lab sweep`, but has no use for some of them.
fn reject_sweep_only_options(args: &Sweep) -> Result<()> {
    let options = [
        ("folder", args.folder.is_some()),
        ("backend", args.backend != Backend::Sim),
        ("part", args.part.is_some()),
        ("json", args.json.is_some()),
    ];
    if let Some((option, _)) = options.iter().find(|(_, is_given)| *is_given) {
        bail!("{} does not apply to this command", typed(option, "…"));
    }
    Ok(())
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RunId {
    package: String,
    test: String,
    seed: u64,
}

/// Compares the executions of each run as the workers report them.
struct Comparison {
    /// The trace hashes of the runs that repeated within one process.
    hashes: BTreeMap<RunId, String>,
    /// The number of runs whose executions differed, or could not be compared.
    diverged: u64,
    /// The number of runs whose three executions were equal.
    repeated: u64,
    /// The number of reports from workers, of which each run has two.
    reports: u64,
    progress: Progress,
}

impl Comparison {
    fn new(total_runs: u64) -> Comparison {
        Comparison {
            hashes: BTreeMap::new(),
            diverged: 0,
            repeated: 0,
            reports: 0,
            progress: Progress::new(2 * total_runs),
        }
    }

    /// Takes in a worker's report of a run. The error describes how the run fails to repeat.
    fn compare(&mut self, id: RunId, run: RunRecord) -> Result<(), String> {
        let Some(hash) = run.trace_hash else {
            // The run crashed its process.
            let kind = run.kind.unwrap_or_default();
            let what = run.what.unwrap_or_default();
            return Err(format!("cannot be compared: {kind}: {what}"));
        };
        if let Some(divergence) = run.divergence {
            return Err(divergence);
        }

        let Some(expected) = self.hashes.remove(&id) else {
            // Keep the hash of the first two executions for the third. If this is the third, then
            // the first two have differed, which is already reported.
            if run.twice {
                self.hashes.insert(id, hash);
            }
            return Ok(());
        };
        if hash != expected {
            return Err(format!(
                "repeats within one process but differs in another (trace {expected}, then \
                 {hash}): the run depends on its process, for example on hasher keys or addresses"
            ));
        }
        self.repeated += 1;
        Ok(())
    }

    fn print_verdict(&self) {
        self.progress.finish();
        let Comparison { diverged, repeated, .. } = *self;
        if diverged == 0 && repeated == 0 {
            println!("FAIL: no run was compared");
        } else if diverged == 0 {
            println!(
                "PASS: {repeated} runs, each the same twice event by event and in another process \
                 by its hash"
            );
        } else {
            let total = repeated + diverged;
            println!(
                "FAIL: {diverged} of {total} runs do not repeat (docs/testing/simulator-rules.md)"
            );
        }
    }

    /// Counts a run that does not repeat, and prints it with the command that replays it.
    fn report_divergence(&mut self, test: &Test, seed: u64, what: &str) {
        self.diverged += 1;
        let name = test.name();
        let number = seed.to_string();
        let options = [("lab", test.part.as_str()), ("test", name), ("seed", &number)];
        let replay_command = command("replay", "replay", &options);
        let variables = runner::ServerVariables::from_env();
        self.progress
            .print(&format!("{name} seed {seed}: {what}\n    {variables}{replay_command}"));
    }
}

impl Listener for Comparison {
    fn run(&mut self, test: &Test, seed: u64, outcome: Outcome) {
        self.reports += 1;
        let id = RunId { package: test.package.clone(), test: test.name().to_owned(), seed };
        if let Err(divergence) = self.compare(id, *outcome.run) {
            self.report_divergence(test, seed, &divergence);
        }
    }

    fn tick(&mut self, seconds_left: f64) {
        self.progress.show(self.reports, self.diverged, seconds_left);
    }
}
