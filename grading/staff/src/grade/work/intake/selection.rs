//! Selects the files of a submission that are graded, and tells the student about the others.
//!
//! The handout has *editable* files, which students work on, and *given* ones, such as the tests.
//! Only editable Rust sources are taken from a submission, so it cannot change how it is built or
//! tested. An error continues the sentence "The submission …".

use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail};
use handout::Plan;
use lab::rules::{self, Finding, Rule};

use super::entries::{Content, Entries, Entry, MAX_COMPARED_BYTES};
use super::modules::spare_copies;
use super::received::Received;
use super::root::Root;
use super::text::{decode, with_lf};
use super::{MAX_FILE_BYTES, Submission};

/// The maximum size of all graded files together.
const MAX_TOTAL_BYTES: u64 = 8 << 20;
/// The maximum length of a graded file's path, which any file system accepts in our folders.
const MAX_GRADED_PATH_BYTES: usize = 255;
/// How many files a message names.
const MAX_LISTED_FILES: usize = 5;

/// What a submitted file means for grading.
enum FileKind {
    Graded,
    /// A given file that is not worth a mention.
    Given,
    /// A given file that the student has changed. The handout's version is used instead.
    ChangedGiven,
    /// A file in which students write, but not for this assignment.
    OtherLab,
    /// A file that the handout lacks, outside of the editable folders.
    Added,
    /// A build script that the student has added, which breaks a rule.
    BuildScript,
    Ignored {
        reason: &'static str,
    },
}

/// The files that do not count, of those kinds of which a submission may have dozens.
#[derive(Default)]
struct UnusedFiles {
    added: Vec<String>,
    changed: Vec<String>,
    of_other_labs: Vec<String>,
}

impl UnusedFiles {
    /// A line of the report for each kind. Other labs are named only by their folders.
    fn lines(&self) -> Vec<String> {
        let folders = self.of_other_labs.iter().filter_map(|name| name.split_inclusive('/').next());
        let mut other_labs: Vec<String> = folders.map(str::to_owned).collect();
        other_labs.dedup();
        let not_graded = match self.added.len() {
            1 => "is not one of the files that are graded",
            _ => "are not among the files that are graded",
        };

        let mut lines = Vec::new();
        for (names, reason) in [
            (&self.added, not_graded),
            (&self.changed, "changes are ignored; the current handout's version is used"),
            (&other_labs, "any work there on other labs is not used for this assignment"),
        ] {
            if !names.is_empty() {
                lines.push(format!("{}: {reason}", short_list(names, MAX_LISTED_FILES)));
            }
        }
        lines
    }
}

/// Takes the student's files, and lists the others that differ from the handout.
pub(super) fn select_graded_files(entries: &Entries, handout: &Plan) -> Result<Submission> {
    let root = Root::find(entries, &handout.editable)?.ok_or_else(|| no_graded_files(entries))?;
    let received = Received::read(entries, &root, handout);

    let mut submission =
        Submission { handout_release: received.release.clone(), ..Submission::default() };
    let mut total_bytes = 0;
    let mut unused = UnusedFiles::default();
    for (sent_path, entry) in entries {
        let Some(name) = root.path_in_handout(sent_path) else {
            submission.ignored.push(format!("{sent_path}: is outside of the project"));
            continue;
        };
        match classify(&name, entry, handout, &received) {
            FileKind::Graded => {
                check_can_be_written(&name, handout)?;
                let text = read_graded_file(&name, entry, &mut total_bytes)?;
                submission.files.insert(name, text);
            }
            FileKind::Given => {}
            FileKind::ChangedGiven => unused.changed.push(name),
            FileKind::OtherLab => unused.of_other_labs.push(name),
            FileKind::Added => unused.added.push(name),
            FileKind::BuildScript => submission.findings.push(build_script_finding(name)),
            FileKind::Ignored { reason } => submission.ignored.push(format!("{name}: {reason}")),
        }
    }
    check_has_code(&submission, entries)?;

    submission.ignored.extend(unused.lines());
    submission.spare_copies = spare_copies(&submission.files, handout);
    submission.findings.extend(rules::search(&submission.files));
    Ok(submission)
}

/// Decides what to do with a file whose path in the handout is `name`.
fn classify(name: &str, entry: &Entry, handout: &Plan, received: &Received) -> FileKind {
    let path = Path::new(name);
    let original = handout.files.get(path);
    if matches!(entry.content, Content::Link) {
        return FileKind::Ignored { reason: "is a link" };
    }
    if path.ends_with("build.rs") && original.is_none() {
        return FileKind::BuildScript;
    }

    if handout.is_editable(path) {
        return if name.ends_with(".rs") {
            FileKind::Graded
        } else {
            FileKind::Ignored { reason: "is not a Rust source" }
        };
    }

    // Cargo rewrites this file by itself, so a change to it is not worth reporting.
    if name == "Cargo.lock" {
        return FileKind::Given;
    }
    // The records of how a handout was made are not part of the grader's own handout.
    if name == handout::ORIGIN || name == handout::CHECKSUMS {
        return FileKind::Given;
    }
    match original {
        Some(original) if has_same_lines(entry, &original.bytes) => FileKind::Given,
        _ if received.is_editable(name) => FileKind::OtherLab,
        _ if received.may_be_untouched(name, entry, handout) => FileKind::Given,
        Some(_) => FileKind::ChangedGiven,
        None => FileKind::Added,
    }
}

fn build_script_finding(file: String) -> Finding {
    Finding { file, line: 0, rule: Rule::BuildScript, name: "build.rs".into() }
}

/// Fails if no graded file was found among `entries`, or only empty ones.
fn check_has_code(submission: &Submission, entries: &Entries) -> Result<()> {
    if submission.files.is_empty() {
        return Err(no_graded_files(entries));
    }
    if submission.files.values().all(|text| text.trim().is_empty()) {
        let names: Vec<&str> = submission.files.keys().map(String::as_str).collect();
        bail!("has only empty files: {}. Save them and send them again", names.join(", "));
    }
    Ok(())
}

/// Refuses a path to which the grader could not write, which would stop it for the whole class.
fn check_can_be_written(name: &str, handout: &Plan) -> Result<()> {
    if name.len() > MAX_GRADED_PATH_BYTES || name.contains(char::is_control) {
        bail!(
            "has a path with a control character or more than {MAX_GRADED_PATH_BYTES} bytes, \
             {name:.100}. Rename that file"
        );
    }

    // Such a folder could be in the way of a file, even in a later student's submission.
    for folder in Path::new(name).ancestors().skip(1) {
        let is_like_source = folder.to_string_lossy().to_lowercase().ends_with(".rs");
        if is_like_source || handout.files.contains_key(folder) {
            bail!("has a folder that is named like a file, {}. Rename it", folder.display());
        }
    }
    Ok(())
}

/// Reads one of the student's sources within the size limits, and adds its size to `total_bytes`.
fn read_graded_file(name: &str, entry: &Entry, total_bytes: &mut u64) -> Result<String> {
    if entry.size > MAX_FILE_BYTES || *total_bytes + entry.size > MAX_TOTAL_BYTES {
        bail!(
            "has a file that is too large, {name}. At most {MAX_FILE_BYTES} bytes a file and \
             {MAX_TOTAL_BYTES} in all are read"
        );
    }

    let bytes = entry.read(MAX_FILE_BYTES).with_context(|| format!("has {name}, but"))?;
    *total_bytes += bytes.len() as u64;
    decode(&bytes)
        .with_context(|| format!("has a file that is not UTF-8 text, {name}. Save it as UTF-8"))
}

/// Whether a file equals `original`, apart from its line endings.
fn has_same_lines(entry: &Entry, original: &[u8]) -> bool {
    entry
        .read(MAX_COMPARED_BYTES)
        .is_ok_and(|bytes| bytes == original || with_lf(&bytes) == with_lf(original))
}

/// Joins the first names, and counts the others.
pub fn short_list(names: &[String], max_listed: usize) -> String {
    let (listed, rest) = names.split_at(names.len().min(max_listed));
    match rest.len() {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

/// The error for a submission without the student's files. It names what was sent, sources first.
fn no_graded_files(entries: &Entries) -> anyhow::Error {
    if entries.is_empty() {
        return anyhow!("has no files. Send the whole folder of the labs");
    }

    let names = entries.iter().map(|(name, entry)| match entry.content {
        Content::Link => format!("{name} (a link)"),
        _ => name.clone(),
    });
    let mut found: Vec<String> = names.collect();
    found.sort_by_key(|name| !name.contains(".rs"));
    found.truncate(MAX_LISTED_FILES);
    anyhow!(
        "has none of the files that editable.txt lists, but {}. Send the whole folder of the labs, \
         without links",
        found.join(", ")
    )
}
