//! The exact summary of sweeps that `merge` prints, and the reports that it rejects. They are
//! recorded in `merge.txt`; `UPDATE_GOLDENFILES=1 cargo test -p lab` records them again.

use std::error::Error;
use std::path::PathBuf;

use goldenscript::{Command, Context};

use super::{from_make, from_shell, temporary, text};

/// Executes the commands of `merge.txt`, and removes the reports that they have saved.
struct Script {
    files: Vec<PathBuf>,
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _context: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let mut values = Vec::new();
        while let Some(value) = args.next_pos() {
            values.push(value);
        }
        args.reject_next()?;

        match command.name.as_str() {
            // `report NAME JSON` saves a report under a name.
            "report" => {
                let [name, json] = values[..] else { return Err("expected NAME JSON".into()) };
                let path = temporary(name);
                std::fs::write(&path, json)?;
                self.files.push(path);
                Ok(String::new())
            }
            // `merge NAME...` merges reports as the Makefile does, and `merge-here` as a user does.
            "merge" => merge(from_make(&["merge"]), &values),
            "merge-here" => merge(from_shell(&["merge"]), &values),
            other => Err(format!("there is no command {other}").into()),
        }
    }
}

/// Runs `lab` on these reports. Returns its output, without temporary paths, and its exit code.
fn merge(mut lab: std::process::Command, reports: &[&str]) -> Result<String, Box<dyn Error>> {
    let output = lab.args(reports.iter().map(|name| temporary(name))).output()?;
    let path_prefix = temporary("").display().to_string();
    let text = text(&output).replace(&path_prefix, "");
    Ok(format!("{text}(exit code {})\n", output.status.code().unwrap_or(-1)))
}

impl Drop for Script {
    fn drop(&mut self) {
        for path in &self.files {
            let _ = std::fs::remove_file(path);
        }
    }
}

#[test]
fn merges_are_as_recorded() {
    let mut script = Script { files: Vec::new() };
    goldenscript::run(&mut script, "tests/command/merge.txt").expect("goldenfile");
}
