//! Finds the grades that may be too low because the wrong work counts.
//!
//! Many steps choose among a student's uploads, commits and gradings. We do not ask each to report
//! its doubts, but apply one rule to the final grade: a student below full points is listed if
//! other work of hers for this assignment
//!
//! * has scored higher, or
//! * is newer, could have scored higher, and got no grade.
//!
//! A student is also listed if any work has scored more than a `set` that was entered before it,
//! because the staff did not know that score when they chose the points.
//!
//! Each piece of work bears the penalty that the term file gives it now, so work that loses only by
//! being late is not listed. The rule changes no grade. The staff settles an entry by naming the
//! work's hash in `by-hand.csv`, which leaves the rule in force for any further work.

use std::collections::BTreeMap;

use super::{Lists, ROUNDING, Row};
use crate::grade::lateness::due::Due;
use crate::grade::lateness::{arrival, penalty};
use crate::grade::output::by_hand::Set;
use crate::grade::output::report::Status;
use crate::grade::output::results::{Counted, Work};

/// Work that does not count, but perhaps should.
pub(super) struct OtherWork<'a> {
    pub work: &'a Work,
    /// Its points after the late penalty. Without a grade, the most that it could have got.
    pub points: f64,
    /// The `set` that it exceeds, if it is listed for that reason.
    pub hidden_by: Option<Set>,
}

impl Lists<'_> {
    /// The work that the rule lists for a student. `dues` has the deadline of each result.
    pub(super) fn other_work<'a>(
        &self,
        row: &Row<'a>,
        dues: &BTreeMap<String, Due>,
    ) -> Vec<OtherWork<'a>> {
        let Some(counted) = row.counted else { return Vec::new() };
        let due = dues.get(&row.member.graded_as);

        let mut listed = Vec::new();
        for work in &counted.known_work {
            let grade_to_beat = row.points_if_not_full().filter(|_| competes(work, counted));
            let earlier_set = row.adjusted.set.as_ref().filter(|set| follows(work, set, counted));
            if row.is_settled(&work.hash) || (grade_to_beat.is_none() && earlier_set.is_none()) {
                continue;
            }

            let points = self.best_case(work, counted.report.max_points, due);
            if grade_to_beat.is_some_and(|grade| points > grade + ROUNDING) {
                listed.push(OtherWork { work, points, hidden_by: None });
            } else if earlier_set.is_some_and(|set| points > set.points + ROUNDING) {
                listed.push(OtherWork { work, points, hidden_by: earlier_set.cloned() });
            }
        }
        listed
    }

    /// See [`OtherWork::points`]. Points from another grade file are scaled to `max_points`.
    fn best_case(&self, work: &Work, max_points: f64, due: Option<&Due>) -> f64 {
        let earned = match work.report.status {
            Status::Graded => max_points * work.report.earned() / work.report.max_points,
            _ => max_points,
        };
        let Some(due) = due else { return earned };

        let mut report = work.report.clone();
        penalty::apply(&mut report, due, arrival::from_roster(self.course, &work.report, due));
        penalty::points_after(earned, report.late_cost)
    }
}

/// Whether `work` is other work for the same assignment, and has a grade or is newer.
fn competes(work: &Work, counted: &Counted) -> bool {
    // The earliest releases recorded no hash.
    let may_be_same = work.hash.is_empty() || work.hash == counted.report.digest;
    if may_be_same || work.report.title != counted.report.title {
        return false;
    }
    // If the newest grading has failed, the student's entry begins with that anyway.
    let is_listed_already = work.hash == Work::hash_of(counted.newest_report());
    work.report.status == Status::Graded || (is_newer(work, counted) && !is_listed_already)
}

/// Whether `work` is for the same assignment, and got its grade after `set` was entered.
fn follows(work: &Work, set: &Set, counted: &Counted) -> bool {
    let is_later = match &work.earlier_sets {
        Some(ids) => ids.contains(&set.id),
        // Without a record, any resubmission may have come after the `set`.
        None => counted.known_work.iter().any(|other| other.first_grading < work.first_grading),
    };
    is_later && work.report.status == Status::Graded && work.report.title == counted.report.title
}

/// Unless their times tell, the work that the grader saw first is the older one. Grading an old
/// upload again thus does not make it new.
fn is_newer(work: &Work, counted: &Counted) -> bool {
    if let (Some(sent), Some(counted_sent)) = (&work.report.sent, &counted.report.sent)
        && sent.seconds != counted_sent.seconds
    {
        return sent.seconds > counted_sent.seconds;
    }
    let counted_work = counted.known_work.iter().find(|known| known.hash == counted.report.digest);
    work.first_grading > counted_work.map_or(counted.number, |known| known.first_grading)
}
