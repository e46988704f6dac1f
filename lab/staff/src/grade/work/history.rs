//! The states that the graded files have had on a branch, and when.
//!
//! Git does not record which parent of a merge was the branch: after `git pull`, the server's
//! history is the second one. So all parents are followed, and only the content counts. A commit is
//! a *step* if its graded files differ from those of each of its parents.
//!
//! ```text
//!                               deadline
//!   handout ── draft ── solution ──┼──────────── merge     steps: draft and solution
//!                └─────────────────┼── README ──┘          the merge has the solution's files
//! ```

use std::collections::BTreeMap;

use handout::lies_in;
use sha2::{Digest as _, Sha256};

use super::repository::{Change, Commit};
use crate::grade::lateness::calendar::Moment;

/// A commit that gives the graded files a new content.
pub struct Step {
    pub id: String,
    /// Its submission time, which is never earlier than that of a step that it builds on.
    pub time: Moment,
    /// Equal for steps with equal graded files.
    pub content: u128,
    /// The time of the newest work that it includes: a student's change to this assignment's files.
    pub worked: Option<u64>,
    /// Whether it only merges a correction of the handout.
    pub is_correction: bool,
    /// Whether it is the first commit of the repository.
    pub is_first: bool,
    /// The time of the last commit that replaced its files, on any line of history. Git cannot tell
    /// which line was the branch at the deadline, so all lines count.
    pub replaced: Option<u64>,
    /// Why `time` is a guess, and the alternative time.
    pub doubt: Option<(String, u64)>,
}

/// The steps of a branch. Each comes after those on which it builds.
#[derive(Default)]
pub struct History {
    pub steps: Vec<Step>,
    /// The step whose files the branch has now.
    pub tip: Option<usize>,
}

/// The files of an assignment, as entries of `editable.txt`.
pub struct Files<'a> {
    /// Those that are graded, and those among them that belong to this assignment.
    pub taken: &'a [String],
    pub own: &'a [String],
    /// By path: git's hash of the file in the handout.
    pub handed_out: &'a BTreeMap<String, String>,
}

/// The graded files of a commit.
#[derive(Clone, Copy, Default)]
struct State {
    taken: u128,
    own: u128,
    /// The step that gave them this content.
    step: Option<usize>,
}

impl History {
    /// `commits` has parents before their children. `is_handout` tells whether a first commit is
    /// a copy of the handout.
    pub fn new(commits: &[Commit], files: &Files, is_handout: impl Fn(&str) -> bool) -> History {
        let mut history = History::default();
        let mut states: Vec<State> = Vec::new();
        for (commit, (mut time, mut doubt)) in commits.iter().zip(dates(commits)) {
            let steps = &mut history.steps;
            let parents: Vec<State> = commit.parents.iter().map(|at| states[*at]).collect();
            let mut state = parents.first().copied().unwrap_or_default();
            state.taken ^= difference(commit, files.taken);
            state.own ^= difference(commit, files.own);

            let bases = || parents.iter().filter_map(|parent| parent.step);
            let newest = bases().map(|at| &steps[at].time).max_by_key(|time| time.seconds);
            if let Some(before) = newest.filter(|before| before.seconds > time.seconds) {
                let text = format!(
                    "Commit {:.12} of {} builds on a commit of {}. The later time counts.",
                    commit.id, time.text, before.text
                );
                (doubt, time) = (Some((text, time.seconds)), before.clone());
            }
            let same = parents.iter().filter(|parent| parent.taken == state.taken);
            if let Some(step) = same.map(|parent| parent.step).max() {
                state.step = step;
            } else if commit.is_staffs || state.taken == 0 {
                state.step = bases().max();
            } else {
                let is_first = parents.is_empty();
                let is_correction =
                    parents.len() > 1 && commit.parents.iter().any(|at| commits[*at].is_staffs);
                let is_work = !is_correction
                    && parents.iter().all(|parent| parent.own != state.own)
                    && commit.changes.iter().any(|change| files.is_work(change))
                    && !(is_first && is_handout(&commit.id));
                let inherited = bases().filter_map(|at| steps[at].worked).max();
                state.step = Some(steps.len());
                steps.push(Step {
                    id: commit.id.clone(),
                    time: time.clone(),
                    content: state.taken,
                    worked: if is_work { Some(time.seconds) } else { inherited },
                    is_correction,
                    is_first,
                    replaced: None,
                    doubt,
                });
            }
            for base in bases().filter(|base| Some(*base) != state.step) {
                let replaced = &mut steps[base].replaced;
                *replaced = Some(replaced.unwrap_or(0).max(time.seconds));
            }
            history.tip = state.step;
            states.push(state);
        }
        history
    }

    pub fn has_work(&self) -> bool {
        self.steps.iter().any(|step| step.worked.is_some())
    }

    /// Returns the steps that contain work and were the tip of a line of history at the end of some
    /// day, oldest first. `day` numbers the days, and gives all times before the deadline the same
    /// number.
    pub fn ends_of_days(&self, day: impl Fn(u64) -> u64) -> Vec<&Step> {
        let is_end = |(at, step): &(usize, &Step)| {
            let own = day(step.time.seconds);
            let stays = Some(*at) == self.tip || step.replaced.is_none_or(|it| day(it) > own);
            stays && step.worked.is_some_and(|worked| !step.is_correction || day(worked) == own)
        };
        let mut ends: Vec<&Step> =
            self.steps.iter().enumerate().filter(is_end).map(|it| it.1).collect();
        ends.sort_by_key(|step| step.time.seconds);
        ends
    }
}

impl Files<'_> {
    /// Whether a change gives a file of the assignment a content that differs from the handout's.
    fn is_work(&self, change: &Change) -> bool {
        let name = name_in(&change.path, self.own);
        name.is_some_and(|name| self.handed_out.get(name) != Some(&change.new))
    }
}

/// The path in the handout of a source among `files`. The labs may be in a subfolder.
fn name_in<'a>(path: &'a str, files: &[String]) -> Option<&'a str> {
    let starts = [0].into_iter().chain(path.match_indices('/').map(|(at, _)| at + 1));
    let mut tails = starts.map(|start| &path[start..]).filter(|_| path.contains(".rs"));
    tails.find(|tail| files.iter().any(|file| lies_in(tail, file)))
}

/// How a commit changes the fingerprint of `files`. The fingerprint is the XOR of a hash of each
/// file, so it follows from the changes alone, and no commit has to be unpacked.
fn difference(commit: &Commit, files: &[String]) -> u128 {
    let hash = |path: &str, blob: &str| {
        if blob.bytes().all(|digit| digit == b'0') {
            return 0; // git's name for a file that does not exist
        }
        let hash = Sha256::new().chain_update(blob).chain_update(path).finalize();
        hash.iter().take(16).fold(0, |all, byte| all << 8 | u128::from(*byte))
    };
    let changes = commit.changes.iter().filter(|it| name_in(&it.path, files).is_some());
    changes.fold(0, |all, it| all ^ hash(&it.path, &it.old) ^ hash(&it.path, &it.new))
}

/// The time that counts for each commit, and the alternative if that is a guess.
///
/// A rebase gives old work a new commit time, so the author's time counts. `--amend` adds new work
/// under an old author's time, so the commit time counts. Git records neither. A commit is assumed
/// to be rebased if it follows a correction of the handout, or if it or its child is older than its
/// parent.
fn dates(commits: &[Commit]) -> Vec<(Moment, Option<(String, u64)>)> {
    let mut is_rebased = vec![false; commits.len()];
    for (at, commit) in commits.iter().enumerate() {
        let Some(&parent) = commit.parents.first() else { continue };
        let is_older = commit.authored.seconds < commits[parent].committed.seconds;
        let follows_correction = commits[parent].is_staffs && !commits[parent].parents.is_empty();
        is_rebased[at] |= is_older || follows_correction;
        is_rebased[parent] |= is_older;
    }
    let date = |(Commit { id, authored, committed, .. }, is_rebased): (&Commit, bool)| {
        if authored.seconds >= committed.seconds {
            return (committed.clone(), None);
        }
        let (how, which, time, other) = match is_rebased {
            true => ("rebased", "first", authored, committed),
            false => ("amended", "second", committed, authored),
        };
        let text = format!(
            "Commit {id:.12} was made at {} and rewritten at {}. It looks {how}, so the {which} \
             time counts.",
            authored.text, committed.text
        );
        (time.clone(), Some((text, other.seconds)))
    };
    commits.iter().zip(is_rebased).map(date).collect()
}
