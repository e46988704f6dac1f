//! The playground's test in a build with a bug from the gallery. Only the program `xtask` can make
//! such a build, so `lab replay` asks it for one when a saved schedule names a bug.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::binaries::Test;
use crate::programs;

/// What `xtask gallery --bug NAME --build-for-play` prints, as JSON.
#[derive(Serialize, Deserialize)]
pub struct PlantedTest {
    pub test: Test,
    /// The environment variables that switch the bug on.
    pub variables: Vec<(String, String)>,
}

impl PlantedTest {
    /// Builds the test with the bug of this name.
    pub(crate) fn build(bug: &str) -> Result<PlantedTest> {
        let printed = ask_xtask(bug)
            .with_context(|| format!("cannot plant the bug {bug}, which the schedule names"))?;
        serde_json::from_slice(&printed).context("`xtask` and `lab` are of different releases")
    }
}

/// Has `xtask` build the test, and returns its standard output.
fn ask_xtask(bug: &str) -> Result<Vec<u8>> {
    let mut xtask = programs::command_for("xtask")?;
    xtask.args(["gallery", &format!("--bug={bug}"), "--build-for-play"]).stderr(Stdio::inherit());
    let output = xtask.output().context("cannot start xtask")?;
    ensure!(output.status.success(), "xtask has failed");
    Ok(output.stdout)
}
