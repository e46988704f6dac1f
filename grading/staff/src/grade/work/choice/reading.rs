//! Reads the branches and commits among which a [`Chooser`] chooses, and compares them with the
//! handout, which is the code that students start from.
//!
//! The *graded files* are all that the grader copies from a submission. The *own files* are those
//! among them that belong to this assignment rather than to an earlier lab.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use handout::Plan;

use super::{Assignment, Branch, Chooser, Chosen};
use crate::grade::work::history::{Files, History};
use crate::grade::work::intake::{self, Inventory, Submission};
use crate::grade::work::repository::Repository;

impl Chooser<'_> {
    /// The default branch, followed by the branches with commits that it lacks.
    pub(super) fn read_branches(&self, default: Option<&str>) -> Result<Vec<Branch>> {
        let others = self.repository.branches_beside(default)?;
        let mut branches = Vec::new();
        for reference in default.into_iter().chain(others.iter().map(String::as_str)) {
            let name = short_name(reference).to_owned();
            let history = self.read_history(reference)?;
            branches.push(Branch { name, reference: reference.to_owned(), history });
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
    /// assume so if each own file that should have a `todo!` still has one.
    fn is_handout(&self, first: &Submission) -> bool {
        const STUB: &str = "todo!(";
        let mut stubs = Vec::from_iter(first.files_in(self.assignment.own));
        stubs.retain(|(path, _)| self.handout_text(path).is_some_and(|text| text.contains(STUB)));

        let is_unfinished = !stubs.is_empty() && stubs.iter().all(|(_, text)| text.contains(STUB));
        self.is_unchanged(first) || is_unfinished
    }

    fn handout_text(&self, path: &str) -> Option<&str> {
        self.assignment.handout.files.get(Path::new(path)).map(handout::File::text)
    }

    /// The files in the student's folder, unless the repository is bare or they cannot be graded.
    pub(super) fn read_work_tree(&self) -> Option<Submission> {
        if !self.repository.has_work_tree {
            return None;
        }
        intake::read(self.folder, self.assignment.handout).ok()
    }

    /// Whether the graded files in the student's folder differ from the checked-out commit.
    pub(super) fn differs_from_head(&self, work_tree: &Submission) -> bool {
        !self.read_commit("HEAD").is_ok_and(|head| head.files == work_tree.files)
    }

    /// The files in the student's folder, except those that the note on uncommitted changes covers.
    pub(super) fn inventory_of_work_tree(&self, work_tree: Option<Submission>) -> Inventory {
        match work_tree {
            Some(mut work_tree) => {
                let mut sent = std::mem::take(&mut work_tree.sent);
                sent.remove_copies_of(&work_tree);
                sent
            }
            None if self.repository.has_work_tree => {
                Inventory::of_container(self.folder, self.assignment.handout)
            }
            None => Inventory::default(),
        }
    }

    /// The files of a branch's newest commit, except those that the note on newer work covers. A
    /// commit that only puts a file into the wrong folder is no step, so no version has that file.
    pub(super) fn inventory_of_branch(
        &self,
        branch: &Branch,
        chosen: &Chosen,
    ) -> Result<Inventory> {
        let archive = self.repository.archive(&branch.reference)?;
        let mut sent = Inventory::of_container(&archive, self.assignment.handout);

        // Usually this leaves nothing, which saves reading another commit.
        for version in &chosen.versions {
            sent.remove_copies_of(&version.submission);
        }
        if !sent.is_empty()
            && let Some(step) = branch.history.tip_step()
            && let Ok(newest) = self.read_commit(&step.id)
        {
            sent.remove_copies_of(&newest);
        }
        Ok(sent)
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
