//! One run of an experiment's scene or lab test, with its change or without.
//!
//! Both versions of the code are in the same binary, and the environment [`VARIABLE`] chooses one.
//! A scene is a scripted test, which saves what happened as a [`Story`].

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use handout::plant::VARIABLE;
use lab::worker::report_key;
use runner::protocol::Line;

use crate::list::{Experiment, LabTest};
use crate::story::{self, Story};
use crate::workspace::{SCENES, Workspace};

/// Variables with which the user may have asked for other runs than those that the book describes.
const CHOICES: [&str; 3] = ["LAB_DISK", "LAB_LOAD", "LAB_RULES"];

/// The code that a run uses.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Code {
    Correct,
    Changed,
}

/// Runs the scene of an experiment. Returns its story, and the directory with its trace.
pub fn scene(
    experiment: &Experiment,
    workspace: &Workspace,
    code: Code,
) -> Result<(Story, PathBuf)> {
    let name = &experiment.name;
    let runs = workspace.folder.join("runs").join(name).join(format!("{code:?}").to_lowercase());
    scene_with(name, workspace, &runs, switch(experiment, workspace, code))
}

/// Runs the scene with this name, with one further variable. Its files go below `runs`.
pub fn scene_with(
    name: &str,
    workspace: &Workspace,
    runs: &Path,
    variable: Variable,
) -> Result<(Story, PathBuf)> {
    let mut command = workspace.test(SCENES, &name.replace('-', "_"))?.command();
    prepare(&mut command, variable, runs);
    // A replay writes the trace even though the run passes.
    command.env("LAB_SEED", "1").env("LAB_REPLAY", "1");

    let output = command.output().with_context(|| format!("cannot start the scene {name}"))?;
    ensure!(
        output.status.success(),
        "the scene {name} did not reach its end. Has the code in solutions/ been changed?\n{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );

    let folder = runs.join("scene-1");
    let path = folder.join(story::FILE);
    let context = || format!("cannot read {}", path.display());
    let text = fs::read_to_string(&path).with_context(context)?;
    Ok((serde_json::from_str(&text).with_context(context)?, folder))
}

/// Runs the lab test of an experiment. Returns its report if it fails.
pub fn test(
    experiment: &Experiment,
    workspace: &Workspace,
    code: Code,
) -> Result<Option<Vec<String>>> {
    let LabTest { package, name, seed } = &experiment.lab_test;
    let key = report_key();
    let mut command = workspace.test(package, name)?.command();
    let runs = workspace.folder.join("runs").join(&experiment.name);
    prepare(&mut command, switch(experiment, workspace, code), &runs);
    command.env("LAB_SEED", seed.to_string()).env("LAB_REPORT", &key);

    let output = command.output().with_context(|| format!("cannot start the test {name}"))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    for line in stdout.lines().filter_map(|line| Line::parse(&key, line)) {
        if let Line::TestEnded { passed, failures, .. } = line
            && (passed || !failures.is_empty())
        {
            return Ok(failures.into_iter().next().map(|failed| failed.report));
        }
    }

    let stderr = String::from_utf8_lossy(&output.stderr);
    bail!("{}: the test {name} gave no verdict ({}):\n{stderr}", experiment.name, output.status)
}

/// The name and the value of an environment variable.
type Variable = (&'static str, String);

/// The variable that turns the change of an experiment on or off.
fn switch(experiment: &Experiment, workspace: &Workspace, code: Code) -> Variable {
    match code {
        Code::Correct => (VARIABLE, String::new()),
        Code::Changed => (VARIABLE, workspace.switch(experiment).to_string()),
    }
}

/// Sets a variable, and the directory for the files of the run.
fn prepare(command: &mut Command, (name, value): Variable, runs: &Path) {
    for variable in CHOICES {
        command.env_remove(variable);
    }
    command.env(name, value).env("LAB_RUNS", runs);
}
