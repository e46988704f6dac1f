//! The input of a test's job, and the output that it must yield.
//!
//! The input is a few random texts from a small vocabulary. Nearly every word therefore occurs in
//! every text, and a map task that is lost or counted twice changes the output.

use std::collections::BTreeMap;

use mapreduce::App;

/// The number of input files, and so of map tasks.
pub const TEXT_COUNT: usize = 8;

const RANDOM_WORDS_PER_TEXT: usize = 200;

/// Every text begins with these words. The tests make `reduce` take time for them, so that some
/// reduce tasks are slower than others.
pub const SLOW_WORDS: [&str; 4] = ["storm", "whale", "captain", "island"];

/// What may come between two words. A space is listed twice, to make it the most common.
const SEPARATORS: [&str; 4] = [" ", " ", ", ", ".\n"];

const WORDS: [&str; 40] = [
    "anchor", "bell", "bread", "bridge", "clock", "cloud", "coast", "door", "feather", "fire",
    "forest", "garden", "gold", "harbour", "horse", "king", "lamp", "letter", "light", "market",
    "morning", "mountain", "night", "queen", "rain", "river", "road", "rope", "sail", "shadow",
    "ship", "silver", "song", "stone", "sword", "tower", "voice", "water", "window", "winter",
];

/// The content of each input file, by its name.
pub type Texts = BTreeMap<String, String>;

/// Draws the files `text-0`, `text-1` and so on from the test's seed.
pub fn random_texts() -> Texts {
    (0..TEXT_COUNT).map(|number| (format!("text-{number}"), random_text())).collect()
}

fn random_text() -> String {
    let mut text = SLOW_WORDS.join(" ");
    for _ in 0..RANDOM_WORDS_PER_TEXT {
        text += SEPARATORS[labrt::random_range(0..SEPARATORS.len())];
        text += WORDS[labrt::random_range(0..WORDS.len())];
    }
    text
}

/// Computes the result for each key without any workers. A job must yield the same.
pub fn run_sequentially(app: &dyn App, texts: &Texts) -> BTreeMap<String, String> {
    let mut values_by_key: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (file, text) in texts {
        for (key, value) in app.map(file, text) {
            values_by_key.entry(key).or_default().push(value);
        }
    }

    let mut results = BTreeMap::new();
    for (key, values) in values_by_key {
        let result = app.reduce(&key, values);
        results.insert(key, result);
    }
    results
}
