//! The code that is mutated, the tests that apply to it, and the copy of the workspace that has all
//! its mutants.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use lab::binaries::{Built, QUICK, Selection, Test, cargo, mark_versions};

use super::generate::{self, Mutant};
use super::switch;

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

impl Code {
    /// The groups of files that share their tests: [`SOLUTIONS`] or [`LIBRARIES`].
    pub fn units(self) -> &'static [(&'static str, &'static str)] {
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

        let labs = handout::names(root, "1-5,kv3")?;
        let solved = handout::names(root, "1-2")?;
        let asked = handout::Asked { track: handout::Track::Course, labs, solved };
        let mut files = handout::Plan::new(root, asked)?.files;
        files.extend(handout::solutions::files(root)?);
        Ok(files)
    }
}

/// Whether a file is to be mutated because it begins with one of the space-separated `paths`.
pub fn is_among(file: &str, paths: &str) -> bool {
    // These two files of raft-core check the rules, so they are tests.
    let is_check = file.ends_with("/invariants.rs") || file.ends_with("/search.rs");
    !is_check && paths.split_whitespace().any(|path| file.starts_with(path))
}

/// Writes a copy of the workspace with all mutants. Returns its folder and the mutants.
pub fn write_copy(root: &Path, code: Code) -> Result<(PathBuf, Vec<Mutant>)> {
    let mut files = code.files(root)?;
    let mut mutants = Vec::new();
    let mut crate_roots = BTreeSet::new();
    for (path, file) in &mut files {
        let name = path.to_string_lossy();
        if code.units().iter().any(|(paths, _)| is_among(&name, paths)) {
            file.bytes = generate::mutate(&name, file.text(), &mut mutants)?.into_bytes();
            if let Some((folder, _)) = name.split_once("/src/") {
                crate_roots.insert(format!("{folder}/src/lib.rs"));
            }
        }
    }
    ensure!(mutants.len() <= switch::MAX_MUTANTS, "{} mutants are too many", mutants.len());

    // Each mutated crate gets the module with the switches.
    for name in crate_roots {
        let file =
            files.get_mut(Path::new(&name)).with_context(|| format!("there is no {name}"))?;
        let text = file.text();
        let switch = include_str!("switch.rs");
        file.bytes = format!("#![allow(warnings)] {text}\nmod mutant {{\n{switch}}}\n").into();
    }

    let mark = format!("mutants-of-{code:?}").to_lowercase();
    let copy = root.join("target").join(&mark);
    handout::write_tree(&files, &copy)?;
    mark_versions(&copy, &mark)?;
    Ok((copy, mutants))
}

/// Builds the tests of the copy, in the target directory of the workspace at `root`.
pub fn build(root: &Path, copy: &Path, code: Code) -> Result<Built> {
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
pub fn tests_of(selection: &Selection, built: &Built) -> Result<Vec<Test>> {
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
