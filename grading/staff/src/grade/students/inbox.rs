//! Sorts the files of a download by student or team.
//!
//! [`list`] finds out who sent each file, from its name and from the platform's metadata.
//! [`group_by_owner`] then groups the files under the names by which they are graded.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::class::Class;
use super::gradescope::{self, EXPORT, Metadata};
use super::names::{self, Label, Origin, safe_name};
use super::roster::Roster;
use crate::grade::lateness::calendar::Moment;

/// A file or folder that a student has sent.
#[derive(Clone, Debug, Default)]
pub struct Upload {
    pub path: PathBuf,
    /// What its name says about it.
    pub label: Label,
    /// When the platform received it.
    pub time: Option<Moment>,
    /// How many seconds late the platform counts it, if it says so.
    pub late_s: Option<u64>,
    /// The authors, if the platform names several.
    pub members: Vec<String>,
    /// What was guessed about its authors.
    pub notes: Vec<String>,
    /// Why it could not be collected. An older copy may be at `path`.
    pub problem: Option<String>,
}

impl Upload {
    /// The name of the file or folder.
    pub fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    fn origin(&self) -> Origin {
        Origin::of(&self.name())
    }

    /// The student, or the members of the team.
    fn authors(&self) -> &[String] {
        if self.members.is_empty() {
            std::slice::from_ref(&self.label.student)
        } else {
            &self.members
        }
    }

    /// Takes the authors from an export of Gradescope, whose folders have anonymous names such as
    /// `submission_123`. A team is named after its members: `ada+eve`.
    fn apply_export(&mut self, metadata: &Metadata, roster: Option<&Roster>) {
        if metadata.authors.is_empty() {
            return;
        }
        let authors = metadata.names(roster, &mut self.notes);
        self.label.student = authors.join("+");
        self.time.clone_from(&metadata.time);
        if authors.len() > 1 {
            self.members = authors;
        }
    }

    /// Takes the authors and the lateness of the folder `submission` in Gradescope's autograder.
    /// The folder keeps its name, under which the autograder looks for the results.
    fn apply_autograder(&mut self, metadata: Metadata, roster: Option<&Roster>) {
        self.members = metadata.names(roster, &mut self.notes);
        self.time = metadata.time;
        self.late_s = metadata.late_s;
        self.label.is_late = metadata.late_s.is_some_and(|seconds| seconds > 0);
    }

    /// Finds the members of a Moodle group such as `Red_17`. The number is dropped if it cannot
    /// identify anybody, because it is that of a group or because the roster is from Canvas.
    fn resolve_moodle_name(&mut self, roster: &Roster) {
        let group = roster.group(&self.label.student);
        self.members = group.iter().map(|&member| roster.people[member].key.clone()).collect();

        let Some((name, _)) = names::split_number(&self.label.student) else { return };
        let is_known_to_canvas = roster.is_canvas && roster.find(name).len() == 1;
        if !group.is_empty() || is_known_to_canvas {
            self.label.student = name.to_owned();
        }
    }
}

/// All that one student or team has sent.
#[derive(Debug, Default)]
pub struct Entry {
    pub uploads: Vec<Upload>,
    /// The members of a team; empty for a student.
    pub members: Vec<String>,
    /// What was guessed about its author.
    pub notes: Vec<String>,
}

impl Entry {
    /// An entry counts as coming from Moodle if any of its uploads does.
    pub fn origin(&self) -> Origin {
        let is_from_moodle = self.uploads.iter().any(|upload| upload.origin() == Origin::Moodle);
        if is_from_moodle { Origin::Moodle } else { Origin::Other }
    }
}

/// Finds out who sent each of the files and folders in `paths`. `results` is the results folder.
///
/// # Errors
/// If a path does not exist, or Gradescope's list of authors is damaged.
pub fn list(paths: &[PathBuf], results: &Path, roster: Option<&Roster>) -> Result<Vec<Upload>> {
    let mut uploads = Vec::new();
    let mut exports = Exports::default();
    for path in gradescope::expand_exports(paths)?.iter().filter(|path| !path.ends_with(EXPORT)) {
        let location = Location::of(path)?;
        let mut upload =
            Upload { path: path.clone(), label: location.label(), ..Upload::default() };
        apply_platform_data(&mut upload, &location, &mut exports, roster)?;

        let legacy_name = location.legacy_results_name();
        if results.join(&legacy_name).is_dir() {
            upload.label.student = legacy_name;
        }
        uploads.push(upload);
    }
    Ok(uploads)
}

/// Adds what Gradescope's metadata, or the roster for an upload from Moodle, says about an upload.
fn apply_platform_data(
    upload: &mut Upload,
    location: &Location,
    exports: &mut Exports,
    roster: Option<&Roster>,
) -> Result<()> {
    let Location { path, name, .. } = location;
    if let Some(metadata) = exports.lookup(&path.with_file_name(EXPORT), name)? {
        upload.apply_export(metadata, roster);
    }

    let autograder = path.with_file_name(gradescope::AUTOGRADER);
    if name == "submission" && autograder.is_file() {
        let metadata = gradescope::read_autograder(&autograder)
            .with_context(|| autograder.display().to_string())?;
        upload.apply_autograder(metadata, roster);
    }

    if let Some(roster) = roster
        && Origin::of(name) == Origin::Moodle
    {
        upload.resolve_moodle_name(roster);
    }
    Ok(())
}

/// Where an upload lies, and what it is called there.
struct Location {
    /// The absolute path, in which links are not resolved.
    path: PathBuf,
    name: String,
    is_folder: bool,
}

impl Location {
    fn of(given: &Path) -> Result<Location> {
        let target = follow_links(given)?;
        let path = std::path::absolute(given)?;
        // Prefer the name as given, which may be a link's. A path such as `..` has no name.
        let name = path.file_name().or(target.file_name()).unwrap_or_default();
        Ok(Location { name: name.to_string_lossy().into_owned(), is_folder: target.is_dir(), path })
    }

    fn label(&self) -> Label {
        if self.is_folder { Label::of_folder(&self.name) } else { Label::of_file(&self.name) }
    }

    /// Earlier releases named the results after the whole file name. If such results exist, we keep
    /// using their folder.
    fn legacy_results_name(&self) -> String {
        safe_name(if self.is_folder { &self.name } else { names::file_stem(&self.name) })
    }
}

/// Resolves a path. A dangling link affects only one student, so it is not an error here.
fn follow_links(path: &Path) -> Result<PathBuf> {
    // Resolving takes a system call for each folder of the path, and most uploads need none.
    if path.file_name().is_some() && path.exists() {
        return Ok(path.to_owned());
    }
    match path.canonicalize() {
        Err(_) if path.is_symlink() => Ok(path.to_owned()),
        target => target.with_context(|| format!("cannot read {}", path.display())),
    }
}

/// The metadata of Gradescope's exports. One file describes a whole class, so it is read only once.
#[derive(Default)]
struct Exports {
    by_path: BTreeMap<PathBuf, BTreeMap<String, Metadata>>,
}

impl Exports {
    /// What the file `export`, if there is one, says about a folder next to it.
    fn lookup(&mut self, export: &Path, folder: &str) -> Result<Option<&Metadata>> {
        if !folder.starts_with("submission_") || !export.is_file() {
            return Ok(None);
        }
        if !self.by_path.contains_key(export) {
            let folders =
                gradescope::read_export(export).with_context(|| export.display().to_string())?;
            self.by_path.insert(export.to_owned(), folders);
        }
        Ok(self.by_path[export].get(folder))
    }
}

/// Groups files by the name under which they are graded. That is the name of the team, the name of
/// earlier results of the same student, the roster's key, or else the name in the file.
///
/// `teams` has the teams of the term file, and `graded` the students who have results.
pub fn group_by_owner(
    uploads: Vec<Upload>,
    teams: &Class,
    graded: &Class,
) -> BTreeMap<String, Entry> {
    let mut entries: BTreeMap<String, Entry> = BTreeMap::new();
    for upload in uploads {
        let owner = team_of(&upload, teams).unwrap_or_else(|| Owner {
            name: results_name(&upload.label.student, graded),
            members: upload.members.clone(),
            guess: None,
        });

        let entry = entries.entry(owner.name).or_default();
        for note in owner.guess.iter().chain(&upload.notes) {
            if !entry.notes.contains(note) {
                entry.notes.push(note.clone());
            }
        }
        entry.members = owner.members;
        entry.uploads.push(upload);
    }
    entries
}

/// The student or team that an upload is graded for.
struct Owner {
    name: String,
    members: Vec<String>,
    /// A note for the report, if the team was found only by a similar name.
    guess: Option<String>,
}

/// The team of the first author who is in one: `ada.zip` counts for `red = ["ada", "eve"]`.
fn team_of(upload: &Upload, teams: &Class) -> Option<Owner> {
    let matches = upload
        .authors()
        .iter()
        .map(|author| teams.lookup_from(author, upload.origin()))
        .find(|matches| matches.unique().is_some())?;
    let author = matches.unique()?;
    let team = &author.graded_as;

    let members = teams.members_of(team).to_vec();
    let guess = matches.is_guess.then(|| {
        format!(
            "{} is assumed to be {} of the team {team} in the term file.",
            upload.label.student, author.name
        )
    });
    Some(Owner { name: team.clone(), members, guess })
}

/// The name of a student's results. One who was graded as `Ada_Byron_1234` before there was a
/// roster keeps that name, so that she does not end up with two results.
fn results_name(student: &str, graded: &Class) -> String {
    let (Some(position), Some(roster)) = (graded.roster_position(student), graded.roster) else {
        return student.to_owned();
    };
    match graded.of_person(position).into_iter().find(|member| member.name == member.graded_as) {
        Some(member) => member.name.clone(),
        None => roster.people[position].key.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn submissions_of_one_student_come_together() {
        let folder = tempfile::TempDir::new().unwrap();
        let folder = folder.path();
        let paths = ["ada.zip", "ada.tar.gz", "eve.zip", "kim.zip"].map(|file| folder.join(file));
        for path in &paths[..3] {
            std::fs::write(path, "").unwrap();
        }
        std::os::unix::fs::symlink("nowhere", &paths[3]).unwrap();
        assert!(list(&[folder.join("missing.zip")], folder, None).is_err());

        let entries = group_by_owner(
            list(&paths, folder, None).unwrap(),
            &Class::new(None),
            &Class::new(None),
        );
        let counts = entries.iter().map(|(name, entry)| (&**name, entry.uploads.len()));
        // A dangling link does not keep the others from being graded.
        assert_eq!(counts.collect::<Vec<_>>(), [("ada", 2), ("eve", 1), ("kim", 1)]);
    }
}
