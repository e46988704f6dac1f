//! The list of the labs, `lab/labs.json`, and the arguments that select from it, such as `3a-4c`.
//!
//! A *lab*, such as `3`, consists of *parts*, such as `3a`, which are tested and graded on their
//! own. Each lab has one entry in that file, from which the commands, the handouts and the grader
//! learn all that they know about it. The fields below are the keys of an entry.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;

/// The path of the list, in a checkout and in a handout.
pub const FILE: &str = "lab/labs.json";

/// The contents of [`FILE`].
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Labs {
    /// Numbered labs come first and by their numbers, wherever the file has them. So a range such
    /// as `2-6` never takes in a lab like `kv3`.
    pub labs: Vec<Lab>,
    /// Sets of tests that commands select like parts, but that belong to no lab.
    pub suites: Vec<Part>,
}

/// The entry of a lab.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lab {
    #[serde(rename = "lab")]
    pub name: String,
    /// The package with its code and tests, which lies in the top-level folder of the same name.
    #[serde(rename = "crate")]
    pub package: String,
    /// Packages in which students write too, and which the tests of `package` cover.
    #[serde(default, rename = "other_crates")]
    pub other_packages: Vec<String>,
    /// The path of the page that specifies it.
    pub guide: String,
    /// The parts of earlier labs whose code it needs, as in `2-4`.
    #[serde(default)]
    pub builds_on: String,
    /// Otherwise a handout has the lab only if it is asked for, or another lab there builds on it.
    #[serde(default)]
    pub in_every_handout: bool,
    /// The folder whose Rust files take the place of the package's `src` until all parts are
    /// solved. Without one, `handout.toml` and the cuts beside it must put in the stubs.
    pub stubs: Option<String>,
    /// The files and folders in `src` that students get beside the `stubs`.
    #[serde(default)]
    pub given: Vec<String>,
    /// In the order in which students write them. Never empty.
    pub parts: Vec<Part>,
}

/// A unit of work that is tested and graded on its own, such as `3a`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// The name of its lab, and a letter if that has several parts.
    #[serde(rename = "part")]
    pub name: String,
    /// The name of its lab; empty for a suite.
    #[serde(skip)]
    pub lab: String,
    /// What students build, for the README of a handout.
    pub title: String,
    /// By default, that of its lab.
    #[serde(default)]
    pub guide: String,
    /// The packages with its tests, in `tests/lab`, from the bottom up. By default, that of its
    /// lab.
    #[serde(default, rename = "crates")]
    pub packages: Vec<String>,
    /// The text that the names of its tests contain. By default `_3a` for the part `3a`.
    #[serde(default)]
    pub filter: String,
    /// A test target that it has in addition to `lab`. Sweeps over many seeds leave it out.
    pub second_target: Option<String>,
    /// The parts that it needs beyond those that its whole lab builds on.
    #[serde(default)]
    pub builds_on: String,
    /// The parts of other labs whose solutions its own solution would reveal.
    #[serde(default)]
    pub solved_with: String,
    /// Those of its tests that pass while it is a stub, because they only stress the earlier parts
    /// or check that its code does not run.
    #[serde(default)]
    pub needs_nothing: Vec<String>,
}

impl Part {
    /// Whether the test with this name in this package is one of its own.
    pub fn has_test(&self, package: &str, test: &str) -> bool {
        self.packages.iter().any(|own| own == package) && test.contains(&self.filter)
    }

    /// Whether Rust code has one of its stubs: a string or a comment that begins as in `3B: …`.
    pub fn has_stub_in(&self, source: &str) -> bool {
        let label = self.name.to_uppercase();
        source.contains(&format!("\"{label}: ")) || source.contains(&format!("// {label}: "))
    }
}

impl Lab {
    /// All packages in which students write for it. Some may be listed twice.
    pub fn packages(&self) -> impl Iterator<Item = &String> {
        self.parts.iter().flat_map(|part| &part.packages).chain(&self.other_packages)
    }

    /// Fills in what its parts have left to their defaults.
    fn complete_parts(&mut self) {
        for part in &mut self.parts {
            part.lab.clone_from(&self.name);
            if part.guide.is_empty() {
                part.guide.clone_from(&self.guide);
            }
            if part.packages.is_empty() {
                part.packages.push(self.package.clone());
            }
        }
    }

    fn check_names(&self) -> Result<()> {
        let name = &self.name;
        let is_plain = name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
        ensure!(
            is_plain && name.ends_with(|last: char| last.is_ascii_digit()),
            "its name must be a number, or lower-case letters and a number, as in 6 or kv3"
        );
        ensure!(!self.parts.is_empty(), "it has no parts");

        for (letter, part) in ('a'..='z').zip(&self.parts) {
            let is_only_part = self.parts.len() == 1 && part.name == *name;
            ensure!(
                is_only_part || part.name == format!("{name}{letter}"),
                "its part {} must be called {name}{letter}",
                part.name
            );
        }
        Ok(())
    }
}

impl Labs {
    /// Reads the text of [`FILE`].
    ///
    /// # Errors
    /// If a key is unknown or missing, a name is malformed or taken, or a lab builds on anything
    /// but the parts of earlier labs.
    pub fn parse(text: &str) -> Result<Labs> {
        let mut list: Labs = serde_json::from_str(text).context(FILE)?;
        list.labs.sort_by_key(|lab| lab.name.parse().unwrap_or(u64::MAX));
        for lab in &mut list.labs {
            lab.complete_parts();
        }
        for part in list.labs.iter_mut().flat_map(|lab| &mut lab.parts).chain(&mut list.suites) {
            if part.filter.is_empty() {
                part.filter = format!("_{}", part.name);
            }
        }

        let mut earlier = Vec::new();
        for lab in &list.labs {
            check_entry(lab, &earlier).with_context(|| format!("{FILE}: lab {}", lab.name))?;
            earlier.extend(&lab.parts);
        }
        Ok(list)
    }

    /// The parts of all labs, in the order of the course.
    pub fn parts(&self) -> Vec<&Part> {
        self.labs.iter().flat_map(|lab| &lab.parts).collect()
    }

    /// The lab of a part. A suite has none.
    pub fn lab_of(&self, part: &Part) -> Option<&Lab> {
        self.labs.iter().find(|lab| lab.name == part.lab)
    }

    /// The parts that a list in an entry names, such as [`Part::solved_with`].
    pub fn named_by(&self, list: &str) -> Vec<&Part> {
        select(&self.parts(), list).expect("`parse` has checked the lists of all entries")
    }

    /// The parts whose code the tests of `part` need, including those before it in its lab.
    pub fn needed_by(&self, part: &Part) -> Vec<&Part> {
        let Some(lab) = self.lab_of(part) else { return Vec::new() };
        let mut needed = self.named_by(&format!("{},{}", lab.builds_on, part.builds_on));
        needed.extend(lab.parts.iter().take_while(|earlier| earlier.name != part.name));
        needed
    }

    /// The other labs that `lab` builds on, directly or through others, from the top down.
    pub fn below(&self, lab: &Lab) -> Vec<&Lab> {
        let mut needed = BTreeSet::from([&lab.name]);
        let mut below = Vec::new();
        // A lab builds only on earlier ones, so one pass finds them all.
        for candidate in self.labs.iter().rev() {
            if !needed.contains(&candidate.name) {
                continue;
            }
            let parts = candidate.parts.iter().flat_map(|part| self.needed_by(part));
            needed.extend(parts.map(|part| &part.lab));
            if candidate.name != lab.name {
                below.push(candidate);
            }
        }
        below
    }
}

/// Checks the names in an entry. `earlier` has the parts of the labs before it.
fn check_entry(lab: &Lab, earlier: &[&Part]) -> Result<()> {
    ensure!(earlier.iter().all(|part| part.lab != lab.name), "it has two entries");
    lab.check_names()?;

    let of_parts = lab.parts.iter().flat_map(|part| [&part.builds_on, &part.solved_with]);
    for list in of_parts.chain([&lab.builds_on]) {
        select(earlier, list).context("it can build only on earlier labs")?;
    }
    Ok(())
}

/// Those of the `parts` that a list such as `2,3b-4a` names, each once and in their own order. `4`
/// stands for all parts of lab 4, and `all` for all parts. An empty list names none.
///
/// # Errors
/// If a name is unknown, or a range ends before it begins.
pub fn select<'a>(parts: &[&'a Part], list: &str) -> Result<Vec<&'a Part>> {
    let mut positions = BTreeSet::new();
    for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        if item == "all" {
            positions.extend(0..parts.len());
            continue;
        }

        let (from, to) = item.split_once('-').unwrap_or((item, item));
        let range = *positions_of(parts, from)?.start()..=*positions_of(parts, to)?.end();
        ensure!(!range.is_empty(), "{item} is an empty range");
        positions.extend(range);
    }
    Ok(positions.into_iter().map(|position| parts[position]).collect())
}

/// The positions in `parts` of the part with this name, or of all parts of this lab.
fn positions_of(parts: &[&Part], name: &str) -> Result<RangeInclusive<usize>> {
    let name = name.trim().to_ascii_lowercase();
    let is_meant = |part: &&Part| !name.is_empty() && (part.name == name || part.lab == name);

    match (parts.iter().position(is_meant), parts.iter().rposition(is_meant)) {
        (Some(first), Some(last)) => Ok(first..=last),
        _ => bail!("there is no part {name}: choose one of {}, a range or a list", choices(parts)),
    }
}

/// The names that [`select`] accepts, for an error message.
pub fn choices(parts: &[&Part]) -> String {
    let names: Vec<&str> = parts.iter().map(|part| part.name.as_str()).collect();
    names.join(", ") + " or all"
}
