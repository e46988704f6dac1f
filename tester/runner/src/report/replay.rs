//! The output of a replay (`LAB_REPLAY=1`), which runs one seed twice and writes all its files.
//!
//! The last line says whether the run is reproducible. That is decided by its *trace hash*, a hash
//! over all steps of the simulation. Both runs must have the same one, and it must equal
//! `LAB_EXPECT` if that is set.

use std::fmt::Write as _;

use super::files::{Files, write_files};
use super::full_report;
use crate::budget::STEPS_OF_REPLAY;
use crate::outcome::Outcome;
use crate::run::Case;

/// The result of [`replay`].
pub(crate) struct Replay {
    pub(crate) text: String,
    /// Whether both runs had the same trace hash, and it was the expected one.
    pub(crate) is_reproducible: bool,
}

/// Repeats a run and writes all its files, whether it passed or failed.
pub(crate) fn replay(case: Case<'_>, outcome: &Outcome, expected_hash: Option<u64>) -> Replay {
    let test = case.test;
    let budget = outcome.run.report_budget();
    budget.set(STEPS_OF_REPLAY);
    let Files { lines, divergence, second_run, explanation } = write_files(case, outcome);

    let mut text = outcome.output.clone();
    if !outcome.verdict.is_pass() {
        text.push_str(&full_report(test, second_run.as_ref().unwrap_or(outcome), &explanation));
    }
    text.extend(lines.into_iter().chain(budget.omissions_line()).map(|line| format!("  {line}\n")));

    let (Some(hash), Some(seed)) = (outcome.trace_hash, outcome.seed) else {
        // A run on threads has nothing to compare.
        return Replay { text, is_reproducible: true };
    };
    if outcome.is_hung() {
        let name = test.name();
        let _ = writeln!(text, "{name} seed {seed}: fail; the run hangs, so it was made only once");
        return Replay { text, is_reproducible: false };
    }

    let unmet_hash = expected_hash.filter(|expected| *expected != hash);
    let _ = match (&divergence, unmet_hash) {
        (Some(divergence), _) => writeln!(text, "NOT REPEATABLE: {divergence}"),
        (None, Some(expected)) => writeln!(
            text,
            "NOT THE SAME RUN: expected trace {expected:016x}, but both runs have {hash:016x}. \
             Either the code or the options have changed since then, or the code under test \
             depends on its process: hasher keys, addresses, environment variables, a static \
             (docs/testing/simulator-rules.md)"
        ),
        (None, None) => writeln!(
            text,
            "{} seed {seed}: {}; both runs are equal to the last of {} switches \
             (trace {hash:016x})",
            test.name(),
            outcome.verdict.word(),
            outcome.switches
        ),
    };
    Replay { text, is_reproducible: divergence.is_none() && unmet_hash.is_none() }
}
