//! `lab check-marks`: checks that tests still reach the cases for which they exist.
//!
//! For each such test, `maintenance/marks.txt` names a coverage point (a [mark](labrt::mark)) in
//! the code that handles that case. A test that passes without reaching it proves nothing.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use lab::binaries::{Selection, Test, workspace};
use lab::drive::{End, Interrupts, Listener, Outcome, Plan, drive};
use runner::protocol::RunRecord;

/// A test must reach its coverage point under the default seed, and in at least one run out of this
/// many.
const MAX_RUNS_PER_HIT: u64 = 5;

/// A run that is silent for this long has failed.
const SILENCE_TIMEOUT: Duration = Duration::from_mins(2);

/// A test, the coverage point that it is meant to reach, and the counts of its runs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Target {
    package: String,
    test: String,
    mark: String,
    /// How often a run must reach the coverage point.
    times: u64,

    /// The runs that have ended so far.
    runs: u64,
    /// The runs that have passed and reached it often enough.
    hits: u64,
    /// Whether the run under seed 1 has reached it.
    hit_by_default_seed: bool,
    failed: u64,
}

impl Target {
    fn parse(line: &str) -> Option<Target> {
        let (subject, mark) = line.split_once(": ")?;
        let (package, test) = subject.split_once(' ')?;
        let (test, times) = test.trim().split_once(' ').unwrap_or((test.trim(), "1"));
        let times = times.trim().parse().ok().filter(|times| *times > 0)?;
        Some(Target {
            package: package.into(),
            test: test.into(),
            mark: mark.into(),
            times,
            ..Target::default()
        })
    }

    fn count_run(&mut self, seed: u64, run: &RunRecord) {
        self.runs += 1;
        if run.verdict != "pass" {
            self.failed += 1;
        } else if run.marks.get(&self.mark).is_some_and(|count| *count >= self.times) {
            self.hits += 1;
            self.hit_by_default_seed |= seed == 1;
        }
    }

    /// What is wrong with its runs, if anything is.
    fn problem(&self) -> Option<&'static str> {
        if self.failed > 0 {
            Some("FAILS")
        } else if !self.hit_by_default_seed {
            Some("MISSED under the default seed")
        } else if self.hits * MAX_RUNS_PER_HIT < self.runs {
            Some("MISSED in more than 80 % of the seeds")
        } else {
            None
        }
    }

    fn print(&self) {
        let Target { test, mark, times, runs, hits, .. } = self;
        let problem = self.problem().map(|problem| format!("  {problem}")).unwrap_or_default();
        let times = if *times > 1 { format!(" at least {times} times") } else { String::new() };
        println!("{hits:3} of {runs} runs of {test} reach{times}: {mark}{problem}");
    }

    fn is_for(&self, test: &Test) -> bool {
        test.package == self.package && test.name() == self.test
    }
}

/// Reads lines of the form `package test: mark`, or `package test 100: mark` if a run must reach
/// the mark a hundred times. Lines with `#` are comments.
fn parse(text: &str) -> Result<Vec<Target>> {
    let mut targets = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let target = Target::parse(line)
            .with_context(|| format!("line {}: expected `package test: mark`", number + 1))?;
        targets.push(target);
    }
    Ok(targets)
}

/// Runs the tests of `maintenance/marks.txt` under `seeds` seeds, starting at 1, and prints how
/// many runs of each test reach its mark. Returns whether these are enough.
pub fn check(seeds: u64, jobs: usize) -> Result<bool> {
    let path = workspace()?.join("maintenance/marks.txt");
    let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let targets = parse(&text).with_context(|| path.display().to_string())?;

    let tests = build_tests(&targets, seeds, &path)?;

    let seeds = (1..seeds + 1).into();
    let plan = Plan { tests: &tests, seeds, jobs, patience: SILENCE_TIMEOUT, ..Plan::default() };
    let mut reached = Reached { targets, known: BTreeSet::new() };
    if drive(&plan, &Interrupts::catch()?, &mut reached)? != End::Complete {
        bail!("interrupted");
    }

    for target in &reached.targets {
        let mark = &target.mark;
        if !reached.known.contains(mark) {
            bail!("{}: there is no coverage point {mark:?}", path.display());
        }
        target.print();
    }
    Ok(reached.targets.iter().all(|target| target.problem().is_none()))
}

/// Builds the tests that the targets name. `path` is the file that lists them.
fn build_tests(targets: &[Target], seeds: u64, path: &Path) -> Result<Vec<Test>> {
    let packages: BTreeSet<String> = targets.iter().map(|target| target.package.clone()).collect();
    let selection = Selection::Packages(packages.into_iter().collect());
    let for_sweep = true;
    let built = selection.build(lab::binaries::profile_for(seeds), for_sweep)?;
    let mut tests = selection.tests(&built.binaries, None, for_sweep)?;

    if let Some(target) =
        targets.iter().find(|target| !tests.iter().any(|test| target.is_for(test)))
    {
        bail!("{}: {} has no test {}", path.display(), target.package, target.test);
    }
    tests.retain(|test| targets.iter().any(|target| target.is_for(test)));
    Ok(tests)
}

/// Counts the runs of the targets.
struct Reached {
    targets: Vec<Target>,
    /// All coverage points that exist in the tested code.
    known: BTreeSet<String>,
}

impl Listener for Reached {
    fn run(&mut self, test: &Test, seed: u64, outcome: Outcome) {
        for target in self.targets.iter_mut().filter(|target| target.is_for(test)) {
            target.count_run(seed, &outcome.run);
        }
    }

    fn marks(&mut self, names: Vec<String>) {
        self.known.extend(names);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_a_test_and_its_mark() {
        let targets =
            parse("# comment\n\nraft snapshots_3d: raft: a mark: of two parts\n").unwrap();
        let package = "raft".to_owned();
        let test = "snapshots_3d".to_owned();
        let mark = "raft: a mark: of two parts".into();
        assert_eq!(targets, [Target { package, test, mark, times: 1, ..Target::default() }]);

        let targets = parse("kvraft busy_4c 100: a mark").unwrap();
        assert_eq!((targets[0].test.as_str(), targets[0].times), ("busy_4c", 100));

        assert!(parse("kvraft busy_4c often: a mark").is_err());
        assert!(format!("{:#}", parse("\nraft x\n").unwrap_err()).contains("line 2"));
    }
}
