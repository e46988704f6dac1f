//! `lab gallery --safety yes`: checks that the right planted changes count as safety violations.
//!
//! A run is *flagged* if its failure counts as a violation, which lowers a grade.
//! Some test that students get must flag each bug with `harm: safety`. It may be an optional one,
//! because the graded tests do not check every rule, such as those about failing disks. No graded
//! test may flag a harmless variant. A run has the same verdict here as in the grader, because both
//! get it from the same function of `runner`.
//!
//! The search for a flag goes on after other failures. It begins with the test that has caught the
//! bug before, so most bugs need a single run.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::binaries::Test;
use lab::drive::{End, Interrupts, Plan, drive};
use lab::parts;

use super::hunt::SAFETY_SEEDS;
use super::parallel::in_parallel;
use super::run::{Failure, Runs};
use super::{Bug, Kind, Planted, VARIABLE, table};

/// No grade file in `grading/` has these parts, so a flag in their tests would cost nothing.
const UNGRADED_PARTS: [&str; 2] = ["kvlimit1", "nemesis"];

/// A run that is silent for this long is in an endless loop, and is killed.
const SILENCE_TIMEOUT: Duration = Duration::from_mins(1);

/// What the tests have made of a bug or a harmless variant.
pub struct Trial {
    bug: Bug,
    /// The first flagged run: its test, its seed and its message.
    flagged_by: Option<String>,
}

impl Trial {
    /// A line that says what is wrong, if anything is.
    fn offence(&self) -> Option<String> {
        let id = &self.bug.id;
        match (self.bug.kind, &self.flagged_by) {
            (Kind::Harmless, Some(run)) => Some(format!("{id} is harmless, but flagged by {run}")),
            (Kind::Bug, None) => Some(format!(
                "{id} harms safety, but no test flags it under the seeds 1 to {SAFETY_SEEDS}"
            )),
            _ => None,
        }
    }
}

/// Whether the check applies. Any other bug may or may not violate safety.
pub fn applies_to(bug: &Bug) -> bool {
    bug.harms_safety || bug.kind == Kind::Harmless
}

/// Tries the chosen bugs, `jobs` at a time, and prints a line for each. `scores` is the text of
/// score.tsv.
pub fn try_bugs(
    planted: &Planted,
    scores: &str,
    jobs: usize,
    interrupts: &Interrupts,
) -> Result<Vec<Trial>> {
    let mut searches = Vec::new();
    for &switch in &planted.chosen {
        let bug = planted.bugs[switch].clone();
        let tests = likely_tests_first(&bug, &planted.tests, scores);
        ensure!(!tests.is_empty(), "{}: the packages under `tests` have no suitable test", bug.id);
        searches.push(Search { bug, switch, tests });
    }

    let interrupts = interrupts.clone();
    in_parallel(searches, jobs, move |search| {
        let flagged_by = search.find_flag(|test, seed| search.run(test, seed, &interrupts))?;
        println!("{:44} {}", search.bug.id, flagged_by.as_deref().unwrap_or("not flagged"));
        Ok(Trial { bug: search.bug.clone(), flagged_by })
    })
}

/// Prints the offenders and the totals. Returns whether there are no offenders.
pub fn summarise(trials: &[Trial]) -> Result<bool> {
    ensure!(!trials.is_empty(), "no selected bug has `harm: safety` or is harmless");

    println!();
    let offences: Vec<String> = trials.iter().filter_map(Trial::offence).collect();
    for line in &offences {
        println!("{line}");
    }

    let kinds = [(Kind::Bug, "bugs that harm safety"), (Kind::Harmless, "harmless variants")];
    for (kind, name) in kinds {
        let of_kind = || trials.iter().filter(|trial| trial.bug.kind == kind);
        let flagged = of_kind().filter(|trial| trial.flagged_by.is_some()).count();
        println!("{flagged} of {} {name} are flagged.", of_kind().count());
    }
    Ok(offences.is_empty())
}

fn is_graded(test: &Test) -> bool {
    parts::of_test(test.name()).is_some_and(|part| !UNGRADED_PARTS.contains(&part.name.as_str()))
}

/// Whether it counts if `test` flags `bug`.
fn counts_for(bug: &Bug, test: &Test) -> bool {
    let is_in_handouts = !test.path.starts_with("library::");
    is_graded(test) || (bug.kind == Kind::Bug && is_in_handouts)
}

/// The tests that count for a bug: first the one that has caught it, then the rest of that test's
/// part, then the other graded tests, and last the optional ones.
fn likely_tests_first(bug: &Bug, all: &[Test], scores: &str) -> Vec<Test> {
    let mut tests = all.to_vec();
    tests.retain(|test| bug.tests.contains(&test.package) && counts_for(bug, test));
    tests.sort_by_key(|test| !is_graded(test));

    if let Some((catcher, _seed)) = table::caught_by(scores, &bug.id) {
        let part = parts::of_test(catcher);
        tests.sort_by_key(|test| (test.name() != catcher, parts::of_test(test.name()) != part));
    }
    tests
}

/// The search for a flagged run with one bug.
struct Search {
    bug: Bug,
    /// The build contains all bugs, and this number turns on `bug`.
    switch: usize,
    tests: Vec<Test>,
}

impl Search {
    /// A harmless variant always needs all of its runs, so it gets only the default seed.
    fn seeds(&self) -> RangeInclusive<u64> {
        if self.bug.kind == Kind::Harmless { 1..=1 } else { 1..=SAFETY_SEEDS }
    }

    /// Runs a test with the bug, and returns its failure.
    fn run(&self, test: &Test, seed: u64, interrupts: &Interrupts) -> Result<Option<Failure>> {
        let plan = Plan {
            tests: std::slice::from_ref(test),
            seeds: (seed..seed + 1).into(),
            jobs: 1,
            patience: SILENCE_TIMEOUT,
            variables: vec![(VARIABLE, self.switch.to_string())],
            ..Plan::default()
        };

        let mut runs = Runs::default();
        ensure!(drive(&plan, interrupts, &mut runs)? == End::Complete, "interrupted");
        Ok(runs.finished.pop().and_then(|(_, run)| run.failure))
    }

    /// Describes the first run that is flagged, if any. `run` runs a test under a seed.
    fn find_flag(
        &self,
        run: impl Fn(&Test, u64) -> Result<Option<Failure>>,
    ) -> Result<Option<String>> {
        for seed in self.seeds() {
            for test in &self.tests {
                if let Some(Failure { broke_safety: true, what, .. }) = run(test, seed)? {
                    return Ok(Some(format!("{}, seed {seed}: {what}", test.name())));
                }
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use handout::bugs::parse;

    use super::*;

    fn planted(kind: &str) -> Bug {
        let properties = "believed: x\n breaks: y\n caught by: z\n tests: raft";
        let text = format!("{kind} one\n {properties}\n file: f\n - a\n + b\n");
        parse(&text).unwrap().remove(0)
    }

    fn raft_test(path: &str) -> Test {
        let (part, binary, folder) = Default::default();
        Test { path: path.to_owned(), package: "raft".to_owned(), part, binary, folder }
    }

    /// A trial in which every run fails, and only that of `b_3a` under `flagged_seed` is flagged.
    fn trial(kind: &str, flagged_seed: u64) -> Trial {
        let bug = planted(kind);
        let tests = ["a_3a", "b_3a"].map(raft_test);

        let search = Search { bug: bug.clone(), switch: 0, tests: tests.to_vec() };
        let flagged_by = search.find_flag(|test, seed| {
            let broke_safety = test.path == "b_3a" && seed == flagged_seed;
            Ok(Some(Failure { broke_safety, ..Failure::default() }))
        });
        Trial { bug, flagged_by: flagged_by.unwrap() }
    }

    #[test]
    fn a_bug_must_be_flagged_and_not_only_fail() {
        assert!(summarise(&[trial("bug", SAFETY_SEEDS)]).unwrap());
        assert!(!summarise(&[trial("bug", SAFETY_SEEDS + 1)]).unwrap());
    }

    #[test]
    fn a_harmless_variant_must_not_be_flagged() {
        assert!(summarise(&[trial("harmless", SAFETY_SEEDS + 1)]).unwrap());
        assert!(!summarise(&[trial("harmless", 1)]).unwrap());
    }

    #[test]
    fn optional_tests_count_only_for_bugs_and_come_last() {
        let all = ["disk::optional", "library::ours", "votes::graded_3a"].map(raft_test);
        let paths_for = |kind| -> Vec<String> {
            likely_tests_first(&planted(kind), &all, "").into_iter().map(|test| test.path).collect()
        };

        assert_eq!(paths_for("bug"), ["votes::graded_3a", "disk::optional"]);
        assert_eq!(paths_for("harmless"), ["votes::graded_3a"]);
    }

    #[test]
    fn a_check_of_no_bug_is_an_error() {
        assert!(summarise(&[]).is_err());
    }
}
