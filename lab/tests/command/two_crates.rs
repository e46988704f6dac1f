//! A tiny generated workspace, for tests in which `lab` has to build something.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use super::from_make;

/// A temporary workspace with the crates `one` and `two`.
pub struct TwoCrates {
    root: PathBuf,
    /// The folder above `root` is temporary too, so that a test can put settings there.
    _parent: TempDir,
}

impl TwoCrates {
    /// Gives each crate one test with this `body`, in which the variable `name` holds the name of
    /// the crate. The test runs in the folder of its crate.
    pub fn with_test(body: &str) -> TwoCrates {
        let parent = tempfile::tempdir().unwrap();
        let workspace = TwoCrates { root: parent.path().join("workspace"), _parent: parent };
        let manifest = "[workspace]\nresolver = \"3\"\nmembers = [\"one\", \"two\"]\n";
        workspace.write("Cargo.toml", manifest);

        for name in ["one", "two"] {
            let manifest = format!("[package]\nname = \"{name}\"\nedition = \"2024\"\n");
            workspace.write(&format!("{name}/Cargo.toml"), &manifest);
            let test = format!("#[test] fn test() {{ let name = {name:?}; {body} }}");
            workspace.write(&format!("{name}/src/lib.rs"), &test);
        }
        workspace
    }

    /// `lab` at the root of the workspace, as a Makefile would start it.
    pub fn lab(&self, arguments: &[&str]) -> Command {
        let mut lab = from_make(arguments);
        lab.current_dir(&self.root).envs(self.cargo_folders());
        lab
    }

    /// The variables that keep the build in this workspace, whatever the user's settings are. In a
    /// shared folder, cargo would mistake the crates of another test for these.
    pub fn cargo_folders(&self) -> [(&str, PathBuf); 2] {
        ["CARGO_TARGET_DIR", "CARGO_BUILD_BUILD_DIR"].map(|name| (name, self.path("target")))
    }

    pub fn path(&self, relative: &str) -> PathBuf {
        self.root.join(relative)
    }

    pub fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap()
    }

    /// Writes a file, and creates its folder if necessary.
    pub fn write(&self, file: &str, text: &str) {
        let path = self.path(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}
