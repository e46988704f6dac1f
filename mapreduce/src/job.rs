//! The files of a job of real processes. All names are relative to the folder of the job.
//!
//! ```text
//!   mr-socket              the coordinator's socket, while it runs
//!   mr-out-0 …             the output
//!   .mr-job-<random>/      everything else; removed at the end
//!       input-0 …          the input in pieces, as UTF-8: one map task each
//!       sources            the file from which each piece comes
//! ```
//! Workers write in the hidden folder, and rename their output from there. The next job removes
//! that folder, so a worker of an interrupted job cannot write into the next one.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use mapreduce::{App, Directory, Files, Indexer, WordCount};

/// The beginning of the name of the hidden folder.
const HIDDEN: &str = ".mr-job-";
const OUTPUT: &str = "mr-out-";
const PIECE: &str = "input-";
const SOURCES: &str = "sources";
/// The ending of an empty file, which shows that the piece of this name was mapped.
const MAPPED: &str = ".mapped";

/// A piece of the input ends with the first word after so many bytes. `App::map` returns all pairs
/// of a piece at once, which take about 25 times as much memory.
const PIECE_BYTES: usize = 1 << 20;

/// The job in the current folder.
pub struct Job {
    /// The name of its hidden folder, which no other job has.
    pub name: String,
}

/// The names in a folder that `is_wanted` accepts.
fn names(folder: &str, is_wanted: impl Fn(&str) -> bool) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        names.extend(entry?.file_name().into_string().ok().filter(|name| is_wanted(name)));
    }
    Ok(names)
}

impl Job {
    /// Begins a job. `shown` is the user's name for the current folder.
    pub fn create(shown: &Path) -> Result<Job> {
        let check_is_unused = || {
            if !names(".", |name| name.starts_with("mr-"))?.is_empty() {
                bail!("{0} has files of another job: remove {0}/mr-* first", shown.display());
            }
            Ok(())
        };
        check_is_unused()?;
        for old in names(".", |name| name.starts_with(HIDDEN))? {
            fs::remove_dir_all(&old).with_context(|| shown.join(old).display().to_string())?;
        }
        check_is_unused()?; // until now, an old worker could still add output
        let name = format!("{HIDDEN}{:016x}", labrt::random_u64());
        fs::create_dir(&name).with_context(|| shown.display().to_string())?;
        Ok(Job { name })
    }

    /// The job that has begun in the current folder, if there is one.
    pub fn find() -> Option<Job> {
        let name = names(".", |name| name.starts_with(HIDDEN)).ok()?.pop()?;
        Some(Job { name })
    }

    /// Whether its files were removed: by its coordinator, or by that of the next job.
    pub fn has_ended(&self) -> bool {
        !Path::new(&self.name).join(SOURCES).exists()
    }

    /// Removes all files but the output.
    pub fn remove(&self) -> io::Result<()> {
        fs::remove_dir_all(&self.name)
    }

    /// Cuts the input files into pieces, and returns the names of these. Holds one file in memory.
    pub fn split(&self, files: &[PathBuf]) -> Result<Vec<String>> {
        let mut sources = BTreeMap::new();
        let mut pieces = Vec::new();
        for file in files {
            let file = file.to_str().context("the name of a file is not UTF-8")?;
            let text = Directory(PathBuf::new()).read(file)?;
            if text.contains('\0') {
                bail!("{file}: has zero bytes, so it is no text in UTF-8: convert it with iconv");
            }
            let mut rest = text.as_str();
            while !rest.is_empty() {
                let (piece, after) = rest.split_at(end_of_piece(rest));
                let name = format!("{PIECE}{}", pieces.len());
                fs::write(self.path(&name), piece).with_context(|| format!("a copy of {file}"))?;
                sources.insert(name.clone(), file);
                pieces.push(name);
                rest = after;
            }
        }
        if pieces.is_empty() {
            // All files are empty. A coordinator may expect a map task.
            pieces.push(format!("{PIECE}0"));
            self.write(&pieces[0], "")?;
        }
        self.write(SOURCES, &serde_json::to_string(&sources)?)?;
        Ok(pieces)
    }

    /// The number of pieces that were mapped, and of output files.
    pub fn progress(&self) -> io::Result<(usize, usize)> {
        let mapped = names(&self.name, |name| name.ends_with(MAPPED))?.len();
        Ok((mapped, names(".", |name| name.starts_with(OUTPUT))?.len()))
    }

    /// [`WordCount`] or [`Indexer`], for the pieces of this job.
    pub fn app(&self, counts: bool) -> Result<impl App> {
        let sources = serde_json::from_str(&self.read(SOURCES)?)?;
        Ok(OfPieces { job: self, sources, counts })
    }

    fn path(&self, name: &str) -> String {
        if name.starts_with(OUTPUT) { name.to_owned() } else { format!("{}/{name}", self.name) }
    }
}

/// The length of the first piece of a text, in bytes. No word is cut.
fn end_of_piece(text: &str) -> usize {
    let least = text.ceil_char_boundary(PIECE_BYTES);
    let is_between_words = |it: char| it.is_whitespace() || it.is_ascii_punctuation();
    text[least..].find(is_between_words).map_or(text.len(), |more| least + more)
}

impl Files for Job {
    fn read(&self, name: &str) -> io::Result<String> {
        Directory(PathBuf::new()).read(&self.path(name))
    }

    fn write(&self, name: &str, content: &str) -> io::Result<()> {
        Directory(PathBuf::new()).write(&self.path(name), content)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Directory(PathBuf::new()).rename(&self.path(from), &self.path(to))
    }
}

/// An application whose results do not depend on how the files are cut. It counts the words of a
/// piece before it writes them, like the combiner in section 4.3 of the MapReduce paper.
struct OfPieces<'a> {
    job: &'a Job,
    /// The input file, by name of the piece.
    sources: BTreeMap<String, String>,
    /// Whether it is [`WordCount`]. Otherwise it is [`Indexer`].
    counts: bool,
}

impl App for OfPieces<'_> {
    fn map(&self, piece: &str, content: &str) -> Vec<(String, String)> {
        let file = self.sources.get(piece).map_or(piece, String::as_str);
        let pairs = if self.counts {
            let mut counts: BTreeMap<String, u64> = BTreeMap::new();
            for (word, _) in WordCount.map(file, content) {
                *counts.entry(word).or_default() += 1;
            }
            counts.into_iter().map(|(word, count)| (word, count.to_string())).collect()
        } else {
            Indexer.map(file, content)
        };
        // It only serves the coordinator's line of progress.
        let _ = fs::write(self.job.path(&format!("{piece}{MAPPED}")), "");
        pairs
    }

    fn reduce(&self, key: &str, mut values: Vec<String>) -> String {
        if self.counts {
            let count = |value: &String| value.parse::<u64>().expect("`map` returns numbers");
            return values.iter().map(count).sum::<u64>().to_string();
        }
        values.sort_unstable();
        values.dedup(); // several pieces of a file may have the word
        Indexer.reduce(key, values)
    }
}
