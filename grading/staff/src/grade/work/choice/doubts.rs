//! Tells the student where the choice of commits may have gone against her.
//!
//! Git's dates can mislead, and her best work may lie on a branch that is not graded. Nothing here
//! changes the choice. It only adds notes to her report, so that she can tag another commit or ask
//! the staff. A *step* is a commit that changes the graded files, and *work* is a step in which
//! she has changed the files of this assignment.

use anyhow::Result;

use super::{Branch, Candidate, Chooser, Chosen, DEFAULT_BRANCH};
use crate::grade::lateness::due::Due;
use crate::grade::output::notes;
use crate::grade::work::history::{History, Step};
use crate::grade::work::intake::{self, Submission};

impl Chooser<'_> {
    /// Adds notes on anything that may have made a submission time wrong. `oldest` is the oldest
    /// version that is graded.
    pub(super) fn note_doubts(&mut self, history: &History, oldest: &Candidate) {
        let Some(due) = self.due else { return };
        self.note_uncertain_time(history, due);

        if oldest.time.as_ref().is_some_and(|time| due.days_late(time.seconds) > 0) {
            self.note_possible_work_on_time(history, due);
        }
    }

    /// A rebased or amended commit has two possible times. Adds a note for the newest commit whose
    /// two times give different numbers of late days.
    fn note_uncertain_time(&mut self, history: &History, due: &Due) {
        for step in history.steps.iter().rev() {
            if let Some(doubt) = &step.doubt
                && due.days_late(doubt.other_time) != due.days_late(step.time.seconds)
            {
                self.notes.push(doubt.note.clone());
                break;
            }
        }
    }

    /// For a submission whose versions are all late, points out where earlier work may be hidden.
    fn note_possible_work_on_time(&mut self, history: &History, due: &Due) {
        if let Some(first) = self.work_mistaken_for_handout(history, due) {
            self.notes.push(format!(
                "The first commit, {:.12}, is on time, but looks like an unchanged handout. If it \
                 has work on this assignment, ask the staff to grade it.",
                first.id
            ));
        }

        if self.repository.is_shallow() {
            let note = "The clone lacks older commits, which may be on time.";
            self.notes.push(notes::with_advice(note, "clone it again without --depth"));
        }
    }

    /// The repository's first commit, if it may be the only work that is on time. A student who
    /// solves part of the lab before `git init` leaves stubs in it, so it looks like a handout.
    fn work_mistaken_for_handout<'h>(&self, history: &'h History, due: &Due) -> Option<&'h Step> {
        let is_in_time = |time: u64| due.days_late(time) == 0;
        let first = &history.steps[0];
        let may_be_work = first.is_first
            && is_in_time(first.time.seconds)
            && !history.steps.iter().any(|step| step.last_work.is_some_and(is_in_time))
            && self.read_commit(&first.id).is_ok_and(|first| !self.is_unchanged(&first));
        may_be_work.then_some(first)
    }

    /// Adds a note for each branch whose newest files are not graded, such as an unmerged `fix-3b`.
    pub(super) fn note_newer_work(&mut self, chosen: &Chosen, branches: &[Branch]) {
        let times = chosen.versions.iter().filter_map(|version| version.time.as_ref());
        let newest_graded = times.map(|time| time.seconds).max().unwrap_or(0);

        let mut noted_commits = Vec::new();
        for (index, Branch { name, history, .. }) in branches.iter().enumerate() {
            let Some(tip) = history.tip_step() else { continue };
            // An equal time counts as newer only on the default branch. On other branches, such a
            // commit is probably the old copy that a rebase has left behind.
            let is_newer = match index {
                DEFAULT_BRANCH => tip.time.seconds >= newest_graded,
                _ => tip.time.seconds > newest_graded,
            };
            if is_newer
                && !noted_commits.contains(&&tip.id)
                && !chosen.includes(self.read_commit(&tip.id))
            {
                noted_commits.push(&tip.id);
                self.note_passed_over(tip, name);
            }
        }
    }

    fn note_passed_over(&mut self, tip: &Step, branch: &str) {
        let late = match self.days_late(tip.time.seconds) {
            0 => String::new(),
            days => format!(", {} late", notes::count(days, "day")),
        };
        self.notes.push(format!(
            "Newer work was passed over: commit {:.12} of {} on the branch {branch}{late}. To have \
             it graded, give it the tag {}.",
            tip.id, tip.time.text, self.assignment.tags[0]
        ));
    }

    /// Adds a note if the graded branch, `branches[index]`, is not the default one.
    pub(super) fn note_unless_default(&mut self, index: usize, branches: &[Branch]) {
        if index != DEFAULT_BRANCH {
            self.notes.push(format!(
                "The default branch has no work on this assignment, so the branch {} is graded.",
                branches[index].name
            ));
        }
    }

    /// Adds a note if the files in the student's folder are not among the chosen versions.
    pub(super) fn note_uncommitted_changes(&mut self, chosen: &Chosen) {
        if !chosen.includes(intake::read(self.folder, self.assignment.handout)) {
            self.notes
                .push("The folder has changes that are not committed, and not graded.".into());
        }
    }
}

impl Chosen {
    /// Whether grading `other` would add nothing, because every file of some chosen version is
    /// unchanged in `other`. Additional files in `other`, such as one that a correction of the
    /// handout adds, are ignored: a new file is not compiled until an existing file is changed to
    /// use it.
    fn includes(&self, other: Result<Submission>) -> bool {
        let Ok(other) = other else { return false };
        self.versions.iter().any(|version| {
            version.submission.files.iter().all(|(path, text)| other.files.get(path) == Some(text))
        })
    }
}
