//! Grades one submission: reads it, finds out how late it is, builds it and runs its tests.

use anyhow::{Result, bail};

use super::args::GradeArgs;
use super::calendar::Moment;
use super::choice::Assignment;
use super::course::Course;
use super::inbox::{Entry, Sent};
use super::intake::{self, Submission};
use super::report::{Report, Status};
use super::results;
use super::term::Due;
use super::tree::Tree;
use super::{Grader, arrival, attempts};

/// A submission, and all that its grading depends on.
pub struct Task<'a> {
    pub name: &'a str,
    pub entry: &'a Entry,
    /// `None` without a term file.
    pub due: Option<Due>,
    pub course: &'a Course,
    pub tree: &'a Tree,
    pub args: &'a GradeArgs,
}

impl Grader {
    /// Grades a submission as far as possible. Returns its report, and whether that was written as
    /// a new grading.
    pub(super) fn submission(&self, task: &Task) -> Result<(Report, bool)> {
        let Task { name, tree, args, .. } = *task;
        let mut report = Report { members: task.entry.members.clone(), ..self.report(name) };
        let known = self.results.counted.get(name);
        let read = match known.filter(|_| args.again.is_some()) {
            Some(known) => {
                self.repeat(&known.report, &mut report)?;
                intake::read(&args.out.join(name).join("submission"), &tree.plan)
            }
            None => self.read(task, &mut report),
        };
        let submission = match read {
            Ok(submission) => submission,
            Err(problem) => {
                report.problem = format!("the submission {problem:#}.");
                report.write(&self.results.begin(name)?)?;
                return Ok((report, true));
            }
        };
        report.digest = submission.digest();
        report.findings.clone_from(&submission.findings);
        report.ignored.clone_from(&submission.ignored);
        report.costs = self.points.costs(&report.findings);
        let is_rejected = report.findings.iter().any(|finding| self.points.rejects(finding));
        report.status = if is_rejected { Status::Rejected } else { Status::Unfinished };
        if let Some(known) = known {
            let newest = known.later.as_ref().unwrap_or(&known.report);
            let is_same = newest.digest == report.digest
                && (&newest.late, &newest.notes) == (&report.late, &report.notes)
                && newest.release.ends_with(&self.points.digest);
            if args.new && is_same && newest.status != Status::Unfinished {
                return Ok((newest.clone(), false));
            }
            report.regraded = self.changes(&known.report, &report);
            // A search that has found nothing adds nothing to a grade.
            if args.read_only && !is_rejected && known.report.status == Status::Graded {
                return Ok((report, false));
            }
        }
        let folder = self.results.begin(name)?;
        results::keep(&folder, &submission.files, &self.points.text)?;
        // After an interruption, the table has it as unfinished.
        report.write(&folder)?;
        if !is_rejected && !args.read_only {
            let begin = labrt::now();
            let built = tree.build(&submission)?;
            report.build_s = begin.elapsed().as_secs_f64();
            match built {
                Ok(tests) => {
                    self.check_items(&tests)?;
                    let stage = self.run_tests(&tests, &mut report, &folder)?;
                    self.draw(&stage, &mut report, &folder)?;
                }
                Err(problem) => (report.status, report.problem) = (Status::Unbuilt, problem),
            }
            report.write(&folder)?;
        }
        Ok((report, true))
    }

    /// Takes over from the grading that `--again` repeats what its files do not tell.
    fn repeat(&self, before: &Report, report: &mut Report) -> Result<()> {
        if self.key.as_ref().is_some_and(|key| before.has_other_key(key)) {
            bail!(
                "--again: {} was graded with another key, so this one cannot repeat it. To change \
                 the key, grade the submission anew",
                before.name
            );
        }
        let Report { state, members, late, notes, late_days, late_cost, .. } = before.clone();
        *report = Report { state, members, late, notes, late_days, late_cost, ..report.clone() };
        Ok(())
    }

    /// The settings that differ from those of the grading before, a sentence each.
    fn changes(&self, before: &Report, report: &Report) -> Vec<String> {
        let mut changes = Vec::new();
        if self.key.as_ref().is_some_and(|key| before.has_other_key(key)) {
            changes.push("used another key".to_owned());
        }
        if before.title != report.title {
            changes.push(format!("was one of {}", before.title));
        }
        let lateness = |report: &Report| (report.late_days, report.late_cost);
        if before.digest == report.digest && lateness(before) != lateness(report) {
            let late = if before.late.is_empty() { "in time" } else { &before.late };
            changes.push(format!("counted the same files as {late}"));
        }
        // The time comes from a roster or a term file that is older than these files.
        let sent = |it: &Report| it.state.rsplit_once(", sent ").map(|(_, time)| time.to_owned());
        if before.digest != report.digest && sent(report).is_some() && sent(before) == sent(report)
        {
            changes.push("had other files with the same time of arrival".to_owned());
        }
        let sentence =
            |change| format!("The grading before this one ({}) {change}.", before.grade());
        changes.into_iter().map(sentence).collect()
    }

    /// Reads the work that counts, and writes into the report which it is and how late.
    fn read(&self, task: &Task, report: &mut Report) -> Result<Submission> {
        let Task { entry, due, tree, .. } = task;
        report.state = entry.sent.iter().map(Sent::name).collect::<Vec<_>>().join(", ");
        report.notes.clone_from(&entry.notes);
        let tags = &self.points.tags();
        let assignment = Assignment { handout: &tree.plan, own: &tree.own, tags };
        // A repository with a time of arrival is graded like an archive.
        let by_commits = due.as_ref().filter(|due| due.arrived.is_none());
        let (chosen, sent) = attempts::read(&entry.sent, &assignment, by_commits)?;
        report.state = chosen.state;
        report.notes.extend(chosen.notes);
        let Some(due) = due else {
            let note = "Canvas marks it as late. Without a term file, that costs nothing.";
            report.notes.extend(sent.label.is_late.then(|| note.to_owned()));
            return Ok(chosen.submission);
        };
        let time = match (due.arrived.clone().or(sent.time.clone()), chosen.time) {
            (None, Some(committed)) => Some(committed),
            (arrived, _) => {
                let time = arrived.or_else(|| self.platforms_time(task, sent, due, report));
                report.state +=
                    &time.as_ref().map_or(", without a date: in time".to_owned(), |it| {
                        format!(", sent {}", it.text)
                    });
                time
            }
        };
        let late = time.map(|time| due.late(time.seconds)).unwrap_or_default();
        report.notes.extend_from_slice(&due.notes);
        if !late.text.is_empty() {
            report.notes.extend_from_slice(&due.late_notes);
        }
        (report.late_days, report.late_cost, report.late) = (late.days, late.cost, late.text);
        Ok(chosen.submission)
    }

    /// The time that the roster or the name of the file gives a submission.
    fn platforms_time(
        &self,
        task: &Task,
        sent: &Sent,
        due: &Due,
        report: &mut Report,
    ) -> Option<Moment> {
        let student = &sent.label.student;
        if let Some(roster) = &task.course.roster
            && let [at] = roster.find(student)[..]
        {
            let (person, is_own) = (&roster.people[at], task.course.has_own_roster());
            let (time, note) =
                arrival::of((roster, person), is_own, (&self.points.title, student), due);
            report.notes.extend(note);
            if time.is_some() {
                return time;
            }
        }
        sent.label.is_late.then(|| {
            report.notes.push(
                "Canvas marks it as late, without a time. It counts as sent on the first day after \
                 the deadline, until the term file has the time under `arrived`."
                    .to_owned(),
            );
            Moment { seconds: due.common_deadline + 1, text: "after the deadline".to_owned() }
        })
    }
}
