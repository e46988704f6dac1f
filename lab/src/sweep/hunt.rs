//! `lab hunt`: runs the known failures again, then new seeds until the time is up.
//!
//! ```text
//!   canary ──▶ known failures ──▶ new seeds of one test ──▶ the next test ──▶ …
//!                 ▲                        │
//!                 └──── seeds.jsonl ◀──────┘ each new failure
//! ```
//!
//! The canary is a planted bug, which shows that the tests can find one. Handouts omit that step.
//! A known failure that passes is marked as fixed and remains in the file as a regression test.
//! New seeds are tried in *turns*, in each of which one test has all workers.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::range::Range;
use std::time::Duration;

use anyhow::{Result, bail};
use runner::Cause;

use crate::binaries::{Test, root};
use crate::cli::choice::TestChoice;
use crate::drive::{End, Interrupts, Listener, Outcome, Plan, drive};
use crate::inspect::last_run::{CommandStart, LastRun};
use crate::options::{jobs_or_cores, minutes, number};
use crate::sweep::SILENCE_TIMEOUT;
use crate::sweep::causes::Failure;
use crate::sweep::known_failures::{Database, Known};

#[derive(clap::Args)]
pub struct Hunt {
    #[command(flatten)]
    choice: TestChoice,
    /// How long to search, in minutes of wall-clock time, not counting builds
    #[arg(long, default_value = "60", allow_negative_numbers = true, value_parser = minutes)]
    minutes: Duration,
    /// The first new seed; default: a random one
    #[arg(long, value_name = "SEED", value_parser = number(0))]
    first: Option<u64>,
    /// Worker processes at a time; default: one for each core
    #[arg(long, value_parser = number(1))]
    jobs: Option<u64>,
    /// The known failures, to which new ones are added; default: seeds.jsonl in the project's root
    #[arg(long)]
    file: Option<PathBuf>,
    #[command(flatten)]
    canary: crate::extras::Canary,
}

impl Hunt {
    fn file(&self) -> PathBuf {
        self.file.clone().unwrap_or_else(|| root().join("seeds.jsonl"))
    }
}

/// The CPU time that a test gets in one turn, in seconds.
const TURN_SECONDS: f64 = 10.0;

/// Limits the turn of a test whose runs cost almost nothing.
const MAX_SEEDS_PER_TURN: u64 = 100_000;

// These floors avoid a division by zero for a test that has used no measurable time yet.
const MIN_CPU_SECONDS: f64 = 1e-6;
const MIN_SECONDS_PER_RUN: f64 = 1e-5;

/// A random first seed is a multiple of this, so that two hunts are unlikely to overlap.
const SEED_SPACING: u64 = 1_000_000;

/// Runs the known failures and then new seeds. Returns whether everything passed.
pub fn hunt(args: &Hunt) -> Result<bool> {
    let build = args.choice.build(crate::binaries::OPTIMISED)?;
    let jobs = jobs_or_cores(args.jobs);
    let mut database = Database::open(&args.file())?;
    let tests = build.tests(args.choice.test.as_deref())?;
    let interrupts = Interrupts::catch()?;
    args.canary.run(jobs)?;

    let mut search = Search {
        jobs,
        interrupts,
        started_at: labrt::now(),
        time_limit: args.minutes,
        runs: 0,
        skipped: 0,
        failed: 0,
    };
    let mut end = search.repeat_known_failures(&mut database, &tests)?;
    if end == End::Complete {
        let first = args.first.unwrap_or_else(|| SEED_SPACING * labrt::random_range(1..1_000_000));
        println!("{} tests, new seeds from {first} on", tests.len());
        let candidates = tests.iter().map(|test| Candidate::new(test, first)).collect();
        end = search.try_new_seeds(&mut database, candidates)?;
    }

    if end == End::Interrupted {
        println!("interrupted");
    }
    let Search { failed, skipped, runs, .. } = search;
    let passed = runs - skipped - failed as u64;
    if failed > 0 {
        println!("FAIL: {failed} of {runs} runs; {} has their seeds", args.file().display());
    } else if runs == 0 {
        println!("FAIL: the time was too short for a single run");
    } else if passed == 0 {
        println!("FAIL: no run passed, because all {skipped} were skipped");
    } else if skipped > 0 {
        println!("PASS: {passed} runs passed; {skipped} more were skipped");
    } else {
        println!("PASS: {passed} runs passed");
    }
    Ok(failed == 0 && passed > 0)
}

/// The limits of a hunt, and its results so far.
struct Search {
    jobs: usize,
    interrupts: Interrupts,
    started_at: labrt::Instant,
    time_limit: Duration,
    runs: u64,
    skipped: u64,
    failed: usize,
}

impl Search {
    /// Runs each known failure of these `tests` again, and marks those that pass now as fixed.
    fn repeat_known_failures(&mut self, database: &mut Database, tests: &[Test]) -> Result<End> {
        let entries = database.entries().to_vec();
        for (index, Known { failure, fixed, .. }) in entries.iter().enumerate() {
            let test = tests
                .iter()
                .find(|test| test.package == failure.package && test.name() == failure.test);
            let Some(test) = test else { continue };

            let (turn, end) = self.run_turn(test, (failure.seed..failure.seed + 1).into())?;
            if end != End::Complete {
                return Ok(end);
            }
            self.count(&turn);

            // Up to release 0.1.12 no variables were recorded, so their absence proves nothing.
            let needs_other_variables = !failure.variables.is_empty()
                && failure.variables != runner::ServerVariables::from_env();
            match (turn.failures.first(), fixed) {
                (Some(again), None) => println!("STILL FAILS {}", again.line()),
                (Some(again), Some(code)) => println!("REGRESSION since {code}: {}", again.line()),
                (None, Some(_)) => {}
                (None, None) if turn.skipped > 0 => {
                    println!("skipped, so still open: {}", failure.line());
                }
                (None, None) if needs_other_variables => {
                    let Failure { variables, .. } = failure;
                    println!(
                        "found with other variables, so still open: {variables}{}",
                        failure.line()
                    );
                }
                (None, None) => {
                    println!("fixed: {}", failure.line());
                    database.mark_fixed(index)?;
                }
            }
        }
        Ok(End::Complete)
    }

    /// Gives turns to the most promising candidate, until the time is up or the user interrupts.
    fn try_new_seeds(
        &mut self,
        database: &mut Database,
        mut candidates: Vec<Candidate>,
    ) -> Result<End> {
        loop {
            let Some(index) = most_promising(&candidates) else {
                bail!("none of the tests takes seeds")
            };
            let candidate = &mut candidates[index];

            let seeds = candidate.take_seeds(self.jobs);
            let turn_start = labrt::now();
            let (turn, end) = self.run_turn(&candidate.test, seeds)?;
            candidate.charge(&turn, turn_start.elapsed());
            self.count(&turn);

            for failure in turn.failures {
                let is_new_cause = candidate.causes.insert(failure.cause());
                if is_new_cause {
                    println!("FAIL {}", failure.line());
                }
                database.add(failure)?;
            }

            if end != End::Complete {
                return Ok(end);
            }
            // An ordinary test takes no seeds and reports no runs, so it gets no further turn.
            if turn.runs == 0 {
                candidates.remove(index);
            }
        }
    }

    /// Runs `test` under `seeds` on all workers, for at most the time that the hunt has left.
    fn run_turn(&self, test: &Test, seeds: Range<u64>) -> Result<(Turn, End)> {
        let plan = Plan {
            tests: std::slice::from_ref(test),
            seeds,
            jobs: self.jobs,
            time: Some(self.time_limit.saturating_sub(self.started_at.elapsed())),
            patience: SILENCE_TIMEOUT,
            ..Plan::default()
        };
        let mut turn = Turn::default();
        let end = drive(&plan, &self.interrupts, &mut turn)?;

        // `lab log` shows the first failure of the hunt, or else a run of its last turn.
        if turn.runs > 0 && self.failed == 0 {
            let seed = turn.failures.first().map_or(seeds.start, |failure| failure.seed);
            CommandStart::now().remember(&LastRun::new(test.part.clone(), test.name(), Some(seed)));
        }
        Ok((turn, end))
    }

    fn count(&mut self, turn: &Turn) {
        self.failed += turn.failures.len();
        self.skipped += turn.skipped;
        self.runs += turn.runs;
    }
}

/// A test that competes for turns, with what its earlier turns have cost and found.
struct Candidate {
    test: Test,
    next_seed: u64,
    runs: u64,
    cpu_s: f64,
    /// The different ways in which the test has failed.
    causes: BTreeSet<Cause>,
}

impl Candidate {
    fn new(test: &Test, next_seed: u64) -> Candidate {
        Candidate { test: test.clone(), next_seed, runs: 0, cpu_s: 0.0, causes: BTreeSet::new() }
    }

    /// Estimates how many new causes of failure this test finds per CPU second. A test without
    /// failures is treated as if it were about to fail, so every test gets a turn, and tests that
    /// have failed in several ways get more.
    fn expected_yield(&self) -> f64 {
        (1.0 + self.causes.len() as f64) / self.cpu_s.max(MIN_CPU_SECONDS)
    }

    /// Takes the seeds for one turn, which include at least two for each of `jobs` workers.
    fn take_seeds(&mut self, jobs: usize) -> Range<u64> {
        let mut count = 2 * jobs as u64;
        if self.runs > 0 {
            let seconds_per_run = (self.cpu_s / self.runs as f64).max(MIN_SECONDS_PER_RUN);
            count = count.max((TURN_SECONDS / seconds_per_run) as u64).min(MAX_SEEDS_PER_TURN);
        }
        let first = self.next_seed;
        self.next_seed = first.saturating_add(count);
        Range { start: first, end: self.next_seed }
    }

    /// Adds the cost of a turn. It counts as at least its `wall_time`, because a run that crashes
    /// its process reports no CPU time.
    fn charge(&mut self, turn: &Turn, wall_time: Duration) {
        self.runs += turn.runs;
        self.cpu_s += turn.cpu_s.max(wall_time.as_secs_f64());
    }
}

/// The index of the candidate with the highest expected yield.
fn most_promising(candidates: &[Candidate]) -> Option<usize> {
    let yields = candidates.iter().map(Candidate::expected_yield).enumerate();
    yields.max_by(|(_, a), (_, b)| a.total_cmp(b)).map(|(index, _)| index)
}

/// Collects the runs of one turn.
#[derive(Default)]
struct Turn {
    runs: u64,
    /// The runs that have skipped a check and not failed.
    skipped: u64,
    cpu_s: f64,
    failures: Vec<Failure>,
}

impl Listener for Turn {
    fn run(&mut self, test: &Test, seed: u64, outcome: Outcome) {
        self.runs += 1;
        self.cpu_s += outcome.run.cpu_s.unwrap_or(outcome.run.wall_s);
        let has_skipped = !outcome.run.skipped.is_empty();
        match Failure::of(test, seed, outcome) {
            Some(failure) => self.failures.push(failure),
            None if has_skipped => self.skipped += 1,
            None => {}
        }
    }
}
