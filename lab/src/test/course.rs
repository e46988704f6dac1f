//! Lets `lab test` select tests as the Makefile of MIT's course does, so that a command from the
//! course's pages, such as `make RUN="-run 3A" raft1`, works here too.
//!
//! The course is written in Go, so `RUN` holds options of `go test`. The file `course.txt` lists
//! those of our tests that the course has too.

use crate::binaries::Test;

/// The options of `go test` whose value must not be mistaken for the name of a test.
const GO_OPTIONS_WITH_VALUE: [&str; 4] = ["-count", "-cpu", "-parallel", "-timeout"];

/// A target of the course's Makefile that runs only some of the tests of its parts.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(super) enum Suite {
    Kvsrv1,
    Lock1,
    Rsm1,
    Kvraft1,
}

impl Suite {
    /// Removes the tests of other targets, unless the user has asked only for such tests.
    pub(super) fn narrow(self, tests: &mut Vec<Test>) {
        let is_of_lock = |test: &Test| test.path.split("::").any(|name| name.starts_with("lock"));
        let is_own = |test: &Test| match self {
            Suite::Kvsrv1 => !is_of_lock(test),
            Suite::Lock1 => is_of_lock(test),
            Suite::Rsm1 => test.package == "rsm",
            Suite::Kvraft1 => test.package == "kvraft",
        };
        if tests.iter().any(is_own) {
            tests.retain(is_own);
        }
    }
}

/// Splits the options of `go test` into the name that they select, and the other words. Without
/// `-run`, the name is the last word that is neither an option nor the value of one.
pub(super) fn parse_run(options: &str) -> (Option<&str>, Vec<&str>) {
    let mut words = split_words(options);
    let name = position_of_name(&words).map(|position| words.remove(position));
    words.retain(|word| *word != "-run");
    (name, words)
}

/// Splits at white space, and treats `-run=NAME` as `-run NAME`.
fn split_words(options: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for word in options.split_whitespace() {
        match word.strip_prefix("-run=") {
            Some(name) => words.extend(["-run", name]),
            None => words.push(word),
        }
    }
    words
}

/// The position of the word that selects tests, as described at [`parse_run`].
fn position_of_name(words: &[&str]) -> Option<usize> {
    let word_before = |position: usize| words[..position].last().copied().unwrap_or_default();
    let candidates: Vec<usize> = (0..words.len())
        .filter(|&position| !words[position].starts_with('-'))
        .filter(|&position| !GO_OPTIONS_WITH_VALUE.contains(&word_before(position)))
        .collect();
    let after_run = candidates.iter().rfind(|&&position| word_before(position) == "-run");
    after_run.or(candidates.last()).copied()
}

/// The names of the course's tests, in the course's order.
pub(super) fn course_tests() -> impl Iterator<Item = &'static str> {
    include_str!("course.txt").lines().filter(|line| !line.starts_with('#') && !line.is_empty())
}

/// The position of a test among those of the course.
pub(crate) fn position(name: &str) -> Option<usize> {
    course_tests().position(|known| known == name)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_values_of_gos_other_options_select_nothing() {
        assert_eq!(parse_run("-run 3A -count 1"), (Some("3A"), vec!["-count", "1"]));
        assert_eq!(parse_run("-run=3A -shuffle on"), (Some("3A"), vec!["-shuffle", "on"]));
        assert_eq!(parse_run("-race 3A -cpu 2"), (Some("3A"), vec!["-race", "-cpu", "2"]));
        assert_eq!(parse_run("-count 1").0, None);
    }

    #[test]
    fn a_target_of_the_course_keeps_its_own_tests_if_there_are_any() {
        let narrowed = |suite: Suite, tests: [(&str, &str); 2]| {
            let test = |(package, path): (&str, &str)| {
                let (part, binary, folder) = Default::default();
                Test { package: package.into(), path: path.into(), part, binary, folder }
            };
            let mut tests = tests.map(test).to_vec();
            suite.narrow(&mut tests);
            tests.into_iter().map(|test| test.path).collect::<Vec<_>>().join(" ")
        };

        let lab2 = [("kvsrv", "a::clock_2"), ("kvsrv", "extra::lock_names::b_2")];
        assert_eq!(narrowed(Suite::Kvsrv1, lab2), lab2[0].1);
        assert_eq!(narrowed(Suite::Lock1, lab2), lab2[1].1);
        assert_eq!(narrowed(Suite::Rsm1, [("rsm", "a_4c"), ("kvraft", "b_4c")]), "a_4c");
        assert_eq!(narrowed(Suite::Kvraft1, [("rsm", "a_4c"), ("kvraft", "b_4c")]), "b_4c");
        assert_eq!(narrowed(Suite::Kvraft1, [("rsm", "a_4a"), ("rsm", "b_4a")]), "a_4a b_4a");
    }

    /// The text of all files below the `tests` folders of the labs' packages.
    fn sources_of_lab_tests() -> String {
        let root = crate::binaries::workspace().unwrap();
        let packages = crate::parts::packages();
        let entries =
            packages.flat_map(|name| walkdir::WalkDir::new(root.join(name).join("tests")));
        entries.flatten().filter_map(|entry| fs::read_to_string(entry.path()).ok()).collect()
    }

    #[test]
    fn each_listed_test_exists() {
        let sources = sources_of_lab_tests();
        let words: Vec<&str> = sources.split([' ', '(', ',', ':', '\n']).collect();
        let missing: Vec<&str> = course_tests().filter(|name| !words.contains(name)).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }
}
