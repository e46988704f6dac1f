//! Arranges the results of `lab test` like the output of MIT's course.
//!
//! Tests run concurrently, and finish in any order. The course's own tests are printed first, in
//! the course's order and with its lines. Ours follow under a heading, with one line each. A
//! failure does not wait for its turn: it is announced immediately, and explained at the end.

use std::collections::{BTreeMap, VecDeque};

use super::course::course_tests;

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

    /// One line with the verdict of the test `name`, followed by any warnings.
    fn in_brief(&self, name: &str) -> String {
        let verdict = if self.has_skipped { "skip" } else { "ok  " };
        let mut text = format!("  {verdict} {name}\n");
        for warning in self.lines.iter().filter(|line| line.contains("warning")) {
            text += &format!("    {}\n", warning.trim());
        }
        text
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
            let lines = if self.is_verbose { printed.in_full() } else { printed.in_brief(name) };
            text += &lines;
        }
        text + "\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(lines: &[&str]) -> Printed {
        Printed { lines: lines.iter().map(|line| (*line).to_owned()).collect(), has_skipped: false }
    }

    #[test]
    fn the_courses_tests_come_first_and_in_its_order() {
        let names = ["re_election_3a", "ours_3a", "many_elections_3a", "initial_election_3a"];
        let is_verbose = false;
        let mut order = Order::of(&names, is_verbose).unwrap();

        // Nothing is printed until the course's first test has ended.
        assert_eq!(order.add("ours_3a", printed(&["RUN", "  warning: slow", "Passed"])), "");
        assert_eq!(order.add("failed_3a", printed(&[])), "");
        assert_eq!(order.add("many_elections_3a", printed(&["third"])), "");
        assert_eq!(order.add("initial_election_3a", printed(&["first"])), "first\n");

        // The second test never ends, so the third waits until the finish.
        let ours = "\nTests that the course does not have:\n  ok   ours_3a\n    warning: slow\n\n";
        assert_eq!(order.finish(), format!("third\n{ours}"));
        assert!(Order::of(&["ours_3a"], is_verbose).is_none());
    }
}
