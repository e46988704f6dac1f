//! `lab gallery --mutants`: changes the code mechanically, one token or statement at a time, and
//! runs the tests as a user does: once, under the default seed. This finds the mistakes that nobody
//! has thought of.
//!
//! Each change is a *mutant*, and one that passes all tests is a *survivor*.
//!
//! ```text
//!   generate.rs ──▶ copy.rs: one build with all switches ──▶ judge.rs ──▶ survivors.txt
//! ```

mod copy;
mod generate;
mod judge;
#[allow(dead_code, reason = "the mutated crates call its functions")]
mod switch;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::binaries::Selection;
use lab::drive::Interrupts;

use super::accusations::{self, Report};
use super::parallel::in_parallel;
pub use copy::{Code, GENERATOR, insert_mutants};
use copy::{build, tests_of};
use generate::Mutant;
use judge::{Judged, Verdict, judge_all};

/// The mutants of the solutions that may pass: indented names, below their reason.
const SURVIVORS: &str = "maintenance/gallery/survivors.txt";

/// The options of the command that concern mutants.
pub struct Options<'a> {
    pub code: Code,
    /// Words, separated by commas, one of which a mutant's name must contain.
    pub names: &'a str,
    /// The time after which a mutant of the libraries skips its remaining tests.
    pub limit: Duration,
    /// Whether to check the failure report of each mutant that is caught.
    pub audits: bool,
    pub jobs: usize,
}

impl Options<'_> {
    fn selects(&self, name: &str) -> bool {
        self.names.split(',').any(|word| name.contains(word.trim()))
    }

    /// The selected names in the text of [`SURVIVORS`].
    fn listed_survivors<'list>(&self, list: &'list str) -> BTreeSet<&'list str> {
        let names = list.lines().filter_map(|line| line.strip_prefix("    "));
        names.filter(|name| self.code == Code::Solutions && self.selects(name)).collect()
    }
}

/// Tests each mutant, and prints the score. Returns false if a mutant of the solutions has survived
/// without a reason, or if the audit has found a fault in the reports.
pub fn run(root: &Path, options: &Options<'_>) -> Result<bool> {
    let mut files = options.code.files(root)?;
    let mutants = insert_mutants(&mut files, options.code)?;
    let survivors_file = std::fs::read_to_string(root.join(SURVIVORS)).context(SURVIVORS)?;
    let listed = options.listed_survivors(&survivors_file);
    ensure!(
        mutants.iter().any(|mutant| options.selects(&mutant.name)),
        "no mutant's name contains `{}`",
        options.names
    );
    let copy = options.code.copy(root);
    let built = build(&copy, files, options.code)?;
    let interrupts = Interrupts::catch()?;

    // A unit is a group of files whose mutants face the same tests.
    let mut results = Vec::new();
    for unit in options.code.units() {
        let tested_by = unit.tested_by;
        let mut chosen = mutants.clone();
        chosen.retain(|mutant| unit.contains(&mutant.file) && options.selects(&mutant.name));
        if !chosen.is_empty() {
            let tests = tests_of(&Selection::parse("", tested_by)?, &built)?;
            let judged = judge_all(chosen, tests, &listed, options, &interrupts)?;
            println!("{tested_by}: {}", score(&judged));
            results.extend(judged);
        }
    }

    let file = copy.folder.with_extension("tsv");
    std::fs::write(&file, results.iter().map(tsv_line).collect::<String>())?;
    println!("together: {}; see {}", score(&results), file.display());

    // Only the solutions have a list of accepted survivors.
    let list_is_current = options.code == Code::Libraries || compare_with_list(&results, listed);
    let reports_are_true = !options.audits || audit(root, results, options.jobs)?;
    Ok(list_is_current && reports_are_true)
}

fn tsv_line(Judged { mutant, verdict }: &Judged) -> String {
    format!("{}\t{}\t{}\t{verdict}\n", mutant.number, mutant.line, mutant.name)
}

fn score(results: &[Judged]) -> String {
    let caught =
        results.iter().filter(|judged| matches!(judged.verdict, Verdict::Caught(_))).count();
    format!("the tests catch {caught} of {} mutants", results.len())
}

/// Prints where the results differ from [`SURVIVORS`]. Returns whether that list may stay as it is.
fn compare_with_list(results: &[Judged], mut listed: BTreeSet<&str>) -> bool {
    let mut problems = Vec::new();
    for Judged { mutant: Mutant { number, line, name, .. }, verdict } in results {
        let is_listed = listed.remove(name.as_str());
        match verdict {
            // A wasteful mutant may exceed a limit under one seed and not under the next.
            Verdict::Caught(_) if is_listed => println!("a listed survivor {verdict}:\n    {name}"),
            Verdict::Survived { .. } if !is_listed => {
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
    let reports = in_parallel(results, jobs, |Judged { mutant, verdict }| {
        let Verdict::Caught(test) = verdict else { return Ok(None) };
        let switch = (switch::ACTIVE, mutant.number.to_string());
        Report::audit_run(&format!("mutant {}", mutant.number), test, &[switch], &[&mutant.file])
    })?;
    accusations::summarise(root, &Vec::from_iter(reports.into_iter().flatten()))
}
