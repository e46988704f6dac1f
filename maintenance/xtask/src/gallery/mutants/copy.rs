//! Writes and builds the copy of the workspace on which `lab gallery --mutants` runs its tests.
//!
//! A *mutant* is one small mechanical change, such as `<=` for `<`, which the tests should catch.
//! The copy has all mutants at once, each behind a run-time *switch*, so it is built only once.
//! The tables here say which files are mutated, and which tests apply to them.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use handout::{Files, WorkspaceCopy};
use lab::binaries::{Built, QUICK, Selection, Test};

use super::generate::{self, Mutant, UNSKIPPABLE};
use super::switch;

/// The file with the table [`UNSKIPPABLE`], for messages.
pub const GENERATOR: &str = "maintenance/xtask/src/gallery/mutants/generate.rs";

/// The code to mutate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Code {
    /// Everything that students write, with the tests of its lab
    Solutions,
    /// Raft and the path of a Put in the libraries, with the tests of their crates
    Libraries,
}

/// Files whose mutants face the same tests.
pub struct Unit {
    /// The beginnings of their paths.
    prefixes: &'static [&'static str],
    /// Parts of the labs or packages, separated by commas.
    pub tested_by: &'static str,
}

impl Unit {
    pub fn contains(&self, file: &str) -> bool {
        // These two files of raft-core check the rules, so they are tests.
        let is_check = file.ends_with("/invariants.rs") || file.ends_with("/search.rs");
        !is_check && self.prefixes.iter().any(|prefix| file.starts_with(prefix))
    }
}

const SOLUTIONS: [Unit; 7] = [
    Unit { prefixes: &["mapreduce/src/coordinator", "mapreduce/src/worker"], tested_by: "1" },
    Unit { prefixes: &["kvapi/src/clerk", "kvapi/src/store", "kvsrv/src/"], tested_by: "2" },
    Unit { prefixes: &["raft/src/raft"], tested_by: "3" },
    Unit { prefixes: &["rsm/src/lib", "rsm/src/reader"], tested_by: "4" },
    Unit { prefixes: &["kvraft/src/versioned/"], tested_by: "4b,4c" },
    Unit { prefixes: &["kvraft/src/append/"], tested_by: "kv3" },
    Unit {
        prefixes: &["shardkv/src/clerk", "shardkv/src/controller", "shardkv/src/group"],
        tested_by: "5",
    },
];

const LIBRARIES: [Unit; 4] = [
    Unit { prefixes: &["raft/core/src/consensus/"], tested_by: "raft-core,raft" },
    Unit { prefixes: &["raft/src/driver/"], tested_by: "raft" },
    Unit {
        prefixes: &[
            "rsm/src/extensions/admission/mod",
            "rsm/src/compaction.rs",
            "rsm/src/entry",
            "rsm/src/panics",
            "rsm/src/pending",
            "rsm/src/reader",
            "rsm/src/extensions/reads/mod",
            "rsm/src/service/serve",
            "rsm/src/shared",
            "rsm/src/startup",
            "rsm/src/extensions/stored/checked",
            "rsm/src/submit",
        ],
        tested_by: "rsm",
    },
    Unit { prefixes: &["kvraft/src/versioned/", "kvraft/src/replica"], tested_by: "kvraft" },
];

impl Code {
    /// The groups of files that share their tests: [`SOLUTIONS`] or [`LIBRARIES`].
    pub fn units(self) -> &'static [Unit] {
        match self {
            Code::Solutions => &SOLUTIONS,
            Code::Libraries => &LIBRARIES,
        }
    }

    /// Whether the file at this path gets mutants.
    pub fn contains(self, path: &Path) -> bool {
        self.units().iter().any(|unit| unit.contains(&path.to_string_lossy()))
    }

    /// All files of the workspace that has this code, without mutants.
    pub fn files(self, root: &Path) -> Result<Files> {
        match self {
            Code::Solutions => solution_files(root),
            Code::Libraries => handout::tracked_files(root),
        }
    }

    /// Where the workspace with its mutants is built.
    pub fn copy(self, root: &Path) -> WorkspaceCopy {
        WorkspaceCopy::new(root, &format!("mutants-of-{self:?}").to_lowercase())
    }

    /// Describes each path and statement that our tables quote, but that `files` no longer have.
    pub fn stale_quotations(self, files: &Files) -> Vec<String> {
        let mut problems = Vec::new();
        for prefix in self.units().iter().flat_map(|unit| unit.prefixes) {
            if !files.keys().any(|path| path.to_string_lossy().starts_with(prefix)) {
                problems.push(format!("{}: no file's path begins with `{prefix}`", file!()));
            }
        }

        // Only the libraries have such statements.
        if self == Code::Libraries {
            for start in UNSKIPPABLE {
                let mutated = files.iter().filter(|(path, _)| self.contains(path));
                let mut lines = mutated.flat_map(|(_, file)| file.text().lines());
                if !lines.any(|line| line.trim_start().starts_with(start)) {
                    problems.push(format!("{GENERATOR}: no statement begins with `{start}`"));
                }
            }
        }
        problems
    }
}

/// The files that students get, with the model solutions filled in.
fn solution_files(root: &Path) -> Result<Files> {
    let labs = handout::names(root, "1-5,kv3")?;
    let solved = handout::names(root, "1-2")?;
    let asked = handout::Asked { track: handout::Track::Course, labs, solved };
    let mut files = handout::Plan::new(root, asked)?.files;
    files.extend(handout::solutions::files(root)?);
    handout::make_tests_strict(&mut files);
    Ok(files)
}

/// Rewrites those `files` that belong to `code`, and returns their mutants.
pub fn insert_mutants(files: &mut Files, code: Code) -> Result<Vec<Mutant>> {
    let mut mutants = Vec::new();
    let mut crate_roots = BTreeSet::new();
    for (path, file) in files.iter_mut() {
        let name = path.to_string_lossy();
        if code.contains(path) {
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
    Ok(mutants)
}

/// Writes the mutated `files` to the copy, and builds their tests.
pub fn build(copy: &WorkspaceCopy, files: Files, code: Code) -> Result<Built> {
    let all: Vec<&str> = code.units().iter().map(|unit| unit.tested_by).collect();
    let mut command = copy.cargo(files, "test")?;
    // Most mutants fail their first test, so optimising the tests would take longer than it saves.
    command.args(["--quiet", "--no-run", "--profile", QUICK]);
    command.args(Selection::parse("", &all.join(","))?.package_options());
    command.args(if code == Code::Solutions { &["--test", "lab"][..] } else { &["--tests"] });
    command.arg("--message-format=json-render-diagnostics");
    Built::by(command)
}

/// The tests that `cargo lab test` runs for this selection.
pub fn tests_of(selection: &Selection, built: &Built) -> Result<Vec<Test>> {
    let for_sweep = false;
    let mut tests = selection.tests(&built.binaries, None, for_sweep)?;
    if let Selection::Packages(packages) = selection {
        tests.retain(|test| packages.contains(&test.package));
    }
    for binary in &built.binaries {
        let ignored = binary.ignored_tests()?;
        tests.retain(|test| test.binary != binary.path || !ignored.contains(&test.path));
    }
    Ok(tests)
}
