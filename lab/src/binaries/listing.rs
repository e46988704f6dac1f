//! Finds the tests of a [`Selection`] in the binaries that cargo has built.
//!
//! A *part* is a step of the course, such as 3A. Its *lab tests* are simulations that take a seed,
//! in test targets called `lab`. A *sweep* runs tests under many seeds, so it leaves out the
//! targets that use none.

use std::path::PathBuf;

use anyhow::{Result, bail};

use super::built::{Binary, Test, list_tests, test_name};
use super::names::{Match, suggest_names};
use super::{Purpose, Selection};
use crate::options::typed;
use crate::parts::Part;

impl Selection {
    /// The tests in `binaries` that have the name `filter`; if there are none, those whose names
    /// contain it. The course's spelling, as in `TestBasic4B`, is accepted too.
    ///
    /// # Errors
    /// If a binary cannot list its tests, or if no test matches. The error then lists similar
    /// names.
    pub fn tests(
        &self,
        binaries: &[Binary],
        filter: Option<&str>,
        for_sweep: bool,
    ) -> Result<Vec<Test>> {
        self.tests_for(Purpose::sweep_if(for_sweep), binaries, filter)
    }

    /// [`tests`](Selection::tests), with a named purpose in place of the flag.
    pub(crate) fn tests_for(
        &self,
        purpose: Purpose,
        binaries: &[Binary],
        filter: Option<&str>,
    ) -> Result<Vec<Test>> {
        let mut tests = Vec::new();
        for binary in binaries {
            if purpose == Purpose::Test || may_use_seeds(binary, binaries) {
                tests.extend(self.tests_in(binary, purpose)?);
            }
        }

        // A test with a fixed seed would make a sweep run its original twice under each seed.
        let asks_for_fixed_seed = filter.is_some_and(|filter| filter.contains("seed"));
        if purpose == Purpose::Sweep && !asks_for_fixed_seed {
            tests.retain(|test| original_of(test.name()).is_none());
        }

        match filter {
            Some(filter) => best_matches(tests, filter),
            None if tests.is_empty() => bail!("there are no such tests"),
            None => Ok(tests),
        }
    }

    /// The selected tests of one binary.
    fn tests_in(&self, binary: &Binary, purpose: Purpose) -> Result<Vec<Test>> {
        let mut tests = Vec::new();
        for path in list_tests(binary, &[])? {
            if let Some(part) = self.part_of(binary, test_name(&path), purpose) {
                tests.push(Test {
                    package: binary.package.clone(),
                    part: part.to_owned(),
                    path,
                    binary: binary.path.clone(),
                    folder: binary.folder.clone(),
                });
            }
        }
        Ok(tests)
    }

    /// The part or package through which the test `name` is selected, if it is.
    fn part_of<'a>(&self, binary: &'a Binary, name: &str, purpose: Purpose) -> Option<&'a str> {
        let Selection::Parts(parts) = self else { return Some(&binary.package) };
        parts
            .iter()
            .find(|part| {
                uses_target(part, &binary.target, purpose) && part.has_test(&binary.package, name)
            })
            .map(|part| part.name.as_str())
    }
}

/// Every part uses the test target `lab`. Some also have a second one, which sweeps leave out.
fn uses_target(part: &Part, target: &str, purpose: Purpose) -> bool {
    target == "lab" || (purpose == Purpose::Test && part.second_target.as_deref() == Some(target))
}

/// Whether a sweep should run this binary. In a package with lab tests, most other tests do not use
/// seeds.
fn may_use_seeds(binary: &Binary, all: &[Binary]) -> bool {
    // A target `lab-…` has lab tests that are built only with the whole package.
    let is_lab = |binary: &Binary| binary.target == "lab" || binary.target.starts_with("lab-");
    is_lab(binary) || !all.iter().any(|other| is_lab(other) && other.package == binary.package)
}

/// The tests with the best kind of [`Match`] for `filter`.
fn best_matches(mut tests: Vec<Test>, filter: &str) -> Result<Vec<Test>> {
    let Some(best) = tests.iter().filter_map(|test| Match::of(&test.path, filter)).min() else {
        let names: Vec<&str> = tests.iter().map(Test::name).collect();
        bail!(
            "{}: no test name contains this text; {}",
            typed("test", filter),
            suggest_names(filter, &names)
        );
    };
    tests.retain(|test| Match::of(&test.path, filter) == Some(best));
    Ok(tests)
}

/// The test that this one repeats under a seed that once failed: `figure8_3c` for
/// `figure8_seed_487_3c`. `None` if the name has no seed.
fn original_of(name: &str) -> Option<String> {
    let (stem, from_seed) = name.split_once("_seed_")?;
    let suffix = from_seed.trim_start_matches(|c: char| c.is_ascii_digit());
    let has_seed = suffix.len() < from_seed.len();
    has_seed.then(|| format!("{stem}{suffix}"))
}

/// Removes each test that repeats another one of `tests` under a seed of its own. If the user
/// chooses the seeds, both tests make the same runs.
pub(crate) fn remove_repetitions(tests: &mut Vec<Test>) {
    let all: Vec<(PathBuf, String)> =
        tests.iter().map(|test| (test.binary.clone(), test.name().to_owned())).collect();
    tests.retain(|test| {
        original_of(test.name()).is_none_or(|name| !all.contains(&(test.binary.clone(), name)))
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixed_seed_tests_are_recognised_by_name() {
        assert_eq!(original_of("figure8_seed_487_3c").as_deref(), Some("figure8_3c"));
        assert_eq!(original_of("every_seed_is_handed_out_once").or(original_of("speed_4c")), None);
    }

    #[test]
    fn a_repetition_is_removed_only_if_its_original_is_selected() {
        let test = |(binary, path): (&str, &str)| Test {
            package: String::new(),
            part: String::new(),
            path: path.to_owned(),
            binary: binary.into(),
            folder: PathBuf::new(),
        };
        let kept = [("a", "m::x_4c"), ("a", "m::y_seed_7_4c"), ("b", "m::x_seed_8_4c")];
        let mut tests: Vec<Test> =
            kept.into_iter().chain([("a", "m::x_seed_56_4c")]).map(test).collect();
        remove_repetitions(&mut tests);
        let paths: Vec<&str> = tests.iter().map(|test| test.path.as_str()).collect();
        assert_eq!(paths, kept.map(|(_, path)| path));
    }
}
