//! The folders into which cargo has built the running test.

use std::path::PathBuf;

/// The folder of this test's profile, such as `target/debug`, which has the workspace's programs.
///
/// Cargo does not promise how deep below it a test program lies, but keeps its lock file there.
pub fn profile_folder() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let folder = test.ancestors().find(|folder| folder.join(".cargo-lock").is_file());
    folder.expect("cargo has built this test").to_owned()
}

/// Cargo's target folder, which has the folder of each profile.
pub fn target_folder() -> PathBuf {
    profile_folder().parent().unwrap().to_owned()
}
