//! The handout that a student has received, according to the records that came with it.
//!
//! It may have more labs than the grader's, or stem from another release, so that dozens of files
//! differ although she has never touched them. She can edit the records, so they decide only what
//! her report mentions, and never what is graded.

use std::collections::BTreeSet;
use std::path::Path;

use flate2::Crc;
use handout::Plan;
use lab::rules::EDITABLE;

use super::entries::{Entries, Entry};
use super::root::Root;
use super::text::decode;
use super::{MAX_FILE_BYTES, MAX_TOML_BYTES};

/// Has a line with the CRC-32 and the path of each given source and manifest.
const PROVIDED: &str = ".cargo/provided.txt";

/// What the records say. A list that was not sent is empty.
pub(super) struct Received {
    pub release: Option<String>,
    editable: BTreeSet<String>,
    provided: BTreeSet<String>,
    /// Whether it is known to be another handout than the grader's.
    differs: bool,
}

impl Received {
    pub fn read(entries: &Entries, root: &Root, handout: &Plan) -> Received {
        let read_list = |name: &str| entries.get(&root.sent_path(name)?).and_then(text_of);
        let editable = read_list(EDITABLE).unwrap_or_default();
        let provided = read_list(PROVIDED).unwrap_or_default();

        let ours = handout.files.get(Path::new(PROVIDED)).map(handout::File::text);
        let differs = !provided.is_empty() && ours != Some(&provided);
        let origin = read_list(handout::ORIGIN).filter(|text| text.len() as u64 <= MAX_TOML_BYTES);
        let release = origin.and_then(|text| handout::recorded_release(&text));
        Received { release, editable: lines_of(&editable), provided: lines_of(&provided), differs }
    }

    /// Whether the student's `editable.txt` has a file, or a folder above it.
    pub fn is_editable(&self, name: &str) -> bool {
        let folders = name.match_indices('/').map(|(slash, _)| &name[..=slash]);
        folders.chain([name]).any(|place| self.editable.contains(place))
    }

    /// Whether a file that differs from the grader's `handout` may be as the student received it.
    pub fn may_be_untouched(&self, name: &str, entry: &Entry, handout: &Plan) -> bool {
        if !self.differs {
            return false;
        }
        // Documents and settings have no checksums, and no effect on a grade.
        if !name.ends_with(".rs") && !name.ends_with("Cargo.toml") {
            return name.ends_with(".md") || handout.files.contains_key(Path::new(name));
        }

        let Some(text) = text_of(entry) else { return false };
        let mut checksum = Crc::new();
        checksum.update(text.as_bytes());
        self.provided.contains(&format!("{:08x} {name}", checksum.sum()))
    }
}

fn text_of(entry: &Entry) -> Option<String> {
    decode(&entry.read(MAX_FILE_BYTES).ok()?)
}

fn lines_of(list: &str) -> BTreeSet<String> {
    list.lines().map(str::to_owned).collect()
}
