//! Chooses what to grade among one student's files, which may include a written report, several
//! attempts, or single source files.
//!
//! A whole project is preferred to single sources, and a later attempt to an earlier one. The
//! student's report names each attempt that is passed over, and [`accounting`] every other file.

use anyhow::{Result, anyhow, bail};
use handout::Plan;

use super::choice::{self, Assignment, Chosen};
use super::intake::{self, Inventory};
use super::{accounting, loose};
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

    let mut attempt = if let Some(newest) = projects.pop() {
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

    let others = UploadsByKind { projects, sources, unreadable };
    let mut sent = others.into_inventory(attempt.upload, assignment.handout);
    let chosen = &mut attempt.chosen;
    sent.append("", std::mem::take(&mut chosen.sent));
    chosen.notes.extend(accounting::notes(sent, &chosen.versions, assignment));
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

impl UploadsByKind<'_> {
    /// The files of these uploads, except for older attempts, and for the uploads that
    /// [`Attempt::note_unreadable`] reports as a whole.
    fn into_inventory(self, graded: &Upload, handout: &Plan) -> Inventory {
        let UploadsByKind { projects, sources, unreadable } = self;
        let mut sent = Inventory::default();
        for project in projects.into_iter().filter(|project| !precedes(project.upload, graded)) {
            sent.append(&format!("{}/", project.upload.name()), project.chosen.sent);
        }
        for source in sources.iter().filter(|source| !is_replaced(source, &sources, handout)) {
            sent.add_upload(&source.name(), &source.path, handout);
        }
        for file in unreadable.iter().filter(|file| !may_have_code(file.upload)) {
            sent.add_upload(&file.upload.name(), &file.upload.path, handout);
        }
        sent
    }
}

/// Whether the platform's numbers show that `one` is the earlier upload, as for
/// `ada@x.org_1_labs.zip` and `ada@x.org_2_labs.zip`. Those of two teammates show nothing.
fn precedes(one: &Upload, other: &Upload) -> bool {
    one.label.student == other.label.student
        && one.label.attempt.is_some()
        && one.label.attempt < other.label.attempt
}

/// Whether a single file was sent again. We cannot tell if the assignment has two of its name.
fn is_replaced(source: &Upload, sources: &[&Upload], handout: &Plan) -> bool {
    let name = &source.label.file;
    sources.iter().any(|other| other.label.file == *name && precedes(source, other))
        && loose::namesakes(name, handout).len() <= 1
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

    /// Adds a note for each of `others` that has different code.
    ///
    /// # Errors
    /// If such an attempt is not known to be earlier than this one.
    fn note_earlier_attempts(&mut self, others: &[Attempt]) -> Result<()> {
        for other in others {
            if other.digest() == self.digest() {
                continue;
            }
            if !precedes(other.upload, self.upload) {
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
