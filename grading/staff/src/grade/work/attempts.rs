//! Chooses what to grade among one student's files, which may include a written report, several
//! attempts, or single source files.
//!
//! A whole project is preferred to single sources, and a later attempt to an earlier one. The
//! student's report names each upload that is passed over.

use anyhow::{Result, anyhow, bail};

use super::choice::{self, Assignment, Chosen};
use super::intake;
use crate::grade::lateness::due::Due;
use crate::grade::students::inbox::Upload;

/// An upload that has code, and the versions of it that would be graded.
pub struct Attempt<'a> {
    pub chosen: Chosen,
    pub upload: &'a Upload,
}

/// An upload in which no code was found.
struct Unreadable<'a> {
    problem: anyhow::Error,
    upload: &'a Upload,
}

/// Reads the uploads of a student, and returns the attempt to grade.
///
/// # Errors
/// If no file has code, or if several differ and their order is unknown.
pub fn read<'a>(
    uploads: &'a [Upload],
    assignment: &Assignment,
    due: Option<&Due>,
) -> Result<Attempt<'a>> {
    let UploadsByKind { mut projects, sources, unreadable } = classify(uploads, assignment, due);

    let mut attempt = if let Some(mut newest) = projects.pop() {
        newest.note_ignored_sources(&sources);
        newest
    } else if let Some(newest) = sources.last() {
        Attempt { chosen: combine_sources(&sources, assignment)?, upload: newest }
    } else {
        return Err(most_useful_error(unreadable));
    };

    attempt.note_earlier_attempts(&projects)?;
    attempt.note_unreadable(&unreadable);
    if let Some(problem) = &attempt.upload.problem {
        attempt.chosen.notes.push(format!("An older copy is graded: the repository {problem}."));
    }
    attempt.note_guesses();
    Ok(attempt)
}

/// A student's uploads, with earlier attempts first in each list.
struct UploadsByKind<'a> {
    /// The folders, archives and repositories that have code.
    projects: Vec<Attempt<'a>>,
    /// Rust files that were uploaded one by one.
    sources: Vec<&'a Upload>,
    unreadable: Vec<Unreadable<'a>>,
}

fn classify<'a>(
    uploads: &'a [Upload],
    assignment: &Assignment,
    due: Option<&Due>,
) -> UploadsByKind<'a> {
    let mut uploads: Vec<&Upload> = uploads.iter().collect();
    uploads.sort_by_key(|upload| upload.label.attempt);

    let mut sources = Vec::new();
    let mut projects = Vec::new();
    let mut unreadable = Vec::new();
    for upload in uploads {
        if upload.path.is_file() && intake::is_source(&upload.label.file) {
            sources.push(upload);
            continue;
        }
        match read_project(upload, assignment, due) {
            Ok(chosen) => projects.push(Attempt { chosen, upload }),
            Err(problem) => unreadable.push(Unreadable { problem, upload }),
        }
    }

    UploadsByKind { projects, sources, unreadable }
}

/// Reads a folder, an archive or a repository.
fn read_project(upload: &Upload, assignment: &Assignment, due: Option<&Due>) -> Result<Chosen> {
    if let Some(problem) = &upload.problem
        && !upload.path.exists()
    {
        bail!("{problem}");
    }
    // If the platform has recorded the upload time, commit dates are ignored.
    let due = if upload.time.is_some() { None } else { due };
    choice::choose(&upload.path, assignment, due)
}

/// Makes one submission of files that were uploaded separately, such as `client.rs` and
/// `server.rs`.
fn combine_sources(sources: &[&Upload], assignment: &Assignment) -> Result<Chosen> {
    let files = sources.iter().map(|source| (source.label.file.as_str(), source.path.as_path()));
    let submission = intake::read_sources(files, assignment.handout)?;
    let names: Vec<String> = sources.iter().map(|source| source.name()).collect();
    Ok(Chosen::one(submission, names.join(", "), None))
}

/// Prefers the error for `labs.rar` to that for `report.pdf`.
fn most_useful_error(unreadable: Vec<Unreadable>) -> anyhow::Error {
    match unreadable.into_iter().max_by_key(|file| may_have_code(file.upload)) {
        Some(file) => file.problem,
        None => anyhow!("has no files"),
    }
}

/// Whether an upload was probably meant to have code. A document was not, and neither was Moodle's
/// folder for a typed comment, `Ada_12_assignsubmission_onlinetext_`.
fn may_have_code(upload: &Upload) -> bool {
    let is_folder = upload.path.is_dir() && !upload.name().contains("_onlinetext");
    is_folder || upload.problem.is_some() || intake::is_archive(&upload.name())
}

impl Attempt<'_> {
    /// The hash of the files of its newest version.
    fn digest(&self) -> Option<String> {
        self.chosen.versions.last().map(|version| version.submission.digest())
    }

    /// Whether the platform's numbers show that this attempt is the earlier one, as for
    /// `ada@x.org_1_labs.zip` and `ada@x.org_2_labs.zip`. Those of two teammates show nothing.
    fn precedes(&self, other: &Attempt) -> bool {
        let label = &self.upload.label;
        label.student == other.upload.label.student
            && label.attempt.is_some()
            && label.attempt < other.upload.label.attempt
    }

    fn note_ignored_sources(&mut self, sources: &[&Upload]) {
        let project = self.upload.name();
        for source in sources {
            let note = format!("{} is not graded: {project} has the project.", source.name());
            self.chosen.notes.push(note);
        }
    }

    /// Adds a note for each of `others` that has different code.
    ///
    /// # Errors
    /// If such an attempt is not known to be earlier than this one.
    fn note_earlier_attempts(&mut self, others: &[Attempt]) -> Result<()> {
        for other in others {
            if other.digest() == self.digest() {
                continue;
            }
            if !other.precedes(self) {
                bail!(
                    "exists several times, with different code: {}, {}. Send or grade only one",
                    other.upload.path.display(),
                    self.upload.path.display()
                );
            }
            let note = format!("The newest attempt is graded, and not {}.", other.upload.name());
            self.chosen.notes.push(note);
        }
        Ok(())
    }

    /// Adds a note for each upload that may have code. The others are only listed as ignored.
    fn note_unreadable(&mut self, unreadable: &[Unreadable]) {
        for Unreadable { problem, upload } in unreadable {
            let name = upload.name();
            if may_have_code(upload) {
                self.chosen.notes.push(format!("{name} is not graded: it {problem:#}."));
            } else {
                for version in &mut self.chosen.versions {
                    version.submission.ignored.push(format!("{name}: has no code"));
                }
            }
        }
    }

    /// Adds each guess about the paths of files once, even if several versions needed it.
    fn note_guesses(&mut self) {
        let chosen = &mut self.chosen;
        for guess in chosen.versions.iter().flat_map(|version| &version.submission.guesses) {
            if !chosen.notes.contains(guess) {
                chosen.notes.push(guess.clone());
            }
        }
    }
}
