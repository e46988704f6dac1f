//! Finds tests by what the user has typed: our name, the course's name, or a part of either.
//!
//! MIT's course is written in Go, so it calls our `basic_4b` `TestBasic4B`. The two spellings are
//! compared in a [normalised](normalise) form.

use super::built::test_name;

/// How a text matches a test. Only the best kind of match selects tests, because modules and other
/// tests may contain the name of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    /// The text is the whole name or path. This is the best kind, and each later one is weaker.
    Name,
    /// The path contains the text.
    InPath,
    /// `TestSnapshotRPC4C` for `snapshot_rpc_4c`.
    CourseName,
    /// A capital begins a word, so `Reliable` is not meant for `unreliable_net_2`.
    WordsOfCourseName,
    /// The name contains the text, if case and underscores are ignored.
    InCourseName,
}

/// The endings of our names, and what the course has in their place. In 2021, Raft was lab 2 and
/// the key/value service lab 3. The tests of labs 1 and 2 have no part in their names.
const ENDINGS: [(&str, &str); 11] = [
    ("_3a", "2a"),
    ("_3b", "2b"),
    ("_3c", "2c"),
    ("_3d", "2d"),
    ("_kv3a", "3a"),
    ("_kv3b", "3b"),
    ("_parallelism_1", "parallel"),
    ("crash_1", "crashworker"),
    ("_1", ""),
    ("_2", ""),
    ("", ""), // any name may also be the same in the course
];

/// How many names an error suggests.
const MAX_SUGGESTIONS: usize = 5;

/// A name counts as similar above this Jaro similarity, which ranges from 0 to 1.
const MIN_SIMILARITY: f64 = 0.75;

impl Match {
    /// How `text` matches the test with this path, if it does.
    pub(super) fn of(path: &str, text: &str) -> Option<Match> {
        let name = test_name(path);
        let wanted = normalise(text);
        let has_capitals = text != text.to_lowercase();

        if name == text || path == text {
            Some(Match::Name)
        } else if path.contains(text) {
            Some(Match::InPath)
        } else if course_names(name).any(|course_name| course_name == wanted) {
            Some(Match::CourseName)
        } else if wanted.is_empty() {
            None
        } else if has_capitals && occurs_at_word_start(name, &wanted) {
            Some(Match::WordsOfCourseName)
        } else {
            normalise(name).contains(&wanted).then_some(Match::InCourseName)
        }
    }
}

/// The normalised names that the course may have for our test `name`.
fn course_names(name: &str) -> impl Iterator<Item = String> {
    ENDINGS.into_iter().filter_map(move |(our_ending, course_ending)| {
        Some(normalise(name.strip_suffix(our_ending)?) + course_ending)
    })
}

/// Whether the normalised text `wanted` begins at one of the words of `name`.
fn occurs_at_word_start(name: &str, wanted: &str) -> bool {
    let mut starts = name.match_indices('_').map(|(start, _)| start).chain([0]);
    starts.any(|start| normalise(&name[start..]).starts_with(wanted))
}

/// What a name has in common in Go and in Rust: `basic4b` for `^TestBasic4B$` and for `basic_4b`.
fn normalise(name: &str) -> String {
    let name = name.to_lowercase().replace(['_', '^', '$'], "");
    name.trim_prefix("test").to_owned()
}

/// The names that are most similar to `wanted`, for an error.
pub(super) fn suggest_names(wanted: &str, names: &[&str]) -> String {
    let mut ranked: Vec<(f64, &str)> =
        names.iter().map(|name| (similarity(wanted, name), *name)).collect();
    ranked.sort_by(|(score, name), (other_score, other_name)| {
        other_score.total_cmp(score).then(name.cmp(other_name))
    });
    ranked.dedup();

    let test_count = ranked.len();
    ranked.truncate(MAX_SUGGESTIONS);

    let close: Vec<&str> =
        ranked.iter().filter(|(score, _)| *score > MIN_SIMILARITY).map(|(_, name)| *name).collect();
    if !close.is_empty() {
        return format!("similar: {}", close.join(", "));
    }

    let examples: Vec<&str> = ranked.iter().map(|(_, name)| *name).collect();
    format!("there are {test_count} tests, such as {}", examples.join(", "))
}

/// How closely `wanted` resembles `name`, its spelling in Go, or some consecutive words of it.
fn similarity(wanted: &str, name: &str) -> f64 {
    let as_typed = strsim::jaro(wanted, name);
    let as_in_go = strsim::jaro(&normalise(wanted), &normalise(name));

    let words: Vec<&str> = name.split('_').collect();
    let word_count = wanted.split('_').count().min(words.len());
    words
        .windows(word_count)
        .map(|window| strsim::jaro(wanted, &window.join("_")))
        .fold(as_typed.max(as_in_go), f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_the_course_find_their_tests() {
        for (theirs, ours) in [
            ("TestSnapshotRPC4C", "snapshot_rpc_4c"),
            ("^TestFigure83C$", "figure8_3c"),
            ("TestReliablePut", "reliable_put_2"),
            ("TestMapParallel", "map_parallelism_1"),
            ("TestCrashWorker", "crash_1"),
            ("TestInitialElection2A", "initial_election_3a"),
            ("TestSnapshotRPC3B", "snapshot_rpc_kv3b"),
        ] {
            assert_eq!(Match::of(&format!("module::{ours}"), theirs), Some(Match::CourseName));
        }
        for (ours, theirs, expected) in [
            ("persist_concurrent_4b", "TestConcurrent4B", Match::WordsOfCourseName),
            ("reliable_put_2", "Reliable", Match::WordsOfCourseName),
            ("unreliable_net_2", "Reliable", Match::InCourseName),
        ] {
            assert_eq!(Match::of(ours, theirs), Some(expected));
        }
        assert_eq!(Match::of("basic_4a", "TestBasic4B").or(Match::of("basic_4a", "Test")), None);
    }

    #[test]
    fn a_misspelt_name_of_the_course_gets_the_right_suggestion() {
        let names = ["snapshot_size_4c", "snapshot_rpc_4c", "speed_4c"];
        assert!(suggest_names("TestSnapshotRCP4C", &names).starts_with("similar: snapshot_rpc_4c"));
    }
}
