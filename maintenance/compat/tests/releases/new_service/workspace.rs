//! A scratch copy of this workspace, in which a test can create a service with `lab new-service`,
//! and then build and test it.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use compat::root;
use serde_json::Value;

use super::{ERROR, from_shell, run_expecting, run_ok};

/// With these packages, cargo reuses the build of `make test-all`.
const WHOLE_WORKSPACE: [&str; 2] = ["--workspace", "--exclude=benches"];

/// A workspace with links to the crates of this one, and a separate folder for services. It is in
/// the build folder and uses the same build settings, so only the new service is compiled.
pub(super) struct Workspace {
    pub folder: PathBuf,
    /// Cargo's target folder, which is shared with the real workspace.
    pub target: PathBuf,
}

impl Workspace {
    pub(super) fn new(name: &str) -> Workspace {
        let target = rig::target_folder();
        let folder = rig::build_folder().join(format!("test-{name}"));
        // A test that was killed may have left the folder behind.
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(folder.join("services")).unwrap();

        // The tests of kvd depend on both services.
        for service in ["services/tally", "services/jobs"] {
            symlink(root().join(service), folder.join(service)).unwrap();
        }

        // Files are copied instead of linked, because cargo will change the lock file.
        for entry in fs::read_dir(root()).unwrap().map(Result::unwrap) {
            let name = entry.file_name();
            if entry.file_type().unwrap().is_file() {
                fs::copy(entry.path(), folder.join(name)).unwrap();
            } else if !matches!(name.to_str(), Some(".git" | "target" | "services")) {
                symlink(entry.path(), folder.join(name)).unwrap();
            }
        }
        Workspace { folder, target }
    }

    /// The command behind `make new-service NAME=…`.
    pub(super) fn new_service(&self, name: &str) -> Command {
        let mut lab = from_shell(&["new-service", name]);
        lab.current_dir(&self.folder).env("MAKELEVEL", "1");
        lab
    }

    /// Asserts that a service of this name is refused, and returns the error message.
    #[track_caller]
    pub(super) fn expect_refusal(&self, name: &str) -> String {
        run_expecting(ERROR, &mut self.new_service(name)).trim_end().to_owned()
    }

    /// Applies the `diff` blocks of a page as a reader does, by finding each hunk's old lines.
    pub(super) fn apply_diffs(&self, page: &str) {
        for block in page.split("```").filter_map(|block| block.strip_prefix("diff\n")) {
            let mut hunks = block.split("\n@@");
            let (_, file) = hunks.next().unwrap().split_once("+++ b/").unwrap();
            for hunk in hunks {
                self.replace(file, &hunk_without('+', hunk), &hunk_without('-', hunk));
            }
        }
    }

    /// Replaces a text that a file has exactly once.
    pub(super) fn replace(&self, file: &str, old: &str, new: &str) {
        let path = self.folder.join(file);
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(text.matches(old).count(), 1, "in {file}:\n{old}");
        fs::write(path, text.replace(old, new)).unwrap();
    }

    pub(super) fn append(&self, file: &str, code: &str) {
        let path = self.folder.join(file);
        let text = fs::read_to_string(&path).unwrap();
        fs::write(path, text + code).unwrap();
    }

    /// Adds one of the workspace's dependencies to this table of a service's manifest.
    pub(super) fn add_dependency(&self, service: &str, table: &str, name: &str) {
        let manifest = format!("services/{service}/Cargo.toml");
        let header = format!("[{table}]\n");
        self.replace(&manifest, &header, &format!("{header}{name}.workspace = true\n"));
    }

    /// Builds the server and the tests of a service, and returns the program of the tests.
    pub(super) fn build(&self, service: &str) -> PathBuf {
        let mut build = self.cargo("test", service);
        build.args(["--no-run", "--message-format=json"]);
        if is_workspace_build() {
            build.args(WHOLE_WORKSPACE).args(["--test", "lab"]);
        } else {
            build.args(["--package", service, "--tests"]);
        }
        let messages = run_ok(&mut build);

        let source = format!("services/{service}/tests/lab/main.rs");
        let executable = messages.lines().find_map(|line| executable_built_from(line, &source));
        executable.expect("the service has tests").into()
    }

    /// Builds the server and the tests of a service. Runs the tests, and returns their output.
    pub(super) fn run_tests(&self, service: &str) -> String {
        let mut tests = Command::new(self.build(service));
        run_ok(tests.current_dir(&self.folder).arg("--nocapture").env_remove("LAB_SEEDS"))
    }

    /// Builds the example client of a service, and returns the command that starts it.
    pub(super) fn build_client(&self, service: &str) -> Command {
        let example = format!("{service}_client");
        let mut build = self.cargo("build", service);
        build.args(["--profile", "test", "--example", &example]);
        if is_workspace_build() {
            build.args(WHOLE_WORKSPACE);
        } else {
            build.args(["--package", service]);
        }
        run_ok(&mut build);
        Command::new(self.target.join("debug/examples").join(example))
    }

    /// A cargo command with the feature that the programs of `service` require.
    fn cargo(&self, subcommand: &str, service: &str) -> Command {
        let mut cargo = lab::binaries::cargo();
        cargo.current_dir(&self.folder).env("CARGO_TARGET_DIR", &self.target);
        // The user's own setting may depend on the path of the workspace.
        cargo.env("CARGO_BUILD_BUILD_DIR", "{workspace-root}/..");
        cargo.args([subcommand, "--offline", "--features", &format!("{service}/daemon")]);
        cargo
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        // This removes the links without following them.
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// The code in a hunk of a diff, without its header and the lines that have this `sign`.
fn hunk_without(sign: char, hunk: &str) -> String {
    let lines = hunk.lines().skip(1).filter(|line| !line.starts_with(sign));
    lines.map(|line| line.get(1..).unwrap_or_default()).collect::<Vec<_>>().join("\n")
}

/// Whether this test was built with the whole workspace. A service must be built in the same way,
/// or cargo would select other features for its dependencies and compile them again.
fn is_workspace_build() -> bool {
    std::env::var("LAB_BUILD").is_ok_and(|build| build == "workspace")
}

/// The program that a JSON message of cargo announces, if its main file is `source`.
fn executable_built_from(message: &str, source: &str) -> Option<String> {
    let message: Value = serde_json::from_str(message).ok()?;
    if !message["target"]["src_path"].as_str()?.ends_with(source) {
        return None;
    }
    message["executable"].as_str().map(str::to_owned)
}
