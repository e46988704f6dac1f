//! The files in which Gradescope records who uploaded a submission, and when.
//!
//! An export of a whole class has one YAML file, of which we read these keys:
//!
//! ```yaml
//! submission_123:
//!   :submitters:
//!   - :name: Ada Byron
//!     :sid: '1234'
//!     :email: ada@example.org
//!   :created_at: 2026-10-10 03:59:00.000000000 Z
//! ```
//!
//! An autograder gets a JSON file with the same facts about one submission, and its due dates.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::Value;
use yaml_rust2::{Yaml, YamlLoader};

use super::names::safe_name;
use super::roster::Roster;
use crate::grade::lateness::calendar::Moment;

/// The file next to the folders of an export, which describes all of them.
pub const EXPORT: &str = "submission_metadata.yml";
/// The file next to the folder `submission` in an autograder.
pub const AUTOGRADER: &str = "submission_metadata.json";

/// The time zone that is assumed if a time names none, in minutes east of UTC.
const UTC: i64 = 0;

/// What Gradescope knows about a submission.
pub struct Metadata {
    pub authors: Vec<Author>,
    pub time: Option<Moment>,
    /// How many seconds it is past the authors' due date in Gradescope, if that is known.
    pub late_s: Option<u64>,
}

/// The identifiers of a student. Any of them may be empty.
pub struct Author {
    email: String,
    student_id: String,
    name: String,
}

/// Replaces the top folder of an export by its contents, as `assignment_12_export/*` would.
pub fn expand_exports(paths: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut expanded = Vec::new();
    for path in paths {
        if is_top_of_export(path) {
            expanded.extend(visible_entries(path).with_context(|| path.display().to_string())?);
        } else {
            expanded.push(path.clone());
        }
    }
    Ok(expanded)
}

/// The name must fit too. Otherwise a student could add [`EXPORT`] to her own folder, and so choose
/// her time or submit for somebody else.
fn is_top_of_export(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with("assignment_") && name.contains("_export") && path.join(EXPORT).is_file()
}

fn visible_entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if !entry.file_name().to_string_lossy().starts_with('.') {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

/// Reads [`EXPORT`], and returns the metadata by the name of each folder.
pub fn read_export(path: &Path) -> Result<BTreeMap<String, Metadata>> {
    let documents = YamlLoader::load_from_str(&String::from_utf8_lossy(&std::fs::read(path)?))?;
    let text = |value: &Yaml| match value {
        Yaml::Integer(number) => number.to_string(),
        other => other.as_str().unwrap_or_default().to_owned(),
    };

    let mut by_folder = BTreeMap::new();
    for (folder, data) in documents.iter().filter_map(Yaml::as_hash).flatten() {
        let submitters = data[":submitters"].as_vec().into_iter().flatten();
        let authors = submitters
            .map(|user| Author {
                email: text(&user[":email"]),
                student_id: text(&user[":sid"]),
                name: text(&user[":name"]),
            })
            .filter(|author| author.identifiers().next().is_some())
            .collect();
        let time = Moment::parse(&text(&data[":created_at"]), UTC);
        by_folder.insert(text(folder), Metadata { authors, time, late_s: None });
    }
    Ok(by_folder)
}

/// Reads [`AUTOGRADER`].
pub fn read_autograder(path: &Path) -> Result<Metadata> {
    let data: Value = serde_json::from_slice(&std::fs::read(path)?)?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let users = data["users"].as_array().map(Vec::as_slice).unwrap_or_default();
    let authors = users
        .iter()
        .map(|user| Author {
            email: text(&user["email"]),
            student_id: text(&user["sid"]),
            name: text(&user["name"]),
        })
        .collect();

    // A user's own due date includes an extension.
    let due = users.iter().filter_map(due_date).max().or(due_date(&data));
    let time = Moment::parse(&text(&data["created_at"]), UTC);
    let late_s = time.as_ref().zip(due).map(|(time, due)| time.seconds.saturating_sub(due));
    Ok(Metadata { authors, time, late_s })
}

/// The due date of a user or of the whole submission, in seconds since 1970.
fn due_date(owner: &Value) -> Option<u64> {
    let text = owner["assignment"]["due_date"].as_str()?;
    Some(Moment::parse(text, UTC)?.seconds)
}

impl Metadata {
    /// The names under which the authors are graded, sorted. Guesses are added to `notes`.
    pub fn names(&self, roster: Option<&Roster>, notes: &mut Vec<String>) -> Vec<String> {
        let mut names = Vec::new();
        for author in &self.authors {
            names.extend(author.graded_as(roster, notes));
        }
        names.sort();
        names
    }
}

impl Author {
    /// The identifiers that are not empty, the most reliable first.
    fn identifiers(&self) -> impl Iterator<Item = &String> {
        [&self.email, &self.student_id, &self.name].into_iter().filter(|text| !text.is_empty())
    }

    /// The author's first identifier, or the roster's key if it takes the other identifiers to find
    /// the student. That happens if she has signed up with a private address, for example.
    fn graded_as(&self, roster: Option<&Roster>, notes: &mut Vec<String>) -> Option<String> {
        let first = self.identifiers().next()?;
        let name = safe_name(first);
        let Some(roster) = roster else { return Some(name) };
        if roster.find(&name).len() == 1 {
            return Some(name);
        }
        let [position] = self.common_matches(roster)[..] else { return Some(name) };

        let key = &roster.people[position].key;
        let is_unknown = |text: &str| text.is_empty() || roster.find(text).is_empty();
        if is_unknown(&self.email) && is_unknown(&self.student_id) {
            notes.push(format!("{first} is assumed to be {key} in the roster, by the name alone."));
        }
        Some(key.clone())
    }

    /// The positions of the students who match every identifier that the roster knows.
    fn common_matches(&self, roster: &Roster) -> Vec<usize> {
        let mut matches =
            self.identifiers().map(|text| roster.find(text)).filter(|found| !found.is_empty());
        let mut common = matches.next().unwrap_or_default();
        for found in matches {
            common.retain(|position| found.contains(position));
        }
        common
    }
}
