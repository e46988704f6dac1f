//! One student's deadline, and what it costs to miss it.
//!
//! Each day that has begun after the deadline uses up one of the student's free *late days*. Once
//! those are gone, each further day costs a fraction of the points. Times are seconds since 1970.

use super::calendar::{DAY, Moment};
use crate::grade::output::notes::count;

/// When an assignment is due for one student or team.
#[derive(Clone, Debug, Default)]
pub struct Due {
    /// The deadline of the class.
    pub common_deadline: u64,
    /// The deadline including this student's extension.
    pub deadline: u64,
    /// The time zone of the deadline, in minutes east of UTC.
    pub zone: i64,
    /// The late days that remain after the earlier assignments.
    pub days_left: u64,
    /// The fraction of the points that each day beyond `days_left` costs.
    pub day_cost: f64,
    /// When the submission arrived, if the term file has the time.
    pub arrived: Option<Moment>,

    /// Notes for the report, if an extension or time of arrival was found only by a similar name.
    pub notes: Vec<String>,
    /// Notes on earlier results that are missing or were found only by a similar name. They are
    /// shown only if the submission is late.
    pub late_notes: Vec<String>,
    /// Explains a team's penalty if one of its members has more late days left.
    pub team_note: Option<String>,
}

/// How late a submission is.
#[derive(Debug, Default, PartialEq)]
pub struct Late {
    /// The late days that it uses.
    pub days: u64,
    /// The fraction of its points that it loses for the days that no late day covers.
    pub cost: f64,
    /// The sentence that explains it; empty if it is in time.
    pub text: String,
}

impl Due {
    /// The days from the deadline to `time`, rounded up.
    pub fn days_late(&self, time: u64) -> u64 {
        Due::days(self.deadline, time)
    }

    /// Like [`Due::days_late`], but counts from the given deadline.
    pub fn days(deadline: u64, time: u64) -> u64 {
        time.saturating_sub(deadline).div_ceil(DAY)
    }

    /// The share of its points that a submission of this time loses: 0 to 1.
    pub fn cost(&self, time: u64) -> f64 {
        (self.days_late(time).saturating_sub(self.days_left) as f64 * self.day_cost).min(1.0)
    }

    /// How late a submission of this time is.
    pub fn late(&self, time: u64) -> Late {
        let days = self.days_late(time);
        let cost = self.cost(time);
        Late { days: days.min(self.days_left), cost, text: self.explain(days, cost) }
    }

    /// See [`Late::text`].
    fn explain(&self, days_late: u64, cost: f64) -> String {
        if days_late == 0 {
            return String::new();
        }

        let delay = count(days_late, "day");
        let verb = if self.days_left == 1 { "was" } else { "were" };
        let allowance = format!("the {} that {verb} left", count(self.days_left, "late day"));
        let price = format!("this costs {:.0} % of the points earned", 100.0 * cost);
        if days_late <= self.days_left {
            format!("{delay} late, within {allowance}")
        } else if self.days_left == 0 {
            format!("{delay} late, with no late days left: {price}")
        } else {
            format!("{delay} late, {} more than {allowance}: {price}", days_late - self.days_left)
        }
    }
}
