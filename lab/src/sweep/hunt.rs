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
use std::fmt::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use events::Format;
use runner::Cause;
use serde::{Deserialize, Serialize};

use crate::binaries::{Test, root};
use crate::cli::choice::TestChoice;
use crate::code;
use crate::drive::{End, Interrupts, Listener, Outcome, Plan, drive};
use crate::inspect::last_run::{CommandStart, LastRun};
use crate::options::{jobs_or_cores, minutes, number};
use crate::sweep::SILENCE_TIMEOUT;
use crate::sweep::causes::Failure;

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

/// The number of seeds that are kept for one test and cause. More would show nothing new.
const MAX_SEEDS_PER_CAUSE: usize = 3;

/// The CPU time that a test gets in one turn, in seconds.
const TURN_SECONDS: f64 = 10.0;

/// Limits the turn of a test whose runs cost almost nothing.
const MAX_SEEDS_PER_TURN: u64 = 100_000;

// These floors avoid a division by zero for a test that has used no measurable time yet.
const MIN_CPU_SECONDS: f64 = 1e-6;
const MIN_SECONDS_PER_RUN: f64 = 1e-5;

/// A random first seed is a multiple of this, so that two hunts are unlikely to overlap.
const SEED_SPACING: u64 = 1_000_000;

/// A line of `seeds.jsonl`: a failure that some hunt has found.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Known {
    #[serde(default)]
    format: Format,
    #[serde(flatten)]
    failure: Failure,
    /// The code version in which the failure was found, if git knows it.
    found: Option<String>,
    /// The first code version in which it passed again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fixed: Option<String>,
}

/// The failures in a file of JSON lines.
struct Database {
    path: PathBuf,
    known: Vec<Known>,
}

impl Database {
    /// Reads the file, or creates it if it is missing.
    fn open(path: &Path) -> Result<Database> {
        let name = path.display();
        let text = match std::fs::read_to_string(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("cannot read {name}"))?,
        };

        let mut known = Vec::new();
        for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            let entry = serde_json::from_str(line);
            known.push(entry.with_context(|| format!("{name}:{}: no failure", number + 1))?);
        }

        let database = Database { path: path.to_path_buf(), known };
        // Written once at the start, so that a problem shows now and not after an hour.
        database.write()?;
        Ok(database)
    }

    /// Replaces the file atomically, so that an interrupted hunt loses nothing.
    fn write(&self) -> Result<()> {
        let mut text = String::new();
        for known in &self.known {
            writeln!(text, "{}", serde_json::to_string(known)?)?;
        }
        let new = self.path.with_extension(format!("new-{}", std::process::id()));
        let written = std::fs::write(&new, text).and_then(|()| std::fs::rename(&new, &self.path));
        written.with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// Adds a failure, unless there are enough with the same test and cause.
    fn add(&mut self, failure: Failure) -> Result<()> {
        let has_same_cause = |known: &&Known| {
            let other = &known.failure;
            (&other.package, &other.test) == (&failure.package, &failure.test)
                && other.cause() == failure.cause()
        };
        if self.known.iter().filter(has_same_cause).count() < MAX_SEEDS_PER_CAUSE {
            self.known.push(Known { format: Format, failure, found: code::version(), fixed: None });
            self.write()?;
        }
        Ok(())
    }
}

/// A test that competes for turns, with what its earlier turns have cost and found.
struct Candidate {
    test: Test,
    next_seed: u64,
    runs: u64,
    cpu_s: f64,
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
        first..self.next_seed
    }
}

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
    let Search { failed, runs, .. } = search;
    match (failed, runs) {
        (0, 0) => println!("FAIL: the time was too short for a single run"),
        (0, _) => println!("PASS: {runs} runs passed"),
        _ => println!("FAIL: {failed} of {runs} runs; {} has their seeds", args.file().display()),
    }
    Ok(failed == 0 && runs > 0)
}

/// The limits of a hunt, and its results so far.
struct Search {
    jobs: usize,
    interrupts: Interrupts,
    started_at: labrt::Instant,
    time_limit: Duration,
    runs: u64,
    failed: usize,
}

impl Search {
    /// Runs each known failure of these `tests` again, and marks those that pass now as fixed.
    fn repeat_known_failures(&mut self, database: &mut Database, tests: &[Test]) -> Result<End> {
        for index in 0..database.known.len() {
            let Known { failure, fixed, .. } = &database.known[index];
            let test = tests
                .iter()
                .find(|test| test.package == failure.package && test.name() == failure.test);
            let Some(test) = test else { continue };

            let (turn, end) = self.run_turn(test, failure.seed..failure.seed + 1)?;
            if end != End::Complete {
                return Ok(end);
            }
            self.count(&turn);

            match (turn.failures.first(), fixed) {
                (Some(again), None) => println!("STILL FAILS {}", again.line()),
                (Some(again), Some(code)) => println!("REGRESSION since {code}: {}", again.line()),
                (None, Some(_)) => {}
                (None, None) => {
                    println!("fixed: {}", failure.line());
                    database.known[index].fixed =
                        Some(code::version().unwrap_or_else(|| "?".to_owned()));
                    database.write()?;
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
            let best = candidates
                .iter_mut()
                .enumerate()
                .max_by(|(_, a), (_, b)| a.expected_yield().total_cmp(&b.expected_yield()));
            let Some((index, candidate)) = best else { bail!("none of the tests takes seeds") };

            let seeds = candidate.take_seeds(self.jobs);
            let turn_start = labrt::now();
            let (turn, end) = self.run_turn(&candidate.test, seeds)?;
            candidate.runs += turn.runs;
            // A run that crashed its process reports no CPU time.
            candidate.cpu_s += turn.cpu_s.max(turn_start.elapsed().as_secs_f64());
            self.count(&turn);

            for failure in turn.failures {
                if candidate.causes.insert(failure.cause()) {
                    println!("FAIL {}", failure.line());
                }
                database.add(failure)?;
            }

            if end != End::Complete {
                return Ok(end);
            }
            // A test that reports no runs is not a lab test.
            if turn.runs == 0 {
                candidates.remove(index);
            }
        }
    }

    fn run_turn(&self, test: &Test, seeds: Range<u64>) -> Result<(Turn, End)> {
        let plan = Plan {
            tests: std::slice::from_ref(test),
            seeds: (seeds.start, seeds.end),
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
        self.runs += turn.runs;
    }
}

/// Collects the runs of one turn.
#[derive(Default)]
struct Turn {
    runs: u64,
    cpu_s: f64,
    failures: Vec<Failure>,
}

impl Listener for Turn {
    fn run(&mut self, test: &Test, seed: u64, outcome: Outcome) {
        self.runs += 1;
        self.cpu_s += outcome.run.cpu_s.unwrap_or(outcome.run.wall_s);
        self.failures.extend(Failure::of(test, seed, outcome));
    }
}
