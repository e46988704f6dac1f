//! Tells the staff's changes to a handout from the files that `cargo handout` wrote.
//!
//! Staff who withhold a file amend our commit, because its history would otherwise show the file.
//! An update starts from that commit, and would take the missing file for one that a later release
//! has added. So each of our commits has a [record](CHECKSUMS) of what we put into it. A file that
//! differs from the record is an *amendment*, which an update keeps.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use crate::origin::ORIGIN;

/// The path of the record in a handout. Each line has git's hash of a file, and its path.
pub const CHECKSUMS: &str = ".cargo/checksums.txt";

const HEADER: &str = "# The files as they were generated, for `cargo handout --update`.\n";

/// It belongs to the learner, so an update never adds, changes or removes it.
pub(crate) const MAKEFILE: &str = "Makefile";

/// These are no amendments, because an update has to replace them.
const RECORDS: [&str; 2] = [ORIGIN, CHECKSUMS];

/// How many digits of a hash are kept. They only have to tell two versions of one file apart.
const HASH_DIGITS: usize = 12;

/// The hashes of the files in one version of a handout, by their paths.
pub(crate) struct Checksums(BTreeMap<String, String>);

impl Checksums {
    /// Reads the output of `git ls-tree -r -z`, whose entries are `MODE TYPE HASH\tPATH`.
    pub(crate) fn from_listing(listing: &str) -> Checksums {
        let entries = listing.split('\0').filter_map(|entry| {
            let (fields, path) = entry.split_once('\t')?;
            let hash = fields.rsplit(' ').next()?.get(..HASH_DIGITS)?;
            let is_recorded = path != MAKEFILE && !RECORDS.contains(&path);
            is_recorded.then(|| (path.to_owned(), hash.to_owned()))
        });
        Checksums(entries.collect())
    }

    /// Reads the text of [`CHECKSUMS`].
    pub(crate) fn from_record(text: &str) -> Checksums {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let entries = lines.filter_map(|line| line.split_once(' '));
        Checksums(entries.map(|(hash, path)| (path.to_owned(), hash.to_owned())).collect())
    }

    /// The text of [`CHECKSUMS`].
    pub(crate) fn to_record(&self) -> String {
        let mut text = HEADER.to_owned();
        for (path, hash) in &self.0 {
            let _ = writeln!(text, "{hash} {path}");
        }
        text
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }

    pub(crate) fn hash_of(&self, path: &str) -> Option<&str> {
        self.0.get(path).map(String::as_str)
    }

    pub(crate) fn retain(&mut self, is_wanted: impl Fn(&str) -> bool) {
        self.0.retain(|path, _| is_wanted(path));
    }

    /// The paths of the files that only one of the two versions has, or that differ.
    pub(crate) fn differences(&self, other: &Checksums) -> BTreeSet<String> {
        let paths = self.0.keys().chain(other.0.keys());
        paths.filter(|path| self.0.get(*path) != other.0.get(*path)).cloned().collect()
    }
}
