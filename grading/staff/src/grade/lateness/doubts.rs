//! Notes that question whether a submission was really as late as we have computed.
//!
//! The staff may have granted an extension on the learning platform and forgotten to enter it in
//! the term file, or mistyped the deadline. A change of the clocks may have cost the student a day,
//! or an earlier release may have misread the time. The penalty stands, but the note tells the
//! staff how to correct it. Times are in seconds since 1970.

use super::arrival::Arrival;
use super::calendar::{DAY, HOUR, Moment, clocks_may_go_back};
use super::due::Due;
use super::state_text;
use crate::grade::output::notes::{count, with_advice};
use crate::grade::output::report::Report;
use crate::grade::students::names::Label;

/// Returns the notes for a submission of `time`. They cover all commits that compete for the grade,
/// not just the one that counts, because a late one may have lost only through its penalty.
pub(super) fn doubts_about_lateness(
    report: &Report,
    due: &Due,
    arrival: &Arrival,
    time: Option<&Moment>,
) -> Vec<String> {
    let mut times = time.into_iter().chain(report.versions.iter().map(|version| &version.sent));
    let latest = times.clone().map(|time| time.seconds).max().unwrap_or(0);

    let mut notes = Vec::from_iter(platform_counts_fewer_days(report, due, arrival, latest));
    notes.extend(platform_counts_more_days(report, due, arrival, latest));
    notes.extend(times.find_map(|time| daylight_saving_note(time, due)));
    notes.extend(misread_time_note(report, due, arrival));
    notes
}

/// A note if the saved time no longer follows from its text. For example, release 0.1.14 skipped
/// unknown words, and so read `下午 11:30` as 11:30 instead of 23:30.
fn misread_time_note(report: &Report, due: &Due, arrival: &Arrival) -> Option<String> {
    // The staff's time overrides the saved one, and git states its times in seconds. A time that
    // the roster has now is compared with the saved one when the inputs are checked.
    if due.arrived.is_some() || state_text::is_commit(&report.state) || arrival.time.is_some() {
        return None;
    }

    let sent = report.sent.as_ref()?;
    let is_misread = match Moment::parse(&sent.text, due.zone) {
        Some(time) => due.days_late(time.seconds) != due.days_late(sent.seconds),
        // A text such as "600 s after the deadline" is our own, and has no time of day.
        None => sent.text.contains(':'),
    };
    if !is_misread {
        return None;
    }

    let note = format!(
        "The time \"{}\" is not understood as it was when this was graded, so the late days and \
         the penalty may be wrong.",
        sent.text
    );
    let advice = "write it as 2026-10-09 23:59 in the roster, or enter it under `arrived` in the \
                  term file";
    Some(with_advice(&note, advice))
}

/// A note if the platform seems to have granted an extension that the term file lacks.
fn platform_counts_fewer_days(
    report: &Report,
    due: &Due,
    arrival: &Arrival,
    time: u64,
) -> Option<String> {
    let days = due.days_late(time);
    let platform_days = arrival.late_s.or(report.platform_late_s).map(|late| late.div_ceil(DAY));
    let verdict = match platform_days {
        Some(0) if days > 0 => "counts it as on time".to_owned(),
        Some(fewer) if fewer < days => format!("counts it as {} late", count(fewer, "day")),
        None if days > 0 && arrival.has_extension && due.deadline == due.common_deadline => {
            "shows an extension".to_owned()
        }
        None if days > 0 && due.arrived.is_none() && is_on_time_in_canvas(report) => {
            "has not marked it as late".to_owned()
        }
        _ => return None,
    };

    let note = format!(
        "The platform {verdict}, but the grader's deadline makes it {} late. If you have an \
         extension, tell the staff.",
        count(days, "day")
    );
    Some(with_advice(&note, "enter the extension under `extensions` in the term file"))
}

fn is_on_time_in_canvas(report: &Report) -> bool {
    let label = Label::of_file(&report.upload);
    label.is_from_canvas && !label.is_late
}

/// A note if the platform counts more days than we do, unless the staff has decided that: by a time
/// under `arrived`, or by an extension that the platform does not know.
fn platform_counts_more_days(
    report: &Report,
    due: &Due,
    arrival: &Arrival,
    time: u64,
) -> Option<String> {
    if due.arrived.is_some() {
        return None;
    }
    let deadline = if arrival.has_extension { due.deadline } else { due.common_deadline };
    let expected_days = Due::days(deadline, time);
    let verdict = match arrival.late_s.or(report.platform_late_s).map(|late| late.div_ceil(DAY)) {
        Some(more) if more > expected_days => format!("counts it as {} late", count(more, "day")),
        None if expected_days == 0 && Label::of_file(&report.upload).is_late => {
            "marks it as late".to_owned()
        }
        _ => return None,
    };

    let ours = match due.days_late(time) {
        0 => "on time".to_owned(),
        days => format!("{} late", count(days, "day")),
    };
    Some(with_advice(
        &format!("The platform {verdict}, but the grader counts it as {ours}."),
        "check the deadline in the term file, or enter the time that counts under `arrived`",
    ))
}

/// Returns a note if the end of daylight saving time may have cost the student a late day. Late
/// days last 24 hours, so after the clocks go back, a day that used to end at 23:59 ends at 22:59
/// local time. A submission at 23:30 then unexpectedly falls on the next late day.
fn daylight_saving_note(time: &Moment, due: &Due) -> Option<String> {
    let hour_earlier = time.seconds.saturating_sub(HOUR);
    // A time without a zone was parsed with the deadline's UTC offset, so the change of the clocks
    // has not shifted it.
    let is_affected = due.days_late(hour_earlier) < due.days_late(time.seconds)
        && hour_earlier > due.common_deadline
        && !time.is_local()
        && clocks_may_go_back(due.common_deadline, time.seconds);
    is_affected.then(|| {
        let note = format!(
            "A day has 24 hours here, so {} is in the first hour of another late day. If daylight \
             saving time ended after the deadline, the local clock still showed the day before.",
            time.text
        );
        with_advice(&note, "enter a time one hour earlier under `arrived` in the term file")
    })
}
