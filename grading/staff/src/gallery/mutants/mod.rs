//! `lab gallery --mutants`: changes the code mechanically, one token or statement at a time, and
//! runs the tests as a user does: once, under the default seed. This finds the mistakes that nobody
//! has thought of.
//!
//! ```text
//!   sources ──▶ copy with switches ──▶ one build ──▶ each test once ──▶ each mutant alone
//!            (generate.rs, switch.rs)
//! ```
//!
//! The first run of a test notes the mutants that would have changed something in it. The simulator
//! is deterministic, so all other mutants would pass that test, and skip it.

mod generate;
#[allow(dead_code, reason = "the mutated crates call its functions")]
mod switch;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::binaries::{Built, QUICK, Selection, Test, cargo, mark_versions};
use lab::drive::{End, Interrupts, Plan, drive};

use super::Runs;
use generate::Mutant;

/// The code to mutate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Code {
    /// Everything that students write, with the tests of its lab
    Solutions,
    /// Raft and the path of a Put in the libraries, with the tests of their crates
    Libraries,
}

/// The beginnings of the paths to mutate, each with the parts of the labs that test it.
const SOLUTIONS: [(&str, &str); 7] = [
    ("mapreduce/src/coordinator mapreduce/src/worker", "1"),
    ("kvapi/src/clerk kvapi/src/store kvsrv/src/", "2"),
    ("raft/src/raft", "3"),
    ("rsm/src/lib rsm/src/reader", "4"),
    ("kvraft/src/versioned/", "4b,4c"),
    ("kvraft/src/append/", "kv3"),
    ("shardkv/src/clerk shardkv/src/controller shardkv/src/group", "5"),
];

/// The same with packages.
const LIBRARIES: [(&str, &str); 4] = [
    ("raft/core/src/consensus/", "raft-core,raft"),
    ("raft/src/driver/", "raft"),
    (
        "rsm/src/compaction.rs rsm/src/hooks/admission/mod rsm/src/operation rsm/src/pending \
         rsm/src/read rsm/src/serve rsm/src/shared rsm/src/startup rsm/src/submit",
        "rsm",
    ),
    ("kvraft/src/versioned/ kvraft/src/replica", "kvraft"),
];

/// The mutants of the solutions that may pass: indented names, below their reason.
const SURVIVORS: &str = "maintenance/gallery/survivors.txt";

/// A test that is silent for this long has failed, because it is in an endless loop.
const PATIENCE: Duration = Duration::from_secs(30);

pub struct Asked<'a> {
    pub code: Code,
    /// Words, separated by commas, one of which a mutant's name must contain.
    pub names: &'a str,
    /// The time after which a mutant of the libraries skips its remaining tests.
    pub limit: Duration,
    pub jobs: usize,
}

/// Tests each mutant, and prints the survivors and the score. Returns false if a mutant of the
/// solutions has survived without a reason, or if a test fails without any mutant.
pub fn run(root: &Path, asked: &Asked<'_>) -> Result<bool> {
    let (copy, mutants) = write_copy(root, asked.code)?;
    let is_wanted = |name: &str| asked.names.split(',').any(|word| name.contains(word.trim()));
    let list = std::fs::read_to_string(root.join(SURVIVORS)).context(SURVIVORS)?;
    let mut listed: BTreeSet<&str> =
        list.lines().filter_map(|it| it.strip_prefix("    ")).collect();
    listed.retain(|name| asked.code == Code::Solutions && is_wanted(name));
    let interrupts = Interrupts::catch()?;
    let (binaries, file) = (build(root, &copy, asked.code)?, copy.with_extension("tsv"));

    let (mut results, mut problems, mut counts) = (String::new(), Vec::new(), Vec::new());
    for (paths, tested_by) in asked.code.units() {
        let mut chosen: Vec<(usize, Mutant)> = mutants.iter().cloned().enumerate().collect();
        chosen.retain(|(_, mutant)| is_among(&mutant.file, paths) && is_wanted(&mutant.name));
        if chosen.is_empty() {
            continue;
        }
        let tests = tests_of(&Selection::parse("", tested_by)?, &binaries)?;
        let stop = interrupts.clone();
        let mut probes = in_parallel(tests, asked.jobs, move |test| Probe::of(test, &stop))?;
        let broken = probes.extract_if(.., |probe| !probe.passed);
        problems.extend(broken.map(|it| format!("{} fails without any mutant", it.test.path)));
        probes.sort_by_key(|probe| probe.took);
        chosen.retain(|(number, _)| !probes.iter().any(|probe| probe.invalid.contains(number)));

        let with_limit = |(number, mutant): (usize, Mutant)| {
            let limit = match asked.code {
                Code::Libraries => asked.limit,
                // A survivor runs all its tests, so the known ones would take most of the time.
                _ if asked.names.is_empty() && listed.contains(&*mutant.name) => Duration::ZERO,
                Code::Solutions => Duration::MAX,
            };
            (number, mutant, limit)
        };
        let (chosen, stop) = (chosen.into_iter().map(with_limit).collect(), interrupts.clone());
        let judged = in_parallel(chosen, asked.jobs, move |(number, mutant, limit)| {
            Ok((*number, mutant.clone(), judge(*number, &probes, *limit, &stop)?))
        })?;
        let mut caught = 0;
        for (number, Mutant { name, line, .. }, verdict) in &judged {
            writeln!(results, "{number}\t{line}\t{name}\t{verdict}")?;
            let is_listed = listed.remove(name.as_str());
            if let Verdict::Caught(test) = verdict {
                caught += 1;
                if is_listed {
                    println!("listed as a survivor, but caught by {}: {name}", test.path);
                }
            } else if !is_listed && asked.code == Code::Solutions {
                problems.push(format!("mutant {number}, in line {line}, {verdict}:\n    {name}"));
            }
        }
        std::fs::write(&file, &results).with_context(|| file.display().to_string())?;
        println!("{tested_by}: the tests catch {caught} of {} mutants", judged.len());
        counts.push((caught, judged.len()));
    }
    ensure!(!counts.is_empty(), "no mutant's name contains `{}`", asked.names);
    problems.extend(listed.iter().map(|name| format!("{SURVIVORS} names no mutant:\n    {name}")));

    let (caught, all) = counts.iter().fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
    println!("together: {caught} of {all}; {} has the result of each", file.display());
    if !problems.is_empty() {
        println!("\n{}\n\nmaintenance/gallery/README.md says what to do", problems.join("\n"));
    }
    Ok(problems.is_empty())
}

impl Code {
    fn units(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Code::Solutions => &SOLUTIONS,
            Code::Libraries => &LIBRARIES,
        }
    }

    /// The files of its workspace.
    fn files(self, root: &Path) -> Result<BTreeMap<PathBuf, handout::File>> {
        if self == Code::Libraries {
            let read = |name: String| {
                let bytes = handout::read_source(root, &name).ok()?;
                Some((PathBuf::from(&name), handout::File { source: name.into(), bytes }))
            };
            return Ok(handout::tracked(root)?.into_iter().filter_map(read).collect());
        }
        let (labs, solved) = (handout::names(root, "1-5,kv3")?, handout::names(root, "1-2")?);
        let asked = handout::Asked { track: handout::Track::Course, labs, solved };
        let mut files = handout::Plan::new(root, asked)?.files;
        files.extend(handout::solutions::files(root)?);
        Ok(files)
    }
}

fn is_among(file: &str, paths: &str) -> bool {
    // These two files of raft-core check the rules, so they are tests.
    let is_check = file.ends_with("/invariants.rs") || file.ends_with("/search.rs");
    !is_check && paths.split_whitespace().any(|path| file.starts_with(path))
}

/// Writes a copy of the workspace with all mutants. Returns its folder and the mutants.
fn write_copy(root: &Path, code: Code) -> Result<(PathBuf, Vec<Mutant>)> {
    let (mut files, mut mutants, mut crates) = (code.files(root)?, Vec::new(), BTreeSet::new());
    for (path, file) in &mut files {
        let name = path.to_string_lossy();
        if code.units().iter().any(|(paths, _)| is_among(&name, paths)) {
            file.bytes = generate::mutate(&name, file.text(), &mut mutants)?.into_bytes();
            crates.extend(name.split_once("/src/").map(|it| format!("{}/src/lib.rs", it.0)));
        }
    }
    ensure!(mutants.len() <= switch::MAX_MUTANTS, "{} mutants are too many", mutants.len());
    for name in crates {
        let file =
            files.get_mut(Path::new(&name)).with_context(|| format!("there is no {name}"))?;
        let (text, switch) = (file.text(), include_str!("switch.rs"));
        file.bytes = format!("#![allow(warnings)] {text}\nmod mutant {{\n{switch}}}\n").into();
    }
    let mark = format!("mutants-of-{code:?}").to_lowercase();
    let copy = root.join("target").join(&mark);
    handout::write_tree(&files, &copy)?;
    mark_versions(&copy, &mark)?;
    Ok((copy, mutants))
}

fn build(root: &Path, copy: &Path, code: Code) -> Result<Built> {
    let all: Vec<&str> = code.units().iter().map(|(_, tested_by)| *tested_by).collect();
    let mut command = cargo();
    command.current_dir(copy).env("CARGO_TARGET_DIR", root.join("target"));
    // Most mutants fail their first test, so optimising the tests would take longer than it saves.
    command.args(["test", "--quiet", "--no-run", "--profile", QUICK]);
    command.args(Selection::parse("", &all.join(","))?.package_options());
    command.args(if code == Code::Solutions { &["--test", "lab"][..] } else { &["--tests"] });
    command.arg("--message-format=json-render-diagnostics");
    Built::by(command)
}

/// The tests that `cargo lab test` runs for this selection.
fn tests_of(selection: &Selection, built: &Built) -> Result<Vec<Test>> {
    let mut tests = selection.tests(&built.binaries, None, false)?;
    if let Selection::Packages(packages) = selection {
        tests.retain(|test| packages.contains(&test.package));
    }
    for binary in &built.binaries {
        let ignored = binary.ignored_tests()?;
        tests.retain(|test| test.binary != binary.path || !ignored.contains(&test.path));
    }
    Ok(tests)
}

/// The run of a test without any mutant.
struct Probe {
    test: Test,
    passed: bool,
    took: Duration,
    /// The mutants that would have changed something in this run.
    differing: BTreeSet<usize>,
    /// The mutants that would not compile without their switch.
    invalid: BTreeSet<usize>,
}

impl Probe {
    fn of(test: &Test, interrupts: &Interrupts) -> Result<Probe> {
        let (notes, began) = (tempfile::NamedTempFile::new()?, labrt::now());
        let passed = passes(test, (switch::NOTES, notes.path().display().to_string()), interrupts)?;
        let (took, notes) = (began.elapsed(), std::fs::read_to_string(&notes)?);
        let [differing, invalid] = ["", switch::INVALID].map(|prefix| {
            notes.lines().filter_map(|line| line.strip_prefix(prefix)?.parse().ok()).collect()
        });
        Ok(Probe { test: test.clone(), passed, took, differing, invalid })
    }
}

enum Verdict {
    Caught(Test),
    /// The mutant has passed `passed` of the `differing` tests in which it changes something.
    Survived {
        passed: usize,
        differing: usize,
    },
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Verdict::Caught(test) => write!(f, "is caught by {} {}", test.package, test.path),
            Verdict::Survived { differing: 0, .. } => write!(f, "changes nothing in any test"),
            Verdict::Survived { passed, differing } => {
                write!(f, "passes {passed} of the {differing} tests that it changes")
            }
        }
    }
}

/// Runs the tests in which a mutant differs, until one fails or the time is up.
fn judge(mutant: usize, probes: &[Probe], limit: Duration, stop: &Interrupts) -> Result<Verdict> {
    let tests: Vec<&Probe> = probes.iter().filter(|it| it.differing.contains(&mutant)).collect();
    let (began, mut passed) = (labrt::now(), 0);
    for Probe { test, .. } in tests.iter().take_while(|_| began.elapsed() < limit) {
        if !passes(test, (switch::ACTIVE, mutant.to_string()), stop)? {
            return Ok(Verdict::Caught(test.clone()));
        }
        passed += 1;
    }
    Ok(Verdict::Survived { passed, differing: tests.len() })
}

/// Runs a test once, without a report.
fn passes(test: &Test, variable: (&'static str, String), interrupts: &Interrupts) -> Result<bool> {
    // Without a seed, the test takes its own, as it does for users.
    let variables = vec![variable, ("LAB_SEED", String::new())];
    let tests = std::slice::from_ref(test);
    let plan =
        Plan { tests, seeds: (1, 2), jobs: 1, patience: PATIENCE, variables, ..Plan::default() };
    let mut runs = Runs::default();
    ensure!(drive(&plan, interrupts, &mut runs)? == End::Complete, "interrupted");
    Ok(runs.0.iter().all(|(_, (_, failure))| failure.is_none()))
}

/// Calls `work` for all items on `jobs` threads, and returns the results in the items' order.
pub(super) fn in_parallel<T: Send + Sync + 'static, R: Send + 'static>(
    items: Vec<T>,
    jobs: usize,
    work: impl Fn(&T) -> Result<R> + Send + Sync + 'static,
) -> Result<Vec<R>> {
    let shared = Arc::new((items, work, AtomicUsize::new(0)));
    let start = |_| {
        let shared = Arc::clone(&shared);
        labrt::spawn(move || -> Result<Vec<(usize, R)>> {
            let (items, work, next) = &*shared;
            let taken = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            taken.map_while(|at| Some(work(items.get(at)?).map(|it| (at, it)))).collect()
        })
    };
    let mut results = BTreeMap::new();
    for thread in (0..jobs).map(start).collect::<Vec<_>>() {
        results.extend(thread.join().ok().context("a thread has panicked")??);
    }
    Ok(results.into_values().collect())
}
