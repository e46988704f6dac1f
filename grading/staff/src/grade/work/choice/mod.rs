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
//! Whenever the grader guesses, or passes over newer work, it adds a note to the student's report.
//!
//! # Terms
//!
//! * The *graded files* are those that the grader copies from a submission: the files of this
//!   assignment and of the labs that it builds on.
//! * The *own files* are the graded files that belong to this assignment itself.
//! * *Work* is a commit in which the student changes an own file. The handout, the staff's
//!   corrections and commits for other labs are not work, so they never displace her solution.
//!
//! This file picks the tag or branch, and [`commits`] picks the versions on it. [`doubts`] writes
//! the notes on what the choice may have missed, and [`reading`] gets the facts from git.

mod commits;
mod doubts;
mod reading;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, bail};
use handout::Plan;

use super::history::History;
use super::intake::{self, Inventory, Submission};
use super::repository::Repository;
use crate::grade::lateness::calendar::Moment;
use crate::grade::lateness::due::Due;
use crate::grade::scoring::scope::ExpectedFile;
use crate::grade::students::names::fold;

/// The position of the default branch in the list that [`Chooser::read_branches`] returns.
const DEFAULT_BRANCH: usize = 0;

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
    /// The files that the upload has. For a repository, these are its newest files.
    pub sent: Inventory,
}

impl Chosen {
    /// A single version that competes with no other, such as an archive.
    pub fn one(mut submission: Submission, state: String, time: Option<Moment>) -> Chosen {
        let sent = std::mem::take(&mut submission.sent);
        let versions = vec![Candidate { submission, state, time, is_work: true }];
        Chosen { versions, commit_times: Vec::new(), notes: Vec::new(), sent }
    }
}

/// The settings of an assignment that affect which commits are graded.
pub struct Assignment<'a> {
    /// The handout. Its field `editable` lists the graded files, which the grader copies from a
    /// submission.
    pub handout: &'a Plan,
    /// The graded files that belong to this assignment. Only changes to these count as work on it.
    pub own: &'a [String],
    /// The graded files that the handout has.
    pub expected: &'a [ExpectedFile],
    /// The tag names with which a student can select the commit to grade. Notes recommend the first
    /// name.
    pub tags: &'a [String],
}

/// A branch or tag.
struct Branch {
    name: String,
    /// How git finds its newest commit.
    reference: String,
    history: History,
}

/// Chooses the versions of one repository, and collects the notes about that choice.
struct Chooser<'a> {
    assignment: &'a Assignment<'a>,
    repository: &'a Repository,
    /// The submitted folder, of which `repository` is a clone.
    folder: &'a Path,
    /// The student's deadline, or `None` if commit dates do not matter.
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

    let handed_out = reading::hash_graded_files(assignment.handout, &repository)?;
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

/// Reads the files of a folder or archive as the only version, which has no date.
fn read_without_history(path: &Path, handout: &Plan) -> Result<Chosen> {
    let state = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(Chosen::one(intake::read(path, handout)?, state, None))
}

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

        let first_with_work = branches.iter().position(|branch| branch.history.has_work());
        let work_tree = self.read_work_tree();
        let has_changes = work_tree.as_ref().is_some_and(|files| self.differs_from_head(files));

        let chosen = if let Some(tag) = &tagged {
            self.tagged_version(tag, &branches)?
        } else if let Some(index) = first_with_work {
            self.note_unless_default(index, &branches);
            self.competing_versions(&branches[index], &branches)?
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
        if has_changes {
            self.note_uncommitted_changes(&chosen);
        }

        let graded = tagged.as_ref().or(branches.get(first_with_work.unwrap_or(DEFAULT_BRANCH)));
        let mut sent = self.inventory_of_work_tree(work_tree);
        if let Some(branch) = graded {
            sent.append("", self.inventory_of_branch(branch, &chosen)?);
        }
        Ok(Chosen { sent, ..chosen })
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
                    return Ok(Some(Branch { name: tag.clone(), reference: id, history }));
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

    /// Handles a repository in which no commit counts as work, by grading the newest commit of its
    /// default branch.
    fn version_without_work(
        &mut self,
        default: Option<&str>,
        branch: Option<&Branch>,
    ) -> Result<Chosen> {
        let tip = default.and_then(|reference| self.repository.resolve(reference));
        let (Some(id), Some(Branch { name, history, .. })) = (tip, branch) else {
            bail!("has no commit of the graded files. Commit them, and send it again");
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
