//! Where cargo has put the running test, the programs of its package, and its temporary files.
//!
//! Cargo offers these paths at compile time, as in `env!("CARGO_BIN_EXE_kvd")`. But it rebuilds
//! nothing in a checkout that has been copied or moved, so a test would go on using the files of
//! the original. These functions find the paths at run time instead.
//!
//! Cargo writes into two folders, which are the same one unless the user sets `build.build-dir`:
//!
//! ```text
//!   build folder    [platform/]profile/build/…/test      test programs
//!                   tmp/                                 their temporary files
//!   target folder   [platform/]profile/program           programs and examples
//! ```
//!
//! The crate `rig` compiles this file too, because depending on `runner` would make the tests of
//! pages build labrt. So it may use only the standard library and `serde_json`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::{env, fs};

/// Cargo writes this file into each folder that it creates itself. So a mounted volume lacks it, as
/// does a folder that was made with `mkdir`.
const CACHE_TAG: &str = "CACHEDIR.TAG";

/// Cargo writes this file into the top of each build folder.
const COMPILER_INFO: &str = ".rustc_info.json";

/// Where the running test lies.
struct Location {
    build_folder: PathBuf,
    /// The value of `--target`, such as `aarch64-apple-darwin`, if there was one.
    platform: Option<OsString>,
    /// The name of the profile's folder, such as `debug`.
    profile_folder: OsString,
}

impl Location {
    fn find() -> Location {
        let test = env::current_exe().expect("a running program has a path");
        Location::of(&test).expect("this test is in the folder in which cargo has built it")
    }

    fn of(test: &Path) -> Option<Location> {
        let marked = test.ancestors().find(|folder| is_marked(folder))?;
        let profile_folder = test.strip_prefix(marked).ok()?.iter().next()?.to_owned();

        // With `--target`, cargo tags the subfolder of that platform too.
        let (build_folder, platform) = match marked.parent() {
            Some(outer) if is_marked(outer) && !marked.join(COMPILER_INFO).is_file() => {
                (outer, marked.file_name().map(OsString::from))
            }
            _ => (marked, None),
        };
        Some(Location { build_folder: build_folder.to_owned(), platform, profile_folder })
    }
}

/// Whether this is a build folder or a target folder. Its lock files cannot tell, because cargo
/// creates none on NFS.
pub(crate) fn is_marked(folder: &Path) -> bool {
    [CACHE_TAG, COMPILER_INFO].iter().any(|marker| folder.join(marker).is_file())
}

/// The folder of this test's package. Cargo and `lab` start every test in it.
#[must_use]
pub fn package_folder() -> PathBuf {
    env::current_dir().expect("the folder of the package exists")
}

/// The folder in which cargo has built this test.
///
/// # Panics
/// If the test program has been taken out of that folder. So do the functions below.
#[must_use]
pub fn build_folder() -> PathBuf {
    Location::find().build_folder
}

/// The folder for temporary files, `target/tmp` by default, which all tests share.
#[must_use]
pub fn temporary_folder() -> PathBuf {
    let folder = build_folder().join("tmp");
    fs::create_dir_all(&folder).expect("the build folder is writable");
    folder
}

/// The path of a program of this test's package, such as `kvd`.
#[must_use]
pub fn program(name: &str) -> PathBuf {
    // Cargo tells an integration test. It does not tell a unit test, and `lab` tells none.
    if let Some(path) = env::var_os(format!("CARGO_BIN_EXE_{name}")) {
        return path.into();
    }

    let Location { platform, profile_folder, .. } = Location::find();
    let mut path = target_folder();
    path.extend(platform);
    path.push(profile_folder);
    path.join(format!("{name}{}", env::consts::EXE_SUFFIX))
}

/// The folder into which cargo has put the programs that it built with this test.
#[must_use]
pub fn target_folder() -> PathBuf {
    static FOLDER: LazyLock<PathBuf> = LazyLock::new(|| {
        let build_folder = build_folder();
        configured_target_folder(&build_folder).unwrap_or(build_folder)
    });
    FOLDER.clone()
}

/// Asks cargo which target folder goes with this build folder. `None` if its settings name another
/// build folder, which means that an option such as `--target-dir` has overridden them.
fn configured_target_folder(build_folder: &Path) -> Option<PathBuf> {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["metadata", "--no-deps", "--offline", "--format-version=1"]);
    let metadata: serde_json::Value = serde_json::from_slice(&cargo.output().ok()?.stdout).ok()?;

    let configured_build_folder = fs::canonicalize(metadata["build_directory"].as_str()?).ok()?;
    if configured_build_folder != fs::canonicalize(build_folder).ok()? {
        return None;
    }
    metadata["target_directory"].as_str().map(PathBuf::from)
}
