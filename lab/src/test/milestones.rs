//! The milestones of lab 3, which `lab test 3a --milestone 2` runs.
//!
//! The guide to a part divides its work into *milestones*, and `milestones.txt` has the tests of
//! each. A later test assumes that the earlier ones pass, so they run in that order, and only until
//! one fails.

use anyhow::{Result, bail, ensure};

use crate::binaries::Test;
use crate::options::typed;

const LIST: &str = include_str!("milestones.txt");

/// A milestone, together with the earlier ones of its part.
pub(super) struct Milestone {
    /// The names of their tests, in the guide's order.
    tests: Vec<&'static str>,
}

impl Milestone {
    /// The milestone of `part` with this number, which counts from 1.
    pub(super) fn find(part: &str, number: u64) -> Result<Milestone> {
        let option = typed("milestone", &number.to_string());
        let milestones = milestones_of(part);
        let count = milestones.len() as u64;
        if count == 0 {
            bail!("{option}: name one of the parts that have milestones, which are 3a, 3b and 3d");
        }
        ensure!(number <= count, "{option}: part {part} has only {count} milestones");

        let tests = milestones[..number as usize].concat();
        ensure!(!tests.is_empty(), "{option} has no tests of its own: test the earlier parts");
        Ok(Milestone { tests })
    }

    /// Keeps the tests of the milestone, and puts them in its order.
    pub(super) fn select(&self, tests: &mut Vec<Test>) {
        let position = |test: &Test| self.tests.iter().position(|name| *name == test.name());
        tests.retain(|test| position(test).is_some());
        tests.sort_by_key(position);
    }
}

/// The number of the milestone that follows this one in `part`, if there is one.
pub(super) fn next(part: &str, number: u64) -> Option<u64> {
    (number < milestones_of(part).len() as u64).then_some(number + 1)
}

/// The tests of each milestone of a part.
fn milestones_of(part: &str) -> Vec<Vec<&'static str>> {
    let heading = format!("\n[{} ", part.to_ascii_lowercase());
    let after_headings = LIST.split(&heading).skip(1);
    after_headings
        .map(|text| text.lines().skip(1).take_while(|line| !line.is_empty()).collect())
        .collect()
}
