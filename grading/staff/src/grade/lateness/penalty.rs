//! Late days and penalties, which are derived from the term file whenever they are needed.
//!
//! Grading records facts that no later decision changes: the points that each version of a
//! submission has earned, and when it was submitted. (A version is one of the commits of a
//! repository that compete for the grade.) Deadlines and extensions do change, so [`apply`]
//! recomputes late days and penalties whenever a table of grades is written. It is the only code
//! that turns a time into a penalty, and applying it twice changes nothing.

use super::arrival::Arrival;
use super::calendar::Moment;
use super::doubts::doubts_about_lateness;
use super::due::{Due, Late};
use super::state_text;
use super::versions::{self, needs_grading};
use crate::grade::output::notes::with_advice;
use crate::grade::output::report::Report;
use crate::grade::students::names::Label;

/// The advice for the staff when the grader lacks the time of a submission.
const ENTER_TIME: &str = "enter the time under `arrived` in the term file";

/// Computes the late days, the penalty, the points and the notes about them.
///
/// If a change to the term file has made another version the best, the report gets that version's
/// description and points. The caller must then load that version's test results.
pub fn apply(report: &mut Report, due: &Due, arrival: Arrival) {
    let best = adopt_best_version(report, due);

    upgrade_legacy_report(report, due);
    let roster_problem = adopt_roster_time(report, due, &arrival);
    let timing = Timing::of(report, due);
    if timing != Timing::LostByEarlierRelease {
        charge(report, due, timing.moment(), best);
    }

    let mut notes = Vec::from_iter(roster_problem);
    notes.extend(timing.note(due));
    notes.extend(doubts_about_lateness(report, due, &arrival, timing.moment()));
    notes.extend(explanations(report, due));
    replace_deadline_notes(report, notes);
}

/// The points that remain after a penalty of `cost`, from 0 to 1.
pub fn points_after(earned: f64, cost: f64) -> f64 {
    // Round to four decimals, so that floating-point errors do not affect comparisons or the two
    // decimals that are shown.
    (earned * (1.0 - cost) * 1e4).round() / 1e4
}

/// Whether the only evidence that a submission is on time is that Canvas has not marked it as late.
pub fn is_on_time_only_by_canvas(report: &Report) -> bool {
    state_text::has_unknown_time(&report.state) && Label::of_file(&report.upload).is_from_canvas
}

/// The result of the version that counts.
struct BestVersion {
    /// Its points before any penalty.
    earned: f64,
    /// Whether the report has described another version so far.
    is_new: bool,
}

/// Makes the report describe its best version, if several compete.
fn adopt_best_version(report: &mut Report, due: &Due) -> BestVersion {
    let Some(best) = report.versions.get(versions::best(&report.versions, due)).cloned() else {
        return BestVersion { earned: report.earned(), is_new: false };
    };
    let is_new = best.digest != report.digest;
    report.state = best.state;
    report.digest = best.digest;
    report.sent = Some(best.sent);
    BestVersion { earned: best.earned, is_new }
}

/// Sets the late days, the penalty and the points. Without a `time`, nothing is charged.
fn charge(report: &mut Report, due: &Due, time: Option<&Moment>, best: BestVersion) {
    let Late { days, cost, text } = time.map(|time| due.late(time.seconds)).unwrap_or_default();

    // If neither the version nor the penalty has changed, the points stay exactly as recorded.
    if best.is_new || cost != report.late_cost {
        report.points = points_after(best.earned, cost);
        report.points_before_late = Some(best.earned);
    }
    report.late_days = days;
    report.late_cost = cost;
    report.late = text;
    report.state = state_text::with_time(&report.state, time);
}

/// Takes the time of submission from the roster, unless the report has one from elsewhere. Returns
/// a note if the roster's time is unreadable and the term file does not override it.
fn adopt_roster_time(report: &mut Report, due: &Due, arrival: &Arrival) -> Option<String> {
    if !takes_time_from_roster(report, arrival) {
        return None;
    }
    report.sent.clone_from(&arrival.time);
    if due.arrived.is_some() { None } else { arrival.problem.clone() }
}

/// Whether the report has no time, or one that came from the roster. The roster's text may be read
/// relative to the deadline or its time zone, and the staff may have corrected either since.
fn takes_time_from_roster(report: &Report, arrival: &Arrival) -> bool {
    let Some(sent) = &report.sent else { return true };
    arrival.time.as_ref().is_some_and(|time| time.text == sent.text)
}

/// What we know about when a submission arrived.
#[derive(PartialEq)]
enum Timing {
    /// The term file, git or the platform gives the time.
    Known(Moment),
    /// Canvas has marked the file as late, so we assume the first second after the deadline.
    MarkedLate(Moment),
    /// Canvas gives no times, but it would have marked a late file.
    NotMarkedLate,
    /// An earlier release recorded a penalty without its time. That penalty has to stay as it is.
    LostByEarlierRelease,
    Unknown,
}

impl Timing {
    fn of(report: &Report, due: &Due) -> Timing {
        if let Some(time) = due.arrived.as_ref().or(report.sent.as_ref()) {
            return Timing::Known(time.clone());
        }

        let label = Label::of_file(&report.upload);
        let was_late = report.late_days > 0 || !report.late.is_empty();
        if label.is_late {
            let text = "after the deadline".to_owned();
            Timing::MarkedLate(Moment { seconds: due.common_deadline + 1, text })
        } else if report.upload.is_empty() && was_late {
            Timing::LostByEarlierRelease
        } else if label.is_from_canvas {
            Timing::NotMarkedLate
        } else {
            Timing::Unknown
        }
    }

    /// The time from which lateness is computed.
    fn moment(&self) -> Option<&Moment> {
        match self {
            Timing::Known(time) | Timing::MarkedLate(time) => Some(time),
            Timing::NotMarkedLate | Timing::LostByEarlierRelease | Timing::Unknown => None,
        }
    }

    /// A note for the report, if the staff should supply the time.
    fn note(&self, due: &Due) -> Option<String> {
        match self {
            Timing::Known(_) | Timing::NotMarkedLate => None,
            Timing::MarkedLate(time) if due.days_late(time.seconds) == 0 => Some(with_advice(
                "Canvas marks it as late, without a time. It counts as on time because of your \
                 extension, although it may have arrived after that had ended.",
                ENTER_TIME,
            )),
            Timing::MarkedLate(_) => Some(with_advice(
                "Canvas marks it as late, without a time, so it counts as one day late.",
                ENTER_TIME,
            )),
            Timing::LostByEarlierRelease => Some(with_advice(
                "An earlier release graded this without recording its time, so the penalty cannot \
                 follow the term file.",
                ENTER_TIME,
            )),
            Timing::Unknown => Some(with_advice(
                "The time of this submission is unknown, so no late penalty has been computed.",
                "enter it under `arrived` in the term file, or give this assignment's Moodle \
                 worksheet or Gradescope grades as --roster. Then run --table",
            )),
        }
    }
}

/// The notes that say how the term file has led to this result.
fn explanations(report: &Report, due: &Due) -> Vec<String> {
    let mut notes = due.notes.clone();
    if !report.late.is_empty() {
        notes.extend_from_slice(&due.late_notes);
    }
    if report.late_cost > 0.0 {
        notes.extend(due.team_note.clone());
    }
    if !report.versions.is_empty() {
        notes.push(versions::describe(report, due));
    }
    if needs_grading(report, due) {
        notes.push(with_advice(
            "With the present term file, a commit that has not been tested may count.",
            "grade this repository again with --new",
        ));
    }
    notes
}

/// Replaces the notes of the previous call of [`apply`], and keeps all others.
fn replace_deadline_notes(report: &mut Report, notes: Vec<String>) {
    let old = std::mem::take(&mut report.deadline_notes);
    report.notes.retain(|note| !old.contains(note) && !notes.contains(note));
    report.notes.extend_from_slice(&notes);
    report.deadline_notes = notes;
}

/// Fills in `sent` and `upload` for a report of release 0.1.5 or earlier, which recorded the file
/// and its time only as text. `upload` stays empty if nothing explains why the report is late.
fn upgrade_legacy_report(report: &mut Report, due: &Due) {
    if !report.upload.is_empty() || report.sent.is_some() {
        return;
    }

    let time = state_text::sent_time(&report.state).or(state_text::commit_time(&report.state));
    report.sent = time.and_then(|text| Moment::parse(text, due.zone));

    let upload = state_text::untimed(&report.state);
    if report.sent.is_some() || report.late.is_empty() || Label::of_file(upload).is_late {
        report.upload = upload.to_owned();
    }
}
