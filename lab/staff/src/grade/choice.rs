//! Chooses the state of a repository that is graded, and the time at which it counts as sent.
//!
//! ```text
//!                        deadline        last late day
//!   handout ── A ── B ──────┼──── C ── lab 4 ──┼──── D      the default branch
//!                                 ▲ graded           ▲ passed over, with a note
//! ```
//!
//! 1. A tag with the name of the assignment decides.
//! 2. Otherwise the newest work on this assignment that the late days allow is graded.
//! 3. If all work is later, the newest work that still earns points is graded, and loses points.
//!
//! *Work* is a commit of the student that changes a file of this assignment. The handout, its
//! corrections and other labs are no work, so they neither get graded in its place nor cost late
//! days. Every guess, and all newer work that is not graded, gets a note.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use handout::{Plan, lies_in};

use super::calendar::Moment;
use super::intake::{self, Submission};
use super::names::fold;
use super::repository::{Commit, Repository};
use super::term::Due;

/// The state of a submission that is graded.
#[derive(Debug)]
pub struct Chosen {
    pub submission: Submission,
    /// The commit or the file, for people.
    pub state: String,
    /// When it counts as sent; `None` if it has no date.
    pub time: Option<Moment>,
    /// What was guessed or passed over, a sentence or two each.
    pub notes: Vec<String>,
}

/// An assignment, as far as the choice depends on it.
pub struct Assignment<'a> {
    /// Its `editable` lists the files that are taken.
    pub handout: &'a Plan,
    /// The files that decide how late a submission is.
    pub own: &'a [String],
    /// The names of tags that select a commit, the one that students are told first.
    pub tags: &'a [String],
}

/// A commit of the student that changes a file that is taken.
struct Step {
    id: String,
    /// When the branch had this state. Never before the step before it.
    time: Moment,
    /// Whether it is work on this assignment.
    is_work: bool,
    /// Whether it is the first commit of the repository.
    is_first: bool,
    /// Why `time` is a guess, with the other time that could be meant.
    doubt: Option<(String, u64)>,
}

struct Chooser<'a> {
    assignment: &'a Assignment<'a>,
    repository: &'a Repository,
    folder: &'a Path,
    due: Option<&'a Due>,
    /// By path: git's hash of the file in the handout.
    handed_out: BTreeMap<String, String>,
    notes: Vec<String>,
}

/// Reads the submission at `path`. Without `due`, commit dates do not matter: a folder is graded as
/// it is, unless it has a tag.
///
/// # Errors
/// As for [`intake::read`], and if git cannot read a repository whose dates matter.
pub fn choose(path: &Path, assignment: &Assignment, due: Option<&Due>) -> Result<Chosen> {
    let repository = match Repository::of(path) {
        Ok(Some(repository)) => repository,
        Err(problem) if due.is_some() => return Err(problem),
        Ok(None) | Err(_) => return as_it_is(path, assignment.handout),
    };
    let mut files = Vec::from_iter(&assignment.handout.files);
    files.retain(|(path, _)| assignment.handout.is_editable(path));
    let hashes = repository.hashes(files.iter().map(|(_, file)| &file.bytes[..]))?;
    let handed_out = files.iter().map(|(path, _)| path.display().to_string()).zip(hashes).collect();
    let (repository, notes) = (&repository, Vec::new());
    let mut chooser = Chooser { assignment, repository, folder: path, due, handed_out, notes };
    let chosen = chooser.choose()?;
    Ok(Chosen { notes: chooser.notes, ..chosen })
}

fn as_it_is(path: &Path, handout: &Plan) -> Result<Chosen> {
    let state = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(Chosen { submission: intake::read(path, handout)?, state, time: None, notes: Vec::new() })
}

impl Chooser<'_> {
    fn choose(&mut self) -> Result<Chosen> {
        let tagged = self.tagged()?;
        if tagged.is_none() && self.due.is_none() && self.repository.has_work_tree {
            return as_it_is(self.folder, self.assignment.handout);
        }
        let default = self.repository.default_branch();
        let mut branches = Vec::new();
        let beside = self.repository.branches_beside(default.as_deref())?;
        for reference in default.iter().cloned().chain(beside) {
            branches.push((self.steps(&reference)?, short(&reference).to_owned()));
        }
        let has_work = |(steps, _): &(Vec<Step>, String)| steps.iter().any(|step| step.is_work);
        let has_changes = self.has_uncommitted_changes();
        let chosen = if let Some((steps, tag)) = &tagged {
            self.settle(steps, steps.len() - 1, &self.assignment.handout.editable, "tag", tag)?
        } else if let Some(at) = branches.iter().position(has_work) {
            let (steps, name) = &branches[at];
            if at > 0 {
                self.notes.push(format!(
                    "The default branch has no work on this assignment, so the branch {name} is \
                     graded."
                ));
            }
            self.settle(steps, self.allowed(steps), self.assignment.own, "branch", name)?
        } else if has_changes {
            self.notes.push(
                "No commit has work on this assignment, so the files in the folder are graded. \
                 Git has no date for them."
                    .to_owned(),
            );
            return as_it_is(self.folder, self.assignment.handout);
        } else {
            self.without_work(default.as_deref(), branches.first())?
        };
        self.note_newer_work(&chosen, &branches);
        if has_changes && differs(intake::read(self.folder, self.assignment.handout), &chosen) {
            self.notes
                .push("The folder has changes that are not committed, and not graded.".into());
        }
        Ok(chosen)
    }

    /// The steps up to the tag of this assignment, and its name.
    fn tagged(&mut self) -> Result<Option<(Vec<Step>, String)>> {
        let tags = self.repository.tags()?;
        for wanted in self.assignment.tags {
            for tag in tags.iter().filter(|tag| fold(tag) == fold(wanted)) {
                let Some(id) = self.repository.resolve(&format!("refs/tags/{tag}")) else {
                    continue;
                };
                let steps = self.steps(&id)?;
                if steps.iter().any(|step| step.is_work) {
                    return Ok(Some((steps, tag.clone())));
                }
                self.notes.push(format!("The tag {tag} has no work on this assignment: ignored."));
            }
        }
        Ok(None)
    }

    /// The step that rules 2 and 3 select. One of the steps is work.
    fn allowed(&self, steps: &[Step]) -> usize {
        let Some(due) = self.due else { return steps.len() - 1 };
        let last_work = |fits: &dyn Fn(u64) -> bool| {
            steps.iter().rposition(|step| step.is_work && fits(step.time.seconds))
        };
        let work = last_work(&|time| due.days_late(time) <= due.days_left)
            .or_else(|| last_work(&|time| due.cost(time) < 1.0))
            .or_else(|| last_work(&|_| true))
            .unwrap_or(0);
        // Corrections of the labs below count as long as they cost no further day.
        let days = due.days_late(steps[work].time.seconds);
        steps.iter().rposition(|step| due.days_late(step.time.seconds) <= days).unwrap_or(work)
    }

    /// Reads a step. If an earlier day ended with the same `files`, the later commits only moved or
    /// restored them, and that day counts.
    fn settle(
        &mut self,
        steps: &[Step],
        mut at: usize,
        files: &[String],
        kind: &str,
        name: &str,
    ) -> Result<Chosen> {
        let mut submission = self.read(&steps[at].id)?;
        if let Some(due) = self.due {
            let days = |at: usize| due.days_late(steps[at].time.seconds);
            let ends_of_days = (0..at).filter(|earlier| days(*earlier) < days(earlier + 1));
            for earlier in ends_of_days {
                if let Ok(before) = self.read(&steps[earlier].id)
                    && before.files_in(files).eq(submission.files_in(files))
                {
                    (at, submission) = (earlier, before);
                    break;
                }
            }
            // A doubt matters if the other time would move a step to another day.
            let doubts = steps.iter().filter_map(|step| Some((step, step.doubt.as_ref()?)));
            let mut doubts = doubts.filter(|(step, (_, other))| {
                due.days_late(*other) != due.days_late(step.time.seconds)
            });
            self.notes.extend(doubts.next_back().map(|(_, (text, _))| text.clone()));
            // A first commit that solves only a part of the lab looks like a handout.
            let has_work_in_time = (0..at).any(|it| steps[it].is_work && days(it) == 0);
            if days(at) > 0
                && days(0) == 0
                && !has_work_in_time
                && steps[0].is_first
                && self.read(&steps[0].id).is_ok_and(|first| !self.is_unchanged(&first))
            {
                self.notes.push(format!(
                    "The first commit, {:.12}, is in time, and is taken for a handout. If it has \
                     work on this assignment, ask the staff to grade it.",
                    steps[0].id
                ));
            }
            if self.repository.is_shallow() && days(at) > 0 {
                let text = "The clone lacks older commits, which may be in time. Clone it again \
                            without --depth.";
                self.notes.push(text.to_owned());
            }
        }
        let Step { id, time, .. } = &steps[at];
        let state = format!("commit {id:.12} of {}, {kind} {name}", time.text);
        Ok(Chosen { submission, state, time: Some(time.clone()), notes: Vec::new() })
    }

    /// Reads a repository in which no work was found.
    fn without_work(
        &mut self,
        default: Option<&str>,
        branch: Option<&(Vec<Step>, String)>,
    ) -> Result<Chosen> {
        let Some((id, (steps, name))) =
            default.and_then(|it| self.repository.resolve(it)).zip(branch)
        else {
            anyhow::bail!("has no commit of the graded files. Commit them, and send it again");
        };
        self.notes.push("No commit seems to have work on this assignment.".to_owned());
        let state = format!("commit {id:.12}, branch {name}");
        // A first commit that was taken for a handout may be all the work after all.
        let submission = self.read(&id)?;
        let time = steps.first().filter(|_| !self.is_unchanged(&submission));
        Ok(Chosen { submission, state, time: time.map(|it| it.time.clone()), notes: Vec::new() })
    }

    fn note_newer_work(&mut self, chosen: &Chosen, branches: &[(Vec<Step>, String)]) {
        let graded = chosen.time.as_ref().map_or(0, |time| time.seconds);
        let mut seen = Vec::new();
        for (at, (steps, name)) in branches.iter().enumerate() {
            let Some(Step { id, time, .. }) = steps.last() else { continue };
            // A rebase leaves the old commits on other branches, with the same times.
            let is_newer = time.seconds > graded || at == 0 && time.seconds == graded;
            if !is_newer || seen.contains(&id) || !differs(self.read(id), chosen) {
                continue;
            }
            seen.push(id);
            let late = match self.due.map_or(0, |due| due.days_late(time.seconds)) {
                0 => String::new(),
                days => format!(", {days} days late"),
            };
            self.notes.push(format!(
                "Newer work was passed over: commit {id:.12} of {} on the branch {name}{late}. To \
                 have it graded, give it the tag {}.",
                time.text, self.assignment.tags[0]
            ));
        }
    }

    /// The steps of a branch, the oldest first.
    fn steps(&self, reference: &str) -> Result<Vec<Step>> {
        let commits = self.repository.history(reference)?;
        let mut steps: Vec<Step> = Vec::new();
        // A later commit may put the handout's content back into one of these files.
        let mut changed = BTreeSet::new();
        for (at, commit) in commits.iter().enumerate() {
            let sources = || commit.changes.iter().map(|it| &it.0).filter(|it| it.contains(".rs"));
            let is_step = self.changes(commit, &self.assignment.handout.editable)
                || sources().any(|path| changed.contains(path));
            if commit.is_staffs || !is_step {
                continue;
            }
            changed.extend(sources().filter(|_| at > 0));
            let mut is_work = self.changes(commit, self.assignment.own);
            if at == 0 && self.read(&commit.id).is_ok_and(|first| self.is_handout(&first)) {
                is_work = false;
            }
            let (mut time, mut doubt) = date(&commits, at);
            if commit.is_merge {
                let merged = self.repository.newest_merged(commit)?;
                is_work &= merged.is_some();
                doubt = doubt.or(merged.map(|merged| {
                    let text = format!(
                        "Work of {} was merged at {}. The time of the merge counts.",
                        merged.text, time.text
                    );
                    (text, merged.seconds)
                }));
            }
            if let Some(before) = steps.last()
                && before.time.seconds > time.seconds
            {
                let text = format!(
                    "Commit {:.12} of {} builds on a commit of {}. The later time counts.",
                    commit.id, time.text, before.time.text
                );
                (doubt, time) = (Some((text, time.seconds)), before.time.clone());
            }
            steps.push(Step { id: commit.id.clone(), time, is_work, is_first: at == 0, doubt });
        }
        Ok(steps)
    }

    /// Whether a commit gives one of these files a content other than that of the handout.
    fn changes(&self, commit: &Commit, files: &[String]) -> bool {
        let mut sources = commit.changes.iter().filter(|(path, _)| path.contains(".rs"));
        sources.any(|(path, blob)| {
            // The labs may be in a folder of the repository.
            let starts = [0].into_iter().chain(path.match_indices('/').map(|(at, _)| at + 1));
            let mut tails = starts.map(|start| &path[start..]);
            let name = tails.find(|tail| files.iter().any(|file| lies_in(tail, file)));
            name.is_some_and(|name| self.handed_out.get(name) != Some(blob))
        })
    }

    fn is_unchanged(&self, submission: &Submission) -> bool {
        let original = |path: &str| self.assignment.handout.files.get(Path::new(path));
        let mut own = submission.files_in(self.assignment.own);
        own.all(|(path, text)| original(path).is_some_and(|file| file.text() == text))
    }

    /// Whether a first commit is a handout. A template repository loses the staff's commit, and may
    /// be of an earlier release: then other files differ, too, and no file is finished.
    fn is_handout(&self, first: &Submission) -> bool {
        const STUB: &str = "todo!(";
        let mut stubs = Vec::from_iter(first.files_in(self.assignment.own));
        let original = |path: &str| self.assignment.handout.files.get(Path::new(path));
        stubs.retain(|(path, _)| original(path).is_some_and(|file| file.text().contains(STUB)));
        let is_unfinished = !stubs.is_empty() && stubs.iter().all(|(_, text)| text.contains(STUB));
        self.is_unchanged(first) || is_unfinished && !first.ignored.is_empty()
    }

    fn has_uncommitted_changes(&self) -> bool {
        let files = |state: Result<Submission>| state.ok().map(|submission| submission.files);
        self.repository.has_work_tree
            && files(intake::read(self.folder, self.assignment.handout))
                .is_some_and(|folder| Some(folder) != files(self.read("HEAD")))
    }

    fn read(&self, commit: &str) -> Result<Submission> {
        intake::read(&self.repository.archive(commit)?, self.assignment.handout)
    }
}

/// Whether another state changes a graded file. A file that is only added, as by a correction of
/// the handout, has no effect until a graded file uses it.
fn differs(other: Result<Submission>, chosen: &Chosen) -> bool {
    let mut graded = chosen.submission.files.iter();
    !other.is_ok_and(|other| graded.all(|(path, text)| other.files.get(path) == Some(text)))
}

/// The time at which a commit counts, and the doubt about it.
///
/// A rebase gives old work a new commit time, so the author's time counts. `--amend` adds new work
/// under an old author's time, so the commit time counts. Git records neither. A commit is taken as
/// rebased if it follows a correction of the handout, or if it or its child is older than its
/// parent.
fn date(commits: &[Commit], at: usize) -> (Moment, Option<(String, u64)>) {
    let Commit { id, authored, committed, .. } = &commits[at];
    if authored.seconds >= committed.seconds {
        return (committed.clone(), None);
    }
    let is_older_than_parent = |at: usize| {
        let pair = at.checked_sub(1).and_then(|parent| commits.get(parent..=at));
        pair.is_some_and(|pair| pair[1].authored.seconds < pair[0].committed.seconds)
    };
    let follows_correction = at > 1 && commits[at - 1].is_staffs;
    let is_rebased = follows_correction || is_older_than_parent(at) || is_older_than_parent(at + 1);
    let (how, which, time, other) = match is_rebased {
        true => ("rebased", "first", authored, committed),
        false => ("amended", "second", committed, authored),
    };
    let text = format!(
        "Commit {id:.12} was made at {} and rewritten at {}. It looks {how}, so the {which} time \
         counts.",
        authored.text, committed.text
    );
    (time.clone(), Some((text, other.seconds)))
}

/// `main` of `refs/heads/main`.
fn short(reference: &str) -> &str {
    let prefixes = ["refs/heads/", "refs/remotes/"];
    prefixes.iter().find_map(|prefix| reference.strip_prefix(prefix)).unwrap_or(reference)
}
