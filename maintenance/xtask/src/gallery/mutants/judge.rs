//! Runs the tests on the mutants: small changes to the code, each behind a numbered switch.
//!
//! The first run of a test notes the mutants that would have changed something in it. The simulator
//! is deterministic, so all other mutants would pass that test, and skip it.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::binaries::Test;
use lab::drive::{End, Interrupts, Plan, drive};

use super::generate::Mutant;
use super::{Code, Options, switch};
use crate::gallery::parallel::in_parallel;
use crate::gallery::run::{Runs, Variable};

/// A test that is silent for this long has failed, because it is in an endless loop.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// A mutant whose tests have run.
pub struct Judged {
    pub mutant: Mutant,
    pub verdict: Verdict,
}

/// The run of a test without any mutant.
struct Probe {
    test: Test,
    passed: bool,
    took: Duration,
    /// How often the simulator has switched between tasks; 0 for a test that is no lab test.
    task_switches: u64,
    /// The mutants that would have changed something in this run.
    differing: BTreeSet<usize>,
    /// The mutants that would not compile without their switch.
    invalid: BTreeSet<usize>,
}

impl Probe {
    fn run(test: &Test, interrupts: &Interrupts) -> Result<Probe> {
        let notes = tempfile::NamedTempFile::new()?;
        let began = labrt::now();
        let runs = run_once(test, (switch::NOTES, notes.path().display().to_string()), interrupts)?;
        let took = began.elapsed();
        let passed = runs.all_passed();
        let task_switches = runs.finished.iter().map(|(_, run)| run.switches).sum();

        // Each line has a mutant's number, after a prefix if that mutant is invalid.
        let notes = std::fs::read_to_string(&notes)?;
        let differing = notes.lines().filter_map(|line| line.parse().ok()).collect();
        let invalid = notes
            .lines()
            .filter_map(|line| line.strip_prefix(switch::INVALID)?.parse().ok())
            .collect();
        Ok(Probe { test: test.clone(), passed, took, task_switches, differing, invalid })
    }
}

/// What the tests have made of a mutant.
pub enum Verdict {
    Caught(Test),
    /// The mutant has passed `passed` of the `differing` tests in which it changes something.
    Survived {
        passed: usize,
        differing: usize,
    },
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Verdict::Caught(test) => write!(f, "is caught by {} {}", test.package, test.path),
            Verdict::Survived { differing: 0, .. } => write!(f, "changes nothing in any test"),
            Verdict::Survived { passed, differing } => {
                write!(f, "passes {passed} of the {differing} tests that it changes")
            }
        }
    }
}

/// Runs each test without a mutant, and then each mutant on the tests in which it differs, the
/// quickest first. Leaves out the mutants that turn out to be invalid.
/// `known_survivors` names the mutants that are expected to pass all tests.
pub fn judge_all(
    mut mutants: Vec<Mutant>,
    tests: Vec<Test>,
    known_survivors: &BTreeSet<&str>,
    options: &Options<'_>,
    interrupts: &Interrupts,
) -> Result<Vec<Judged>> {
    let probes = probe_all(tests, options, interrupts)?;
    mutants.retain(|mutant| !probes.iter().any(|probe| probe.invalid.contains(&mutant.number)));
    let with_limits = mutants
        .into_iter()
        .map(|mutant| (time_limit(&mutant, known_survivors, options), mutant))
        .collect();

    let interrupts = interrupts.clone();
    in_parallel(with_limits, options.jobs, move |(limit, mutant)| {
        let verdict = judge(mutant.number, &probes, *limit, &interrupts)?;
        Ok(Judged { mutant: mutant.clone(), verdict })
    })
}

/// Runs each test without a mutant. Returns the runs that pass, the quickest first.
fn probe_all(
    tests: Vec<Test>,
    options: &Options<'_>,
    interrupts: &Interrupts,
) -> Result<Vec<Probe>> {
    let interrupts = interrupts.clone();
    let mut probes = in_parallel(tests, options.jobs, move |test| Probe::run(test, &interrupts))?;
    for Probe { test, .. } in probes.extract_if(.., |probe| !probe.passed) {
        // Some tests of the libraries compare the documents with the sources, which now differ.
        ensure!(options.code == Code::Libraries, "{} fails without any mutant", test.path);
        println!("{} fails without any mutant, and is left out", test.path);
    }
    sort_quickest_first(&mut probes, options.code);
    Ok(probes)
}

fn sort_quickest_first(probes: &mut [Probe], code: Code) {
    match code {
        // The audit reads the report of the first test that fails. With measured times, its verdict
        // would depend on the machine's load.
        Code::Solutions => {
            probes.sort_by_key(|probe| (probe.task_switches, probe.test.path.clone()));
        }
        // Many tests of the libraries run outside the simulator, so only their time is known.
        Code::Libraries => probes.sort_by_key(|probe| probe.took),
    }
}

/// The time after which a mutant skips its remaining tests.
fn time_limit(
    mutant: &Mutant,
    known_survivors: &BTreeSet<&str>,
    options: &Options<'_>,
) -> Duration {
    // A survivor runs all its tests, so the known ones would take most of the time. They are tested
    // only if the user selects mutants by name.
    let is_skipped = options.names.is_empty() && known_survivors.contains(mutant.name.as_str());
    match options.code {
        Code::Libraries => options.limit,
        Code::Solutions if is_skipped => Duration::ZERO,
        Code::Solutions => Duration::MAX,
    }
}

/// Runs the tests in which a mutant differs, until one fails or the time is up.
fn judge(
    mutant: usize,
    probes: &[Probe],
    limit: Duration,
    interrupts: &Interrupts,
) -> Result<Verdict> {
    let tests: Vec<&Probe> =
        probes.iter().filter(|probe| probe.differing.contains(&mutant)).collect();
    let began = labrt::now();
    let mut passed = 0;
    for Probe { test, .. } in tests.iter().take_while(|_| began.elapsed() < limit) {
        if !run_once(test, (switch::ACTIVE, mutant.to_string()), interrupts)?.all_passed() {
            return Ok(Verdict::Caught(test.clone()));
        }
        passed += 1;
    }
    Ok(Verdict::Survived { passed, differing: tests.len() })
}

/// Runs a test once, without a report.
fn run_once(test: &Test, variable: Variable, interrupts: &Interrupts) -> Result<Runs> {
    // Without a seed, the test takes its own, as it does for users.
    let variables = vec![variable, ("LAB_SEED", String::new())];
    let tests = std::slice::from_ref(test);
    let plan = Plan {
        tests,
        seeds: (1..2).into(),
        jobs: 1,
        patience: SILENCE_TIMEOUT,
        variables,
        ..Plan::default()
    };

    let mut runs = Runs::default();
    ensure!(drive(&plan, interrupts, &mut runs)? == End::Complete, "interrupted");
    Ok(runs)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    fn probe(path: &str, took_ms: u64, task_switches: u64) -> Probe {
        let test = Test {
            package: "kvsrv".to_owned(),
            part: "2".to_owned(),
            path: path.to_owned(),
            binary: PathBuf::new(),
            folder: PathBuf::new(),
        };
        Probe {
            test,
            passed: true,
            took: Duration::from_millis(took_ms),
            task_switches,
            differing: BTreeSet::new(),
            invalid: BTreeSet::new(),
        }
    }

    #[test]
    fn measured_times_order_only_the_tests_of_the_libraries() {
        let order = |code| {
            let mut probes =
                [probe("short_b", 2, 10), probe("long", 1, 500), probe("short_a", 3, 10)];
            sort_quickest_first(&mut probes, code);
            probes.map(|probe| probe.test.path)
        };

        assert_eq!(order(Code::Solutions), ["short_a", "short_b", "long"]);
        assert_eq!(order(Code::Libraries), ["long", "short_b", "short_a"]);
    }
}
