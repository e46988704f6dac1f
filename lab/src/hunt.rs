//! `lab hunt`: runs the known failures again, then new seeds until the time is up.
//!
//! ```text
//!   canary ──▶ known failures ──▶ new seeds of one test ──▶ the next test ──▶ …
//!                 ▲                        │
//!                 └──── seeds.jsonl ◀──────┘ each new failure
//! ```
//!
//! A known failure that passes is marked as fixed and remains in the file as a regression test.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use events::Format;
use runner::Cause;
use serde::{Deserialize, Serialize};

use crate::binaries::{Test, root};
use crate::causes::Failure;
use crate::drive::{End, Interrupts, Listener, Outcome, Plan, drive};
use crate::last_run::{CommandStart, LastRun};
use crate::options::{jobs_or_cores, minutes, number};
use crate::{SILENCE_TIMEOUT, Which, code};

#[derive(clap::Args)]
pub struct Hunt {
    #[command(flatten)]
    which: Which,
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
const SEEDS_OF_A_CAUSE: usize = 3;

/// The CPU time that a test gets in one turn, in seconds.
const TURN: f64 = 10.0;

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
    /// Reads the file. A missing file counts as empty.
    fn read(path: &Path) -> Result<Database> {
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
        let is_like = |known: &&Known| {
            let other = &known.failure;
            (&other.package, &other.test) == (&failure.package, &failure.test)
                && other.cause() == failure.cause()
        };
        if self.known.iter().filter(is_like).count() < SEEDS_OF_A_CAUSE {
            self.known.push(Known { format: Format, failure, found: code::version(), fixed: None });
            self.write()?;
        }
        Ok(())
    }
}

struct Candidate {
    test: Test,
    next: u64,
    runs: u64,
    cpu_s: f64,
    causes: BTreeSet<Cause>,
}

impl Candidate {
    /// Estimates how many new causes of failure this test finds per CPU second. A test without
    /// failures is treated as if it were about to fail, so every test gets a turn, and tests that
    /// have failed in several ways get more.
    fn expected_yield(&self) -> f64 {
        (1.0 + self.causes.len() as f64) / self.cpu_s.max(1e-6)
    }

    fn turn(&self, jobs: usize) -> u64 {
        let least = 2 * jobs as u64;
        if self.runs == 0 { least } else { least.max((TURN / self.cost()) as u64).min(100_000) }
    }

    fn cost(&self) -> f64 {
        (self.cpu_s / self.runs.max(1) as f64).max(1e-5)
    }
}

/// Runs the known failures and then new seeds. Returns whether everything passed.
pub fn hunt(asked: &Hunt) -> Result<bool> {
    let (build, jobs) = (asked.which.build(crate::binaries::OPTIMISED)?, jobs_or_cores(asked.jobs));
    let mut database = Database::read(&asked.file())?;
    let tests = build.tests(asked.which.test.as_deref())?;
    let interrupts = Interrupts::catch()?;
    asked.canary.run(jobs)?;
    let begin = labrt::now();
    let left = || asked.minutes.saturating_sub(begin.elapsed());
    let has_failed = Cell::new(false);
    let run = |test: &Test, seeds: (u64, u64)| -> Result<(Found, End)> {
        let plan = Plan {
            tests: std::slice::from_ref(test),
            seeds,
            jobs,
            time: Some(left()),
            patience: SILENCE_TIMEOUT,
            ..Plan::default()
        };
        let mut found = Found::default();
        let end = drive(&plan, &interrupts, &mut found)?;
        if found.runs > 0 && !has_failed.get() {
            let seed = found.failures.first().map_or(seeds.0, |failure| failure.seed);
            let last = LastRun::new(test.part.clone(), test.name(), Some(seed));
            CommandStart::now().remember(&last);
            has_failed.set(!found.failures.is_empty());
        }
        Ok((found, end))
    };

    let mut count = Count::default();
    let end = run_known(&mut database, &tests, run, &mut count)?;
    if end != End::Complete {
        return finish(asked, end, count);
    }

    let first = asked.first.unwrap_or_else(|| 1_000_000 * labrt::random_range(1..1_000_000));
    println!("{} tests, new seeds from {first} on", tests.len());
    let mut candidates: Vec<Candidate> = tests.iter().map(|test| candidate(test, first)).collect();
    loop {
        let best = (0..candidates.len()).max_by(|a, b| {
            candidates[*a].expected_yield().total_cmp(&candidates[*b].expected_yield())
        });
        let Some(best) = best else { bail!("none of the tests takes seeds") };
        let candidate = &mut candidates[best];
        let end = candidate.next.saturating_add(candidate.turn(jobs));
        let turn = labrt::now();
        let (found, ended) = run(&candidate.test, (candidate.next, end))?;
        candidate.next = end;
        candidate.runs += found.runs;
        // A run that crashed its process reports no CPU time.
        candidate.cpu_s += found.cpu_s.max(turn.elapsed().as_secs_f64());
        count.add(&found);
        for failure in found.failures {
            if candidate.causes.insert(failure.cause()) {
                println!("FAIL {}", failure.line());
            }
            database.add(failure)?;
        }
        if ended != End::Complete {
            return finish(asked, ended, count);
        }
        if found.runs == 0 {
            candidates.remove(best);
        }
    }
}

/// Runs each known failure of these `tests` again, and marks those that pass now as fixed.
fn run_known(
    database: &mut Database,
    tests: &[Test],
    run: impl Fn(&Test, (u64, u64)) -> Result<(Found, End)>,
    count: &mut Count,
) -> Result<End> {
    for at in 0..database.known.len() {
        let Known { failure, fixed, .. } = &database.known[at];
        let is_it = |test: &&Test| test.package == failure.package && test.name() == failure.test;
        let Some(test) = tests.iter().find(is_it) else { continue };
        let (found, end) = run(test, (failure.seed, failure.seed + 1))?;
        match (found.failures.first(), fixed) {
            _ if end != End::Complete => return Ok(end),
            (Some(now), None) => println!("STILL FAILS {}", now.line()),
            (Some(now), Some(code)) => println!("REGRESSION since {code}: {}", now.line()),
            (None, Some(_)) => {}
            (None, None) => {
                println!("fixed: {}", failure.line());
                database.known[at].fixed = Some(code::version().unwrap_or_else(|| "?".to_owned()));
                database.write()?;
            }
        }
        count.add(&found);
    }
    Ok(End::Complete)
}

fn candidate(test: &Test, next: u64) -> Candidate {
    Candidate { test: test.clone(), next, runs: 0, cpu_s: 0.0, causes: BTreeSet::new() }
}

fn finish(asked: &Hunt, end: End, Count { failing, runs }: Count) -> Result<bool> {
    if end == End::Interrupted {
        println!("interrupted");
    }
    match (failing, runs) {
        (0, 0) => println!("FAIL: the time was too short for a single run"),
        (0, _) => println!("PASS: {runs} runs passed"),
        _ => println!("FAIL: {failing} of {runs} runs; {} has their seeds", asked.file().display()),
    }
    Ok(failing == 0 && runs > 0)
}

/// The runs of the whole hunt.
#[derive(Clone, Copy, Default)]
struct Count {
    failing: usize,
    runs: u64,
}

impl Count {
    fn add(&mut self, turn: &Found) {
        self.failing += turn.failures.len();
        self.runs += turn.runs;
    }
}

/// Collects the runs of one turn.
#[derive(Default)]
struct Found {
    runs: u64,
    cpu_s: f64,
    failures: Vec<Failure>,
}

impl Listener for Found {
    fn run(&mut self, test: &Test, seed: u64, outcome: Outcome) {
        self.runs += 1;
        self.cpu_s += outcome.run.cpu_s.unwrap_or(outcome.run.wall_s);
        self.failures.extend(Failure::of(test, seed, outcome));
    }
}
