//! Picks the commits to grade on a branch or tag, and reads their files.
//!
//! Only *steps* are considered, which are the commits that change the graded files. On a branch,
//! the last step before the deadline competes with the last step of each late day. On a tag, only
//! the tagged files count. Each chosen step becomes a *version* of the submission ([`Candidate`]).

use anyhow::Result;

use super::{Branch, Candidate, Chooser, Chosen};
use crate::grade::work::history::{History, Step};
use crate::grade::work::intake::Inventory;

/// The maximum number of versions of a repository that compete. Each may cost a build and a run of
/// all tests.
const MAX_VERSIONS: usize = 16;

/// The branch or tag from which versions are read.
struct Source<'a> {
    /// What the report calls it, such as `branch main`.
    label: String,
    history: &'a History,
    /// All branches of the repository, on which the same files may have appeared earlier.
    branches: &'a [Branch],
}

impl Source<'_> {
    /// The earliest step with the same graded files as `step`, here or on any branch.
    fn first_appearance<'a>(&'a self, step: &'a Step) -> &'a Step {
        let on_branches = self.branches.iter().flat_map(|branch| &branch.history.steps);
        self.history
            .steps
            .iter()
            .chain(on_branches)
            .filter(|other| other.fingerprint == step.fingerprint)
            .min_by_key(|other| other.time.seconds)
            .unwrap_or(step)
    }
}

impl Chooser<'_> {
    /// Reads the versions that compete on `branch`, which must have work on this assignment.
    pub(super) fn competing_versions(
        &mut self,
        branch: &Branch,
        branches: &[Branch],
    ) -> Result<Chosen> {
        let Branch { name, history, .. } = branch;
        let source = Source { label: format!("branch {name}"), history, branches };

        let mut steps = self.competing_steps(history);
        self.drop_excess_steps(&mut steps);
        let mut versions = self.read_versions(&steps, &source)?;
        versions.sort_by_key(|version| version.time.as_ref().map(|time| time.seconds));

        self.note_doubts(history, &versions[0]);
        let commit_times = history.commit_times();
        Ok(Chosen { versions, commit_times, notes: Vec::new(), sent: Inventory::default() })
    }

    /// Returns the tagged commit as the only version. If the same files were already there at the
    /// end of an earlier day, that earlier commit is used, because it is less late.
    pub(super) fn tagged_version(&mut self, tag: &Branch, branches: &[Branch]) -> Result<Chosen> {
        let Branch { name, history, .. } = tag;
        let source = Source { label: format!("tag {name}"), history, branches };
        let tip = history.tip_step().or(history.steps.last()).expect("a tag with work has a step");
        let tagged = self.read_version(tip, &source)?;

        let earlier_copy = history
            .ends_of_days(|time| self.days_late(time))
            .into_iter()
            .take(MAX_VERSIONS)
            .filter(|step| self.days_late(step.time.seconds) < self.days_late(tip.time.seconds))
            .filter_map(|step| self.read_version(step, &source).ok())
            .find(|earlier| earlier.submission.files == tagged.submission.files);
        let version = earlier_copy.unwrap_or(tagged);

        self.note_doubts(history, &version);
        Ok(Chosen::one(version.submission, version.state, version.time))
    }

    /// The last step of each day, or only the tip if there is no deadline. If that yields nothing,
    /// we fall back on the newest step that includes work.
    fn competing_steps<'h>(&self, history: &'h History) -> Vec<&'h Step> {
        let steps = match self.due {
            Some(due) => history.ends_of_days(|time| due.days_late(time)),
            None => Vec::from_iter(history.tip_step()),
        };
        if steps.is_empty() {
            return Vec::from_iter(history.steps.iter().rfind(|step| step.last_work.is_some()));
        }
        steps
    }

    /// Keeps at most [`MAX_VERSIONS`] steps: the oldest, which have the lowest penalties, and the
    /// newest one. The student is told, unless the dropped ones are too late to earn anything.
    fn drop_excess_steps(&mut self, steps: &mut Vec<&Step>) {
        if steps.len() <= MAX_VERSIONS {
            return;
        }
        let oldest_kept = MAX_VERSIONS - 1;
        let first_dropped = steps[oldest_kept];
        steps.drain(oldest_kept..steps.len() - 1);

        let could_earn_points =
            self.due.is_none_or(|due| due.cost(first_dropped.time.seconds) < 1.0);
        if could_earn_points {
            self.notes.push(format!(
                "Only the oldest {oldest_kept} versions and the newest one are graded. To have \
                 another commit graded, give it the tag {}.",
                self.assignment.tags[0]
            ));
        }
    }

    /// Reads the distinct versions among `steps`. An unreadable commit only gets a note, unless no
    /// other one can be graded.
    fn read_versions(&mut self, steps: &[&Step], source: &Source) -> Result<Vec<Candidate>> {
        let mut versions = Vec::new();
        let mut last_problem = None;
        for step in steps {
            match self.read_version(step, source) {
                Ok(version) => add_version(&mut versions, version),
                Err(problem) => {
                    let id = &step.id;
                    self.notes.push(format!("Commit {id:.12} is not graded: it {problem:#}."));
                    last_problem = Some(problem);
                }
            }
        }

        match last_problem {
            Some(problem) if versions.is_empty() => Err(problem),
            _ => Ok(versions),
        }
    }

    /// Reads the files of `step`, which count as submitted when they first appeared.
    fn read_version(&self, step: &Step, source: &Source) -> Result<Candidate> {
        let Step { id, time, .. } = source.first_appearance(step);
        let day = self.days_late(time.seconds);
        Ok(Candidate {
            submission: self.read_commit(id)?,
            state: format!("commit {id:.12} of {}, {}", time.text, source.label),
            time: Some(time.clone()),
            is_work: step.last_work.is_some_and(|last_work| self.days_late(last_work) >= day),
        })
    }
}

/// Appends a version, unless an earlier one has the same files, as when a commit only moves them or
/// reverts later changes. The earlier version then stays, and those after it count as undone.
fn add_version(versions: &mut Vec<Candidate>, new: Candidate) {
    match versions.iter().position(|old| old.submission.files == new.submission.files) {
        Some(same) => {
            for undone in &mut versions[same + 1..] {
                undone.is_work = false;
            }
        }
        None => versions.push(new),
    }
}
