//! Remembers the last build of tests, and repeats it only if a file has changed since. Cargo takes
//! 0.1 to 0.2 s to find that none has.
//!
//! As for cargo, a file has changed if it was modified after the build began. Changes outside the
//! workspace, such as a new compiler, are not noticed.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::binaries::{Artifact, Built};

/// Files in the workspace that change every build. Some may not exist.
const OF_ALL_PACKAGES: [&str; 5] =
    ["Cargo.toml", "Cargo.lock", ".cargo/config.toml", "rust-toolchain.toml", "rust-toolchain"];

#[derive(Serialize, Deserialize)]
struct LastBuild {
    /// The workspace, the command, and the variables that change what cargo builds.
    key: String,
    started: SystemTime,
    /// The files from which the workspace's crates were built.
    sources: BTreeSet<PathBuf>,
    /// When each binary was written. Another build may replace it.
    written: Vec<SystemTime>,
    /// Cargo's messages about programs. Reading those about libraries would take milliseconds.
    messages: String,
}

/// Runs a cargo command as [`Built::by`] does, unless `memory` says that it was the last one and
/// that nothing has changed since.
pub fn repeat(command: &mut Command, workspace: &Path, memory: &Path) -> Result<Built> {
    let key = key(command, workspace);
    if let Some(last) = read(memory)
        && last.key == key
        && !last.is_outdated(workspace)
    {
        return Ok(Built::read(last.messages.as_bytes()));
    }
    // The time of the file system. A source that changes during the build is newer.
    let started = memory.parent().map_or(Ok(()), fs::create_dir_all);
    let started = started.and_then(|()| File::create(memory)?.metadata()?.modified());
    let messages = Built::messages(command)?;
    let built = Built::read(&messages);
    let messages = String::from_utf8_lossy(&messages).into_owned();
    // Without a complete memory, the next command asks cargo again.
    if let (Ok(started), Some(sources), Ok(written)) =
        (started, sources(&messages, workspace), written(&built))
    {
        let programs = messages.lines().filter(|line| !line.contains("\"executable\":null"));
        let messages = programs.collect::<Vec<_>>().join("\n");
        let last = LastBuild { key, started, sources, written, messages };
        let _ = fs::write(memory, serde_json::to_vec(&last)?);
    }
    Ok(built)
}

fn key(command: &Command, workspace: &Path) -> String {
    let mut variables: Vec<_> = std::env::vars_os()
        .filter(|(name, _)| {
            let name = name.to_string_lossy();
            name.starts_with("CARGO_") || name.starts_with("RUST")
        })
        .collect();
    variables.sort();
    format!("{workspace:?} {:?} {variables:?}", command.get_args())
}

fn read(memory: &Path) -> Option<LastBuild> {
    serde_json::from_slice(&fs::read(memory).ok()?).ok()
}

impl LastBuild {
    /// Whether a file has changed or is missing.
    fn is_outdated(&self, workspace: &Path) -> bool {
        // Some file systems keep only seconds, so the same time may be later.
        let has_changed = |path: &Path| {
            let modified = fs::metadata(path).and_then(|metadata| metadata.modified());
            modified.map_or(true, |time| time >= self.started)
        };
        let built = Built::read(self.messages.as_bytes());
        OF_ALL_PACKAGES.iter().any(|name| {
            let file = workspace.join(name);
            file.exists() && has_changed(&file)
        }) || self.sources.iter().any(|source| has_changed(source))
            || written(&built).ok().as_ref() != Some(&self.written)
    }
}

fn written(built: &Built) -> io::Result<Vec<SystemTime>> {
    built.binaries.iter().map(|binary| fs::metadata(&binary.path)?.modified()).collect()
}

/// The manifests and sources of the crates in the workspace. `None` if some cannot be found.
fn sources(messages: &str, workspace: &Path) -> Option<BTreeSet<PathBuf>> {
    let mut sources = BTreeSet::new();
    for artifact in Artifact::all(messages).filter(|it| it.package_id.starts_with("path+")) {
        sources.extend(sources_of(artifact.filenames.first()?, workspace)?);
        sources.insert(artifact.manifest_path);
    }
    Some(sources)
}

/// The sources of a built file. The compiler lists them in a file beside it: `raft-1f.d` for
/// `libraft-1f.rlib`, with the line `raft-1f.d: raft/src/lib.rs raft/src/events.rs`.
fn sources_of(built: &Path, workspace: &Path) -> Option<Vec<PathBuf>> {
    let stem = built.file_stem()?.to_str()?;
    let list = |stem: &str| fs::read_to_string(built.with_file_name(format!("{stem}.d"))).ok();
    let text = list(stem).or_else(|| list(stem.strip_prefix("lib")?))?;
    let (_, names) = text.lines().next()?.split_once(": ")?;
    // A space in a name is written as `\ `.
    let names = names.replace("\\ ", "\0");
    Some(names.split_whitespace().map(|name| workspace.join(name.replace('\0', " "))).collect())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A command that pretends to be cargo. It builds the test `binary` in `folder` and adds a line
    /// to the file `runs`.
    fn build(folder: &Path, name: &str) -> Command {
        let binary = folder.join("binary");
        let message = serde_json::json!({
            "package_id": "path+file:///one#0.1.0", "manifest_path": folder.join("one.toml"),
            "target": { "name": name, "kind": ["test"] }, "profile": { "test": true },
            "filenames": [binary], "executable": binary,
        });
        let mut command = Command::new("sh");
        command.args(["-c", r#"echo "$1"; echo run >> "$2""#, "-", &message.to_string()]);
        command.arg(folder.join("runs"));
        command
    }

    #[test]
    fn a_build_is_repeated_only_after_a_change() {
        let folder = std::env::temp_dir().join(format!("lab last build {}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let write = |name: &str| fs::write(folder.join(name), "").unwrap();
        for name in ["one.toml", "one.rs", "a table.md", "Cargo.lock", "binary"] {
            write(name);
        }
        fs::write(folder.join("binary.d"), "binary: one.rs a\\ table.md\n\none.rs:\n").unwrap();
        let runs_after = |change: &dyn Fn(), name: &str, workspace: &Path| {
            // Even a file system that keeps only milliseconds can tell the times apart.
            let pause = || labrt::sleep(Duration::from_millis(20));
            pause();
            change();
            pause();
            let built =
                repeat(&mut build(&folder, name), workspace, &folder.join("memory")).unwrap();
            assert_eq!(built.binaries[0].path, folder.join("binary"));
            fs::read_to_string(folder.join("runs")).unwrap().lines().count()
        };
        let nothing = || ();
        assert_eq!(runs_after(&nothing, "lab", &folder), 1);
        assert_eq!(runs_after(&nothing, "lab", &folder), 1);
        let mut runs = 1;
        // The last one is the binary itself, which another build has replaced.
        for changed in
            ["one.rs", "a table.md", "one.toml", "Cargo.lock", "rust-toolchain", "binary"]
        {
            runs += 1;
            assert_eq!(runs_after(&|| write(changed), "lab", &folder), runs, "{changed}");
            assert_eq!(runs_after(&nothing, "lab", &folder), runs, "after {changed}");
        }
        let remove = || fs::remove_file(folder.join("one.rs")).unwrap();
        assert_eq!(runs_after(&remove, "lab", &folder), runs + 1, "a removed source");
        write("one.rs");
        assert_eq!(runs_after(&nothing, "lab", &folder), runs + 2);
        assert_eq!(runs_after(&nothing, "other", &folder), runs + 3, "another command");
        assert_eq!(runs_after(&nothing, "other", Path::new("copy")), runs + 4, "a copy");
        fs::remove_dir_all(&folder).unwrap();
    }
}
