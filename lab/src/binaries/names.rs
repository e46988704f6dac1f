//! Finds tests by what the user has typed: our name, the course's name, or a part of either.

use super::built::last;

/// How a text matches a test. Only the best kind of match selects tests, because modules and other
/// tests may contain the name of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    Name,
    InPath,
    /// `TestSnapshotRPC4C` for `snapshot_rpc_4c`.
    CourseName,
    /// A capital begins a word, so `Reliable` is not meant for `unreliable_net_2`.
    WordsOfCourseName,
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
    ("", ""),
];

impl Match {
    /// How `text` matches the test with this path, if it does.
    pub(super) fn of(path: &str, text: &str) -> Option<Match> {
        let (name, wanted) = (last(path), letters(text));
        let in_course = |(ours, theirs)| Some(letters(name.strip_suffix(ours)?) + theirs);
        let in_course: Vec<String> = ENDINGS.into_iter().filter_map(in_course).collect();
        let mut words = name.match_indices('_').map(|(at, _)| &name[at..]).chain([name]);
        if name == text || path == text {
            Some(Match::Name)
        } else if path.contains(text) {
            Some(Match::InPath)
        } else if in_course.contains(&wanted) {
            Some(Match::CourseName)
        } else if wanted.is_empty() {
            None
        } else if text != text.to_lowercase() && words.any(|it| letters(it).starts_with(&wanted)) {
            Some(Match::WordsOfCourseName)
        } else {
            letters(name).contains(&wanted).then_some(Match::InCourseName)
        }
    }
}

/// What a name has in common in Go and in Rust: `basic4b` for `^TestBasic4B$` and for `basic_4b`.
fn letters(name: &str) -> String {
    let name = name.to_lowercase().replace(['_', '^', '$'], "");
    name.strip_prefix("test").unwrap_or(&name).to_owned()
}

/// The names that are most similar to `wanted`, for an error.
pub(super) fn similar(wanted: &str, names: &[&str]) -> String {
    const SHOWN: usize = 5;
    let likeness = |name: &str| {
        // The user may have typed only a part of the name.
        let words: Vec<&str> = name.split('_').collect();
        let count = wanted.split('_').count().min(words.len());
        let parts = words.windows(count).map(|window| strsim::jaro(wanted, &window.join("_")));
        let in_go = strsim::jaro(&letters(wanted), &letters(name));
        parts.fold(strsim::jaro(wanted, name).max(in_go), f64::max)
    };
    let mut scored: Vec<(f64, &str)> = names.iter().map(|name| (likeness(name), *name)).collect();
    scored.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(b.1)));
    scored.dedup();
    let close = scored.iter().filter(|(score, _)| *score > 0.75);
    let close: Vec<&str> = close.take(SHOWN).map(|(_, name)| *name).collect();
    if !close.is_empty() {
        return format!("similar: {}", close.join(", "));
    }
    let all: Vec<&str> = scored.iter().take(SHOWN).map(|(_, name)| *name).collect();
    format!("there are {} tests, such as {}", scored.len(), all.join(", "))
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
        assert!(similar("TestSnapshotRCP4C", &names).starts_with("similar: snapshot_rpc_4c"));
    }
}
