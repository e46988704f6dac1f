//! Chooses which commits of a repository are graded, and the submission time of each.
//!
//! ```text
//!                        deadline          +1 day          +2 days
//!   handout ── A ── B ──────┼──── C ── D ────┼── lab 4 ──────┼──── E      the default branch
//!                   ▲                  ▲                           ▲      these versions compete
//! ```
//!
//! 1. If a tag has the assignment's name, the tagged commit is graded.
//! 2. Otherwise several commits compete, which we call *versions*: the newest commit at the
//!    deadline, and the newest at the end of each late day. The best result after its late penalty
//!    counts. So a student gets at least the points of an archive that she could have sent on any
//!    of these days.
//! 3. A version counts as submitted when its graded files first appeared with that content, on any
//!    branch.
//!
//! The *graded files* are the files that the grader copies from a submission: those of this
//! assignment and of the labs that it builds on. The assignment's *own files* are the subset that
//! belongs to this assignment, as opposed to other labs. *Work* means a commit in which the student
//! changes one of the own files. The handout, the staff's corrections to it and commits for other
//! labs are not work, so they are never graded in place of the student's solution. A *step*
//! ([`Step`]) is any commit that changes the graded files. Whenever the grader guesses, or passes
//! over newer work, it adds a note to the student's report.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use handout::Plan;

use super::history::{Files, History, Step};
use super::intake::{self, Submission};
use super::repository::Repository;
use crate::grade::lateness::calendar::Moment;
use crate::grade::lateness::due::Due;
use crate::grade::output::notes;
use crate::grade::students::names::fold;

/// The maximum number of versions of a repository that compete. Each may cost a build and a run of
/// all tests.
const MAX_VERSIONS: usize = 16;

/// One version of a submission that may be graded: the files of a commit, a folder or an archive.
#[derive(Debug)]
pub struct Candidate {
    pub submission: Submission,
    /// Describes this version in the report, by its commit and branch or by its file name.
    pub state: String,
    /// The submission time of this version, or `None` if it has no date.
    pub time: Option<Moment>,
    /// Whether the student changed this assignment's own files on the day of this version, and no
    /// later version went back to an earlier one. False, for example, if that day's commits only
    /// concern the next lab. The first version to be tested is chosen among those with this flag.
    pub is_work: bool,
}

/// The versions of a submission that were chosen for grading.
#[derive(Debug)]
pub struct Chosen {
    /// Holds at least one version, oldest first. If there are several, each has a time.
    pub versions: Vec<Candidate>,
    /// The times of all commits from which the versions were chosen, in ascending order. If the
    /// deadline changes later, they show whether another commit has to be graded.
    pub commit_times: Vec<u64>,
    /// Notes for the report, which tell the student what the grader has guessed or ignored.
    pub notes: Vec<String>,
}

impl Chosen {
    pub fn one(submission: Submission, state: String, time: Option<Moment>) -> Chosen {
        let versions = vec![Candidate { submission, state, time, is_work: true }];
        Chosen { versions, commit_times: Vec::new(), notes: Vec::new() }
    }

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

/// The settings of an assignment that affect which commits are graded.
pub struct Assignment<'a> {
    /// The handout. Its field `editable` lists the graded files, which the grader copies from a
    /// submission.
    pub handout: &'a Plan,
    /// The graded files that belong to this assignment. Only changes to these count as work on it.
    pub own: &'a [String],
    /// The tag names with which a student can select the commit to grade. Notes recommend the first
    /// name.
    pub tags: &'a [String],
}

/// A branch or tag.
struct Branch {
    name: String,
    history: History,
}

/// Chooses the versions of one repository, and collects the notes about that choice.
struct Chooser<'a> {
    assignment: &'a Assignment<'a>,
    repository: &'a Repository,
    folder: &'a Path,
    due: Option<&'a Due>,
    /// Maps the path of each graded file to git's hash of its content in the handout.
    handed_out: BTreeMap<String, String>,
    notes: Vec<String>,
}

/// Reads the submission at `path`, and chooses the versions to grade. Without a deadline (`due`),
/// commit dates do not matter, so a folder is graded as it is, unless its repository has a tag for
/// this assignment.
///
/// # Errors
/// As for [`intake::read`], and if git cannot read a repository whose dates matter.
pub fn choose(path: &Path, assignment: &Assignment, due: Option<&Due>) -> Result<Chosen> {
    let repository = match Repository::copy_of(path) {
        Ok(Some(repository)) => repository,
        Err(problem) if due.is_some() => return Err(problem),
        Ok(None) | Err(_) => return read_without_history(path, assignment.handout),
    };

    let handed_out = hash_graded_files(assignment.handout, &repository)?;
    let mut chooser = Chooser {
        assignment,
        repository: &repository,
        folder: path,
        due,
        handed_out,
        notes: Vec::new(),
    };
    let chosen = chooser.choose()?;
    Ok(Chosen { notes: chooser.notes, ..chosen })
}

/// See [`Chooser::handed_out`].
fn hash_graded_files(handout: &Plan, repository: &Repository) -> Result<BTreeMap<String, String>> {
    let mut files = Vec::from_iter(&handout.files);
    files.retain(|(path, _)| handout.is_editable(path));
    let hashes = repository.hashes(files.iter().map(|(_, file)| &file.bytes[..]))?;
    Ok(files.iter().map(|(path, _)| path.display().to_string()).zip(hashes).collect())
}

/// Reads the files of a folder or archive as the only version, which has no date.
fn read_without_history(path: &Path, handout: &Plan) -> Result<Chosen> {
    let state = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(Chosen::one(intake::read(path, handout)?, state, None))
}

// Choosing the versions.
impl Chooser<'_> {
    /// Takes the first of these that has work: the tag, the default branch, another branch, or the
    /// uncommitted files.
    fn choose(&mut self) -> Result<Chosen> {
        let tagged = self.find_tag()?;
        if tagged.is_none() && self.due.is_none() && self.repository.has_work_tree {
            return read_without_history(self.folder, self.assignment.handout);
        }

        let default = self.repository.default_branch();
        let branches = self.read_branches(default.as_deref())?;

        let has_changes = self.has_uncommitted_changes();
        let chosen = if let Some(tag) = &tagged {
            self.tagged_version(&tag.history, &branches, &format!("tag {}", tag.name))?
        } else if let Some(index) = branches.iter().position(|branch| branch.history.has_work()) {
            let Branch { name, history } = &branches[index];
            if index > 0 {
                self.notes.push(format!(
                    "The default branch has no work on this assignment, so the branch {name} is \
                     graded."
                ));
            }
            self.competing_versions(history, &branches, &format!("branch {name}"))?
        } else if has_changes {
            self.notes.push(
                "No commit has work on this assignment, so the files in the folder are graded. \
                 Git has no date for them."
                    .to_owned(),
            );
            return read_without_history(self.folder, self.assignment.handout);
        } else {
            self.version_without_work(default.as_deref(), branches.first())?
        };

        self.note_newer_work(&chosen, &branches);
        if has_changes && !chosen.includes(intake::read(self.folder, self.assignment.handout)) {
            self.notes
                .push("The folder has changes that are not committed, and not graded.".into());
        }
        Ok(chosen)
    }

    /// Finds the tag that selects a commit for this assignment, and returns the history up to that
    /// commit with the tag's name. A tag whose history has no work is ignored, with a note.
    fn find_tag(&mut self) -> Result<Option<Branch>> {
        let tags = self.repository.tags()?;
        for wanted in self.assignment.tags {
            for tag in tags.iter().filter(|tag| fold(tag) == fold(wanted)) {
                let Some(id) = self.repository.resolve(&format!("refs/tags/{tag}")) else {
                    continue;
                };
                let history = self.read_history(&id)?;
                if history.has_work() {
                    return Ok(Some(Branch { name: tag.clone(), history }));
                }
                self.notes.push(format!("The tag {tag} has no work on this assignment: ignored."));
            }
        }
        Ok(None)
    }

    /// How many days after the deadline `time` is.
    fn days_late(&self, time: u64) -> u64 {
        self.due.map_or(0, |due| due.days_late(time))
    }

    /// The steps of a branch that compete: the last of each day, or only the tip without a
    /// deadline.
    fn competing_steps<'h>(&mut self, history: &'h History) -> Vec<&'h Step> {
        let mut steps = match self.due {
            Some(due) => history.ends_of_days(|time| due.days_late(time)),
            None => Vec::from_iter(history.tip_step()),
        };
        if steps.is_empty() {
            steps.extend(history.steps.iter().rfind(|step| step.last_work.is_some()));
        }

        if steps.len() > MAX_VERSIONS {
            let left_out: Vec<&Step> = steps.drain(MAX_VERSIONS - 1..steps.len() - 1).collect();
            if self.due.is_none_or(|due| due.cost(left_out[0].time.seconds) < 1.0) {
                self.notes.push(format!(
                    "Only the oldest {} versions and the newest one are graded. To have another \
                     commit graded, give it the tag {}.",
                    MAX_VERSIONS - 1,
                    self.assignment.tags[0]
                ));
            }
        }
        steps
    }

    /// Reads the competing versions of `history`, which the report calls `reference_name`.
    fn competing_versions(
        &mut self,
        history: &History,
        branches: &[Branch],
        reference_name: &str,
    ) -> Result<Chosen> {
        let mut versions: Vec<Candidate> = Vec::new();
        let mut problems = Vec::new();
        for step in self.competing_steps(history) {
            match self.read_version(step, history, branches, reference_name) {
                Ok(version) => add_version(&mut versions, version),
                Err(problem) => problems.push((&step.id, problem)),
            }
        }

        // An unreadable commit is an error only if no other one can be graded.
        if versions.is_empty()
            && let Some((_, problem)) = problems.pop()
        {
            return Err(problem);
        }
        for (id, problem) in problems {
            self.notes.push(format!("Commit {id:.12} is not graded: it {problem:#}."));
        }

        versions.sort_by_key(|version| version.time.as_ref().map(|time| time.seconds));
        self.note_doubts(history, &versions[0]);
        Ok(Chosen { versions, commit_times: history.commit_times(), notes: Vec::new() })
    }

    /// Returns the tagged commit as the only version. If the same files were already there at the
    /// end of an earlier day, that earlier commit is used, because it is less late.
    fn tagged_version(
        &mut self,
        history: &History,
        branches: &[Branch],
        reference_name: &str,
    ) -> Result<Chosen> {
        let tip = &history.steps[history.tip.unwrap_or(history.steps.len() - 1)];
        let mut version = self.read_version(tip, history, branches, reference_name)?;

        let earlier_copy = history
            .ends_of_days(|time| self.days_late(time))
            .into_iter()
            .take(MAX_VERSIONS)
            .filter(|step| self.days_late(step.time.seconds) < self.days_late(tip.time.seconds))
            .filter_map(|step| self.read_version(step, history, branches, reference_name).ok())
            .find(|earlier| earlier.submission.files == version.submission.files);
        if let Some(same) = earlier_copy {
            version = same;
        }

        self.note_doubts(history, &version);
        Ok(Chosen::one(version.submission, version.state, version.time))
    }

    /// Builds the version for `step`. Its submission time is that of the earliest commit with the
    /// same graded files, in the history `own` or on any other branch.
    fn read_version(
        &self,
        step: &Step,
        own: &History,
        branches: &[Branch],
        reference_name: &str,
    ) -> Result<Candidate> {
        let steps =
            own.steps.iter().chain(branches.iter().flat_map(|branch| &branch.history.steps));
        let same = steps.filter(|other| other.content == step.content);
        let first = same.min_by_key(|other| other.time.seconds).unwrap_or(step);
        let Step { id, time, .. } = first;
        Ok(Candidate {
            submission: self.read_commit(id)?,
            state: format!("commit {id:.12} of {}, {reference_name}", time.text),
            time: Some(time.clone()),
            is_work: step
                .last_work
                .is_some_and(|last_work| self.days_late(last_work) >= self.days_late(time.seconds)),
        })
    }

    /// Handles a repository in which no commit counts as work, by grading the newest commit of its
    /// default branch.
    fn version_without_work(
        &mut self,
        default: Option<&str>,
        branch: Option<&Branch>,
    ) -> Result<Chosen> {
        let tip = default.and_then(|reference| self.repository.resolve(reference));
        let (Some(id), Some(Branch { name, history })) = (tip, branch) else {
            anyhow::bail!("has no commit of the graded files. Commit them, and send it again");
        };

        self.notes.push("No commit seems to have work on this assignment.".to_owned());
        let state = format!("commit {id:.12}, branch {name}");
        // If the files differ from the handout after all, the work must be in the first commit,
        // which was mistaken for the handout. Use that commit's time.
        let submission = self.read_commit(&id)?;
        let first = history.steps.first().filter(|_| !self.is_unchanged(&submission));
        Ok(Chosen::one(submission, state, first.map(|step| step.time.clone())))
    }
}

// Telling the student about doubts, and about work that is not graded.
impl Chooser<'_> {
    /// Adds notes on anything that may have made a submission time wrong. `oldest` is the oldest
    /// version that is graded.
    fn note_doubts(&mut self, history: &History, oldest: &Candidate) {
        let Some(due) = self.due else { return };
        // A rebased or amended commit has two possible times. That is worth a note only if they
        // give different numbers of late days.
        for step in history.steps.iter().rev() {
            if let Some(doubt) = &step.doubt
                && due.days_late(doubt.other_time) != due.days_late(step.time.seconds)
            {
                self.notes.push(doubt.note.clone());
                break;
            }
        }

        if oldest.time.as_ref().is_none_or(|time| due.days_late(time.seconds) == 0) {
            return;
        }

        // Even the oldest version is late, so look for work on time that we may have missed.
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
    fn note_newer_work(&mut self, chosen: &Chosen, branches: &[Branch]) {
        let times = chosen.versions.iter().filter_map(|version| version.time.as_ref());
        let graded = times.map(|time| time.seconds).max().unwrap_or(0);

        let mut seen = Vec::new();
        for (index, Branch { name, history }) in branches.iter().enumerate() {
            let Some(Step { id, time, .. }) = history.tip_step() else {
                continue;
            };
            // An equal time counts as newer only on the default branch (index 0). On other
            // branches, such a commit is probably the old copy that a rebase has left behind.
            let is_newer = if index == 0 { time.seconds >= graded } else { time.seconds > graded };
            if !is_newer || seen.contains(&id) || chosen.includes(self.read_commit(id)) {
                continue;
            }
            seen.push(id);

            let late = match self.days_late(time.seconds) {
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
}

// Reading the repository.
impl Chooser<'_> {
    /// The default branch, followed by the branches with commits that it lacks.
    fn read_branches(&self, default: Option<&str>) -> Result<Vec<Branch>> {
        let others = self.repository.branches_beside(default)?;
        let mut branches = Vec::new();
        for reference in default.into_iter().chain(others.iter().map(String::as_str)) {
            let name = short_name(reference).to_owned();
            branches.push(Branch { name, history: self.read_history(reference)? });
        }
        Ok(branches)
    }

    fn read_history(&self, reference: &str) -> Result<History> {
        let Assignment { handout, own, .. } = self.assignment;
        let files = Files { graded: &handout.editable, own, handed_out: &self.handed_out };
        let is_handout = |id: &str| self.read_commit(id).is_ok_and(|first| self.is_handout(&first));
        Ok(History::new(&self.repository.history(reference)?, &files, is_handout))
    }

    /// Whether the assignment's own files are still those of the handout.
    fn is_unchanged(&self, submission: &Submission) -> bool {
        let original = |path: &str| self.assignment.handout.files.get(Path::new(path));
        let mut own = submission.files_in(self.assignment.own);
        own.all(|(path, text)| original(path).is_some_and(|file| file.text() == text))
    }

    /// Whether the first commit of a repository is just a copy of the handout. A repository made
    /// from a template does not contain the staff's commit, so we have to judge by the files.
    ///
    /// The template may come from an earlier release, whose files differ from today's handout. We
    /// assume so if each own file that should have a `todo!` still has one, and files that students
    /// do not edit differ too.
    fn is_handout(&self, first: &Submission) -> bool {
        const STUB: &str = "todo!(";
        let mut stubs = Vec::from_iter(first.files_in(self.assignment.own));
        let original = |path: &str| self.assignment.handout.files.get(Path::new(path));
        stubs.retain(|(path, _)| original(path).is_some_and(|file| file.text().contains(STUB)));
        let is_unfinished = !stubs.is_empty() && stubs.iter().all(|(_, text)| text.contains(STUB));
        let is_earlier_handout = is_unfinished && !first.ignored.is_empty();
        self.is_unchanged(first) || is_earlier_handout
    }

    fn has_uncommitted_changes(&self) -> bool {
        if !self.repository.has_work_tree {
            return false;
        }
        let Ok(folder) = intake::read(self.folder, self.assignment.handout) else { return false };
        !self.read_commit("HEAD").is_ok_and(|head| head.files == folder.files)
    }

    fn read_commit(&self, commit: &str) -> Result<Submission> {
        intake::read(&self.repository.archive(commit)?, self.assignment.handout)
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

/// Shortens the name of a git reference: `refs/heads/main` becomes `main`.
fn short_name(reference: &str) -> &str {
    let prefixes = ["refs/heads/", "refs/remotes/"];
    prefixes.iter().find_map(|prefix| reference.strip_prefix(prefix)).unwrap_or(reference)
}
