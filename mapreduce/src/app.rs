//! Applications, which define what a job computes.
//!
//! An [`App`] knows nothing about workers or failures. The framework calls its `map` for each input
//! file, groups the resulting pairs by key, and calls its `reduce` for each group.

use std::collections::BTreeSet;

use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

/// An application. Both functions must always return the same result for the same arguments,
/// because two workers may execute the same task.
pub trait App: Send + Sync {
    /// Turns the content of an input file into pairs of key and value.
    fn map(&self, file: &str, content: &str) -> Vec<(String, String)>;

    /// Turns all values of a key into one, which must have no line break. The values are in any
    /// order. Called once for each key.
    fn reduce(&self, key: &str, values: Vec<String>) -> String;
}

/// The words of a text: letters with their accents and other marks, in Unicode's composed form.
fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|character| !is_part_of_word(character))
        .filter(|word| word.chars().any(char::is_alphabetic))
        .map(|word| if word.is_ascii() { word.to_owned() } else { word.nfc().collect() })
}

/// Whether this is a letter, or a mark such as an accent. ASCII has no marks, which saves a lookup.
fn is_part_of_word(character: char) -> bool {
    character.is_alphabetic() || (!character.is_ascii() && is_combining_mark(character))
}

/// Counts how often each word occurs.
#[derive(Clone, Copy, Debug)]
pub struct WordCount;

impl App for WordCount {
    fn map(&self, _file: &str, content: &str) -> Vec<(String, String)> {
        words(content).map(|word| (word, "1".to_owned())).collect()
    }

    fn reduce(&self, _key: &str, values: Vec<String>) -> String {
        values.len().to_string()
    }
}

/// Lists the files in which each word occurs, after their number, as in `2 a.txt,b.txt`.
#[derive(Clone, Copy, Debug)]
pub struct Indexer;

impl App for Indexer {
    fn map(&self, file: &str, content: &str) -> Vec<(String, String)> {
        let words: BTreeSet<String> = words(content).collect();
        words.into_iter().map(|word| (word, file.to_owned())).collect()
    }

    fn reduce(&self, _key: &str, mut files: Vec<String>) -> String {
        files.sort();
        format!("{} {}", files.len(), files.join(","))
    }
}
