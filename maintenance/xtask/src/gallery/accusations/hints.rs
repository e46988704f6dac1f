//! Scores the hints in failure reports, such as "does it retry?", against the planted bugs.
//!
//! A hint is *right* if the bug is in a component that it suspects. Hints are guesses, so they may
//! be wrong now and then, but one that is often wrong sends students to the wrong file.

use std::collections::{BTreeMap, BTreeSet};

use super::Report;

/// Each line has the components that a hint suspects, a tab, and some of its words.
pub const HINTS: &str = "maintenance/gallery/hints.tsv";

/// A hint must be right at least this many times for each time that it is wrong.
const MIN_RIGHT_PER_WRONG: usize = 4;

/// A line of [`HINTS`].
struct KnownHint<'a> {
    /// Names of components, separated by spaces.
    suspects: &'a str,
    /// The words by which the hint is recognised.
    words: &'a str,
}

impl<'a> KnownHint<'a> {
    fn find(table: &'a str, hint: &str) -> Option<KnownHint<'a>> {
        let mut rows = table.lines().filter_map(|line| line.split_once('\t'));
        let (suspects, words) = rows.find(|(_, words)| hint.contains(words))?;
        Some(KnownHint { suspects, words })
    }

    fn is_right_in(&self, report: &Report) -> bool {
        self.suspects.split(' ').any(|suspect| report.faulty.contains(&suspect))
    }
}

/// How one hint has fared.
#[derive(Default)]
struct HintScore<'a> {
    right: usize,
    /// The names of the reports in which it suspects only innocent components.
    wrong: Vec<&'a str>,
}

/// How all hints have fared.
pub struct HintResults {
    /// How often a hint was right.
    pub right: usize,
    /// A line for each hint that misleads, or that [`HINTS`] lacks.
    pub problems: BTreeSet<String>,
}

/// Scores the hints of all reports. `table` is the text of [`HINTS`].
pub fn score_hints(table: &str, reports: &[Report]) -> HintResults {
    let mut scores: BTreeMap<&str, HintScore> = BTreeMap::new();
    let mut problems = BTreeSet::new();
    for report in reports {
        for hint in &report.hints {
            let Some(known) = KnownHint::find(table, hint) else {
                problems.insert(format!("add this hint to {HINTS}: {hint}"));
                continue;
            };
            let score = scores.entry(known.words).or_default();
            if known.is_right_in(report) {
                score.right += 1;
            } else {
                score.wrong.push(&report.name);
            }
        }
    }

    for (words, HintScore { right, wrong }) in &scores {
        if *right < MIN_RIGHT_PER_WRONG * wrong.len() {
            let wrong = wrong.join(", ");
            problems.insert(format!(
                "the hint \"{words}\" is right {right} times, and wrong for {wrong}"
            ));
        }
    }
    HintResults { right: scores.values().map(|score| score.right).sum(), problems }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gallery::accusations::component;

    /// Five reports with the same hint, for bugs in the server, in rsm, and thrice in the clerk.
    fn reports() -> [Report; 5] {
        let clerk = "kvraft/src/append/clerk.rs";
        ["kvraft/src/append/server.rs", "rsm/src/lib.rs", clerk, clerk, clerk].map(|file| Report {
            faulty: vec![component(file)],
            hints: vec!["does it retry?".to_owned()],
            ..Report::default()
        })
    }

    #[test]
    fn a_hint_may_be_wrong_one_time_in_five() {
        let of_five = score_hints("clerk rsm\tretry", &reports());
        assert_eq!((of_five.right, of_five.problems.len()), (4, 0));

        let of_four = score_hints("clerk rsm\tretry", &reports()[..4]);
        assert_eq!((of_four.right, of_four.problems.len()), (3, 1));
    }

    #[test]
    fn an_unlisted_hint_is_reported_once() {
        let results = score_hints("clerk\tanother hint", &reports());
        assert_eq!((results.right, results.problems.len()), (0, 1));
    }
}
