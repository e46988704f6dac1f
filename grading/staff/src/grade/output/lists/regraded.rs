//! Finds the grades that have changed because the same work was graded again.
//!
//! A new grade file, key or release can do that to a whole class, for example when `--new` is run
//! for one latecomer. The changes are derived from the saved gradings, so they stay listed after an
//! interruption, after `--table`, and after a further grading that gives the same points.

use std::collections::BTreeMap;

use super::{Lists, ROUNDING};
use crate::grade::lateness::due::Due;
use crate::grade::lateness::{arrival, penalty};
use crate::grade::output::by_hand;
use crate::grade::output::report::{Report, Status};
use crate::grade::output::results::{Counted, Results};

impl Lists<'_> {
    /// One remark with all changed grades, if there are any. `dues` has each result's deadline.
    pub(super) fn regraded(
        &self,
        results: &Results,
        dues: &BTreeMap<String, Due>,
    ) -> Option<String> {
        let mut changes = Vec::new();
        for (name, counted) in &results.counted {
            if let Some(before) = self.points_before_regrading(counted, dues.get(name)) {
                changes.push(format!("{name} from {before:.2} to {:.2}", counted.report.points));
            }
        }
        if changes.is_empty() {
            return None;
        }

        Some(format!(
            "Grading the same work again has changed these points: {}. Tell the students if they \
             have seen the old ones, and review their lines in {}, which still apply.",
            changes.join(", "),
            by_hand::FILE
        ))
    }

    /// The last points of the work that counts, among those that differ from its present ones.
    fn points_before_regrading(&self, counted: &Counted, due: Option<&Due>) -> Option<f64> {
        let current = &counted.report;
        if !has_points(current) {
            return None;
        }

        let newest_first = counted.superseded.iter().rev().filter(|earlier| has_points(earlier));
        newest_first
            .take_while(|earlier| has_graded_the_work_of(earlier, current))
            .map(|earlier| self.points_under_term(earlier, due))
            .find(|points| (points - current.points).abs() > ROUNDING)
    }

    /// What a grading would be worth under the present term file. An extension that was granted
    /// between two gradings thus makes no difference between them.
    fn points_under_term(&self, grading: &Report, due: Option<&Due>) -> f64 {
        let mut report = grading.clone();
        if let Some(due) = due {
            penalty::apply(&mut report, due, arrival::from_roster(self.course, grading, due));
        }
        report.points
    }
}

/// Whether a grading has led to points, even if to none, as for work that does not build.
fn has_points(report: &Report) -> bool {
    !matches!(report.status, Status::Unreadable | Status::Unfinished)
}

/// Whether `earlier` had the files that count in `current`, perhaps as a commit that lost then.
fn has_graded_the_work_of(earlier: &Report, current: &Report) -> bool {
    // The earliest releases recorded no hash.
    let had_same_files = earlier.digest.is_empty()
        || earlier.digest == current.digest
        || earlier.versions.iter().any(|version| version.digest == current.digest);
    had_same_files && earlier.title == current.title
}
