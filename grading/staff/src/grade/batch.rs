//! Grades the submissions of a class one after the other, and prints the progress.
//!
//! A class takes hours, so the tables of the class ([`Lists`]) are rewritten after each submission,
//! and an interruption loses only the current one. With `--read-only`, the sources are searched for
//! forbidden names, but nothing is built or run.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;

use super::Grader;
use super::args::{GradeArgs, Share};
use super::course::Course;
use super::inputs::{Inputs, State};
use super::output::io::printable;
use super::output::lists::{Lists, Progress};
use super::output::notes;
use super::output::report::{POINTS_TOLERANCE, Report, Status};
use super::output::results::Counted;
use super::scoring::tree::Tree;
use super::students::class::Class;
use super::students::inbox::Entry;
use super::submission::{Outcome, Task, is_same_work};

impl Grader {
    /// Grades the submissions, or only the share of them that `--part I/N` selects. Returns false
    /// if `--full` was given and a submission did not get full points.
    pub(super) fn grade_all(
        &mut self,
        entries: &BTreeMap<String, Entry>,
        lists: &Lists,
        args: &GradeArgs,
    ) -> Result<bool> {
        let course = lists.course;

        // Update the old results first, so that old and new are compared under the same term file.
        lists.write(&mut self.results, Progress::Grading)?;

        let class = self.whole_class(entries, course, args);
        let term = course.term.as_ref().map(|term| term.resolve(&class));

        let tree = self.prepare_tree(args)?;
        let preparation = cpu_time()?;

        let share = args.part.unwrap_or(Share::ALL);
        let selected = || entries.iter().skip(share.number - 1).step_by(share.count);
        if args.again.is_none() {
            Inputs::update(&self.results, |inputs| {
                inputs.set_grade_file(&self.grade_file, args)?;
                inputs.set_key(self.key.as_ref(), args)?;
                inputs.uploads.begin(selected(), &args.submission, &tree.plan.editable)
            })?;
        }

        let mut states = Vec::new();
        let mut all_full = true;
        let mut newly_graded = 0;
        for (name, entry) in selected() {
            let due = term.as_ref().map(|term| term.due(name));
            let task = Task { name, entry, due, course, tree: &tree, args };
            let outcome = self.grade_submission(&task)?;
            let report = &outcome.report;
            print_result(report);

            all_full &= report.points >= report.max_points - POINTS_TOLERANCE;
            if outcome.is_new {
                newly_graded += 1;
                self.record_grading(&task, report, lists)?;
            }
            states.push((name, self.state_after(name, &outcome)));
        }

        if args.again.is_none() {
            Inputs::update(&self.results, |inputs| {
                inputs.uploads.finish(states);
                Ok(())
            })?;
        }
        if !args.read_only {
            print_cpu_time(newly_graded, preparation)?;
        }
        Ok(!args.full || all_full)
    }

    /// Whether the result that now counts is that of the uploads that were just read.
    fn state_after(&self, name: &str, outcome: &Outcome) -> State {
        let Some(counted) = self.results.counted.get(name) else { return State::Untested };
        if !outcome.is_new && !is_same_work(counted.newest_report(), &outcome.report) {
            State::Untested
        } else if counted.later_failure.is_some() {
            State::Failed(counted.newest_number)
        } else {
            State::Counted
        }
    }

    /// All students and teams: those with results, those with a new submission, and the rest.
    fn whole_class<'a>(
        &self,
        entries: &BTreeMap<String, Entry>,
        course: &'a Course,
        args: &GradeArgs,
    ) -> Class<'a> {
        let mut class = course.graded_class(&self.results);
        if args.again.is_none() {
            for (name, entry) in entries {
                class.add(name, &entry.members, entry.origin());
            }
        }
        course.add_missing_students(&mut class);
        class
    }

    /// Makes the handout in which submissions are built, and checks that this machine can build it.
    fn prepare_tree(&self, args: &GradeArgs) -> Result<Tree> {
        let mut tree = Tree::new(&self.grade_file)?;
        if !args.read_only {
            tree.reserve(args.build.as_deref())?;
            tree.check_once()?;
        }
        Ok(tree)
    }

    /// Adds a new grading to the results, and prints how it relates to the previous one.
    fn record_grading(&mut self, task: &Task, report: &Report, lists: &Lists) -> Result<()> {
        let Task { name, args, .. } = *task;

        // The same files should get the same results, so the staff should see any difference.
        if let Some(Counted { report: previous, .. }) = self.results.counted.get(name)
            && !args.read_only
            && previous.status != Status::Unfinished
            && previous.digest == report.digest
        {
            print!("{}", report.differences(previous));
        }

        self.results.end_grading(name)?;
        if !args.read_only {
            lists.write(&mut self.results, Progress::Grading)?;
        }

        // A failed grading never takes an earlier grade away.
        if let Some(Counted { report: counted, .. }) = self.results.counted.get(name)
            && counted.status == Status::Graded
            && report.status != Status::Graded
        {
            println!("  an earlier grading counts: {}", counted.points_text());
        }
        Ok(())
    }
}

/// `preparation` is the CPU time that was used before the first submission.
fn print_cpu_time(newly_graded: u64, preparation: Duration) -> Result<()> {
    println!(
        "{}: {:.0} CPU seconds for builds, runs and reports, after {:.0} to prepare",
        notes::count(newly_graded, "submission"),
        (cpu_time()? - preparation).as_secs_f64(),
        preparation.as_secs_f64()
    );
    Ok(())
}

/// The user and system time of this process, and of all that it has started and that have exited.
/// The time of the graded runs alone would leave out compilers, repeated runs and timelines.
fn cpu_time() -> Result<Duration> {
    let mut micros = 0;
    for who in [UsageWho::RUSAGE_SELF, UsageWho::RUSAGE_CHILDREN] {
        let usage = getrusage(who).context("cannot read the CPU time")?;
        micros += (usage.user_time() + usage.system_time()).num_microseconds();
    }
    Ok(Duration::from_micros(micros.unsigned_abs()))
}

fn print_result(report: &Report) {
    println!("{}", printable(&report.summary_line()));
    for note in report.notes_for_staff() {
        println!("  {}", printable(&note));
    }
}
