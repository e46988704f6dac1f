//! Chooses which commits of a repository are graded, and the submission time of each.
//!
//! ```text
//!                        deadline          +1 day          +2 days
//!   handout ── A ── B ──────┼──── C ── D ────┼── lab 4 ──────┼──── E      the default branch
//!                   ▲                  ▲                           ▲      these versions compete
//! ```
//!
//! 1. If there is a tag with the assignment's name, that commit is graded.
//! 2. Otherwise the candidates, or *versions*, are the newest state at the deadline and at the end
//!    of each late day. The best result after its penalty counts. So a student gets at least the
//!    points of an archive that she could have sent on any of these days.
//! 3. A version's submission time is when the graded files first had its content, on any branch.
//!
//! *Work* is a commit of the student that changes a file of this assignment. The handout, its
//! corrections and other labs do not count as work, so they are never graded instead of it. Every
//! guess, and all newer work that is not graded, gets a note.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use handout::Plan;

use super::history::{Files, History, Step};
use super::intake::{self, Submission};
use super::repository::Repository;
use crate::grade::lateness::calendar::Moment;
use crate::grade::lateness::term::Due;
use crate::grade::output::notes;
use crate::grade::students::names::fold;

/// The maximum number of versions of a repository that compete. Each may cost a build and a run of
/// all tests.
const MAX_VERSIONS: usize = 16;

/// A state of a submission that may be graded.
#[derive(Debug)]
pub struct Candidate {
    pub submission: Submission,
    /// The commit or the file, as the report names it.
    pub state: String,
    /// When it counts as sent; `None` if it has no date.
    pub time: Option<Moment>,
    /// Whether the assignment's own files changed on its day, and no later commit undid that.
    pub is_work: bool,
}

/// What is graded of a submission.
#[derive(Debug)]
pub struct Chosen {
    /// At least one, the oldest first. If there are several, each has a time.
    pub versions: Vec<Candidate>,
    /// The times of all commits from which the versions were chosen, in ascending order.
    pub commit_times: Vec<u64>,
    /// What was guessed or ignored, a sentence or two each.
    pub notes: Vec<String>,
}

impl Chosen {
    pub fn one(submission: Submission, state: String, time: Option<Moment>) -> Chosen {
        let versions = vec![Candidate { submission, state, time, is_work: true }];
        Chosen { versions, commit_times: Vec::new(), notes: Vec::new() }
    }

    /// Whether one of the versions has the graded files of `other`. A file that is only added, as
    /// by a correction of the handout, has no effect until a graded file uses it.
    fn includes(&self, other: Result<Submission>) -> bool {
        let is_in = |files: &BTreeMap<String, String>, other: &Submission| {
            files.iter().all(|(path, text)| other.files.get(path) == Some(text))
        };
        other.is_ok_and(|other| self.versions.iter().any(|it| is_in(&it.submission.files, &other)))
    }
}

/// The settings of an assignment that affect which commits are graded.
pub struct Assignment<'a> {
    /// Its `editable` lists the files that are taken.
    pub handout: &'a Plan,
    /// The files that decide how late a submission is.
    pub own: &'a [String],
    /// The names of tags that select a commit. Notes recommend the first one.
    pub tags: &'a [String],
}

/// The history of a branch or tag, and its name.
type Branch = (History, String);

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
    Ok(Chosen::one(intake::read(path, handout)?, state, None))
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
            branches.push((self.history(&reference)?, short(&reference).to_owned()));
        }
        let has_changes = self.has_uncommitted_changes();
        let chosen = if let Some((history, tag)) = &tagged {
            self.tagged_version(history, &branches, &format!("tag {tag}"))?
        } else if let Some(at) = branches.iter().position(|(history, _)| history.has_work()) {
            let (history, name) = &branches[at];
            if at > 0 {
                self.notes.push(format!(
                    "The default branch has no work on this assignment, so the branch {name} is \
                     graded."
                ));
            }
            self.versions(history, &branches, &format!("branch {name}"))?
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
        if has_changes && !chosen.includes(intake::read(self.folder, self.assignment.handout)) {
            self.notes
                .push("The folder has changes that are not committed, and not graded.".into());
        }
        Ok(chosen)
    }

    /// The history up to the tag of this assignment, and its name.
    fn tagged(&mut self) -> Result<Option<Branch>> {
        let tags = self.repository.tags()?;
        for wanted in self.assignment.tags {
            for tag in tags.iter().filter(|tag| fold(tag) == fold(wanted)) {
                let Some(id) = self.repository.resolve(&format!("refs/tags/{tag}")) else {
                    continue;
                };
                let history = self.history(&id)?;
                if history.has_work() {
                    return Ok(Some((history, tag.clone())));
                }
                self.notes.push(format!("The tag {tag} has no work on this assignment: ignored."));
            }
        }
        Ok(None)
    }

    /// How many days after the deadline `time` is.
    fn day(&self, time: u64) -> u64 {
        self.due.map_or(0, |due| due.days_late(time))
    }

    /// The versions of a branch that compete.
    fn versions(&mut self, history: &History, all: &[Branch], place: &str) -> Result<Chosen> {
        let mut ends = history.ends_of_days(|time| self.day(time));
        if self.due.is_none() {
            ends = Vec::from_iter(history.tip.map(|at| &history.steps[at]));
        }
        if ends.is_empty() {
            ends.extend(history.steps.iter().rfind(|step| step.worked.is_some()));
        }
        if ends.len() > MAX_VERSIONS {
            let left_out: Vec<&Step> = ends.drain(MAX_VERSIONS - 1..ends.len() - 1).collect();
            if self.due.is_none_or(|due| due.cost(left_out[0].time.seconds) < 1.0) {
                self.notes.push(format!(
                    "Only the oldest {} versions and the newest one are graded. To have another \
                     commit graded, give it the tag {}.",
                    MAX_VERSIONS - 1,
                    self.assignment.tags[0]
                ));
            }
        }
        let (mut versions, mut problems) = (Vec::<Candidate>::new(), Vec::new());
        for step in ends {
            let new = match self.version(step, history, all, place) {
                Ok(new) => new,
                Err(problem) => {
                    problems.push((&step.id, problem));
                    continue;
                }
            };
            // A commit may only have moved the files, or restored them and undone those in between.
            match versions.iter().position(|it| it.submission.files == new.submission.files) {
                Some(same) => versions[same + 1..].iter_mut().for_each(|it| it.is_work = false),
                None => versions.push(new),
            }
        }
        if versions.is_empty()
            && let Some((_, problem)) = problems.pop()
        {
            return Err(problem);
        }
        for (id, problem) in problems {
            self.notes.push(format!("Commit {id:.12} is not graded: it {problem:#}."));
        }
        versions.sort_by_key(|version| version.time.as_ref().map(|time| time.seconds));
        let with_work = history.steps.iter().filter(|it| it.worked.is_some() && !it.is_correction);
        let mut commit_times: Vec<u64> = with_work.map(|step| step.time.seconds).collect();
        commit_times.sort_unstable();
        self.note_doubts(history, &versions[0]);
        Ok(Chosen { versions, commit_times, notes: Vec::new() })
    }

    /// The version that a tag names.
    fn tagged_version(&mut self, history: &History, all: &[Branch], place: &str) -> Result<Chosen> {
        let tip = &history.steps[history.tip.unwrap_or(history.steps.len() - 1)];
        let mut version = self.version(tip, history, all, place)?;
        let ends = history.ends_of_days(|time| self.day(time)).into_iter().take(MAX_VERSIONS);
        let earlier = ends.filter(|step| self.day(step.time.seconds) < self.day(tip.time.seconds));
        let mut earlier = earlier.filter_map(|step| self.version(step, history, all, place).ok());
        if let Some(same) = earlier.find(|it| it.submission.files == version.submission.files) {
            version = same;
        }
        self.note_doubts(history, &version);
        Ok(Chosen::one(version.submission, version.state, version.time))
    }

    /// Reads the files of a step, from the first commit that had them.
    fn version(
        &self,
        step: &Step,
        own: &History,
        all: &[Branch],
        place: &str,
    ) -> Result<Candidate> {
        let steps = own.steps.iter().chain(all.iter().flat_map(|(history, _)| &history.steps));
        let same = steps.filter(|other| other.content == step.content);
        let first = same.min_by_key(|other| other.time.seconds).unwrap_or(step);
        let Step { id, time, .. } = first;
        Ok(Candidate {
            submission: self.read(id)?,
            state: format!("commit {id:.12} of {}, {place}", time.text),
            time: Some(time.clone()),
            is_work: step.worked.is_some_and(|worked| self.day(worked) >= self.day(time.seconds)),
        })
    }

    /// Notes why the times may be wrong. `oldest` is the oldest version that is graded.
    fn note_doubts(&mut self, history: &History, oldest: &Candidate) {
        let Some(due) = self.due else { return };
        // An ambiguous time matters only if the alternative falls on another late day.
        let doubts = history.steps.iter().filter_map(|step| Some((step, step.doubt.as_ref()?)));
        let mut doubts = doubts
            .filter(|(step, (_, other))| due.days_late(*other) != due.days_late(step.time.seconds));
        self.notes.extend(doubts.next_back().map(|(_, (text, _))| text.clone()));
        if oldest.time.as_ref().is_none_or(|time| due.days_late(time.seconds) == 0) {
            return;
        }
        // A first commit that solves only a part of the lab looks like a handout.
        let is_in_time = |time: u64| due.days_late(time) == 0;
        let first = &history.steps[0];
        if first.is_first
            && is_in_time(first.time.seconds)
            && !history.steps.iter().any(|step| step.worked.is_some_and(is_in_time))
            && self.read(&first.id).is_ok_and(|first| !self.is_unchanged(&first))
        {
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

    /// Reads a repository in which no work was found.
    fn without_work(&mut self, default: Option<&str>, branch: Option<&Branch>) -> Result<Chosen> {
        let Some((id, (history, name))) =
            default.and_then(|it| self.repository.resolve(it)).zip(branch)
        else {
            anyhow::bail!("has no commit of the graded files. Commit them, and send it again");
        };
        self.notes.push("No commit seems to have work on this assignment.".to_owned());
        let state = format!("commit {id:.12}, branch {name}");
        // A first commit that looked like a handout may in fact contain all the work.
        let submission = self.read(&id)?;
        let first = history.steps.first().filter(|_| !self.is_unchanged(&submission));
        Ok(Chosen::one(submission, state, first.map(|step| step.time.clone())))
    }

    fn note_newer_work(&mut self, chosen: &Chosen, branches: &[Branch]) {
        let times = chosen.versions.iter().filter_map(|version| version.time.as_ref());
        let graded = times.map(|time| time.seconds).max().unwrap_or(0);
        let mut seen = Vec::new();
        for (at, (history, name)) in branches.iter().enumerate() {
            let Some(Step { id, time, .. }) = history.tip.map(|at| &history.steps[at]) else {
                continue;
            };
            // A rebase leaves the old commits on other branches, with the same times.
            let is_newer = time.seconds > graded || at == 0 && time.seconds == graded;
            if !is_newer || seen.contains(&id) || chosen.includes(self.read(id)) {
                continue;
            }
            seen.push(id);
            let late = match self.day(time.seconds) {
                0 => String::new(),
                days => format!(", {} late", notes::count(days, "day")),
            };
            self.notes.push(format!(
                "Newer work was passed over: commit {id:.12} of {} on the branch {name}{late}. To \
                 have it graded, give it the tag {}.",
                time.text, self.assignment.tags[0]
            ));
        }
    }

    fn history(&self, reference: &str) -> Result<History> {
        let Assignment { handout, own, .. } = self.assignment;
        let files = Files { taken: &handout.editable, own, handed_out: &self.handed_out };
        let is_handout = |id: &str| self.read(id).is_ok_and(|first| self.is_handout(&first));
        Ok(History::new(&self.repository.history(reference)?, &files, is_handout))
    }

    fn is_unchanged(&self, submission: &Submission) -> bool {
        let original = |path: &str| self.assignment.handout.files.get(Path::new(path));
        let mut own = submission.files_in(self.assignment.own);
        own.all(|(path, text)| original(path).is_some_and(|file| file.text() == text))
    }

    /// Whether a first commit is a copy of the handout. A repository made from a template lacks the
    /// staff's commit, and may come from an earlier release. Such a copy is recognised because
    /// files that students do not edit differ too, and every stub is still there.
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

/// `main` of `refs/heads/main`.
fn short(reference: &str) -> &str {
    let prefixes = ["refs/heads/", "refs/remotes/"];
    prefixes.iter().find_map(|prefix| reference.strip_prefix(prefix)).unwrap_or(reference)
}
