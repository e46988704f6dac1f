//! Finds the commits of a branch that changed the graded files, and the time of each change.
//!
//! Git does not record which parent of a merge was the branch: after `git pull`, the commits from
//! the server are behind the second parent. So we follow all parents, and compare only the content
//! of the files. We call a commit a *step* if its graded files differ from those of each of its
//! parents. A step is *work* if the student changed a file of this assignment in it, as opposed to
//! a file of another lab.
//!
//! ```text
//!                               deadline
//!   handout ── draft ── solution ──┼──────────── merge     steps: draft and solution
//!                └─────────────────┼── README ──┘          the merge has the solution's files
//! ```

use std::collections::BTreeMap;

use handout::lies_in;
use sha2::{Digest as _, Sha256};

use super::dates::{Date, Doubt, not_before_base, submission_dates};
use super::repository::{Change, Commit};
use crate::grade::lateness::calendar::Moment;

/// The fingerprint of an empty set of files; see [`fingerprint_change`].
const NO_FILES: u128 = 0;

/// A commit that changes the graded files.
pub struct Step {
    pub id: String,
    /// When this commit counts as submitted. This is never earlier than the time of an ancestor
    /// step.
    pub time: Moment,
    /// A fingerprint of the graded files, which is equal for steps whose graded files are equal.
    pub fingerprint: u128,
    /// When the student last changed this assignment's files, in this commit or an ancestor, in
    /// seconds since 1970. `None` if the student had not started on the assignment yet.
    pub last_work: Option<u64>,
    /// Whether this commit merges a correction that the staff has made to the handout.
    pub is_correction: bool,
    /// Whether this is the first commit of the repository, which has no parent.
    pub is_first: bool,
    /// When a child commit changed the graded files again, or `None` if none did. If the history
    /// forks here, this is the latest such time: git cannot tell which fork was the branch at the
    /// deadline, so the step stays a candidate as long as any fork had its files.
    pub replaced_at: Option<u64>,
    /// Present if `time` is a guess, as after a rebase.
    pub doubt: Option<Doubt>,
}

/// The steps of a branch, with ancestors before their descendants.
pub struct History {
    pub steps: Vec<Step>,
    /// The index in `steps` of the step whose graded files the branch has now.
    pub tip: Option<usize>,
}

/// The files of an assignment, as entries of `editable.txt`.
pub struct Files<'a> {
    /// The files that the grader copies from a submission.
    pub graded: &'a [String],
    /// Those among them that belong to this assignment rather than to another lab.
    pub own: &'a [String],
    /// Maps the path of each graded file to git's hash of its content in the handout.
    pub handed_out: &'a BTreeMap<String, String>,
}

impl History {
    /// Finds the steps among `commits`, which must list parents before their children. `is_handout`
    /// gets the id of a commit without parents, and says whether that commit is just a copy of the
    /// handout.
    pub fn new(commits: &[Commit], files: &Files, is_handout: impl Fn(&str) -> bool) -> History {
        let mut builder = Builder {
            commits,
            files,
            is_handout: &is_handout,
            contents_by_commit: Vec::new(),
            steps: Vec::new(),
            tip: None,
        };
        for (commit, date) in commits.iter().zip(submission_dates(commits)) {
            builder.add_commit(commit, date);
        }
        History { steps: builder.steps, tip: builder.tip }
    }

    /// Whether the student has started on this assignment.
    pub fn has_work(&self) -> bool {
        self.steps.iter().any(|step| step.last_work.is_some())
    }

    /// The step whose graded files the branch has now.
    pub fn tip_step(&self) -> Option<&Step> {
        self.tip.map(|index| &self.steps[index])
    }

    /// The times of the student's steps since she started on the assignment, in ascending order.
    pub fn commit_times(&self) -> Vec<u64> {
        let steps =
            self.steps.iter().filter(|step| step.last_work.is_some() && !step.is_correction);
        let mut times: Vec<u64> = steps.map(|step| step.time.seconds).collect();
        times.sort_unstable();
        times
    }

    /// Returns the steps that the student could have submitted at the end of some day, oldest
    /// first. Such a step includes work on this assignment, and was not replaced on the same day.
    /// `day` maps a time to its number of days late, so all times before the deadline form one day.
    pub fn ends_of_days(&self, day: impl Fn(u64) -> u64) -> Vec<&Step> {
        let mut ends = Vec::new();
        for (index, step) in self.steps.iter().enumerate() {
            let Some(last_work) = step.last_work else { continue };
            let own_day = day(step.time.seconds);
            let outlasts_day =
                Some(index) == self.tip || step.replaced_at.is_none_or(|time| day(time) > own_day);
            // A day on which the student has only merged a correction yields no new version.
            let is_mere_correction = step.is_correction && day(last_work) != own_day;
            if outlasts_day && !is_mere_correction {
                ends.push(step);
            }
        }
        ends.sort_by_key(|step| step.time.seconds);
        ends
    }
}

/// What the files of a commit contain.
#[derive(Clone, Copy, Default)]
struct Contents {
    /// The fingerprint of all graded files.
    graded: u128,
    /// The fingerprint of this assignment's files.
    own: u128,
    /// The index of the step that gave the graded files this content.
    step: Option<usize>,
}

/// The state of [`History::new`] while it visits the commits, parents first.
struct Builder<'a> {
    commits: &'a [Commit],
    files: &'a Files<'a>,
    is_handout: &'a dyn Fn(&str) -> bool,
    /// Has an entry for each commit visited so far, at the same index as in `commits`.
    contents_by_commit: Vec<Contents>,
    steps: Vec<Step>,
    tip: Option<usize>,
}

impl Builder<'_> {
    fn add_commit(&mut self, commit: &Commit, date: Date) {
        // Git lists a commit's changes relative to its first parent.
        let first_parent = self.parents(commit).next().unwrap_or_default();
        let graded = first_parent.graded ^ fingerprint_change(commit, self.files.graded);
        let own = first_parent.own ^ fingerprint_change(commit, self.files.own);

        // The bases are the steps whose files this commit starts from.
        let bases: Vec<usize> = self.parents(commit).filter_map(|parent| parent.step).collect();
        let date = not_before_base(commit, date, self.latest_time(&bases));
        let time = date.time.seconds;

        // Only a student's commit that differs from all its parents is a new step.
        let equal_parent = self
            .parents(commit)
            .filter(|parent| parent.graded == graded)
            .max_by_key(|parent| parent.step);
        let step = if let Some(parent) = equal_parent {
            parent.step
        } else if commit.is_by_staff || graded == NO_FILES {
            bases.iter().copied().max()
        } else {
            let last_work =
                if self.is_work(commit, own) { Some(time) } else { self.latest_work(&bases) };
            Some(self.add_step(commit, date, graded, last_work))
        };

        self.move_tip(&bases, step, time);
        self.contents_by_commit.push(Contents { graded, own, step });
    }

    /// Appends a step, and returns its index.
    fn add_step(
        &mut self,
        commit: &Commit,
        date: Date,
        fingerprint: u128,
        last_work: Option<u64>,
    ) -> usize {
        self.steps.push(Step {
            id: commit.id.clone(),
            time: date.time,
            fingerprint,
            last_work,
            is_correction: merges_staff_commit(commit, self.commits),
            is_first: commit.parents.is_empty(),
            replaced_at: None,
            doubt: date.doubt,
        });
        self.steps.len() - 1
    }

    /// Whether the student herself has changed this assignment's files in `commit`. Merging a
    /// correction or committing a copy of the handout changes them too, but is not her work.
    fn is_work(&self, commit: &Commit, own_fingerprint: u128) -> bool {
        let changes_own_files = self.parents(commit).all(|parent| parent.own != own_fingerprint)
            && commit.changes.iter().any(|change| self.files.is_work(change));
        if !changes_own_files || merges_staff_commit(commit, self.commits) {
            return false;
        }
        let is_copy_of_handout = commit.parents.is_empty() && (self.is_handout)(&commit.id);
        !is_copy_of_handout
    }

    fn parents(&self, commit: &Commit) -> impl Iterator<Item = Contents> {
        commit.parents.iter().map(|&index| self.contents_by_commit[index])
    }

    /// The time of the newest of the steps with these indices.
    fn latest_time(&self, indices: &[usize]) -> Option<&Moment> {
        indices.iter().map(|&index| &self.steps[index].time).max_by_key(|time| time.seconds)
    }

    /// The time of the newest work that the steps with these indices include.
    fn latest_work(&self, indices: &[usize]) -> Option<u64> {
        indices.iter().filter_map(|&index| self.steps[index].last_work).max()
    }

    /// Records that at `time`, the files of the step `tip` took the place of those of `bases`.
    fn move_tip(&mut self, bases: &[usize], tip: Option<usize>, time: u64) {
        for &base in bases.iter().filter(|&&base| Some(base) != tip) {
            let step = &mut self.steps[base];
            step.replaced_at = Some(step.replaced_at.map_or(time, |other| other.max(time)));
        }
        self.tip = tip;
    }
}

impl Files<'_> {
    /// Whether a change gives a file of the assignment a content that differs from the handout's.
    fn is_work(&self, change: &Change) -> bool {
        let name = name_in(&change.path, self.own);
        name.is_some_and(|name| self.handed_out.get(name) != Some(&change.new))
    }
}

fn merges_staff_commit(commit: &Commit, commits: &[Commit]) -> bool {
    commit.parents.len() > 1 && commit.parents.iter().any(|&parent| commits[parent].is_by_staff)
}

/// If `path` is a Rust source that `files` covers, returns its path within the handout. A student
/// may keep the labs in a subfolder, so leading folders are dropped until the rest matches:
/// `labs/raft/src/lib.rs` becomes `raft/src/lib.rs`.
fn name_in<'a>(path: &'a str, files: &[String]) -> Option<&'a str> {
    if !path.contains(".rs") {
        return None;
    }
    let starts = [0].into_iter().chain(path.match_indices('/').map(|(slash, _)| slash + 1));
    let mut tails = starts.map(|start| &path[start..]);
    tails.find(|tail| files.iter().any(|file| lies_in(tail, file)))
}

/// Returns the value to XOR into the fingerprint of `files` for this commit. A fingerprint is the
/// XOR of one hash per file, so a change removes the old hash and adds the new one, and no commit
/// has to be unpacked.
fn fingerprint_change(commit: &Commit, files: &[String]) -> u128 {
    let mut difference = 0;
    for Change { path, old, new } in &commit.changes {
        if name_in(path, files).is_some() {
            difference ^= file_hash(path, old) ^ file_hash(path, new);
        }
    }
    difference
}

/// Combines a path with git's hash of its content, which is all zeros if the file does not exist.
fn file_hash(path: &str, blob: &str) -> u128 {
    if blob.bytes().all(|digit| digit == b'0') {
        return NO_FILES;
    }
    let hash = Sha256::new().chain_update(blob).chain_update(path).finalize();
    u128::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"))
}
