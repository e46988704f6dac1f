//! `lab watch`: runs tests again whenever a source file has changed.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use clap::CommandFactory as _;
use walkdir::{DirEntry, WalkDir};

use crate::binaries::root;
use crate::cli::cargo_syntax;
use crate::inspect::last_run::modified;
use crate::{Cli, options};

/// How often to check the files for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// The last modification of a file. Changes are ordered by time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Change {
    time: SystemTime,
    path: PathBuf,
}

/// Runs `lab test` with these arguments after each change, until the user interrupts it.
pub fn watch(arguments: Vec<OsString>) -> Result<()> {
    let command_line = checked_command_line(arguments)?;
    let root = root();
    loop {
        // Look before the tests run, so that an edit during the run starts another.
        let tested = latest_change(&root);
        let mut test = Command::new(std::env::current_exe()?);
        // Keep watching even if the tests fail.
        test.args(&command_line[1..]).status().context("cannot start the tests")?;

        eprintln!("waiting for a source file to change; press Ctrl-C to stop");
        let mut latest = latest_change(&root);
        while latest == tested {
            labrt::sleep(POLL_INTERVAL);
            latest = latest_change(&root);
        }

        let file = latest.map(|change| change.path).unwrap_or_default();
        println!("\n──── {}", file.trim_prefix(&root).display());
    }
}

/// Returns `lab test` with these arguments. A mistake in them is reported now, because no edit of a
/// source file would cure it.
fn checked_command_line(mut arguments: Vec<OsString>) -> Result<Vec<OsString>> {
    arguments.splice(..0, ["lab".into(), "test".into()]);

    // Turn variables such as `SEED=1`, and then cargo's spellings, into the options of `lab test`.
    let program = Cli::command();
    let arguments = lab_arguments::translate(&program, arguments).map_err(anyhow::Error::msg)?;
    let arguments = cargo_syntax::translate(&program, arguments)?;

    // Clap checks the options. Working out the selection checks the parts that they name.
    if let Cli { command: crate::Command::Test(args) } = options::parse(arguments.clone())? {
        args.selection()?;
    }
    Ok(arguments)
}

/// The latest change to a source file below `folder`.
fn latest_change(folder: &Path) -> Option<Change> {
    let walk = WalkDir::new(folder).min_depth(1).follow_links(true).into_iter();
    walk.filter_entry(|entry| !is_hidden_or_built(entry))
        .flatten()
        .map(DirEntry::into_path)
        .filter(|path| path.extension().is_some_and(|ending| ending == "rs" || ending == "toml"))
        .filter_map(|path| Some(Change { time: modified(&path)?, path }))
        .max()
}

fn is_hidden_or_built(entry: &DirEntry) -> bool {
    let name = entry.file_name().to_string_lossy();
    name.starts_with('.') || name == "target"
}
