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

static CURRENT_FOLDER: Directory = Directory(PathBuf::new());

const HIDDEN_PREFIX: &str = ".mr-job-";
const OUTPUT_PREFIX: &str = "mr-out-";
const PIECE_PREFIX: &str = "input-";
const SOURCES_FILE: &str = "sources";
/// The ending of an empty file, which shows that the piece of this name was mapped.
const MAPPED_SUFFIX: &str = ".mapped";

/// A piece of the input ends with the first word after so many bytes. `App::map` returns all pairs
/// of a piece at once, which take about 25 times as much memory.
const PIECE_BYTES: usize = 1 << 20;

/// The job in the current folder.
pub struct Job {
    /// The name of its hidden folder, which no other job has.
    pub name: String,
}

/// How far a job has come.
#[derive(Clone, Copy, PartialEq, Default)]
pub struct Progress {
    /// The number of pieces that were mapped.
    pub mapped: usize,
    /// The number of output files.
    pub written: usize,
}

/// The applications that a worker process can run.
#[derive(Clone, Copy)]
pub enum AppKind {
    WordCount,
    Indexer,
}

/// The names in a folder that `is_wanted` accepts.
fn list_names(folder: &str, is_wanted: impl Fn(&str) -> bool) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        if let Ok(name) = entry?.file_name().into_string()
            && is_wanted(&name)
        {
            names.push(name);
        }
    }
    Ok(names)
}

/// Fails if the current folder has the socket or the output of another job.
fn check_folder_is_unused(display_path: &Path) -> Result<()> {
    if !list_names(".", |name| name.starts_with("mr-"))?.is_empty() {
        bail!("{0} has files of another job: remove {0}/mr-* first", display_path.display());
    }
    Ok(())
}

impl Job {
    /// Begins a job. `display_path` is the user's name for the current folder.
    pub fn create(display_path: &Path) -> Result<Job> {
        check_folder_is_unused(display_path)?;

        // Remove what interrupted jobs have left. Until then, their workers could still add output,
        // so check once more afterwards.
        for old in list_names(".", |name| name.starts_with(HIDDEN_PREFIX))? {
            fs::remove_dir_all(&old)
                .with_context(|| display_path.join(old).display().to_string())?;
        }
        check_folder_is_unused(display_path)?;

        let name = format!("{HIDDEN_PREFIX}{:016x}", labrt::random_u64());
        fs::create_dir(&name).with_context(|| display_path.display().to_string())?;
        Ok(Job { name })
    }

    /// The job that has begun in the current folder, if there is one.
    pub fn find() -> Option<Job> {
        let name = list_names(".", |name| name.starts_with(HIDDEN_PREFIX)).ok()?.pop()?;
        Some(Job { name })
    }

    /// Whether its files were removed: by its coordinator, or by that of the next job.
    pub fn has_ended(&self) -> bool {
        !Path::new(&self.name).join(SOURCES_FILE).exists()
    }

    /// Removes all files but the output.
    pub fn remove(&self) -> io::Result<()> {
        fs::remove_dir_all(&self.name)
    }

    /// Cuts the input files into pieces, and returns the names of the pieces. Only one file is in
    /// memory at a time.
    pub fn split(&self, files: &[PathBuf]) -> Result<Vec<String>> {
        let mut sources = BTreeMap::new();
        let mut pieces = Vec::new();
        for file in files {
            let file = file.to_str().context("the name of a file is not UTF-8")?;
            let text = CURRENT_FOLDER.read(file)?;
            if text.contains('\0') {
                bail!("{file}: has zero bytes, so it is no text in UTF-8: convert it with iconv");
            }

            let mut rest = text.as_str();
            while !rest.is_empty() {
                let (piece, after) = rest.split_at(first_piece_length(rest));
                let name = format!("{PIECE_PREFIX}{}", pieces.len());
                fs::write(self.path(&name), piece).with_context(|| format!("a copy of {file}"))?;
                sources.insert(name.clone(), file);
                pieces.push(name);
                rest = after;
            }
        }

        if pieces.is_empty() {
            // All files are empty, but a coordinator may expect at least one map task.
            pieces.push(format!("{PIECE_PREFIX}0"));
            self.write(&pieces[0], "")?;
        }
        self.write(SOURCES_FILE, &serde_json::to_string(&sources)?)?;
        Ok(pieces)
    }

    /// Finds the progress by counting files, because a coordinator tells only whether it is done.
    pub fn progress(&self) -> io::Result<Progress> {
        let mapped = list_names(&self.name, |name| name.ends_with(MAPPED_SUFFIX))?.len();
        let written = list_names(".", |name| name.starts_with(OUTPUT_PREFIX))?.len();
        Ok(Progress { mapped, written })
    }

    /// Returns the application of this `kind`, adapted to the pieces of this job.
    pub fn app(&self, kind: AppKind) -> Result<impl App> {
        let sources = serde_json::from_str(&self.read(SOURCES_FILE)?)?;
        Ok(PieceApp { job: self, sources, kind })
    }

    /// Where the file `name` belongs: in the hidden folder, unless it is output.
    fn path(&self, name: &str) -> String {
        if name.starts_with(OUTPUT_PREFIX) {
            name.to_owned()
        } else {
            format!("{}/{name}", self.name)
        }
    }
}

/// The length of the first piece of a text, in bytes. No word is cut.
fn first_piece_length(text: &str) -> usize {
    let min_length = text.ceil_char_boundary(PIECE_BYTES);
    let is_between_words =
        |character: char| character.is_whitespace() || character.is_ascii_punctuation();
    match text[min_length..].find(is_between_words) {
        Some(rest_of_word) => min_length + rest_of_word,
        None => text.len(),
    }
}

impl Files for Job {
    fn read(&self, name: &str) -> io::Result<String> {
        CURRENT_FOLDER.read(&self.path(name))
    }

    fn write(&self, name: &str, content: &str) -> io::Result<()> {
        CURRENT_FOLDER.write(&self.path(name), content)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        CURRENT_FOLDER.rename(&self.path(from), &self.path(to))
    }
}

/// An application whose results do not depend on how the files are cut. It counts the words of a
/// piece before it writes them, like the combiner in section 4.3 of the MapReduce paper.
struct PieceApp<'a> {
    job: &'a Job,
    /// The input file, by name of the piece.
    sources: BTreeMap<String, String>,
    kind: AppKind,
}

impl App for PieceApp<'_> {
    fn map(&self, piece: &str, content: &str) -> Vec<(String, String)> {
        let file = self.sources.get(piece).map_or(piece, String::as_str);
        let pairs = match self.kind {
            AppKind::WordCount => count_words(file, content),
            AppKind::Indexer => Indexer.map(file, content),
        };

        // This marker only serves the coordinator's line of progress, so an error does no harm.
        let _ = fs::write(self.job.path(&format!("{piece}{MAPPED_SUFFIX}")), "");
        pairs
    }

    fn reduce(&self, key: &str, mut values: Vec<String>) -> String {
        match self.kind {
            AppKind::WordCount => {
                let counts =
                    values.iter().map(|count| count.parse::<u64>().expect("`map` returns numbers"));
                counts.sum::<u64>().to_string()
            }
            AppKind::Indexer => {
                // Several pieces of one file may contain the word.
                values.sort_unstable();
                values.dedup();
                Indexer.reduce(key, values)
            }
        }
    }
}

/// Returns one pair for each distinct word, with the number of its occurrences.
fn count_words(file: &str, content: &str) -> Vec<(String, String)> {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for (word, _) in WordCount.map(file, content) {
        *counts.entry(word).or_default() += 1;
    }
    counts.into_iter().map(|(word, count)| (word, count.to_string())).collect()
}
