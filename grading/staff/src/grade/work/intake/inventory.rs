//! Records which Rust files a student has sent, before anything is chosen among them.
//!
//! A file is remembered by its content, so that the record stays true however the grader moves or
//! renames the file. Whatever cannot be read equals no other file, and thus ends up in a note.

use std::hash::{DefaultHasher, Hasher as _};
use std::path::Path;

use handout::Plan;

use super::entries::{Content, Entries, Entry, MAX_UNPACKED_BYTES, is_archive, open, unpack};
use super::relevance::Relevance;
use super::text::decode;
use super::{MAX_FILE_BYTES, Submission};

/// How many archives of an upload are searched, besides those that have the graded files. Any
/// further ones are recorded unopened.
pub(super) const MAX_SEARCHED_ARCHIVES: usize = 8;

/// Files that may have work on the assignment.
#[derive(Debug, Default)]
pub struct Inventory {
    files: Vec<SentFile>,
    searched_archives: usize,
}

#[derive(Debug)]
struct SentFile {
    /// Its path in the upload, which may lead through archives: `labs.zip/raft/src/raft.rs`.
    name: String,
    /// `None` for a link, an archive that was not opened, and a file that is no usable text.
    content: Option<Fingerprint>,
}

/// Stands for a text within one command. It need not resist forgery, because a student who makes
/// two files look equal only loses a note.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Fingerprint {
    length: usize,
    hash: u64,
}

impl Fingerprint {
    fn of(text: &[u8]) -> Fingerprint {
        let mut hasher = DefaultHasher::new();
        hasher.write(text);
        Fingerprint { length: text.len(), hash: hasher.finish() }
    }

    /// Most texts differ in length, and need not be hashed.
    fn matches(self, text: &[u8]) -> bool {
        self.length == text.len() && self == Fingerprint::of(text)
    }
}

impl Inventory {
    /// The files of a folder or an archive. Anything else, such as a PDF document, has none.
    pub fn of_container(path: &Path, handout: &Plan) -> Inventory {
        let mut inventory = Inventory::default();
        inventory.add_entries("", &open(path).unwrap_or_default(), handout);
        inventory
    }

    /// Adds an upload of any kind, under its `name`.
    pub fn add_upload(&mut self, name: &str, path: &Path, handout: &Plan) {
        if is_named_like_source(name) && !path.is_dir() {
            let entry = Entry { content: Content::OnDisk(path.to_owned()), size: 0 };
            self.add_source(name.to_owned(), &entry);
        } else {
            self.append(&format!("{name}/"), Inventory::of_container(path, handout));
        }
    }

    /// Adds the files of `other`, with `prefix` before their names.
    pub fn append(&mut self, prefix: &str, other: Inventory) {
        for SentFile { name, content } in other.files {
            self.files.push(SentFile { name: format!("{prefix}{name}"), content });
        }
    }

    /// Adds the sources among `entries` and in their archives, with `prefix` before their names.
    pub(super) fn add_entries(&mut self, prefix: &str, entries: &Entries, handout: &Plan) {
        let relevance = Relevance::new(entries, handout);
        for (path, entry) in entries {
            if is_named_like_source(path) {
                if relevance.may_have_work(path) {
                    self.add_source(format!("{prefix}{path}"), entry);
                }
            } else if is_archive(path) && !is_compressed_document(path) {
                self.add_archive(&format!("{prefix}{path}"), entry, handout);
            }
        }
    }

    fn add_source(&mut self, name: String, entry: &Entry) {
        let text = entry.read(MAX_FILE_BYTES).ok().and_then(|bytes| decode(&bytes));
        let content = text.map(|text| Fingerprint::of(text.as_bytes()));
        self.files.push(SentFile { name, content });
    }

    fn add_archive(&mut self, name: &str, entry: &Entry, handout: &Plan) {
        self.searched_archives += 1;
        if self.searched_archives <= MAX_SEARCHED_ARCHIVES
            && let Ok(entries) = entry.read(MAX_UNPACKED_BYTES).and_then(unpack)
        {
            self.add_entries(&format!("{name}/"), &entries, handout);
        } else {
            self.files.push(SentFile { name: format!("{name} (not unpacked)"), content: None });
        }
    }

    /// Removes the files that equal one that is graded in `submission`.
    pub fn remove_copies_of(&mut self, submission: &Submission) {
        for (path, text) in &submission.files {
            if !submission.spare_copies.contains(path) {
                self.remove_text(text.as_bytes());
            }
        }
    }

    /// Removes the files that are as they were handed out, and so have no work in them.
    pub fn remove_unchanged(&mut self, handout: &Plan) {
        if self.is_empty() {
            return;
        }
        for file in handout.files.values() {
            self.remove_text(&file.bytes);
        }
    }

    fn remove_text(&mut self, text: &[u8]) {
        self.files.retain(|file| !file.content.is_some_and(|content| content.matches(text)));
    }

    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// The names of the files, sorted and without repetitions.
    pub fn into_names(self) -> Vec<String> {
        let mut names: Vec<String> = self.files.into_iter().map(|file| file.name).collect();
        names.sort();
        names.dedup();
        names
    }
}

/// This accepts more names than the grader does: `LOCK.RS`, `lock.rs (1)` and `lock.rs-1.txt`.
/// Editors' backups, such as `lock.rs~` and `lock.rs.orig`, do not count.
fn is_named_like_source(path: &str) -> bool {
    let name = lowercase_file_name(path);
    let Some((_, rest)) = name.rsplit_once(".rs") else { return false };
    !rest.trim_end_matches(".txt").contains(|c: char| c.is_alphabetic() || "~#".contains(c))
}

/// Whether an archive is a single compressed file without code, such as `run.log.gz`.
fn is_compressed_document(path: &str) -> bool {
    let name = lowercase_file_name(path);
    let inner = [".gz", ".xz", ".bz2"].iter().find_map(|end| name.strip_suffix(end));
    let extension = inner.and_then(|inner| inner.rsplit_once('.')).map(|(_, extension)| extension);
    matches!(extension, Some("log" | "txt" | "out" | "json" | "jsonl" | "csv" | "html" | "pdf"))
}

fn lowercase_file_name(path: &str) -> String {
    path.rsplit('/').next().unwrap_or(path).to_ascii_lowercase()
}
