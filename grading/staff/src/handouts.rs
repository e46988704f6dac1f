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

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use handout::{Asked, File, LeftOut, Plan, Track, Wanted, write_tree};
use lab::binaries::{Selection, Test, cargo, divert_runs};
use lab::parts::{self, Part};

use crate::solutions;

/// The CPU time within which a test must reach the `todo!` of its part, when built with
/// [`PROFILE`]. A learner's build is optimised, and several times as fast.
const MAX_TIME_TO_FAIL: Duration = Duration::from_secs(3);

/// Lines of a solution with fewer characters than this reveal nothing, and do not count as leaks.
const MIN_LEAK_LENGTH: usize = 30;

/// How many problems of one kind are shown if several parts are checked. The rest are only counted.
const SHOWN: usize = 20;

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

/// The solution of lab 3 in the course track.
const COURSE_RAFT: &str = "solutions/raft";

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
    // Cargo reads this file, too.
    let config = folder.join(".cargo/config.toml");
    fs::create_dir_all(folder.join(".cargo"))?;
    fs::create_dir_all(&tree)?;
    let target = folder.join("build");
    let configure_for = |parts: &str| {
        let raft = if parts.starts_with(['1', '2', '3']) { "" } else { FAST_RAFT };
        fs::write(&config, format!("[build]\ntarget-dir = {target:?}\n{PROFILE}{raft}"))
    };
    let mut count = 0;
    let shown = if labs.len() == 1 { usize::MAX } else { SHOWN };
    let mut report = |what: String, started: labrt::Instant, found: &[String]| {
        let took = started.elapsed().as_secs_f64();
        println!("{what}: {} problems ({took:.0} s)", found.len());
        found.iter().take(shown).for_each(|problem| println!("  {problem}"));
        count += found.len();
    };
    let all: Vec<String> = handout::names(root, ALL_PARTS)?;
    let started = labrt::now();
    report("text of all handouts".to_owned(), started, &check_texts(root, tracks)?);
    // Cargo builds and tests there from now on.
    std::env::set_current_dir(&tree)?;
    for (number, track) in tracks.iter().copied().enumerate() {
        if labs == all {
            let started = labrt::now();
            configure_for(ALL_PARTS)?;
            write_tree(&unsolved(root, track)?.files, &tree)?;
            let linted = build(&["clippy", "--quiet", "--workspace"])?;
            let problems = linted.unwrap_or_else(|errors| vec![errors]);
            report(format!("{} clippy", track.name()), started, &problems);
        }
        // Lab 5 is built as a whole.
        let parts = labs.iter().filter(|name| !["5b", "5c"].contains(&name.as_str()));
        for name in parts.filter(|name| number == 0 || name.starts_with('3')) {
            let started = labrt::now();
            let before = all.iter().take_while(|part| *part != name).cloned().collect();
            let plan = Plan::new(root, Asked { track, labs: vec![name.clone()], solved: before })?;
            write_tree(&plan.files, &tree)?;
            configure_for(name)?;
            report(format!("{} {name}", track.name()), started, &check_tests(&plan, name)?);
        }
        let started = labrt::now();
        let plan = Plan::new(root, Asked { track, labs: all.clone(), solved: all.clone() })?;
        write_tree(&plan.files, &tree)?;
        let tested = if number == 0 { "3a-4c" } else { "3a-3d" };
        configure_for(tested)?;
        // No test needs the command `lab`, but every learner does.
        let mut problems = match build(&["build", "--quiet", "--package=lab"])? {
            Ok(warnings) => warnings,
            Err(errors) => vec![format!("the command `lab` does not build:\n{errors}")],
        };
        problems.extend(built_twice(root)?);
        problems.extend(run(&tests(&parts::parse("labs", tested)?)?, seeds)?);
        report(format!("{} solved", track.name()), started, &problems);
        for solution in solutions::of(root, track)? {
            let mut tested = parts::parse("labs", solution.parts)?;
            if labs != all {
                tested.retain(|part| is_classic(part) && labs.iter().any(|it| it == part.name));
            }
            if tested.is_empty() {
                continue;
            }
            let started = labrt::now();
            write_tree(&solution.in_handout(root)?, &tree)?;
            configure_for(solution.parts)?;
            let problems = match tests(&tested) {
                Ok(mut tests) => {
                    tests.retain(|test| solution.must_pass(test));
                    run(&tests, seeds)?
                }
                Err(error) => vec![error.to_string()],
            };
            report(solution.folder.clone(), started, &problems);
        }
    }
    Ok(count == 0)
}

/// Whether a part belongs to the classic lab, with Put, Append and Get.
fn is_classic(part: &Part) -> bool {
    part.name.starts_with("kv3")
}

/// The checks that need no build. The provided files are the same in all handouts of a track, so it
/// is enough to read the one in which everything is still to be done.
fn check_texts(root: &Path, tracks: &[Track]) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for track in tracks.iter().copied() {
        let plan = unsolved(root, track)?;
        let problems = [leaks(&plan), uneditable_stubs(&plan)].concat();
        found.extend(problems.iter().map(|text| format!("{}: {text}", track.name())));
    }
    Ok(found)
}

/// Plans the handout of all labs, and adds the lines of the model solutions to those that it must
/// not show.
fn unsolved(root: &Path, track: Track) -> Result<Plan> {
    let labs = handout::names(root, ALL_PARTS)?;
    let mut plan = Plan::new(root, Asked { track, labs, solved: Vec::new() })?;
    for File { source, bytes } in handout::solutions::files(root)?.into_values() {
        // Skip the model Raft: the course track already counts it as a solution, and the rules
        // track deliberately provides a Raft's tasks and RPCs.
        if !source.starts_with(COURSE_RAFT) {
            plan.left_out.extend(String::from_utf8(bytes)?.lines().map(|line| LeftOut {
                source: source.clone(),
                line: line.trim().to_owned(),
                with_file: true,
            }));
        }
    }
    Ok(plan)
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
            Ok(warnings) => problems.extend(warnings),
            Err(errors) => return Ok(vec![format!("it does not build:\n{errors}")]),
        }
    }
    let listed: Vec<&String> = plan.parts.iter().flat_map(|it| &it.needs_nothing).collect();
    let is_listed = |test: &Test| listed.iter().any(|name| *name == test.name());
    let (passing, mut failing): (Vec<Test>, Vec<Test>) =
        tests(&tested)?.into_iter().partition(is_listed);
    if passing.len() < listed.len() {
        problems.push(format!(
            "lab/handout/data/handout.toml: part {name} lacks some of the tests {listed:?}"
        ));
    }
    problems.extend(run(&passing, 1)?);
    let rules = rule_tests(plan)?;
    let of = |is_asked: &dyn Fn(&str) -> bool| -> Vec<Test> {
        rules.iter().filter(|(part, _)| is_asked(part)).map(|(_, test)| test.clone()).collect()
    };
    failing.extend(of(&|part| part == name));
    problems.extend(names_todo(&failing, part)?);
    let before = parts::PARTS.iter().take_while(|other| other.name != part.name);
    let same_crates = |other: &&Part| other.packages.iter().any(|it| part.packages.contains(it));
    // The classic lab shares its crate with lab 4, but none of the code that learners write.
    let same_service = |other: &&Part| is_classic(other) == is_classic(part);
    let before: Vec<&Part> = before.filter(same_crates).filter(same_service).collect();
    if !before.is_empty() {
        problems.extend(run(&tests(&before)?, 1)?);
        problems.extend(run(&of(&|part| part < name), 1)?);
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
        for name in cells.get(3).into_iter().flat_map(|names| names.split('`').skip(1).step_by(2)) {
            match all.iter().find(|test| test.path == name) {
                Some(test) => found.push((cells[0].to_lowercase(), test.clone())),
                None => bail!("{RULES}: there is no test {name}"),
            }
        }
    }
    Ok(found)
}

/// A line without indentation, the signs that may quote it elsewhere, and a comment at its end.
fn bare(line: &str) -> &str {
    let line = line.trim().trim_start_matches(['/', '!', '#', '*', '>', '-', '+', ' ']);
    line.split(" //").next().unwrap_or(line).trim()
}

/// Whether a line is too common to reveal a solution. Declarations say what exists but not how it
/// works, every solution takes locks, and an empty match arm does nothing.
fn is_common(line: &str) -> bool {
    const STARTS: [&str; 10] =
        ["use ", "pub ", "pub(", "fn ", "impl ", "type ", "const ", "struct ", "enum ", ") -> "];
    STARTS.iter().any(|start| line.starts_with(start))
        || [".lock();", "=> {}"].iter().any(|end| line.ends_with(end))
}

/// Lines of the solutions' code that appear in the handout, even if in a comment or a document.
///
/// The solutions' comments and attributes are not looked for, because two files may well explain a
/// thing in the same words. An example in a paragraph that was cut counts as code.
fn leaks(plan: &Plan) -> Vec<String> {
    // By line: where it is, and whether it is in a skeleton.
    let mut shown: BTreeMap<&str, (&Path, usize, bool)> = BTreeMap::new();
    for (path, file) in &plan.files {
        let is_skeleton = file.source.starts_with("lab/handout/data");
        for (number, line) in file.text().lines().enumerate() {
            shown.entry(bare(line)).or_insert((path, number + 1, is_skeleton));
        }
    }
    let mut problems = Vec::new();
    let mut is_example = false;
    for LeftOut { source, line, with_file } in &plan.left_out {
        let is_comment = line.starts_with("//");
        is_example = is_comment && !with_file && is_example != bare(line).starts_with("```");
        if is_comment && !is_example || line.starts_with("#[") || line.starts_with("#![") {
            continue;
        }
        let line = bare(line);
        let is_common = is_common(line) || plan.common.iter().any(|common| common == line);
        if line.chars().count() < MIN_LEAK_LENGTH || is_common {
            continue;
        }
        // The few lines that Raft's skeleton shares with its solution are listed as common.
        let may_be_in_skeleton = *with_file && !source.starts_with(COURSE_RAFT);
        if let Some((path, number, is_skeleton)) = shown.get(line)
            && !(may_be_in_skeleton && *is_skeleton)
        {
            let (path, source) = (path.display(), source.display());
            problems.push(format!(
                "{path}:{number}: has a line cut from {source}. If it reveals nothing, add it to \
                 `common` in lab/handout/data/handout.toml: {line}"
            ));
        }
    }
    problems.dedup();
    problems
}

/// Files with a `todo!` that learners may not write.
fn uneditable_stubs(plan: &Plan) -> Vec<String> {
    let is_wrong = |(path, file): &(&PathBuf, &File)| {
        file.text().contains("todo!(") && !plan.is_editable(path)
    };
    let files = plan.files.iter().filter(is_wrong);
    files.map(|(path, _)| format!("{}: has a todo!, and is not editable", path.display())).collect()
}

/// Runs cargo. Returns the warnings, or the errors.
fn build(arguments: &[&str]) -> Result<Result<Vec<String>, String>> {
    let built = cargo().args(arguments).output().context("cannot start cargo")?;
    let text = String::from_utf8_lossy(&built.stderr).into_owned();
    if !built.status.success() {
        return Ok(Err(text));
    }
    let warnings = text.split("\n\n").filter(|paragraph| paragraph.contains("warning"));
    Ok(Ok(warnings.map(str::to_owned).collect()))
}

/// Crates that the handout in the current folder would build twice.
fn built_twice(root: &Path) -> Result<Vec<String>> {
    let packages: BTreeSet<_> = parts::PARTS.iter().flat_map(|part| part.packages).collect();
    let mut check = std::process::Command::new("bash");
    let checked = check.arg(root.join(FEATURES)).args(packages).output().context(FEATURES)?;
    let text = String::from_utf8_lossy(&checked.stderr);
    Ok(Vec::from_iter((!checked.status.success()).then(|| format!("{FEATURES}: {text}"))))
}

fn tests(parts: &[&'static Part]) -> Result<Vec<Test>> {
    let selection = Selection::Parts(parts.to_vec());
    let built = selection.build("dev", true)?;
    selection.tests(&built.binaries, None, true)
}

/// Each test must fail quickly, and for the right reason.
fn names_todo(tests: &[Test], part: &Part) -> Result<Vec<String>> {
    let name = format!("{}: ", part.name.to_uppercase());
    let mut problems = Vec::new();
    for test in tests {
        let (passed, text, mut cpu) = run_timed(test)?;
        if passed || !text.contains(&name) {
            let wrong = if passed {
                "passes without a solution"
            } else {
                "fails, but its report does not name the todo!"
            };
            let last: Vec<&str> = text.lines().filter(|it| !it.is_empty()).take(6).collect();
            problems.push(format!("{} {wrong}: {}", test.path, last.join(" | ")));
        }
        // Other processes can slow a run down through the caches, so a slow run is repeated.
        for _ in 0..2 {
            if cpu > MAX_TIME_TO_FAIL {
                cpu = cpu.min(run_timed(test)?.2);
            }
        }
        if cpu > MAX_TIME_TO_FAIL {
            problems.push(format!("{} takes {:.1} CPU s to fail", test.path, cpu.as_secs_f64()));
        }
    }
    Ok(problems)
}

/// Runs a test. Returns whether it passed, its output, and its CPU time, which depends far less on
/// the machine's load than the wall-clock time.
fn run_timed(test: &Test) -> Result<(bool, String, Duration)> {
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
    Ok((run.status.success(), String::from_utf8_lossy(&run.stdout).into_owned(), cpu))
}

/// Runs tests, and returns those that fail.
fn run(tests: &[Test], seeds: u64) -> Result<Vec<String>> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handouts_show_no_solution() {
        let problems = check_texts(&handout::root().unwrap(), &Track::ALL).unwrap();
        assert!(problems.is_empty(), "{problems:#?}");
    }

    #[test]
    fn a_model_solution_that_is_pasted_into_a_handout_is_found() {
        let root = handout::root().unwrap();
        let mut plan = unsolved(&root, Track::Course).unwrap();
        for (place, source) in [
            ("docs/labs/overview.md", "solutions/rsm/src/reader.rs"),
            ("raft/src/raft.rs", "solutions/raft/src/raft.rs"),
        ] {
            let file = plan.files.get_mut(Path::new(place)).unwrap();
            file.bytes = fs::read(root.join(source)).unwrap();
            let is_reported = |leak: &String| leak.starts_with(place) && leak.contains(source);
            assert!(leaks(&plan).iter().any(is_reported), "{source} in {place}");
        }
    }

    #[test]
    fn only_code_can_leak() {
        let leaks = |cut: &str, shown: &str| {
            let left_out = |line: &str| LeftOut {
                source: "rsm/src/reader.rs".into(),
                line: line.to_owned(),
                with_file: false,
            };
            let file = File { source: "raft/src/lib.rs".into(), bytes: shown.into() };
            let plan = Plan {
                parts: Vec::new(),
                files: BTreeMap::from([(file.source.clone(), file)]),
                editable: Vec::new(),
                left_out: cut.lines().map(left_out).collect(),
                common: Vec::new(),
            };
            leaks(&plan).len()
        };
        let prose = "the shorter paths, which programs may keep using";
        for start in ["//", "///", "//!", "#[doc(hidden)] //", "drop(state); //"] {
            let line = format!("{start} {prose}");
            assert_eq!(leaks(&line, &line) + leaks(&line, prose), 0, "{line}");
        }
        let code = "self.waiting.remove(&index).map(wake);";
        for shown in [code.to_owned(), format!("// {code}"), format!("{code} // reworded")] {
            assert_eq!(leaks(code, &shown), 1, "{shown}");
            assert_eq!(leaks(&format!("{code} // {prose}"), &shown), 1, "{shown}");
        }
        let documented = format!("/// ```\n/// {code}\n/// ```\n/// {prose}");
        assert_eq!(leaks(&documented, &documented), 1);
    }

    /// A test whose program is a shell script in `folder`.
    #[cfg(unix)]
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

    #[cfg(unix)]
    #[test]
    fn the_failures_of_stubs_stay_out_of_the_users_folder() {
        let folder = tempfile::tempdir().unwrap();
        let test = script_as_test(folder.path(), "printf %s \"$LAB_RUNS\" >runs; exit 1");
        names_todo(&[test], &parts::PARTS[2]).unwrap();
        let runs = PathBuf::from(fs::read_to_string(folder.path().join("runs")).unwrap());
        assert!(runs.is_absolute() && runs != runner::runs_folder(), "{}", runs.display());
    }

    #[cfg(unix)]
    #[test]
    fn a_stub_is_timed_by_what_it_computes_and_not_by_what_it_waits() {
        let folder = tempfile::tempdir().unwrap();
        // The kernel ends the loop after one CPU second.
        let script = "echo 3A: >&2; sleep 2; ulimit -c 0; ulimit -t 1; while :; do :; done";
        let (passed, text, cpu) = run_timed(&script_as_test(folder.path(), script)).unwrap();
        assert!(!passed && text.starts_with("3A:"), "{text}");
        assert_eq!(cpu.as_secs_f64().round(), 1.0);
    }
}
