//! The optional outputs for tools: a line of JSON for each run, and the histories of passing runs.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use crate::outcome::Outcome;
use crate::settings::Settings;
use crate::test_id::TestId;

/// Appends to the file of `LAB_SUMMARY`, and writes histories to the folder of `LAB_HISTORY`.
///
/// # Errors
/// A line that names the output that could not be written.
pub(crate) fn write_outputs(
    test: &TestId,
    settings: &Settings,
    outcome: &Outcome,
) -> Result<(), String> {
    if let Some(path) = &settings.summary {
        append_summary(path, test, outcome)
            .map_err(|error| format!("LAB_SUMMARY={}: {error}", path.display()))?;
    }
    if let Some(folder) = &settings.history
        && outcome.verdict.is_pass()
    {
        write_histories(folder, test, outcome)
            .map_err(|error| format!("LAB_HISTORY={}: {error}", folder.display()))?;
    }
    Ok(())
}

/// Appends the run's record in a single write, because several processes share the file.
fn append_summary(path: &Path, test: &TestId, outcome: &Outcome) -> io::Result<()> {
    let line = serde_json::to_string(&outcome.to_run_record(test))? + "\n";
    let mut file = fs::OpenOptions::new().create(true).append(true).open(path)?;
    file.write_all(line.as_bytes())
}

fn write_histories(folder: &Path, test: &TestId, outcome: &Outcome) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    let path = folder.join(format!("{}-{}.jsonl", test.name(), outcome.name()));
    let path_of_history = |name, _| (name == "history").then(|| path.clone());
    for written in outcome.run.write_artifacts(!outcome.verdict.is_pass(), path_of_history) {
        written.result?;
    }
    Ok(())
}
