//! Selects lab tests like the course's Makefile, and arranges their results like its output.
//!
//! Tests run concurrently, and finish in any order. The course's own tests are printed first, in
//! the course's order and with its lines. Ours follow under a heading, with one line each. A
//! failure does not wait for its turn: it is announced immediately, and explained at the end.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;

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
    let mut words = Vec::new();
    for word in options.split_whitespace() {
        match word.strip_prefix("-run=") {
            Some(name) => words.extend(["-run", name]),
            None => words.push(word),
        }
    }

    let word_before = |position: usize| words[..position].last().copied().unwrap_or_default();
    let candidates: Vec<usize> = (0..words.len())
        .filter(|&position| !words[position].starts_with('-'))
        .filter(|&position| !GO_OPTIONS_WITH_VALUE.contains(&word_before(position)))
        .collect();
    let after_run = candidates.iter().rfind(|&&position| word_before(position) == "-run");
    let name_position = after_run.or(candidates.last()).copied();

    let name = name_position.map(|position| words.remove(position));
    words.retain(|word| *word != "-run");
    (name, words)
}

/// The names of the course's tests, in the course's order.
fn course_tests() -> impl Iterator<Item = &'static str> {
    include_str!("course.txt").lines().filter(|line| !line.starts_with('#') && !line.is_empty())
}

/// The position of a test among those of the course.
pub(crate) fn position(name: &str) -> Option<usize> {
    course_tests().position(|known| known == name)
}

/// What a test has printed, if it has not failed.
#[derive(Default)]
pub(super) struct Printed {
    /// The lines from `=== RUN` on.
    pub(super) lines: Vec<String>,
    pub(super) has_skipped: bool,
}

impl Printed {
    fn in_full(&self) -> String {
        self.lines.iter().map(|line| format!("{line}\n")).collect()
    }
}

/// Holds results back until it is their turn in the course's order.
pub(super) struct Order {
    /// The course's tests that are still to be printed.
    waiting: VecDeque<&'static str>,
    /// The output of the tests that have ended and were not printed yet, by name.
    ended: BTreeMap<String, Printed>,
    is_verbose: bool,
}

impl Order {
    /// The order of these tests. `None` if the course has none of them.
    pub(super) fn of(names: &[&str], is_verbose: bool) -> Option<Order> {
        let waiting: VecDeque<&str> = course_tests().filter(|name| names.contains(name)).collect();
        (!waiting.is_empty()).then(|| Order { waiting, ended: BTreeMap::new(), is_verbose })
    }

    /// Records the end of a test. Returns the lines that can be printed now.
    pub(super) fn add(&mut self, name: &str, printed: Printed) -> String {
        self.ended.insert(name.to_owned(), printed);
        let mut text = String::new();
        while let Some(next) = self.waiting.front().and_then(|name| self.ended.remove(*name)) {
            self.waiting.pop_front();
            text += &next.in_full();
        }
        text
    }

    /// The remaining lines, once all processes have exited.
    pub(super) fn finish(mut self) -> String {
        // If a process has crashed, some of its tests have never ended.
        let mut text = String::new();
        for name in &self.waiting {
            if let Some(printed) = self.ended.remove(*name) {
                text += &printed.in_full();
            }
        }

        // A test without lines has failed, and is reported elsewhere.
        self.ended.retain(|_, printed| !printed.lines.is_empty());
        if self.ended.is_empty() {
            return text;
        }

        text += "\nTests that the course does not have:\n";
        for (name, printed) in &self.ended {
            if self.is_verbose {
                text += &printed.in_full();
                continue;
            }
            let verdict = if printed.has_skipped { "skip" } else { "ok  " };
            let _ = writeln!(text, "  {verdict} {name}"); // writing to a string cannot fail
            let warnings = printed.lines.iter().filter(|line| line.contains("warning"));
            text.extend(warnings.map(|line| format!("    {}\n", line.trim())));
        }
        text + "\n"
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use super::*;

    fn printed(lines: &[&str]) -> Printed {
        Printed { lines: lines.iter().map(|line| (*line).to_owned()).collect(), has_skipped: false }
    }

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

    #[test]
    fn the_courses_tests_come_first_and_in_its_order() {
        let names = ["re_election_3a", "ours_3a", "many_elections_3a", "initial_election_3a"];
        let mut order = Order::of(&names, false).unwrap();
        assert_eq!(order.add("ours_3a", printed(&["RUN", "  warning: slow", "Passed"])), "");
        assert_eq!(order.add("failed_3a", printed(&[])), "");
        assert_eq!(order.add("many_elections_3a", printed(&["third"])), "");
        assert_eq!(order.add("initial_election_3a", printed(&["first"])), "first\n");
        let ours = "\nTests that the course does not have:\n  ok   ours_3a\n    warning: slow\n\n";
        assert_eq!(order.finish(), format!("third\n{ours}"));
        assert!(Order::of(&["ours_3a"], false).is_none());
    }

    #[test]
    fn each_listed_test_exists() {
        let root = crate::binaries::workspace().unwrap();
        let packages = crate::parts::PARTS.iter().flat_map(|part| part.packages);
        let mut pending: Vec<PathBuf> =
            packages.map(|name| root.join(name).join("tests")).collect();
        pending.dedup();
        let mut sources = String::new();
        while let Some(path) = pending.pop() {
            match fs::read_dir(&path) {
                Ok(entries) => pending.extend(entries.map(|entry| entry.unwrap().path())),
                Err(_) => sources += &fs::read_to_string(path).unwrap_or_default(),
            }
        }

        let words: Vec<&str> = sources.split([' ', '(', ',', ':', '\n']).collect();
        let missing: Vec<&str> = course_tests().filter(|name| !words.contains(name)).collect();
        assert_eq!(missing, [""; 0]);
    }
}
