//! `lab gallery --mutants`: changes the code mechanically, one token or statement at a time, and
//! runs the tests as a user does: once, under the default seed. This finds the mistakes that nobody
//! has thought of.
//!
//! ```text
//!   generate.rs ──▶ copy.rs: one build with all switches ──▶ judge.rs ──▶ survivors.txt
//! ```

mod copy;
mod generate;
mod judge;
#[allow(dead_code, reason = "the mutated crates call its functions")]
mod switch;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::binaries::Selection;
use lab::drive::Interrupts;

use super::accusations::{self, Report};
pub use copy::Code;
use copy::{build, is_among, tests_of, write_copy};
use generate::Mutant;
use judge::{Judged, Verdict, judge_all};

/// The mutants of the solutions that may pass: indented names, below their reason.
const SURVIVORS: &str = "maintenance/gallery/survivors.txt";

/// The options of the command that concern mutants.
pub struct Asked<'a> {
    pub code: Code,
    /// Words, separated by commas, one of which a mutant's name must contain.
    pub names: &'a str,
    /// The time after which a mutant of the libraries skips its remaining tests.
    pub limit: Duration,
    /// Whether to check the failure report of each mutant that is caught.
    pub audits: bool,
    pub jobs: usize,
}

/// Tests each mutant, and prints the score. Returns false if a mutant of the solutions has survived
/// without a reason, or if the audit has found a fault in the reports.
pub fn run(root: &Path, asked: &Asked<'_>) -> Result<bool> {
    let (copy, mutants) = write_copy(root, asked.code)?;
    let is_wanted = |name: &str| asked.names.split(',').any(|word| name.contains(word.trim()));
    let list = std::fs::read_to_string(root.join(SURVIVORS)).context(SURVIVORS)?;
    let mut listed: BTreeSet<&str> =
        list.lines().filter_map(|line| line.strip_prefix("    ")).collect();
    listed.retain(|name| asked.code == Code::Solutions && is_wanted(name));
    ensure!(
        mutants.iter().any(|mutant| is_wanted(&mutant.name)),
        "no mutant's name contains `{}`",
        asked.names
    );
    let built = build(root, &copy, asked.code)?;
    let interrupts = Interrupts::catch()?;

    let mut results = Vec::new();
    for (paths, tested_by) in asked.code.units() {
        let mut chosen = mutants.clone();
        chosen.retain(|mutant| is_among(&mutant.file, paths) && is_wanted(&mutant.name));
        if !chosen.is_empty() {
            let tests = tests_of(&Selection::parse("", tested_by)?, &built)?;
            let judged = judge_all(chosen, tests, &listed, asked, &interrupts)?;
            println!("{tested_by}: {}", score(&judged));
            results.extend(judged);
        }
    }

    let line = |(mutant, verdict): &Judged| {
        format!("{}\t{}\t{}\t{verdict}\n", mutant.number, mutant.line, mutant.name)
    };
    let file = copy.with_extension("tsv");
    std::fs::write(&file, String::from_iter(results.iter().map(line)))?;
    println!("together: {}; see {}", score(&results), file.display());

    let list_is_current = asked.code == Code::Libraries || compare_with_list(&results, listed);
    let reports_are_true = !asked.audits || audit(root, results, asked.jobs)?;
    Ok(list_is_current && reports_are_true)
}

fn score(results: &[Judged]) -> String {
    let caught =
        results.iter().filter(|(_, verdict)| matches!(verdict, Verdict::Caught(_))).count();
    format!("the tests catch {caught} of {} mutants", results.len())
}

/// Prints where the results differ from [`SURVIVORS`]. Returns whether that list may stay as it is.
fn compare_with_list(results: &[Judged], mut listed: BTreeSet<&str>) -> bool {
    let mut problems = Vec::new();
    for (Mutant { number, line, name, .. }, verdict) in results {
        match (verdict, listed.remove(name.as_str())) {
            // A wasteful mutant may exceed a limit under one seed and not under the next.
            (Verdict::Caught(_), true) => println!("a listed survivor {verdict}:\n    {name}"),
            (Verdict::Survived { .. }, false) => {
                problems.push(format!("mutant {number}, in line {line}, {verdict}:\n    {name}"));
            }
            _ => {}
        }
    }

    problems.extend(listed.iter().map(|name| format!("{SURVIVORS} names no mutant:\n    {name}")));
    if !problems.is_empty() {
        println!("\n{}\n\nmaintenance/gallery/README.md says what to do", problems.join("\n"));
    }
    problems.is_empty()
}

/// [Checks](accusations) the report of the test that has caught each mutant.
fn audit(root: &Path, results: Vec<Judged>, jobs: usize) -> Result<bool> {
    let reports = in_parallel(results, jobs, |(mutant, verdict)| {
        let Verdict::Caught(test) = verdict else { return Ok(None) };
        let switch = (switch::ACTIVE, mutant.number.to_string());
        Report::of(&format!("mutant {}", mutant.number), test, &[switch], &[&mutant.file])
    })?;
    accusations::summarise(root, &Vec::from_iter(reports.into_iter().flatten()))
}

/// Calls `work` for all items on `jobs` threads, and returns the results in the items' order.
pub(super) fn in_parallel<T: Send + Sync + 'static, R: Send + 'static>(
    items: Vec<T>,
    jobs: usize,
    work: impl Fn(&T) -> Result<R> + Send + Sync + 'static,
) -> Result<Vec<R>> {
    let items = Arc::new(items);
    let work = Arc::new(work);
    let next_index = Arc::new(AtomicUsize::new(0));

    let mut threads = Vec::new();
    for _ in 0..jobs {
        let items = Arc::clone(&items);
        let work = Arc::clone(&work);
        let next_index = Arc::clone(&next_index);
        threads.push(labrt::spawn(move || -> Result<BTreeMap<usize, R>> {
            let mut results = BTreeMap::new();
            loop {
                let index = next_index.fetch_add(1, Ordering::Relaxed);
                let Some(item) = items.get(index) else { return Ok(results) };
                results.insert(index, work(item)?);
            }
        }));
    }

    let mut results = BTreeMap::new();
    for thread in threads {
        results.extend(thread.join().ok().context("a thread has panicked")??);
    }
    Ok(results.into_values().collect())
}
