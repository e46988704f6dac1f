//! Reads reports without their details.
//!
//! Late days carry over between assignments, so each command reads the reports of the whole term.
//! The runs of the tests make up most of a report and take long to read, so we skip them.

use std::path::Path;

use anyhow::Result;
use serde::Deserialize;

use super::files::{names_in, read_report};
use crate::grade::lateness::calendar::Moment;
use crate::grade::lateness::versions::Version;
use crate::grade::output::report::{Report, Status};
use crate::grade::scoring::points::Scored;

/// The fields of a [`Report`] from which its points and late days can be recomputed, and its
/// inputs checked.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Summary {
    title: String,
    members: Vec<String>,
    state: String,
    digest: String,
    release: String,
    track: String,
    key: String,
    deadline: Option<u64>,
    commit_times: Vec<u64>,
    status: Status,
    points: f64,
    max_points: f64,
    costs: f64,
    points_before_hand: Option<f64>,
    points_before_late: Option<f64>,
    late_days: u64,
    late_cost: f64,
    late: String,
    upload: String,
    sent: Option<Moment>,
    versions: Vec<Version>,
    tests: Vec<TestSummary>,
}

#[derive(Deserialize)]
struct TestSummary {
    points: f64,
}

impl From<Summary> for Report {
    fn from(summary: Summary) -> Report {
        let test = |test: &TestSummary| Scored { points: test.points, ..Scored::default() };
        Report {
            title: summary.title,
            members: summary.members,
            state: summary.state,
            digest: summary.digest,
            release: summary.release,
            track: summary.track,
            key: summary.key,
            deadline: summary.deadline,
            commit_times: summary.commit_times,
            status: summary.status,
            points: summary.points_before_hand.unwrap_or(summary.points),
            max_points: summary.max_points,
            costs: summary.costs,
            points_before_late: summary.points_before_late,
            late_days: summary.late_days,
            late_cost: summary.late_cost,
            late: summary.late,
            upload: summary.upload,
            sent: summary.sent,
            versions: summary.versions,
            tests: summary.tests.iter().map(test).collect(),
            ..Report::default()
        }
    }
}

/// Reads the report in a folder, if there is one, and undoes its manual adjustments. The fields
/// that [`Summary`] lacks are empty, so the result must not be written back.
pub fn read_summary(folder: &Path) -> Result<Option<Report>> {
    Ok(read_report::<Summary>(folder)?.map(Report::from))
}

/// The gradings that count in the folder of another assignment, without their details.
pub fn summaries(folder: &Path) -> Result<Vec<Report>> {
    let mut reports = Vec::new();
    for name in names_in(folder)? {
        reports.extend(read_summary(&folder.join(&name))?.map(|report| Report { name, ..report }));
    }
    Ok(reports)
}
