//! Reads a submission in the forms in which students and courses send it.
//!
//! ```text
//!   folder, ZIP, tar, tar.gz      list its files, without generated ones and junk
//!   └ one archive in it           unpack that too, because Moodle puts each into a folder
//!     └ labs-main/raft/src/…      find the project's root by the paths of the student's files
//!       └ raft.rs alone           or restore the part of their paths that is missing
//! ```
//!
//! Only the student's files are taken, and only if they are ordinary Rust sources of a sensible
//! size. Changes to other files are listed as ignored. Links are never followed. Nothing is written
//! here, and no returned path leads outside the tree.
//!
//! An error continues the sentence "The submission …", and says what its author can do.

mod entries;
mod root;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail};
use handout::{Plan, lies_in};
use lab::rules::{self, Finding, Rule};
use sha2::{Digest as _, Sha256};

use super::loose::{self, Place};
pub use entries::is_archive;
use entries::{
    Content, Entries, Entry, MAX_COMPARED_BYTES, MAX_UNPACKED_BYTES, add_entry, clean_path,
    list_folder, unpack,
};
use root::{Root, has_project};

/// The maximum size of one of the student's files.
const MAX_FILE_BYTES: u64 = 1 << 20;
/// The maximum size of all of them together.
const MAX_TOTAL_BYTES: u64 = 8 << 20;
/// Moodle puts the archive in a directory, and some archives contain another archive.
const MAX_NESTED_ARCHIVES: usize = 2;
/// How many files a message names.
const MAX_LISTED_FILES: usize = 5;

/// The files of a submission.
#[derive(Debug, Default)]
pub struct Submission {
    /// The student's files, by their paths in the handout.
    pub files: BTreeMap<String, String>,
    /// Files that were changed or added and do not count, with the reason.
    pub ignored: Vec<String>,
    /// The places where it breaks a rule, for example by using a forbidden name.
    pub findings: Vec<Finding>,
    /// Notes for the report, wherever the grader had to guess which folder or path a file belongs
    /// to.
    pub guesses: Vec<String>,
}

impl Submission {
    /// The hash of the student's files.
    pub fn digest(&self) -> String {
        digest(self.files.iter().map(|(path, text)| (path.as_str(), text.as_str())))
    }

    /// The files that lie in one of these entries of `editable.txt`, each with its path.
    pub fn files_in<'a>(
        &'a self,
        places: &'a [String],
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        let files = self.files.iter().map(|(path, text)| (path.as_str(), text.as_str()));
        files.filter(|(path, _)| places.iter().any(|place| lies_in(path, place)))
    }
}

/// The hash of files, each with its path, as 12 hexadecimal digits.
pub fn digest<'a>(files: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut hash = Sha256::new();
    for (path, text) in files {
        hash.update(format!("{path}\0{}\0{text}", text.len()));
    }
    hash.finalize().iter().take(6).map(|byte| format!("{byte:02x}")).collect()
}

/// Reads the submission at `path`.
///
/// # Errors
/// When it cannot be read, is too large, or has none of the student's files. The text says what its
/// author can do.
pub fn read(path: &Path, handout: &Plan) -> Result<Submission> {
    let mut entries = if path.is_dir() {
        list_folder(path)?
    } else {
        unpack(fs::read(path).context("cannot be opened. Send it again")?)?
    };

    let mut guesses = Vec::new();
    for _ in 0..MAX_NESTED_ARCHIVES {
        let Some(archive) = inner_archive(&entries, handout, &mut guesses)? else { break };
        let bytes = entries[archive].read(MAX_UNPACKED_BYTES);
        entries = unpack(bytes.with_context(|| format!("has an archive, {archive}, but"))?)?;
    }
    into_submission(entries, guesses, handout)
}

/// The archive that has the code, or `None` if the code is among `entries` themselves. Beside
/// `report.zip`, that is `labs.zip`. An equal copy such as `labs (1).zip` is ignored.
fn inner_archive<'a>(
    entries: &'a Entries,
    handout: &Plan,
    guesses: &mut Vec<String>,
) -> Result<Option<&'a str>> {
    let mut archives: Vec<&str> =
        entries.keys().map(String::as_str).filter(|name| is_archive(name)).collect();
    archives.dedup_by_key(|name| entries[*name].read(MAX_UNPACKED_BYTES).ok());
    if archives.is_empty() || has_project(entries, &handout.editable) {
        return Ok(None);
    }

    let has_code = |name: &&str| {
        let inner = entries[*name].read(MAX_UNPACKED_BYTES).and_then(unpack);
        inner.is_ok_and(|inner| has_sources(&inner))
    };
    if has_sources(entries) && !archives.iter().any(has_code) {
        return Ok(None);
    }
    if let [only] = archives[..] {
        return Ok(Some(only));
    }

    let with_code: Vec<&str> = archives.iter().copied().filter(has_code).collect();
    let [only] = with_code[..] else {
        bail!("has several archives: {}. Send only one", archives.join(", "));
    };
    guesses.push(format!("Of {} archives, only {only} has Rust sources.", archives.len()));
    Ok(Some(only))
}

fn has_sources(entries: &Entries) -> bool {
    entries.keys().any(|name| is_source(name))
}

/// Reads sources that were sent one by one, each with the name that the student gave it. Of two
/// with one name, the later counts.
///
/// # Errors
/// As for [`read`].
pub fn read_sources<'a>(
    files: impl Iterator<Item = (&'a str, &'a Path)>,
    handout: &Plan,
) -> Result<Submission> {
    let mut entries = Entries::new();
    let mut guesses = Vec::new();
    for (name, path) in files {
        let Some(name) = clean_path(name) else { continue };
        if entries.contains_key(&name) {
            guesses.push(format!("{name} was sent several times. The newest one is graded."));
        }
        let bytes = fs::metadata(path).context("cannot be opened. Send it again")?.len();
        add_entry(&mut entries, name, Content::OnDisk(path.to_path_buf()), bytes)?;
    }
    into_submission(entries, guesses, handout)
}

/// Whether a name is that of a Rust source.
pub fn is_source(name: &str) -> bool {
    name.ends_with(".rs") || name.ends_with(".rs.txt")
}

/// Repairs the paths of the entries where that is needed, and selects the files to grade.
fn into_submission(
    mut entries: Entries,
    mut guesses: Vec<String>,
    handout: &Plan,
) -> Result<Submission> {
    remove_txt_extensions(&mut entries);
    if !has_project(&entries, &handout.editable) {
        place_loose_sources(&mut entries, handout, &mut guesses);
    }
    Ok(Submission { guesses, ..select_graded_files(&entries, handout)? })
}

/// Renames `raft.rs.txt`, as Windows and mail programs save it, unless there is a `raft.rs` too.
fn remove_txt_extensions(entries: &mut Entries) {
    let texts: Vec<String> =
        entries.keys().filter(|name| name.ends_with(".rs.txt")).cloned().collect();
    for name in texts {
        let source = name.trim_end_matches(".txt");
        if !entries.contains_key(source)
            && let Some(entry) = entries.remove(&name)
        {
            entries.insert(source.to_owned(), entry);
        }
    }
}

/// Moves sources that came without their folders, such as a lone `server.rs`, to their paths.
fn place_loose_sources(entries: &mut Entries, handout: &Plan, guesses: &mut Vec<String>) {
    let mut sources = BTreeMap::new();
    for (name, entry) in entries.iter().filter(|(name, _)| name.ends_with(".rs")) {
        let text = entry.read(MAX_FILE_BYTES).ok().and_then(|bytes| decode(&bytes));
        sources.insert(name.clone(), text.unwrap_or_default());
    }

    for Place { from, to, is_guess } in loose::places(&sources, handout) {
        if is_guess {
            guesses.push(format!("{from} is assumed to be {to}."));
        }
        let entry = entries.remove(&from).expect("only the sources among the entries are placed");
        entries.insert(to, entry);
    }
}

/// Takes the student's files, and lists the others that differ from the handout.
fn select_graded_files(entries: &Entries, handout: &Plan) -> Result<Submission> {
    let root = Root::find(entries, &handout.editable)?.ok_or_else(|| no_graded_files(entries))?;

    let mut submission = Submission::default();
    let mut total_bytes = 0;
    let mut changed_given_files = Vec::new();
    for (sent_path, entry) in entries {
        let Some(name) = root.path_in_handout(sent_path) else {
            submission.ignored.push(format!("{sent_path}: is outside of the project"));
            continue;
        };

        let original = handout.files.get(Path::new(&name));
        let mut ignore = |reason: &str| submission.ignored.push(format!("{name}: {reason}"));
        if matches!(entry.content, Content::Link) {
            ignore("is a link");
        } else if name.rsplit('/').next() == Some("build.rs") && original.is_none() {
            let rule = Rule::BuildScript;
            let script = Finding { file: name, line: 0, rule, name: "build.rs".into() };
            submission.findings.push(script);
        } else if !handout.is_editable(Path::new(&name)) {
            match original {
                // Cargo rewrites this file by itself, so a change to it is not worth reporting.
                _ if name == "Cargo.lock" => {}
                Some(original) if has_same_lines(entry, &original.bytes) => {}
                Some(_) => changed_given_files.push(name),
                None => ignore("is not one of the files that are graded"),
            }
        } else if !name.ends_with(".rs") {
            ignore("is not a Rust source");
        } else {
            let text = read_graded_file(&name, entry, &mut total_bytes)?;
            submission.files.insert(name, text);
        }
    }

    if submission.files.is_empty() {
        return Err(no_graded_files(entries));
    }
    if submission.files.values().all(|text| text.trim().is_empty()) {
        let names: Vec<&str> = submission.files.keys().map(String::as_str).collect();
        bail!("has only empty files: {}. Save them and send them again", names.join(", "));
    }
    if !changed_given_files.is_empty() {
        let names = short_list(&changed_given_files);
        submission
            .ignored
            .push(format!("{names}: changes are ignored; the current handout's version is used"));
    }

    submission.findings.extend(rules::search(&submission.files));
    Ok(submission)
}

/// Reads one of the student's sources within the size limits, and adds its size to `total_bytes`.
fn read_graded_file(name: &str, entry: &Entry, total_bytes: &mut u64) -> Result<String> {
    if entry.bytes > MAX_FILE_BYTES || *total_bytes + entry.bytes > MAX_TOTAL_BYTES {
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
    entry.read(MAX_COMPARED_BYTES).is_ok_and(|bytes| with_lf(&bytes) == with_lf(original))
}

/// Joins the first names, and counts the others.
fn short_list(names: &[String]) -> String {
    let (listed, rest) = names.split_at(names.len().min(MAX_LISTED_FILES));
    match rest.len() {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

/// Converts CRLF to LF. Editors and git on Windows change line endings.
fn with_lf(bytes: &[u8]) -> Vec<u8> {
    let begins_crlf = |index: usize| bytes[index] == b'\r' && bytes.get(index + 1) == Some(&b'\n');
    (0..bytes.len()).filter(|index| !begins_crlf(*index)).map(|index| bytes[index]).collect()
}

/// The text of a source file: UTF-8, or UTF-16 as PowerShell writes it, with or without a
/// byte-order mark.
fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |to_unit: fn([u8; 2]) -> u16| {
        let units = bytes.chunks(2).map(|pair| to_unit([pair[0], *pair.get(1).unwrap_or(&0)]));
        String::from_utf16(&units.collect::<Vec<u16>>()).ok()
    };
    // Without a byte-order mark, UTF-16 shows by the zero byte of the first character.
    let text = match bytes {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, ..] => utf16(u16::from_be_bytes)?,
        _ => String::from_utf8(bytes.to_vec()).ok()?,
    };
    // Some editors end lines with a carriage return alone.
    Some(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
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
