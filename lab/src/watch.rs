//! `lab watch`: runs tests again whenever a source file has changed.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use clap::CommandFactory as _;

use crate::binaries::root;
use crate::last_run::modified;
use crate::{Cli, habits, options};

/// How often to check the files for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Runs `lab test` with these arguments after each change, until the user interrupts it.
pub fn watch(mut arguments: Vec<OsString>) -> Result<()> {
    // No edit would cure a mistake in the arguments.
    arguments.splice(..0, ["lab".into(), "test".into()]);
    let program = Cli::command();
    let arguments = lab_arguments::translate(&program, arguments).map_err(anyhow::Error::msg)?;
    let arguments = habits::translate(&program, arguments)?;
    if let Cli { command: crate::Command::Test(asked) } = options::parse(arguments.clone())? {
        asked.selection()?;
    }
    let root = root();
    loop {
        let before = newest(&root);
        let mut test = Command::new(std::env::current_exe()?);
        // Keep watching even if the tests fail.
        test.args(&arguments[1..]).status().context("cannot start the tests")?;
        eprintln!("waiting for a source file to change; press Ctrl-C to stop");
        let changed = loop {
            match newest(&root) {
                now if now != before => break now,
                _ => labrt::sleep(POLL_INTERVAL),
            }
        };
        let file = changed.map(|(_, path)| path).unwrap_or_default();
        println!("\n──── {}", file.strip_prefix(&root).unwrap_or(&file).display());
    }
}

/// The source file that was changed last, and when. Build folders and hidden ones are left out.
fn newest(folder: &Path) -> Option<(SystemTime, PathBuf)> {
    let entries = std::fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path());
    let of = |path: PathBuf| {
        let name = path.file_name()?.to_string_lossy().into_owned();
        if name.starts_with('.') || name == "target" {
            None
        } else if path.is_dir() {
            newest(&path)
        } else {
            let is_source = name.ends_with(".rs") || name.ends_with(".toml");
            is_source.then(|| Some((modified(&path)?, path)))?
        }
    };
    entries.filter_map(of).max()
}
