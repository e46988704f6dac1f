//! A test finds its programs wherever cargo's settings have put them.
//!
//! Each scenario links this test program into the place where cargo would have built it for a small
//! package, and asks it there what it finds. No folder has a lock file, as on NFS.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use serde_json::{Value, json};

use crate::{Folder, succeeds};

/// Makes [`print_paths`] print.
const VARIABLE: &str = "RIG_PRINT_PATHS";

/// Not a test, but the program that [`Package::paths`] starts.
#[test]
fn print_paths() {
    if env::var_os(VARIABLE).is_none() {
        return;
    }
    let paths = json!({
        "program": crate::program("server"),
        "temporary": crate::temporary_folder(),
    });
    println!("\n{paths}");
}

/// A package without code, whose target folder is `target`.
struct Package {
    folder: Folder,
}

impl Package {
    /// `name` must differ from that of every other test.
    fn new(name: &str, build_folder_setting: &str) -> Package {
        let folder = Folder(crate::temporary_folder().join(format!("rig-paths-{name}")));
        let _ = fs::remove_dir_all(&*folder); // it exists after a failed test
        let package = Package { folder };

        package.write("Cargo.toml", "[workspace]\n[package]\nname = 'server'\nedition = '2024'\n");
        package.write("src/lib.rs", "");
        let settings =
            format!("[build]\ntarget-dir = 'target'\nbuild-dir = '{build_folder_setting}'");
        package.write(".cargo/config.toml", &settings);
        package
    }

    fn write(&self, file: impl AsRef<Path>, text: &str) {
        let path = self.folder.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// A command in the package, without the user's settings for cargo's folders.
    fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(program.as_ref());
        for name in ["CARGO_TARGET_DIR", "CARGO_BUILD_TARGET_DIR", "CARGO_BUILD_BUILD_DIR"] {
            command.env_remove(name);
        }
        command.current_dir(&*self.folder);
        command
    }

    fn configured_build_folder(&self) -> PathBuf {
        let mut cargo = self.command(env!("CARGO"));
        let metadata = succeeds(cargo.args(["metadata", "--no-deps", "--format-version=1"]));
        let metadata: Value = serde_json::from_str(&metadata).unwrap();
        metadata["build_directory"].as_str().unwrap().into()
    }

    /// What a test finds that was built in `profile_folder`, and runs with these variables.
    fn paths(&self, profile_folder: impl AsRef<Path>, variables: &[(&str, &str)]) -> Value {
        let test = self.folder.join(profile_folder).join("build/server/0a/out/tests");
        fs::create_dir_all(test.parent().unwrap()).unwrap();
        fs::hard_link(env::current_exe().unwrap(), &test).unwrap();

        let mut command = self.command(test);
        command.args(["--exact", "tests::paths::print_paths", "--nocapture"]).env(VARIABLE, "1");
        let printed = succeeds(command.envs(variables.iter().copied()));
        let line = printed.lines().find(|line| line.starts_with('{')).unwrap();
        serde_json::from_str(line).unwrap()
    }

    fn path(&self, relative: &str) -> String {
        self.folder.join(relative).display().to_string()
    }
}

#[test]
fn by_default_everything_is_in_the_target_folder() {
    let package = Package::new("default", "target");
    package.write("target/CACHEDIR.TAG", "");

    let expected = json!({
        "program": package.path("target/debug/server"),
        "temporary": package.path("target/tmp"),
    });
    assert_eq!(package.paths("target/debug", &[]), expected);
}

#[test]
fn with_a_build_folder_the_programs_are_still_in_the_target_folder() {
    let package = Package::new("template", "{workspace-root}/builds/{workspace-path-hash}");
    let build_folder = package.configured_build_folder();
    package.write(build_folder.join("CACHEDIR.TAG"), "");

    let expected = json!({
        "program": package.path("target/soak/server"),
        "temporary": build_folder.join("tmp"),
    });
    assert_eq!(package.paths(build_folder.join("soak"), &[]), expected);
}

/// The user has created this build folder, so it lacks `CACHEDIR.TAG`.
#[test]
fn both_folders_may_come_from_the_environment() {
    let package = Package::new("environment", "target");
    package.write("builds/.rustc_info.json", "{}");

    let variables = [("CARGO_BUILD_BUILD_DIR", "builds"), ("CARGO_TARGET_DIR", "programs")];
    let paths = package.paths("builds/debug", &variables);
    assert_eq!(paths["program"], package.path("programs/debug/server"));
}

/// Editors build with `--target-dir target/editor`. That subfolder is no platform.
#[test]
fn a_target_folder_from_the_command_line_overrides_the_settings() {
    let package = Package::new("option", "target");
    package.write("target/CACHEDIR.TAG", "");
    package.write("target/editor/CACHEDIR.TAG", "");
    package.write("target/editor/.rustc_info.json", "{}");

    let paths = package.paths("target/editor/debug", &[]);
    assert_eq!(paths["program"], package.path("target/editor/debug/server"));
    assert_eq!(paths["temporary"], package.path("target/editor/tmp"));
}

#[test]
fn a_build_for_a_named_platform_has_a_subfolder_in_both_folders() {
    let package = Package::new("platform", "builds");
    package.write("builds/CACHEDIR.TAG", "");
    package.write("builds/i686-linux/CACHEDIR.TAG", "");

    let paths = package.paths("builds/i686-linux/release", &[]);
    assert_eq!(paths["program"], package.path("target/i686-linux/release/server"));
    assert_eq!(paths["temporary"], package.path("builds/tmp"));
}

#[test]
fn the_path_that_cargo_names_at_run_time_comes_first() {
    let package = Package::new("variable", "target");
    package.write("target/CACHEDIR.TAG", "");

    let paths = package.paths("target/debug", &[("CARGO_BIN_EXE_server", "/elsewhere/server")]);
    assert_eq!(paths["program"], "/elsewhere/server");
}
