//! One run of an experiment's scene or lab test, with its change or without.
//!
//! Both versions of the code are in the same test binary, and an environment variable chooses one.
//! A scene is a scripted test, which saves what happened as a [`Story`].

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use lab::worker::report_key;
use runner::protocol::Line;

use crate::list::{Experiment, LabTest};
use crate::story::{self, Story};
use crate::workspace::{SCENES, Workspace};

/// Any seed would do, because a scene leaves nothing to chance.
const SCENE_SEED: &str = "1";

/// The code that a run uses.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Code {
    Correct,
    /// With the experiment's wrong design.
    Changed,
}

/// An environment variable for the process of a test.
pub struct EnvVar {
    pub name: &'static str,
    pub value: String,
}

/// What a scene leaves behind.
pub struct SceneRun {
    pub story: Story,
    /// The directory with the trace of the run.
    pub folder: PathBuf,
}

/// Runs the scene of an experiment.
pub fn scene(experiment: &Experiment, workspace: &Workspace, code: Code) -> Result<SceneRun> {
    let name = &experiment.name;
    let subfolder = match code {
        Code::Correct => "correct",
        Code::Changed => "changed",
    };
    let runs = workspace.folder.join("runs").join(name).join(subfolder);
    named_scene(name, workspace, &runs, switch(experiment, workspace, code))
}

/// Runs any scene, even one that belongs to no experiment. Its files go below `runs`.
pub fn named_scene(
    name: &str,
    workspace: &Workspace,
    runs: &Path,
    variable: EnvVar,
) -> Result<SceneRun> {
    let mut command = workspace.test(SCENES, &name.replace('-', "_"))?.command();
    set_environment(&mut command, variable, runs);
    // A replay writes the trace even though the run passes.
    command.env("LAB_SEED", SCENE_SEED).env("LAB_REPLAY", "1");

    let output = command.output().with_context(|| format!("cannot start the scene {name}"))?;
    ensure!(
        output.status.success(),
        "the scene {name} did not reach its end. Has the code in solutions/ been changed?\n{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );

    // The test runner names the directory of a run after the test and its seed.
    let folder = runs.join(format!("scene-{SCENE_SEED}"));
    Ok(SceneRun { story: read_story(&folder.join(story::FILE))?, folder })
}

fn read_story(path: &Path) -> Result<Story> {
    let context = || format!("cannot read {}", path.display());
    let text = fs::read_to_string(path).with_context(context)?;
    serde_json::from_str(&text).with_context(context)
}

/// Runs the lab test of an experiment. Returns the lines of its report, or `None` if it passes.
pub fn lab_test_failure(
    experiment: &Experiment,
    workspace: &Workspace,
    code: Code,
) -> Result<Option<Vec<String>>> {
    let LabTest { package, name, seed } = &experiment.lab_test;
    // The test marks its machine-readable lines with this key, to set them apart from other output.
    let key = report_key();
    let mut command = workspace.test(package, name)?.command();
    let runs = workspace.folder.join("runs").join(&experiment.name);
    set_environment(&mut command, switch(experiment, workspace, code), &runs);
    command.env("LAB_SEED", seed.to_string()).env("LAB_REPORT", &key);

    let output = command.output().with_context(|| format!("cannot start the test {name}"))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    for line in stdout.lines().filter_map(|line| Line::parse(&key, line)) {
        let Line::TestEnded { passed, failures, .. } = line else { continue };
        if let Some(failure) = failures.into_iter().next() {
            return Ok(Some(failure.report));
        }
        if passed {
            return Ok(None);
        }
    }

    let stderr = String::from_utf8_lossy(&output.stderr);
    bail!("{}: the test {name} gave no verdict ({}):\n{stderr}", experiment.name, output.status)
}

/// The variable that turns the change of an experiment on or off.
fn switch(experiment: &Experiment, workspace: &Workspace, code: Code) -> EnvVar {
    let value = match code {
        Code::Correct => String::new(),
        Code::Changed => workspace.switch(experiment).to_string(),
    };
    EnvVar { name: handout::plant::VARIABLE, value }
}

/// Hides the user's settings from a test, and gives it `variable` and a directory for its files.
fn set_environment(command: &mut Command, variable: EnvVar, runs: &Path) {
    for name in handout::RUN_VARIABLES {
        command.env_remove(name);
    }
    command.env(variable.name, variable.value).env("LAB_RUNS", runs);
}
