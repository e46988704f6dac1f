//! The result of running the tests against a planted bug: whether they have caught it, and whether
//! their report names its cause. [`score_file`] stores these results, and [`summary`] counts them.
//!
//! Besides bugs, the gallery has *harmless variants*: changes that keep the code correct, and must
//! pass the tests.

mod score_file;
mod summary;
#[cfg(test)]
mod tests;

use std::fmt;

use super::{Bug, Kind};

pub use score_file::{caught_by, merge_results, regressions};
pub use summary::{describe_totals, with_summary};

/// The run that has caught a bug.
#[derive(Clone)]
pub struct Caught {
    pub seed: u64,
    pub test: String,
    /// The kind of failure, for example `time limit`.
    pub kind: String,
    /// First line of its report.
    pub first_line: String,
    /// The hints in its report.
    pub hints: Vec<String>,
}

/// The result for one bug.
pub struct BugResult {
    pub bug: Bug,
    pub caught: Option<Caught>,
    /// The last seed that was begun.
    pub seeds: u64,
    /// Of the seeds that must all catch a bug that harms safety, those under which it passes.
    pub missing_seeds: Vec<u64>,
    pub cpu_s: f64,
    /// The line of the failure report that blames code which the bug has not changed, if any.
    pub accusation: Option<String>,
}

/// Where a failure report names the rule that a bug breaks, or its cause.
enum CauseNamed {
    InFirstLine,
    InHint,
    Nowhere,
}

impl CauseNamed {
    fn cell(&self) -> &'static str {
        match self {
            CauseNamed::InFirstLine => "yes",
            CauseNamed::InHint => "hint",
            CauseNamed::Nowhere => "",
        }
    }

    fn parse(cell: &str) -> CauseNamed {
        match cell {
            "yes" => CauseNamed::InFirstLine,
            "hint" => CauseNamed::InHint,
            _ => CauseNamed::Nowhere,
        }
    }
}

/// What the tests have made of a bug or a harmless variant: the column `result`.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Verdict {
    /// `seed` is `None` if it is unreadable in score.tsv. The bug still counts as caught, so that a
    /// typo there cannot hide a regression.
    Caught {
        seed: Option<u64>,
    },
    Missed,
    HarmlessPasses,
    HarmlessBlamed,
}

impl Verdict {
    fn parse(cell: &str) -> Verdict {
        if cell.starts_with("seed") {
            let seed = cell.strip_prefix("seed ").and_then(|number| number.parse().ok());
            return Verdict::Caught { seed };
        }
        match cell {
            "passes" => Verdict::HarmlessPasses,
            "blamed" => Verdict::HarmlessBlamed,
            _ => Verdict::Missed,
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Caught { seed: Some(seed) } => f.pad(&format!("seed {seed}")),
            Verdict::Caught { seed: None } => f.pad("seed ?"),
            Verdict::Missed => f.pad("missed"),
            Verdict::HarmlessPasses => f.pad("passes"),
            Verdict::HarmlessBlamed => f.pad("blamed"),
        }
    }
}

impl BugResult {
    fn cause_named(&self) -> CauseNamed {
        let Some(caught) = &self.caught else { return CauseNamed::Nowhere };
        if self.names_cause(&format!("{} {}", caught.kind, caught.first_line)) {
            CauseNamed::InFirstLine
        } else if caught.hints.iter().any(|hint| self.names_cause(hint)) {
            CauseNamed::InHint
        } else {
            CauseNamed::Nowhere
        }
    }

    /// Whether a line of a report has one of the phrases that the bug's entry expects.
    fn names_cause(&self, line: &str) -> bool {
        let line = line.to_lowercase();
        self.bug.caught_by.iter().any(|phrase| line.contains(&phrase.to_lowercase()))
    }

    fn verdict(&self) -> Verdict {
        match (&self.caught, self.bug.kind) {
            (None, Kind::Harmless) => Verdict::HarmlessPasses,
            (Some(_), Kind::Harmless) => Verdict::HarmlessBlamed,
            (None, _) => Verdict::Missed,
            (Some(caught), _) => Verdict::Caught { seed: Some(caught.seed) },
        }
    }

    pub fn terminal_line(&self) -> String {
        let columns = format!("{:28} {:10} {:5.1} s", self.bug.id, self.verdict(), self.cpu_s);
        let Some(Caught { test, first_line, .. }) = &self.caught else {
            return format!("{columns}  {} seeds", self.seeds);
        };
        let named = match self.cause_named() {
            CauseNamed::InFirstLine => "",
            CauseNamed::InHint => " (named by a hint)",
            CauseNamed::Nowhere => " (not named)",
        };
        format!("{columns}  {test}{named}: {first_line}")
    }
}
