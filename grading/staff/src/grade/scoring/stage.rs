//! The files that the code of a submission may see while it runs.
//!
//! The sandbox may run a test as another user, who cannot enter the grader's build folder. So the
//! test binaries are staged in a temporary folder first.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use lab::binaries::Test;
use tempfile::TempDir;

use super::sandbox::{PROBE_EXIT_CODE, Sandbox};

/// A temporary folder with copies of the test binaries that every user may execute, and a subfolder
/// that every user may write to. It is removed on drop.
pub struct Stage {
    folder: TempDir,
    /// Where replays leave their files.
    pub replay_folder: PathBuf,
    /// The tests, with the paths of the copies.
    pub tests: Vec<Test>,
}

impl Stage {
    pub fn new(tests: &[Test]) -> Result<Stage> {
        let problem = "cannot write to the temporary folder";
        let folder = tempfile::Builder::new().prefix("lab-grade-").tempdir().context(problem)?;
        let replay_folder = folder.path().join("lab");
        let mut stage = Stage { replay_folder, folder, tests: tests.to_vec() };
        stage.fill().context(problem)?;
        Ok(stage)
    }

    /// Checks that the sandbox can start a program in such a folder. If it could not, every run of
    /// every submission would fail, and look like the student's fault.
    pub fn check(sandbox: &Sandbox) -> Result<()> {
        let stage = Stage::new(&[])?;
        let probe = stage.folder.path().join("probe");
        fs::write(&probe, format!("#!/bin/sh\nexit {PROBE_EXIT_CODE}\n"))?;
        fs::set_permissions(&probe, Permissions::from_mode(0o755))?;

        ensure!(
            sandbox.exit_code(&probe, &[], stage.folder.path()) == Some(PROBE_EXIT_CODE),
            "the sandbox cannot run programs in {}. Set TMPDIR to a folder that every user may \
             enter, on a file system without `noexec`",
            std::env::temp_dir().display()
        );
        Ok(())
    }

    /// Copies the binaries into the folder, and opens it to all users.
    fn fill(&mut self) -> std::io::Result<()> {
        let set_mode = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode));
        let folder = self.folder.path();
        fs::create_dir(&self.replay_folder)?;
        // The runner recognises cargo's target folder by this file.
        fs::write(folder.join("CACHEDIR.TAG"), "")?;

        for test in &mut self.tests {
            // Cargo gives each binary a name of its own.
            let copy = folder.join(test.binary.file_name().unwrap_or_default());
            if !copy.exists() {
                fs::copy(&test.binary, &copy)?;
                set_mode(&copy, 0o755)?;
            }
            test.binary = copy;
            test.folder = folder.to_owned();
        }

        set_mode(folder, 0o755)?;
        set_mode(&self.replay_folder, 0o777)
    }
}
