//! `lab handout --check`: checks that a handout is usable and reveals no solution.
//!
//! For each part, with all parts before it solved:
//! - no line of a solution's code appears in the handout, whether from a library or from
//!   `solutions/`;
//! - each `todo!` is in a file that learners may write;
//! - it builds without a warning;
//! - each test of the part fails [quickly](runs), and its report names the part's
//!   `todo!`; those that `handout.toml` lists as needing nothing of the part pass;
//! - the tests before it in the same crates pass.
//!
//! The handout in which nothing is solved must be clean under clippy, whose advice would otherwise
//! lead learners to edit provided files.
//!
//! At the end, the command `lab` is built, which must share its crates with the tests, and all
//! tests run on the solution of the track. The tracks differ in lab 3 only, so the other parts are
//! built in the first track, and compared as text in the others.
//!
//! A check of all parts also runs the tests on [the model solutions and others](solutions), and one
//! of the classic lab on the solutions of that lab.

mod runs;
mod text;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use handout::{Asked, Plan, Track, Wanted, write_tree};
use lab::binaries::{Selection, Test, cargo};
use lab::parts::{self, Part};

use crate::solutions::{self, Solution};
use runs::{check_passing, check_stub_failures};
use text::{check_texts, unsolved};

/// How many problems of one kind are shown if several parts are checked. The rest are only counted.
const MAX_SHOWN_PROBLEMS: usize = 20;

/// The crates from Raft upwards are built again for most handouts, so they are built incrementally
/// and not optimised. Those below are built once, and every run uses them. The check builds in
/// `dev`, because a handout's own settings for `test` would override these.
const PROFILE: &str = r#"[profile.dev]
opt-level = 0
debug = false

[profile.dev.package]
events = { opt-level = 1 }
labgob = { opt-level = 1 }
labrpc = { opt-level = 1 }
labrt = { opt-level = 1 }
# Cargo also reads the repository's settings, which would compile all of it after each change.
tester = { codegen-units = 256, incremental = true }
"#;

/// Added to [`PROFILE`] for the tests of the services. The course's Raft encodes its whole log for
/// each entry, which takes most of their time unless it is optimised.
const FAST_RAFT: &str = "raft = { opt-level = 2 }\n";

/// The list of the rules that learners write in the track of that name, with their tests.
const RULES: &str = "docs/labs/rules-track.md";

/// The script that checks that cargo builds no crate twice.
const FEATURES: &str = ".ci/features";

/// Every part that a handout can have.
const ALL_PARTS: &str = "1-5c,kv3";

#[derive(clap::Args)]
pub struct HandoutArgs {
    #[command(flatten)]
    wanted: Wanted,
    /// Check the handouts: each part of --labs is handed out once, in both tracks without --track
    #[arg(long, conflicts_with_all = ["out", "solved"])]
    check: bool,
    /// With --check: seeds for each test of the solutions
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
}

/// Executes the command. Returns whether all checks passed.
pub fn handout(args: &HandoutArgs) -> Result<bool> {
    if !args.check {
        return handout::make(&args.wanted).map(|()| true);
    }

    let root = handout::root()?;
    let tracks = args.wanted.track.as_ref().map_or(&Track::ALL[..], std::slice::from_ref);
    let mut labs = handout::names(&root, &args.wanted.labs)?;
    // The default of --labs leaves the classic lab out of a handout, but not out of the check.
    if labs == handout::names(&root, "1-5c")? {
        labs = handout::names(&root, ALL_PARTS)?;
    }
    check(&root, tracks, &labs, args.seeds)
}

/// Checks the handouts of each part in `labs`, with `seeds` for each test of the solutions. Prints
/// what is wrong, and returns whether nothing is.
fn check(root: &Path, tracks: &[Track], labs: &[String], seeds: u64) -> Result<bool> {
    let folder = root.join("target/handout");
    // One tree for all handouts: cargo rebuilds only what differs from the one before.
    let tree = folder.join("tree");
    fs::create_dir_all(folder.join(".cargo"))?;
    fs::create_dir_all(&tree)?;
    let all_parts = handout::names(root, ALL_PARTS)?;
    let mut checker = Checker { root, labs, all_parts, seeds, folder, tree, problem_count: 0 };

    checker.step("text of all handouts", |_| check_texts(root, tracks))?;
    // Cargo builds and tests there from now on.
    std::env::set_current_dir(&checker.tree)?;
    for (position, &track) in tracks.iter().enumerate() {
        let scope = if position == 0 { TrackScope::AllLabs } else { TrackScope::OnlyRaft };
        checker.check_track(track, scope)?;
    }
    Ok(checker.problem_count == 0)
}

/// Which labs of a track are built. The tracks differ only in lab 3, which is Raft.
#[derive(Clone, Copy, PartialEq)]
enum TrackScope {
    AllLabs,
    OnlyRaft,
}

/// Writes one handout after the other to the same tree. Each check returns the problems it finds.
struct Checker<'a> {
    root: &'a Path,
    /// The parts to check.
    labs: &'a [String],
    all_parts: Vec<String>,
    seeds: u64,
    /// Has the tree, cargo's settings for it, and its target directory.
    folder: PathBuf,
    tree: PathBuf,
    problem_count: usize,
}

impl Checker<'_> {
    fn checks_all_parts(&self) -> bool {
        self.labs == self.all_parts
    }

    /// Checks the handout of each part, the solved handout, and the solutions of a track.
    fn check_track(&mut self, track: Track, scope: TrackScope) -> Result<()> {
        let title = |subject: &str| format!("{} {subject}", track.name());
        if self.checks_all_parts() {
            self.step(&title("clippy"), |checker| checker.lint(track))?;
        }

        // Lab 5 is built as a whole, under the name 5a.
        let parts = self.labs.iter().filter(|name| !["5b", "5c"].contains(&name.as_str()));
        for part in parts.filter(|part| scope == TrackScope::AllLabs || part.starts_with('3')) {
            self.step(&title(part), |checker| checker.check_part(track, part))?;
        }

        let tested = match scope {
            TrackScope::AllLabs => "3a-4c",
            TrackScope::OnlyRaft => "3a-3d",
        };
        self.step(&title("solved"), |checker| checker.check_solved(track, tested))?;

        for solution in solutions::for_track(self.root, track)? {
            let parts = self.parts_to_test(&solution)?;
            if !parts.is_empty() {
                self.step(&solution.folder, |checker| checker.check_solution(&solution, &parts))?;
            }
        }
        Ok(())
    }

    /// Runs a check, and prints its time and its problems.
    fn step(
        &mut self,
        title: &str,
        check: impl FnOnce(&Self) -> Result<Vec<String>>,
    ) -> Result<()> {
        let started = labrt::now();
        let problems = check(self)?;
        let took = started.elapsed().as_secs_f64();

        println!("{title}: {} problems ({took:.0} s)", problems.len());
        let shown = if self.labs.len() == 1 { usize::MAX } else { MAX_SHOWN_PROBLEMS };
        for problem in problems.iter().take(shown) {
            println!("  {problem}");
        }
        self.problem_count += problems.len();
        Ok(())
    }

    /// Writes the settings for testing these parts. Cargo finds them in the folder above the tree.
    fn configure_for(&self, parts: &str) -> std::io::Result<()> {
        let target = self.folder.join("build");
        let raft = if parts.starts_with(['1', '2', '3']) { "" } else { FAST_RAFT };
        let config = format!("[build]\ntarget-dir = {target:?}\n{PROFILE}{raft}");
        fs::write(self.folder.join(".cargo/config.toml"), config)
    }

    /// Runs clippy on the handout in which nothing is solved.
    fn lint(&self, track: Track) -> Result<Vec<String>> {
        self.configure_for(ALL_PARTS)?;
        write_tree(&unsolved(self.root, track)?.files, &self.tree)?;
        Ok(match build(&["clippy", "--quiet", "--workspace"])? {
            Build::Succeeded { warnings } => warnings,
            Build::Failed { errors } => vec![errors],
        })
    }

    /// Checks the handout of one part, with all parts before it solved.
    fn check_part(&self, track: Track, name: &str) -> Result<Vec<String>> {
        let solved = self.all_parts.iter().take_while(|part| *part != name).cloned().collect();
        let plan = Plan::new(self.root, Asked { track, labs: vec![name.to_owned()], solved })?;
        write_tree(&plan.files, &self.tree)?;
        self.configure_for(name)?;
        check_tests(&plan, name)
    }

    /// Checks the handout in which everything is solved, with the tests of the `tested` parts.
    fn check_solved(&self, track: Track, tested: &str) -> Result<Vec<String>> {
        let asked = Asked { track, labs: self.all_parts.clone(), solved: self.all_parts.clone() };
        write_tree(&Plan::new(self.root, asked)?.files, &self.tree)?;
        self.configure_for(tested)?;

        // No test needs the command `lab`, but every learner does.
        let mut problems = match build(&["build", "--quiet", "--package=lab"])? {
            Build::Succeeded { warnings } => warnings,
            Build::Failed { errors } => {
                vec![format!("the command `lab` does not build:\n{errors}")]
            }
        };
        problems.extend(built_twice(self.root)?);
        problems.extend(check_passing(&build_tests(&parts::parse("labs", tested)?)?, self.seeds)?);
        Ok(problems)
    }

    /// Unless all parts are checked, a solution is tested only on those of the classic lab.
    fn parts_to_test(&self, solution: &Solution) -> Result<Vec<&'static Part>> {
        let mut tested = parts::parse("labs", solution.parts)?;
        if !self.checks_all_parts() {
            tested.retain(|part| is_classic(part) && self.labs.iter().any(|lab| lab == part.name));
        }
        Ok(tested)
    }

    fn check_solution(&self, solution: &Solution, parts: &[&'static Part]) -> Result<Vec<String>> {
        write_tree(&solution.in_handout(self.root)?, &self.tree)?;
        self.configure_for(solution.parts)?;
        match build_tests(parts) {
            Ok(mut tests) => {
                tests.retain(|test| solution.must_pass(test));
                check_passing(&tests, self.seeds)
            }
            Err(error) => Ok(vec![error.to_string()]),
        }
    }
}

/// Whether a part belongs to the classic lab, with Put, Append and Get.
fn is_classic(part: &Part) -> bool {
    part.name.starts_with("kv3")
}

/// Builds and runs the tests of a part, and those before it in the same crates. The handout must be
/// in the current folder.
fn check_tests(plan: &Plan, name: &str) -> Result<Vec<String>> {
    let tested = if name == "5a" { "5a-5c" } else { name };
    let tested = parts::parse("labs", tested)?;
    let part = tested[0];
    let mut problems = match build_part(plan, part)? {
        Build::Succeeded { warnings } => warnings,
        Build::Failed { errors } => return Ok(vec![format!("it does not build:\n{errors}")]),
    };

    // The tests that need nothing of the part must pass.
    let listed: Vec<&String> = plan.parts.iter().flat_map(|part| &part.needs_nothing).collect();
    let is_listed = |test: &Test| listed.iter().any(|name| *name == test.name());
    let (passing, mut failing): (Vec<Test>, Vec<Test>) =
        build_tests(&tested)?.into_iter().partition(is_listed);
    if passing.len() < listed.len() {
        problems.push(format!(
            "lab/handout/data/handout.toml: part {name} lacks some of the tests {listed:?}"
        ));
    }
    problems.extend(check_passing(&passing, 1)?);

    // All others must fail at a stub.
    let rules = rule_tests(plan)?;
    failing.extend(rules.iter().filter(|rule| rule.part == name).map(|rule| rule.test.clone()));
    problems.extend(check_stub_failures(&failing, part)?);

    // The stubs must not break the earlier parts.
    let earlier_parts = earlier_parts_sharing_code(part);
    if !earlier_parts.is_empty() {
        problems.extend(check_passing(&build_tests(&earlier_parts)?, 1)?);
        let earlier_rules = rules.into_iter().filter(|rule| rule.part.as_str() < name);
        let tests: Vec<Test> = earlier_rules.map(|rule| rule.test).collect();
        problems.extend(check_passing(&tests, 1)?);
    }
    Ok(problems)
}

/// Builds the libraries and all tests of a part's packages, and of raft-core in the rules track.
fn build_part(plan: &Plan, part: &Part) -> Result<Build> {
    let mut package_sets = vec![part.packages];
    if plan.files.contains_key(Path::new(RULES)) {
        // raft-core is built alone, as in `rule_tests`, which would otherwise build it with other
        // features once more.
        package_sets.push(&["raft-core"]);
    }

    let mut all_warnings = Vec::new();
    for packages in package_sets {
        let mut arguments =
            vec!["test", "--profile=dev", "--quiet", "--no-run", "--lib", "--tests"];
        arguments.extend(packages.iter().flat_map(|&package| ["-p", package]));
        match build(&arguments)? {
            Build::Succeeded { warnings } => all_warnings.extend(warnings),
            failed @ Build::Failed { .. } => return Ok(failed),
        }
    }
    Ok(Build::Succeeded { warnings: all_warnings })
}

/// The parts before `part` that its stubs could break.
fn earlier_parts_sharing_code(part: &Part) -> Vec<&'static Part> {
    parts::PARTS
        .iter()
        .take_while(|other| other.name != part.name)
        .filter(|other| other.packages.iter().any(|package| part.packages.contains(package)))
        // The classic lab shares its crate with lab 4, but none of the code that learners write.
        .filter(|other| is_classic(other) == is_classic(part))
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
    let selection = Selection::Packages(vec!["raft-core".to_owned()]);
    let all = selection.tests(&selection.build("dev", true)?.binaries, None, true)?;

    let mut found = Vec::new();
    for row in list.text().lines().filter(|line| line.starts_with("| 3")) {
        // | 3A | rule | function | tests | scenarios |
        let cells: Vec<&str> = row.trim_matches('|').splitn(4, '|').map(str::trim).collect();
        let [part, _rule, _function, tests] = cells[..] else { continue };
        let quoted_names = tests.split('`').skip(1).step_by(2);
        for name in quoted_names {
            match all.iter().find(|test| test.path == name) {
                Some(test) => {
                    found.push(RuleTest { part: part.to_lowercase(), test: test.clone() })
                }
                None => bail!("{RULES}: there is no test {name}"),
            }
        }
    }
    Ok(found)
}

/// What cargo has said.
enum Build {
    Succeeded { warnings: Vec<String> },
    Failed { errors: String },
}

/// Runs cargo in the current folder.
fn build(arguments: &[&str]) -> Result<Build> {
    let built = cargo().args(arguments).output().context("cannot start cargo")?;
    let text = String::from_utf8_lossy(&built.stderr).into_owned();
    if !built.status.success() {
        return Ok(Build::Failed { errors: text });
    }
    let warnings = text.split("\n\n").filter(|paragraph| paragraph.contains("warning"));
    Ok(Build::Succeeded { warnings: warnings.map(str::to_owned).collect() })
}

/// Crates that the handout in the current folder would build twice.
fn built_twice(root: &Path) -> Result<Vec<String>> {
    let packages: BTreeSet<_> = parts::PARTS.iter().flat_map(|part| part.packages).collect();
    let mut check = std::process::Command::new("bash");
    let checked = check.arg(root.join(FEATURES)).args(packages).output().context(FEATURES)?;
    let text = String::from_utf8_lossy(&checked.stderr);
    Ok(if checked.status.success() { Vec::new() } else { vec![format!("{FEATURES}: {text}")] })
}

fn build_tests(parts: &[&'static Part]) -> Result<Vec<Test>> {
    let selection = Selection::Parts(parts.to_vec());
    let built = selection.build("dev", true)?;
    selection.tests(&built.binaries, None, true)
}
