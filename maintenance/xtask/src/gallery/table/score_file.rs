//! Reads and updates `maintenance/gallery/score.tsv`, which has the latest result of each planted
//! bug. The functions here take and return its text, and leave the disk to their callers.
//!
//! The file has these columns, separated by tabs:
//!
//! ```text
//! bugs of            name           result   test             cause named   broken rule
//! gallery/raft       votes-twice    seed 2   re_election_3a   yes           one vote in a term
//! gallery/harmless   small-batches  passes
//! ```

use std::collections::BTreeMap;

use super::{BugResult, CauseNamed, Verdict};
use crate::gallery::{Bug, Kind};

/// The first line of score.tsv.
const COLUMNS: &str = "bugs of\tname\tresult\ttest\tfirst line names rule or cause\tbroken rule";

impl BugResult {
    pub(super) fn tsv_line(&self) -> String {
        let Bug { file, id, breaks, .. } = &self.bug;
        let test = self.caught.as_ref().map_or("", |caught| caught.test.as_str());
        let named = self.cause_named().cell();
        format!("{file}\t{id}\t{}\t{test}\t{named}\t{breaks}", self.verdict())
    }
}

/// A line of score.tsv, as [`BugResult::tsv_line`] writes it.
pub(super) struct ScoreLine<'a> {
    pub(super) file: &'a str,
    pub(super) id: &'a str,
    pub(super) verdict: Verdict,
    test: &'a str,
    pub(super) named: CauseNamed,
}

impl ScoreLine<'_> {
    /// Missing cells count as empty, and an unknown result as a miss. Parsing therefore never
    /// fails, not even for the line with the names of the columns.
    pub(super) fn parse(line: &str) -> ScoreLine<'_> {
        let mut cells = line.split('\t');
        let [file, id, verdict, test, named] =
            std::array::from_fn(|_| cells.next().unwrap_or_default());
        ScoreLine {
            file,
            id,
            verdict: Verdict::parse(verdict),
            test,
            named: CauseNamed::parse(named),
        }
    }
}

/// The test and the seed that have caught a bug, according to `scores`, the text of score.tsv.
pub fn caught_by<'a>(scores: &'a str, id: &str) -> Option<(&'a str, u64)> {
    let record = scores.lines().map(ScoreLine::parse).find(|record| record.id == id)?;
    let Verdict::Caught { seed } = record.verdict else { return None };
    Some((record.test, seed?))
}

/// The new content of the file: a line for each bug in `all`. Bugs without a new result keep their
/// line from `old_scores`.
pub fn merge_results(results: &[BugResult], old_scores: &str, all: &[Bug]) -> String {
    let old = old_scores.lines().map(|line| (ScoreLine::parse(line).id, line.to_owned()));
    let mut known: BTreeMap<&str, String> = old.collect();
    known.extend(results.iter().map(|result| (result.bug.id.as_str(), result.tsv_line())));

    let lines = all.iter().filter_map(|bug| known.get(bug.id.as_str()));
    lines.fold(format!("{COLUMNS}\n"), |text, line| text + line + "\n")
}

/// Harmless variants that were rejected, missed bugs that the file lists as caught, and bugs that
/// harm safety but pass under some seed.
pub fn regressions(results: &[BugResult], old_scores: &str) -> Vec<String> {
    let was_caught = |id: &str| {
        let mut lines = old_scores.lines().map(ScoreLine::parse);
        lines.any(|record| record.id == id && matches!(record.verdict, Verdict::Caught { .. }))
    };
    let problem = |result: &BugResult| match (result.bug.kind, &result.caught) {
        (Kind::Harmless, Some(_)) => {
            Some(format!("{} is harmless, but the tests reject it", result.bug.id))
        }
        (Kind::Bug, None) if was_caught(&result.bug.id) => {
            Some(format!("{} was caught before, and is missed now", result.bug.id))
        }
        _ if !result.missing_seeds.is_empty() => Some(format!(
            "{} harms safety, but passes under the seeds {:?}: give it a staged test",
            result.bug.id, result.missing_seeds
        )),
        _ => None,
    };
    results.iter().filter_map(problem).collect()
}
