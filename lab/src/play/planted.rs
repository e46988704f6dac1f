//! The playground's test in a build with a bug from the gallery. Only the program `staff` can make
//! such a build, so `lab replay` asks it for one when a saved schedule names a bug.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::binaries::Test;
use crate::programs;

/// What `staff gallery --bug NAME --build-for-play` prints, as JSON.
#[derive(Serialize, Deserialize)]
pub struct PlantedTest {
    pub test: Test,
    /// The environment variables that switch the bug on.
    pub variables: Vec<(String, String)>,
}

impl PlantedTest {
    /// Builds the test with the bug of this name.
    pub(crate) fn build(bug: &str) -> Result<PlantedTest> {
        let printed = ask_staff(bug)
            .with_context(|| format!("cannot plant the bug {bug}, which the schedule names"))?;
        serde_json::from_slice(&printed).context("`staff` and `lab` are of different releases")
    }
}

/// Has `staff` build the test, and returns its standard output.
fn ask_staff(bug: &str) -> Result<Vec<u8>> {
    let mut staff = programs::command_for("staff")?;
    staff.args(["gallery", &format!("--bug={bug}"), "--build-for-play"]).stderr(Stdio::inherit());
    let output = staff.output().context("cannot start staff")?;
    ensure!(output.status.success(), "staff has failed");
    Ok(output.stdout)
}
