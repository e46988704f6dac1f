//! Cuts large input files into *pieces*, and adapts the applications to them.
//!
//! A map task holds all its pairs in memory, so the `mapreduce` program gives it one piece rather
//! than a whole file. The output must not show this: no word may be cut in two, and an index must
//! list the user's files instead of their pieces. [`Job`] stores the pieces.

use std::collections::BTreeMap;

use anyhow::Result;
use mapreduce::{App, Indexer, WordCount};

use crate::job::Job;

/// A piece of the input ends with the first word after so many bytes. `App::map` returns all pairs
/// of a piece at once, which take about 25 times as much memory.
const PIECE_BYTES: usize = 1 << 20;

/// Cuts a text into pieces of about [`PIECE_BYTES`]. An empty text has none.
pub fn split_into_pieces(text: &str) -> Vec<&str> {
    let mut pieces = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (piece, after) = rest.split_at(first_piece_length(rest));
        pieces.push(piece);
        rest = after;
    }
    pieces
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

/// The applications that a worker process can run.
#[derive(Clone, Copy)]
pub enum AppKind {
    WordCount,
    Indexer,
}

/// An application whose results do not depend on how the files are cut. It counts the words of a
/// piece before it writes them, like the combiner in section 4.3 of the MapReduce paper.
pub struct PieceApp<'a> {
    job: &'a Job,
    /// The input file, by name of the piece.
    sources: BTreeMap<String, String>,
    kind: AppKind,
}

impl<'a> PieceApp<'a> {
    /// Adapts the application of this `kind` to the pieces of `job`.
    pub fn new(job: &'a Job, kind: AppKind) -> Result<PieceApp<'a>> {
        Ok(PieceApp { job, sources: job.sources()?, kind })
    }
}

impl App for PieceApp<'_> {
    fn map(&self, piece: &str, content: &str) -> Vec<(String, String)> {
        let file = self.sources.get(piece).map_or(piece, String::as_str);
        let pairs = match self.kind {
            AppKind::WordCount => count_words(file, content),
            AppKind::Indexer => Indexer.map(file, content),
        };

        self.job.mark_as_mapped(piece);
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
