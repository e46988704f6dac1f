//! Generates and builds the cargo workspace in which the experiments run.
//!
//! It begins as the students' copy of the labs with our model solutions filled in, as for `make
//! test-solutions`. All experiments are then added to it, so that one build serves them all.
//!
//! An experiment's *edits* are its wrong design. They are *planted*: compiled in, but active only
//! if their numbered *switch* is turned on at run time. Its *support* is further edits, which
//! always apply. Its *scene* is a scripted test that provokes the failure.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use handout::edits::Edit;
use handout::plant::{locate, plant};
use handout::{File, Files, WorkspaceCopy};
use lab::binaries::{Built, Selection, Test, absolute};

use crate::diff;
use crate::list::Experiment;

/// Each experiment is a single short run, so optimising or keeping anything for a later build would
/// cost more than it saves.
const PROFILE_SETTINGS: [&str; 3] = ["opt-level=0", "debug=false", "incremental=false"];

/// The package with the scenes, and its directory in the workspace.
pub const SCENES: &str = "scenes";

/// The sources of that package, relative to the repository.
const SCENE_SOURCES: &str = "lab/experiments/scenes";

const SCENES_MANIFEST: &str = r#"[package]
name = "scenes"
version.workspace = true
edition.workspace = true

[[test]]
name = "lab"
path = "main.rs"

[dev-dependencies]
kvapi.workspace = true
kvraft.path = "../kvraft"
labgob.workspace = true
labrpc.workspace = true
labrt.workspace = true
parking_lot.workspace = true
raft.workspace = true
rsm.workspace = true
runner.workspace = true
serde.workspace = true
serde_json.workspace = true
shardkv.path = "../shardkv"
tester.workspace = true
"#;

/// Functions that the scenes need, and the files of the model solutions to which they are appended.
const HOOKS: [(&str, &str); 2] = [
    ("hooks/raft.rs", "raft/src/raft.rs"),
    ("hooks/machine.rs", "kvraft/src/versioned/machine.rs"),
];

/// The texts of Rust files by their relative paths, which is the form that [`plant`] works on.
type Texts = BTreeMap<String, String>;

/// The generated workspace, once it is built.
pub struct Workspace {
    /// The repository.
    pub root: PathBuf,
    /// `target/experiments`.
    pub folder: PathBuf,
    /// The files without any change.
    original: Files,
    /// The names of all experiments. The position of a name is the number of its switch.
    switches: Vec<String>,
    built: Built,
}

impl Workspace {
    /// Writes the workspace with `all` experiments, and builds the scenes and the lab tests of
    /// these `packages`. Fails if one of the `wanted` experiments does not fit the sources.
    pub fn build(
        root: &Path,
        all: &[Experiment],
        wanted: &[&Experiment],
        packages: &BTreeSet<String>,
    ) -> Result<Workspace> {
        let target = match std::env::var_os("CARGO_TARGET_DIR") {
            Some(folder) => absolute(Path::new(&folder)),
            None => root.join("target"),
        };
        let folder = target.join("experiments");
        let copy = WorkspaceCopy {
            folder: folder.join("workspace"),
            target,
            ..WorkspaceCopy::new(root, "experiments")
        };

        let original = handout::solutions::in_handout(root)?;
        let mut files = plant_experiments(&original, all, wanted)?;
        add_scenes(root, &mut files)?;
        let command = build_command(&copy, files, packages)?;

        let switches = all.iter().map(|experiment| experiment.name.clone()).collect();
        let built = Built::by(command)?;
        Ok(Workspace { root: root.to_path_buf(), folder, original, switches, built })
    }

    /// The test of this package that has this name.
    pub fn test(&self, package: &str, name: &str) -> Result<Test> {
        let mut binaries = self.built.binaries.clone();
        binaries.retain(|binary| binary.package == package);
        let for_sweep = true; // like a sweep over many seeds, we need tests that take a seed
        let tests = Selection::Workspace.tests(&binaries, Some(name), for_sweep)?;
        let test = tests.into_iter().find(|test| test.name() == name);
        test.with_context(|| format!("{package} has no test {name}"))
    }

    /// The number of the switch that turns the change of an experiment on.
    pub fn switch(&self, experiment: &Experiment) -> usize {
        let position = self.switches.iter().position(|name| *name == experiment.name);
        position.expect("all experiments are planted")
    }

    /// The lines that these edits change, with the paths that they have in the repository.
    pub fn diff(&self, edits: &[Edit]) -> Result<String> {
        let diffs = edits.iter().map(|edit| {
            let file = &self.original[Path::new(&edit.file)]; // planting has found it
            diff::diff(&file.source.to_string_lossy(), file.text(), edit)
        });
        diffs.collect()
    }
}

/// Writes `files` to the copy. Returns the command that builds the scenes and the lab tests of
/// `packages` there.
fn build_command(
    copy: &WorkspaceCopy,
    files: Files,
    packages: &BTreeSet<String>,
) -> Result<Command> {
    let manifests = files.iter().filter(|(path, _)| path.ends_with("Cargo.toml"));
    let all_packages: Vec<String> =
        manifests.filter_map(|(_, file)| handout::package_name(file.text())).collect();

    let mut command = copy.cargo(files, "test")?;
    command.args(["--no-run", "--test", "lab"]);
    command.arg("--message-format=json-render-diagnostics");
    for package in packages.iter().map(String::as_str).chain([SCENES]) {
        command.args(["--package", package]);
    }
    for package in all_packages {
        for setting in PROFILE_SETTINGS {
            command.arg(format!("--config=profile.test.package.{package}.{setting}"));
        }
    }
    Ok(command)
}

/// The files with the changes of all experiments. If the reader has edited the lines that an
/// experiment changes, it is left out, which is an error only if it is `wanted`.
fn plant_experiments(
    original: &Files,
    all: &[Experiment],
    wanted: &[&Experiment],
) -> Result<Files> {
    let sources = original.iter().filter(|(path, _)| path.extension() == Some("rs".as_ref()));
    let mut texts: Texts =
        sources.map(|(path, file)| (path.display().to_string(), file.text().to_owned())).collect();

    // An experiment that is left out keeps its place, because that is the number of its switch.
    let mut switches: Vec<(&str, &[Edit])> = Vec::new();
    for experiment in all {
        let name = experiment.name.as_str();
        match check_edits(&texts, experiment).and_then(|()| apply_support(&texts, experiment)) {
            Ok(changed) => {
                texts.extend(changed);
                switches.push((name, &experiment.edits));
            }
            Err(error) if wanted.iter().any(|candidate| candidate.name == name) => {
                let advice = "undo your edit of these lines in solutions/";
                return Err(error.context(format!("{name} cannot make its change; {advice}")));
            }
            Err(_) => switches.push((name, &[])),
        }
    }

    plant(&mut texts, switches)?;
    let mut files = original.clone();
    for (path, text) in texts {
        files.entry(path.into()).and_modify(|file| file.bytes = text.into_bytes());
    }
    Ok(files)
}

/// Fails unless the sources still have the code that the experiment's edits replace.
fn check_edits(texts: &Texts, experiment: &Experiment) -> Result<()> {
    for edit in &experiment.edits {
        locate(texts.get(&edit.file).map_or("", String::as_str), edit)?;
    }
    Ok(())
}

/// Returns new versions of those files that the support of an experiment changes.
fn apply_support(texts: &Texts, experiment: &Experiment) -> Result<Texts> {
    let text_of = |edit: &Edit| texts.get(&edit.file).cloned().unwrap_or_default();
    let mut changed = Texts::new();
    for edit in &experiment.support {
        let text = changed.entry(edit.file.clone()).or_insert_with(|| text_of(edit));
        *text = diff::applied(text, edit)?;
    }
    Ok(changed)
}

/// Adds the package of the scenes to the workspace, and their hooks to the model solutions.
fn add_scenes(root: &Path, files: &mut Files) -> Result<()> {
    let sources = root.join(SCENE_SOURCES);
    copy_scenes_package(&sources, files)?;
    append_hooks(&sources, files)?;
    list_scenes_as_member(files)
}

fn copy_scenes_package(sources: &Path, files: &mut Files) -> Result<()> {
    for entry in fs::read_dir(sources).context(SCENE_SOURCES)? {
        let entry = entry?;
        let source = entry.path();
        if source.extension().is_some_and(|extension| extension == "rs") {
            let path = Path::new(SCENES).join(entry.file_name());
            files.insert(path, File { bytes: read(&source)?, source });
        }
    }
    let manifest = File { source: file!().into(), bytes: SCENES_MANIFEST.into() };
    files.insert(Path::new(SCENES).join("Cargo.toml"), manifest);
    Ok(())
}

fn append_hooks(sources: &Path, files: &mut Files) -> Result<()> {
    for (hook, path) in HOOKS {
        let file = files.get_mut(Path::new(path)).context(path)?;
        file.bytes.extend(read(&sources.join(hook))?);
    }
    Ok(())
}

fn list_scenes_as_member(files: &mut Files) -> Result<()> {
    let workspace = files.get_mut(Path::new("Cargo.toml")).context("Cargo.toml")?;
    let members = format!("\nmembers = [\"{SCENES}\",");
    workspace.bytes = workspace.text().replacen("\nmembers = [", &members, 1).into_bytes();
    Ok(())
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| path.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This needs no compiler, so `make test-all` notices a change that breaks an experiment.
    #[test]
    fn all_experiments_fit_the_sources() {
        let root = handout::root().unwrap();
        let all = crate::list::read(&root).unwrap();
        let original = handout::solutions::in_handout(&root).unwrap();
        let mut files = plant_experiments(&original, &all, &Vec::from_iter(&all)).unwrap();
        add_scenes(&root, &mut files).unwrap();

        // Each experiment also needs its chapter, and a scene of its name.
        let scenes = files.iter().filter(|(path, _)| path.starts_with(SCENES));
        let scenes: String = scenes.map(|(_, file)| file.text()).collect();
        for Experiment { name, chapter, .. } in all {
            assert!(root.join(&chapter).is_file(), "{name}: there is no {chapter}");
            assert!(scenes.contains(&format!("fn {}()", name.replace('-', "_"))), "{name}");
        }
    }

    /// The edit is the one that solutions/README.md suggests.
    #[test]
    fn an_edit_of_the_solutions_stops_only_the_experiment_that_it_touches() {
        let root = handout::root().unwrap();
        let all = crate::list::read(&root).unwrap();
        let mut files = handout::solutions::in_handout(&root).unwrap();
        let raft = files.get_mut(Path::new("raft/src/raft.rs")).unwrap();
        let term_check = " && state.term_at(quorum_index) == Some(state.term)";
        raft.bytes = raft.text().replace(term_check, "").into_bytes();

        // The experiment that changes the same line can no longer run.
        let (touched, others): (Vec<_>, Vec<_>) =
            all.iter().partition(|candidate| candidate.name == "figure-8");
        let error = plant_experiments(&files, &all, &touched).err().unwrap().to_string();
        assert!(error.starts_with("figure-8 cannot make its change"), "{error}");

        // All others are still planted, and their switches keep their numbers.
        let planted = plant_experiments(&files, &all, &others).unwrap();
        for (switch, Experiment { name, edits, .. }) in all.iter().enumerate() {
            let text = planted[Path::new(&edits[0].file)].text();
            assert_eq!(text.contains(&format!("on({switch})")), name != "figure-8", "{name}");
        }
    }
}
