//! Recomputes the penalties of other assignments, in memory.
//!
//! All assignments share a student's late days. An extension for lab 2 gives days back to her,
//! which may lower her penalty in lab 3, so the saved reports may be out of date.

use super::arrival::Arrival;
use super::penalty;
use super::term::{EarlierResults, OtherAssignment, Term};
use crate::grade::output::report::{Report, Status};
use crate::grade::students::class::Class;
use crate::grade::students::roster::Roster;

impl Term {
    /// Updates the assignments that are due before the graded one. They are sorted by deadline, and
    /// each depends on the late days that those before it have used.
    pub(crate) fn update_earlier_penalties(&mut self, roster: Option<&Roster>) {
        let earlier_count = self.others.iter().filter(|other| other.is_earlier).count();
        for index in 0..earlier_count {
            let earlier = self.others[..index].iter().map(OtherAssignment::as_earlier).collect();
            self.others[index] = self.with_current_penalties(&self.others[index], earlier, roster);
        }
    }

    /// The results of another assignment with the penalties that the term file gives them now.
    /// `earlier` has the results of the assignments before it.
    pub(crate) fn with_current_penalties(
        &self,
        other: &OtherAssignment,
        earlier: Vec<EarlierResults>,
        roster: Option<&Roster>,
    ) -> OtherAssignment {
        let mut updated = other.clone();
        if !self.has_deadline(&other.title) || other.results.is_empty() {
            return updated;
        }

        let class = self.class_of(other, roster);
        let resolved = self.resolve_for(&other.title, earlier.into_iter(), &class);
        let grade_of = |report: &Report| (report.points, report.late_days, report.late_cost);

        let readable =
            updated.results.iter_mut().filter(|report| report.status != Status::Unreadable);
        for report in readable {
            let saved_grade = grade_of(report);
            let due = resolved.due(&report.name);
            penalty::apply(report, &due, Arrival::default());
            updated.dues.insert(report.name.clone(), due);
            if grade_of(report) != saved_grade {
                updated.outdated.push(report.name.clone());
            }
        }
        updated
    }

    /// The students and teams of another assignment, whether or not they have results. `roster`
    /// serves if that assignment has none of its own.
    pub(crate) fn class_of<'a>(
        &self,
        other: &'a OtherAssignment,
        roster: Option<&'a Roster>,
    ) -> Class<'a> {
        let mut class = Class::new(other.roster.as_deref().or(roster));
        for report in &other.results {
            class.add(&report.name, &report.members, report.origin());
        }
        class.add_missing_teams(self.teams_of(&other.title));
        class.add_roster();
        class
    }
}
