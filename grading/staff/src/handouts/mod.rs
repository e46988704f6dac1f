//! `lab handout --check`: checks that a handout is usable and reveals no solution.
//!
//! For each part, with all parts before it solved:
//! - no line of a solution's code appears in the handout, whether from a library or from
//!   `solutions/`;
//! - each `todo!` is in a file that learners may write;
//! - it builds without a warning;
//! - each test of the part fails [quickly](MAX_TIME_TO_FAIL), and its report names the part's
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

mod text;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use handout::{Asked, Plan, Track, Wanted, write_tree};
use lab::binaries::{Selection, Test, cargo, divert_runs};
use lab::parts::{self, Part};

use crate::solutions::{self, Solution};
use text::{check_texts, unsolved};

/// The CPU time within which a test must reach the `todo!` of its part, when built with
/// [`PROFILE`]. A learner's build is optimised, and several times as fast.
const MAX_TIME_TO_FAIL: Duration = Duration::from_secs(3);

/// Other processes can slow a run down through the caches, so a slow run is repeated this often.
const TIMING_RETRIES: usize = 2;

/// How many lines of a test's output a problem quotes.
const QUOTED_LINES: usize = 6;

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
    for (number, track) in tracks.iter().copied().enumerate() {
        let is_first_track = number == 0;
        if checker.checks_all_parts() {
            checker.step(&format!("{} clippy", track.name()), |checker| checker.lint(track))?;
        }

        // Lab 5 is built as a whole.
        let parts = labs.iter().filter(|name| !["5b", "5c"].contains(&name.as_str()));
        for part in parts.filter(|part| is_first_track || part.starts_with('3')) {
            let title = format!("{} {part}", track.name());
            checker.step(&title, |checker| checker.check_part(track, part))?;
        }

        let tested = if is_first_track { "3a-4c" } else { "3a-3d" };
        let title = format!("{} solved", track.name());
        checker.step(&title, |checker| checker.check_solved(track, tested))?;

        for solution in solutions::of(root, track)? {
            let parts = checker.parts_to_test(&solution)?;
            if !parts.is_empty() {
                checker
                    .step(&solution.folder, |checker| checker.check_solution(&solution, &parts))?;
            }
        }
    }
    Ok(checker.problem_count == 0)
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
    let core = plan.files.contains_key(Path::new(RULES)).then_some(&["raft-core"][..]);
    let all_targets = ["test", "--profile=dev", "--quiet", "--no-run", "--lib", "--tests"];
    let mut problems = Vec::new();
    // raft-core is built alone, as in `rule_tests`, which would otherwise build it with other
    // features once more.
    for packages in [part.packages].into_iter().chain(core) {
        let packages = packages.iter().copied().flat_map(|package| ["-p", package]);
        match build(&all_targets.into_iter().chain(packages).collect::<Vec<_>>())? {
            Build::Succeeded { warnings } => problems.extend(warnings),
            Build::Failed { errors } => return Ok(vec![format!("it does not build:\n{errors}")]),
        }
    }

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
    let rule_tests_of = |is_asked: &dyn Fn(&str) -> bool| -> Vec<Test> {
        rules.iter().filter(|(part, _)| is_asked(part)).map(|(_, test)| test.clone()).collect()
    };
    failing.extend(rule_tests_of(&|part| part == name));
    problems.extend(check_stub_failures(&failing, part)?);

    // The stubs must not break the earlier parts.
    let before = parts::PARTS.iter().take_while(|other| other.name != part.name);
    let same_crates =
        |other: &&Part| other.packages.iter().any(|package| part.packages.contains(package));
    // The classic lab shares its crate with lab 4, but none of the code that learners write.
    let same_service = |other: &&Part| is_classic(other) == is_classic(part);
    let before: Vec<&Part> = before.filter(same_crates).filter(same_service).collect();
    if !before.is_empty() {
        problems.extend(check_passing(&build_tests(&before)?, 1)?);
        problems.extend(check_passing(&rule_tests_of(&|part| part < name), 1)?);
    }
    Ok(problems)
}

/// The unit tests and scenarios of the rules that learners write, each with its part; none in other
/// tracks.
fn rule_tests(plan: &Plan) -> Result<Vec<(String, Test)>> {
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
                Some(test) => found.push((part.to_lowercase(), test.clone())),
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

/// Each test must fail quickly, and for the right reason.
fn check_stub_failures(tests: &[Test], part: &Part) -> Result<Vec<String>> {
    let name = format!("{}: ", part.name.to_uppercase());
    let mut problems = Vec::new();
    for test in tests {
        let TimedRun { passed, text, mut cpu } = run_timed(test)?;
        if passed || !text.contains(&name) {
            let wrong = if passed {
                "passes without a solution"
            } else {
                "fails, but its report does not name the todo!"
            };
            let quoted: Vec<&str> =
                text.lines().filter(|line| !line.is_empty()).take(QUOTED_LINES).collect();
            problems.push(format!("{} {wrong}: {}", test.path, quoted.join(" | ")));
        }

        for _ in 0..TIMING_RETRIES {
            if cpu > MAX_TIME_TO_FAIL {
                cpu = cpu.min(run_timed(test)?.cpu);
            }
        }
        if cpu > MAX_TIME_TO_FAIL {
            problems.push(format!("{} takes {:.1} CPU s to fail", test.path, cpu.as_secs_f64()));
        }
    }
    Ok(problems)
}

struct TimedRun {
    passed: bool,
    /// What the test has printed.
    text: String,
    /// The CPU time, which depends far less on the machine's load than the wall-clock time.
    cpu: Duration,
}

/// Runs a test in a shell that reports its CPU time.
fn run_timed(test: &Test) -> Result<TimedRun> {
    let mut command = test.process(Path::new("sh"));
    command.args(["-c", r#""$@" 2>&1; status=$?; times >&2; exit $status"#, "sh"]);
    command.arg(&test.binary).args(test.command().get_args());
    let run = divert_runs(&mut command).output().context("cannot start sh")?;

    // The last line has the user and the system time of the children, as in `0m1.25s 0m0.03s`.
    let times = String::from_utf8_lossy(&run.stderr).replace(',', ".");
    let parse = |time: &str| {
        let (minutes, seconds) = time.strip_suffix('s')?.split_once('m')?;
        let seconds = 60.0 * minutes.parse::<f64>().ok()? + seconds.parse::<f64>().ok()?;
        Duration::try_from_secs_f64(seconds).ok()
    };
    let cpu = times.lines().last().and_then(|line| line.split(' ').map(parse).sum());
    let cpu = cpu.with_context(|| format!("the shell's `times` has printed {times:?}"))?;

    let text = String::from_utf8_lossy(&run.stdout).into_owned();
    Ok(TimedRun { passed: run.status.success(), text, cpu })
}

/// Runs tests, and returns those that fail.
fn check_passing(tests: &[Test], seeds: u64) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for tests in tests.chunk_by(|a, b| a.binary == b.binary) {
        let names = tests.iter().map(|test| &test.path);
        let mut command = std::process::Command::new(&tests[0].binary);
        command.current_dir(&tests[0].folder).arg("--exact").args(names).stdin(Stdio::null());
        if seeds > 1 {
            command.env("LAB_SEEDS", seeds.to_string());
        }

        let run = command.output()?;
        if !run.status.success() {
            let text = String::from_utf8_lossy(&run.stdout).into_owned();
            let failed = text.lines().filter(|line| line.ends_with("... FAILED"));
            let count = problems.len();
            problems.extend(failed.map(|line| format!("must pass: {line}")));
            if problems.len() == count {
                problems.push(format!("{}: {}", tests[0].package, run.status));
            }
        }
    }
    Ok(problems)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    /// A test whose program is a shell script in `folder`.
    fn script_as_test(folder: &Path, text: &str) -> Test {
        let [script, binary] = ["script", "test"].map(|name| folder.join(name));
        fs::write(&script, format!("#!/bin/sh\n{text}\n")).unwrap();
        // A child of another test could inherit a file that this process writes, and Linux does not
        // execute a file that is open for writing.
        let mut install = std::process::Command::new("install");
        assert!(install.args([&script, &binary]).status().unwrap().success());
        let [package, part, path] = ["raft", "3a", "stub_3a"].map(str::to_owned);
        Test { package, part, path, binary, folder: folder.to_owned() }
    }

    #[test]
    fn the_failures_of_stubs_stay_out_of_the_users_folder() {
        let folder = tempfile::tempdir().unwrap();
        let test = script_as_test(folder.path(), "printf %s \"$LAB_RUNS\" >runs; exit 1");
        check_stub_failures(&[test], &parts::PARTS[2]).unwrap();
        let runs = PathBuf::from(fs::read_to_string(folder.path().join("runs")).unwrap());
        assert!(runs.is_absolute() && runs != runner::runs_folder(), "{}", runs.display());
    }

    #[test]
    fn a_stub_is_timed_by_what_it_computes_and_not_by_what_it_waits() {
        let folder = tempfile::tempdir().unwrap();
        // The kernel ends the loop after one CPU second.
        let script = "echo 3A: >&2; sleep 2; ulimit -c 0; ulimit -t 1; while :; do :; done";
        let TimedRun { passed, text, cpu } =
            run_timed(&script_as_test(folder.path(), script)).unwrap();
        assert!(!passed && text.starts_with("3A:"), "{text}");
        assert_eq!(cpu.as_secs_f64().round(), 1.0);
    }
}
