//! Checks what a learner sees who begins one part of the labs, such as 3B, and runs the tests.
//!
//! In this handout all earlier parts are solved, and the part's own functions are *stubs* with a
//! `todo!`. It must build without warnings. The part's tests must fail at a stub, unless they are
//! listed as needing none of its code, and the tests of earlier parts must still pass.
//!
//! In the *rules track*, learners write single rules of Raft in raft-core, whose unit tests are
//! checked in the same way. Each check returns a line for every problem that it finds.

use std::path::Path;

use anyhow::{Result, bail};
use handout::Plan;
use lab::binaries::{Selection, Test};
use lab::parts::{self, Part};

use super::building::{Build, build, build_tests};
use super::runs::{check_passing, check_stub_failures};

/// The list of the rules that learners write in the track of that name, with their tests.
const RULES: &str = "docs/labs/rules-track.md";

/// Each test runs under one seed here. The solved handout may get more.
const SEEDS: u64 = 1;

/// Builds and runs the tests of the parts that share one set of stubs, and of those before them in
/// the same crates. The handout must be in the current folder.
pub fn check_tests(plan: &Plan, tested: &[&'static Part]) -> Result<Vec<String>> {
    let part = tested[0];
    let name = &part.name;
    let mut problems = match build_part(plan, part)? {
        Build::Succeeded { warnings } => warnings,
        Build::Failed { errors } => return Ok(vec![format!("it does not build:\n{errors}")]),
    };

    // The tests that need nothing of the part must pass.
    let listed: Vec<&String> = plan.parts.iter().flat_map(|part| &part.needs_nothing).collect();
    let is_listed = |test: &Test| listed.iter().any(|name| *name == test.name());
    let (passing, mut failing): (Vec<Test>, Vec<Test>) =
        build_tests(tested)?.into_iter().partition(is_listed);
    if passing.len() < listed.len() {
        problems.push(format!("lab/labs.json: part {name} lacks some of the tests {listed:?}"));
    }
    problems.extend(check_passing(&passing, SEEDS)?);

    // All others must fail at a stub.
    let rules = rule_tests(plan)?;
    failing.extend(rules.iter().filter(|rule| rule.part == *name).map(|rule| rule.test.clone()));
    problems.extend(check_stub_failures(&failing, tested)?);

    problems.extend(check_earlier_parts(part, rules)?);
    Ok(problems)
}

/// Checks that the stubs of `part` break neither the lab tests nor the `rules` of earlier parts.
fn check_earlier_parts(part: &Part, rules: Vec<RuleTest>) -> Result<Vec<String>> {
    let earlier_parts = earlier_parts_sharing_code(part);
    if earlier_parts.is_empty() {
        return Ok(Vec::new());
    }
    let mut problems = check_passing(&build_tests(&earlier_parts)?, SEEDS)?;

    // Rules belong to the parts 3a to 3d, whose names sort in the order of the parts.
    let earlier_rules = rules.into_iter().filter(|rule| rule.part < part.name);
    let tests: Vec<Test> = earlier_rules.map(|rule| rule.test).collect();
    problems.extend(check_passing(&tests, SEEDS)?);
    Ok(problems)
}

/// Builds the libraries and all tests of a part's packages, and of raft-core in the rules track.
fn build_part(plan: &Plan, part: &Part) -> Result<Build> {
    let mut arguments = vec!["test", "--profile=dev", "--quiet", "--no-run", "--lib", "--tests"];
    arguments.extend(part.packages.iter().flat_map(|package| ["-p", package]));
    if plan.files.contains_key(Path::new(RULES)) {
        arguments.extend(["-p", "raft-core"]);
    }
    build(&arguments)
}

/// The parts before `part` that its stubs could break.
fn earlier_parts_sharing_code(part: &Part) -> Vec<&'static Part> {
    parts::PARTS
        .iter()
        .copied()
        .take_while(|other| other.name != part.name)
        .filter(|other| other.packages.iter().any(|package| part.packages.contains(package)))
        // The classic lab shares its crate with lab 4, but none of the code that learners write.
        .filter(|other| other.lab == part.lab)
        .collect()
}

/// A unit test or a scenario for one of Raft's rules, which learners write in the rules track.
struct RuleTest {
    /// The part in which the rule is written, such as `3a`.
    part: String,
    test: Test,
}

/// Builds the tests that [`RULES`] lists. The other track has none.
fn rule_tests(plan: &Plan) -> Result<Vec<RuleTest>> {
    let Some(list) = plan.files.get(Path::new(RULES)) else { return Ok(Vec::new()) };
    let raft = Selection::Packages(vec!["raft".to_owned()]);
    // A sweep would take only the lab tests.
    let for_sweep = false;
    let all = raft.tests(&raft.build("dev", for_sweep)?.binaries, None, for_sweep)?;

    let mut found = Vec::new();
    for row in list.text().lines().filter(|line| line.starts_with("| 3")) {
        // | 3A | rule | function | tests | scenarios |
        let cells: Vec<&str> = row.trim_matches('|').splitn(4, '|').map(str::trim).collect();
        let [part, _rule, _function, tests] = cells[..] else { continue };
        let quoted_names = tests.split('`').skip(1).step_by(2);
        for name in quoted_names {
            let Some(test) = all.iter().find(|test| test.path == name) else {
                bail!("{RULES}: there is no test {name}");
            };
            found.push(RuleTest { part: part.to_lowercase(), test: test.clone() });
        }
    }
    Ok(found)
}
