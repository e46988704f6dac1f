//! Finds the results of one assignment that grading afresh might not repeat.
//!
//! The uploads are sorted by owner as for a grading, and each result is compared with its entry. A
//! result gets only its first [`Reason`], because grading it again settles the others too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;

use super::{CurrentGradeFile, CurrentKey, Inputs, State};
use crate::grade::lateness::arrival::{self, Source};
use crate::grade::lateness::calendar::Moment;
use crate::grade::lateness::due::Due;
use crate::grade::lateness::term::Teams;
use crate::grade::lateness::{state_text, versions};
use crate::grade::output::report::{POINTS_TOLERANCE, Report, Status};
use crate::grade::output::results;
use crate::grade::scoring::grade_file::settings_in;
use crate::grade::students::class::Class;
use crate::grade::students::inbox::{self, Entry};
use crate::grade::students::names::{Origin, safe_name};

/// An assignment with its results, as its tables show it.
pub struct Assignment<'a> {
    pub folder: &'a Path,
    /// The results that count, by their names.
    pub reports: &'a BTreeMap<&'a str, &'a Report>,
    pub class: &'a Class<'a>,
    /// `None` without a term file.
    pub teams: Option<&'a Teams>,
    pub dues: &'a BTreeMap<String, Due>,
    pub roster: RosterState<'a>,
    pub inputs: &'a Inputs,
    /// The inputs of the assignments that are due later.
    pub later: Vec<&'a Inputs>,
    /// Whether [`Reason::Unfinished`] is of interest.
    pub lists_unfinished: bool,
}

/// The roster with which an assignment would be graded.
#[derive(Clone, Copy)]
pub enum RosterState<'a> {
    Unused,
    Present {
        source: Source<'a>,
        path: &'a Path,
        /// Whether a later assignment was given the same path, and may have replaced the file.
        is_reused: bool,
    },
    /// It is gone, or is a later assignment's worksheet now, so uploads cannot be sorted by owner.
    Lost,
}

/// Why a result may differ from a fresh one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The teams or the roster now give its uploads to other students.
    Authors,
    /// Its uploads are gone, while most others are still there.
    Deleted,
    /// Its tests have not all run.
    Unfinished,
    /// Its uploads are new, have changed, or were only read.
    Uploads,
    /// Its newest uploads got no grade, so an earlier grading counts.
    Failed,
    /// The grade file has other settings, or the track differs.
    GradeFile,
    /// Its secret seeds came from another key.
    Key,
    /// A term file chose its commit or its penalty, and none is in use now.
    NoTerm,
    /// The term file would let other commits compete.
    Commits,
    /// The roster has a time that gives it another number of late days.
    Time,
    /// It is late by a time that the roster no longer has.
    NoTime,
}

/// The results that are out of date for one reason.
pub struct Outdated {
    pub reason: Reason,
    /// The authors of these results, and of those that would replace them.
    pub students: BTreeSet<String>,
    /// The names of the results, and of the entries that have none yet.
    pub(super) names: BTreeSet<String>,
    /// The absolute paths of the uploads that would be graded in their place.
    pub(super) uploads: BTreeSet<String>,
    /// Whether further uploads are needed, which are no longer where they were.
    pub(super) lacks_uploads: bool,
}

/// Compares the results of an assignment with its inputs.
pub fn outdated_results(assignment: &Assignment) -> Result<Vec<Outdated>> {
    let check = Check::new(assignment)?;

    let mut names: BTreeMap<Reason, BTreeSet<&str>> = BTreeMap::new();
    let mut regrouped = BTreeSet::new();
    for (&name, report) in assignment.reports {
        let Some(reason) = check.reason(name, report)? else { continue };
        names.entry(reason).or_default().insert(name);
        if reason == Reason::Authors {
            regrouped.extend(check.successors(name));
        }
    }

    for name in check.entries.keys().map(String::as_str) {
        if !assignment.reports.contains_key(name) && !regrouped.contains(name) {
            names.entry(Reason::Uploads).or_default().insert(name);
        }
    }
    Ok(names.iter().map(|(&reason, names)| check.describe(reason, names)).collect())
}

/// An assignment, and what grading it afresh would use.
struct Check<'a> {
    assignment: &'a Assignment<'a>,
    teams: Class<'a>,
    entries: BTreeMap<String, Entry>,
    /// The name of each upload's entry, by the upload's path.
    owners: BTreeMap<String, String>,
    /// Whether most results have lost their uploads, as when the staff has tidied up or reused the
    /// inbox. A single loss then means nothing.
    is_cleared: bool,
    grade_file: Option<CurrentGradeFile>,
    /// The hashes of the grade files that were used, and have other settings than `grade_file`.
    other_grade_files: BTreeSet<&'a str>,
    key: Option<CurrentKey>,
}

impl<'a> Check<'a> {
    fn new(assignment: &'a Assignment) -> Result<Check<'a>> {
        let mut teams = Class::new(assignment.class.roster);
        for (team, members) in assignment.teams.into_iter().flatten() {
            teams.add(team, members, Origin::Other);
        }

        let entries = assignment.present_entries(&teams)?;
        let mut owners = BTreeMap::new();
        for (name, entry) in &entries {
            owners.extend(paths_of(entry).map(|path| (path, name.clone())));
        }
        // Uploads that now have another owner, such as a new team, are not lost.
        let lost = assignment
            .reports
            .keys()
            .filter(|name| {
                !entries.contains_key(**name) && assignment.has_lost_uploads(name, &owners)
            })
            .count();

        let grade_file = assignment.inputs.grade_file();
        let other_grade_files = grade_file.as_ref().map(|file| assignment.grade_files_unlike(file));
        Ok(Check {
            assignment,
            teams,
            is_cleared: lost > entries.len(),
            entries,
            owners,
            grade_file,
            other_grade_files: other_grade_files.unwrap_or_default(),
            key: assignment.inputs.key(&assignment.later),
        })
    }

    fn reason(&self, name: &str, report: &Report) -> Result<Option<Reason>> {
        let entry = self.entries.get(name);
        if self.has_other_authors(name, report) {
            return Ok(Some(Reason::Authors));
        }
        if entry.is_none() && !self.is_cleared && self.assignment.is_deleted(name) {
            return Ok(Some(Reason::Deleted));
        }
        if report.status == Status::Unfinished {
            return Ok(self.assignment.lists_unfinished.then_some(Reason::Unfinished));
        }
        // There is nothing to grade again, as for a repository that could not be cloned. Only the
        // maximum still matters, for points that the staff sets by hand.
        if report.status == Status::Unreadable && entry.is_none() && !self.has_other_maximum(report)
        {
            return Ok(None);
        }

        let reason = self.uploads_reason(name, entry)?.or_else(|| self.scoring_reason(report));
        Ok(reason.or_else(|| self.lateness_reason(name, report)))
    }

    fn uploads_reason(&self, name: &str, entry: Option<&Entry>) -> Result<Option<Reason>> {
        let uploads = &self.assignment.inputs.uploads;
        let Some(record) = uploads.record(name) else { return Ok(None) };
        if let Some(entry) = entry
            && uploads.stamps_of(name, entry)? != record.stamps
        {
            return Ok(Some(Reason::Uploads));
        }

        Ok(match record.state {
            State::Counted => None,
            State::Untested => Some(Reason::Uploads),
            State::Failed(number) => {
                let folder = self.assignment.folder.join(name);
                results::has_failed(&folder, number)?.then_some(Reason::Failed)
            }
        })
    }

    /// The entries that have the name of a result, or one of its uploads.
    fn successors(&self, name: &str) -> BTreeSet<&str> {
        let record = self.assignment.inputs.uploads.record(name);
        let paths = record.into_iter().flat_map(|record| record.stamps.keys());
        let namesake = self.entries.get_key_value(name).map(|(name, _)| name);
        paths.filter_map(|path| self.owners.get(path)).chain(namesake).map(String::as_str).collect()
    }

    fn has_other_authors(&self, name: &str, report: &Report) -> bool {
        if let Some(entry) = self.entries.get(name) {
            return !self.are_same_students(&entry.members, &report.members);
        }
        if !self.successors(name).is_empty() {
            return true;
        }

        // Without its uploads, a result can only be compared with the term file.
        let Some(teams) = self.assignment.teams else { return false };
        match teams.get(name) {
            Some(members) => !self.are_same_students(members, &report.members),
            None if report.authors().iter().any(|author| !self.team_of(author).is_empty()) => true,
            None => !report.members.is_empty() && !is_group_of_platform(report),
        }
    }

    /// Whether two lists name the same students, in any order and by any of their names.
    fn are_same_students(&self, one: &[String], other: &[String]) -> bool {
        let identify = |name: &String| match self.teams.roster.zip(self.teams.roster_position(name))
        {
            Some((roster, position)) => roster.people[position].key.clone(),
            None => name.clone(),
        };
        one == other
            || BTreeSet::from_iter(one.iter().map(identify)) == other.iter().map(identify).collect()
    }

    /// The members of the team that the term file has for a name, if any.
    fn team_of(&self, name: &str) -> &[String] {
        self.teams
            .lookup(name)
            .unique()
            .map_or(&[], |member| self.teams.members_of(&member.graded_as))
    }

    fn scoring_reason(&self, report: &Report) -> Option<Reason> {
        let differs = |recorded: &str, current: &str| !recorded.is_empty() && recorded != current;
        let grade_file = self.grade_file.as_ref()?;
        if self.other_grade_files.contains(report.grade_file_digest())
            || self.has_other_maximum(report)
            || differs(&report.track, &grade_file.track)
        {
            return Some(Reason::GradeFile);
        }
        differs(&report.key, &self.key.as_ref()?.fingerprint).then_some(Reason::Key)
    }

    fn has_other_maximum(&self, report: &Report) -> bool {
        let grade_file = self.grade_file.as_ref();
        grade_file
            .is_some_and(|file| (report.max_points - file.max_points).abs() > POINTS_TOLERANCE)
    }

    /// Checks what the term file and the roster have decided at the time of grading.
    fn lateness_reason(&self, name: &str, report: &Report) -> Option<Reason> {
        if self.assignment.teams.is_none() {
            let commits_were_chosen = report.deadline.is_some() && !report.commit_times.is_empty();
            return (commits_were_chosen || !report.late.is_empty()).then_some(Reason::NoTerm);
        }
        let due = self.assignment.dues.get(name).filter(|_| report.status != Status::Unreadable)?;
        if versions::needs_grading(report, due) || versions::may_have_lost_candidate(report, due) {
            return Some(Reason::Commits);
        }

        // The staff's time and Gradescope's outrank those of commits, which outrank the roster's.
        let uploads = self.entries.get(name).map_or(&[][..], |entry| &entry.uploads);
        let upload = uploads.iter().find(|upload| upload.name() == report.upload);
        let has_time_from_gradescope =
            upload.map_or(is_from_gradescope(report), |upload| upload.time.is_some());
        if due.arrived.is_some() || has_time_from_gradescope {
            return None;
        }

        let is_commit = state_text::is_commit(&report.state);
        let ignored_commit_dates = report.deadline.is_none()
            && upload.is_some_and(|upload| is_commit || upload.path.join(".git").exists());
        if ignored_commit_dates {
            return Some(Reason::Commits);
        }
        if is_commit { None } else { self.roster_reason(report, due) }
    }

    /// Checks a time that can only have come from the roster.
    fn roster_reason(&self, report: &Report, due: &Due) -> Option<Reason> {
        let time = match self.assignment.roster {
            RosterState::Lost => return None,
            RosterState::Unused => None,
            RosterState::Present { source, is_reused, .. } => {
                match arrival::from_source(source, report, due).time {
                    None if is_reused => return None,
                    time => time,
                }
            }
        };

        let days_late =
            |time: &Option<Moment>| time.as_ref().map_or(0, |time| due.days_late(time.seconds));
        let reason = if time.is_some() { Reason::Time } else { Reason::NoTime };
        (days_late(&time) != days_late(&report.sent)).then_some(reason)
    }

    /// Says whom the results or entries with these names concern, and which uploads they need.
    fn describe(&self, reason: Reason, names: &BTreeSet<&str>) -> Outdated {
        let mut students = BTreeSet::new();
        let mut uploads = BTreeSet::new();
        let mut lacks_uploads = false;
        for &name in names {
            let authors =
                self.assignment.reports.get(name).map_or(&[][..], |report| report.authors());
            students.extend(authors.iter().chain(self.team_of(name)).cloned());
            students.extend(authors.iter().flat_map(|author| self.team_of(author)).cloned());

            let mut successors = self.successors(name);
            successors.retain(|successor| reason == Reason::Authors || *successor == name);
            lacks_uploads |=
                successors.is_empty() && (self.is_cleared || !self.assignment.is_deleted(name));
            for successor in successors {
                let entry = &self.entries[successor];
                uploads.extend(paths_of(entry));
                students.extend(entry.members.iter().cloned());
                if entry.members.is_empty() {
                    students.insert(successor.to_owned());
                }
            }
        }

        let names = names.iter().map(|&name| name.to_owned()).collect();
        Outdated { reason, students, names, uploads, lacks_uploads }
    }
}

impl Assignment<'_> {
    /// The uploads that are there now, by the name under which they would be graded.
    fn present_entries(&self, teams: &Class) -> Result<BTreeMap<String, Entry>> {
        let remembered = &self.inputs.uploads;
        let later = Vec::from_iter(self.later.iter().map(|inputs| &inputs.uploads));
        let mut paths = remembered.present_paths(&later, |name| self.reports.contains_key(name));

        let nobody = Class::new(None);
        let graded = match self.roster {
            RosterState::Lost => return Ok(BTreeMap::new()),
            RosterState::Unused => &nobody,
            RosterState::Present { path: roster, .. } => {
                // The roster is often in the same folder as the submissions.
                paths.retain(|path| path.file_name() != roster.file_name());
                self.class
            }
        };

        let mut uploads = inbox::list(&paths, self.folder, graded.roster)?;
        uploads.retain(|upload| !remembered.is_replaced(upload));
        Ok(inbox::group_by_owner(uploads, teams, graded))
    }

    /// Whether a result had uploads, and none of their paths has an owner now.
    fn has_lost_uploads(&self, name: &str, owners: &BTreeMap<String, String>) -> bool {
        let Some(record) = self.inputs.uploads.record(name) else { return false };
        !record.stamps.is_empty() && !record.stamps.keys().any(|path| owners.contains_key(path))
    }

    fn is_deleted(&self, name: &str) -> bool {
        self.inputs.uploads.record(name).is_some_and(|record| record.is_deleted())
    }

    /// The hashes of the grade files that were used, and differ in more than comments and layout.
    fn grade_files_unlike(&self, current: &CurrentGradeFile) -> BTreeSet<&str> {
        let mut unlike = BTreeSet::new();
        let mut seen = BTreeSet::from([""]);
        // An unreadable upload has no saved grade file, and no points from one.
        for (name, report) in self.reports {
            if report.status != Status::Unreadable && seen.insert(report.grade_file_digest()) {
                let saved = std::fs::read_to_string(self.folder.join(name).join("grade.toml"));
                if saved.ok().and_then(|text| settings_in(&text)).as_ref()
                    != Some(&current.settings)
                {
                    unlike.insert(report.grade_file_digest());
                }
            }
        }
        unlike
    }
}

fn paths_of(entry: &Entry) -> impl Iterator<Item = String> {
    entry.uploads.iter().map(|upload| upload.path.to_string_lossy().into_owned())
}

fn is_from_gradescope(report: &Report) -> bool {
    report.upload.starts_with("submission")
}

/// Whether a team was formed in Gradescope or Moodle, and so needs no entry in the term file.
fn is_group_of_platform(report: &Report) -> bool {
    let is_moodle_group =
        report.origin() == Origin::Moodle && safe_name(&report.state).starts_with(&report.name);
    is_moodle_group || report.name == report.members.join("+") || report.name == "submission"
}
