//! Reads the branches and commits among which a [`Chooser`] chooses, and compares them with the
//! handout, which is the code that students start from.
//!
//! The *graded files* are all that the grader copies from a submission. The *own files* are those
//! among them that belong to this assignment rather than to an earlier lab.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use handout::Plan;

use super::{Assignment, Branch, Chooser};
use crate::grade::work::history::{Files, History};
use crate::grade::work::intake::{self, Submission};
use crate::grade::work::repository::Repository;

impl Chooser<'_> {
    /// The default branch, followed by the branches with commits that it lacks.
    pub(super) fn read_branches(&self, default: Option<&str>) -> Result<Vec<Branch>> {
        let others = self.repository.branches_beside(default)?;
        let mut branches = Vec::new();
        for reference in default.into_iter().chain(others.iter().map(String::as_str)) {
            let name = short_name(reference).to_owned();
            branches.push(Branch { name, history: self.read_history(reference)? });
        }
        Ok(branches)
    }

    /// Finds the commits up to `reference` that change the graded files.
    pub(super) fn read_history(&self, reference: &str) -> Result<History> {
        let Assignment { handout, own, .. } = self.assignment;
        let files = Files { graded: &handout.editable, own, handed_out: &self.handed_out };
        let is_handout = |id: &str| self.read_commit(id).is_ok_and(|first| self.is_handout(&first));
        Ok(History::new(&self.repository.history(reference)?, &files, is_handout))
    }

    /// Whether the assignment's own files are still those of the handout.
    pub(super) fn is_unchanged(&self, submission: &Submission) -> bool {
        let mut own = submission.files_in(self.assignment.own);
        own.all(|(path, text)| self.handout_text(path) == Some(text))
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
        stubs.retain(|(path, _)| self.handout_text(path).is_some_and(|text| text.contains(STUB)));

        let is_unfinished = !stubs.is_empty() && stubs.iter().all(|(_, text)| text.contains(STUB));
        let is_earlier_handout = is_unfinished && !first.ignored.is_empty();
        self.is_unchanged(first) || is_earlier_handout
    }

    fn handout_text(&self, path: &str) -> Option<&str> {
        self.assignment.handout.files.get(Path::new(path)).map(handout::File::text)
    }

    /// Whether the graded files in the student's folder differ from the checked-out commit.
    pub(super) fn has_uncommitted_changes(&self) -> bool {
        if !self.repository.has_work_tree {
            return false;
        }
        let Ok(folder) = intake::read(self.folder, self.assignment.handout) else { return false };
        !self.read_commit("HEAD").is_ok_and(|head| head.files == folder.files)
    }

    pub(super) fn read_commit(&self, commit: &str) -> Result<Submission> {
        intake::read(&self.repository.archive(commit)?, self.assignment.handout)
    }
}

/// Maps the path of each graded file to git's hash of its content in the handout.
pub(super) fn hash_graded_files(
    handout: &Plan,
    repository: &Repository,
) -> Result<BTreeMap<String, String>> {
    let mut files = Vec::from_iter(&handout.files);
    files.retain(|(path, _)| handout.is_editable(path));
    let hashes = repository.hashes(files.iter().map(|(_, file)| &file.bytes[..]))?;
    Ok(files.iter().map(|(path, _)| path.display().to_string()).zip(hashes).collect())
}

/// Shortens the name of a git reference: `refs/heads/main` becomes `main`.
fn short_name(reference: &str) -> &str {
    let prefixes = ["refs/heads/", "refs/remotes/"];
    prefixes.iter().find_map(|prefix| reference.strip_prefix(prefix)).unwrap_or(reference)
}
