//! Cargo's target directory, in which runs write their files, and the programs that reports
//! suggest. Both depend on where a test runs: in this workspace, in a handout or in a user's crate.

use std::path::{Path, PathBuf};

use crate::cargo_paths::is_marked;

/// The directory of one run: `target/lab/<test>-<run>`, where `run` is its seed or `threads`.
#[must_use]
pub fn folder_of(test: &str, run: &str) -> PathBuf {
    runs_folder().join(format!("{test}-{run}"))
}

/// The parent directory of all runs: `LAB_RUNS` if it is set, otherwise `target/lab`.
///
/// The target directory is the one that contains the running program, or else `CARGO_TARGET_DIR`,
/// or else `target` in the current directory or one of its parents. The `lab` command sets
/// `LAB_RUNS` for its tests, because cargo's `build.build-dir` can put the test binaries into a
/// different directory from the command's own.
#[must_use]
pub fn runs_folder() -> PathBuf {
    if let Some(folder) = std::env::var_os("LAB_RUNS").filter(|folder| !folder.is_empty()) {
        return folder.into();
    }
    std::env::current_exe()
        .ok()
        .and_then(|program| target_of(&program))
        .or_else(|| std::env::var_os("CARGO_TARGET_DIR").map(PathBuf::from))
        .or_else(target_above_current_dir)
        .unwrap_or_else(|| PathBuf::from("target"))
        .join("lab")
}

/// The target directory that contains a program. With `cargo build --target`, cargo also marks the
/// subdirectory for that platform, so the outer one has to be chosen.
fn target_of(program: &Path) -> Option<PathBuf> {
    let Some(inner) = program.ancestors().find(|folder| is_marked(folder)) else {
        return unmarked_target_of(program).map(Path::to_path_buf);
    };
    inner.ancestors().take_while(|folder| is_marked(folder)).last().map(Path::to_path_buf)
}

/// With `build.build-dir`, a target directory that cargo did not create has no marker. But cargo
/// always makes a directory for examples beside the programs.
fn unmarked_target_of(program: &Path) -> Option<&Path> {
    let profile = program.parent()?;
    if profile.join("examples").is_dir() { profile.parent() } else { None }
}

fn target_above_current_dir() -> Option<PathBuf> {
    let current_dir = std::env::current_dir().ok()?;
    current_dir.ancestors().map(|folder| folder.join("target")).find(|folder| is_marked(folder))
}

/// How the command `lab` is started here: `cargo lab` in the workspace that has it, and `lab`
/// elsewhere.
#[must_use]
pub fn lab_program() -> &'static str {
    if exists_in_ancestors("lab/Cargo.toml") { "cargo lab" } else { "lab" }
}

/// How the user starts make, if one of our Makefiles has started this process.
///
/// The rules of a handout say so in `LAB_MAKE`, because its Makefile may also be a student's own,
/// which would not understand our variables.
#[must_use]
pub fn make_program() -> Option<String> {
    if let Some(program) = std::env::var("LAB_MAKE").ok().filter(|program| !program.is_empty()) {
        return Some(program);
    }
    (std::env::var_os("MAKELEVEL").is_some() && has_makefile()).then(|| "make".to_owned())
}

/// Whether this is the full workspace, whose Makefile has all commands of the labs. A handout or a
/// service in one of its directories is a workspace of its own.
#[must_use]
pub(crate) fn has_makefile() -> bool {
    let here = std::env::current_dir().unwrap_or_default();
    let workspace = here.ancestors().find(|folder| folder.join("Cargo.lock").is_file());
    // Any project may have a Makefile, so look for a file that only the full workspace has.
    workspace.is_some_and(|root| root.join("lab/handout/Cargo.toml").is_file())
}

/// Whether this relative path names a file in the current directory or in one of its parents.
fn exists_in_ancestors(file: &str) -> bool {
    let here = std::env::current_dir().unwrap_or_default();
    here.ancestors().any(|folder| folder.join(file).is_file())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn programs_for_any_platform_have_one_target_folder() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        let platform = folder.join("platform");
        fs::create_dir_all(&platform).unwrap();
        for marked in [folder, &platform] {
            fs::write(marked.join("CACHEDIR.TAG"), "").unwrap();
        }
        assert_eq!(target_of(&folder.join("debug/build/raft/0a/out/lab")), Some(folder.to_owned()));
        assert_eq!(
            target_of(&platform.join("debug/build/raft/0a/out/lab")),
            Some(folder.to_owned())
        );
        assert_eq!(target_of(Path::new("/bin/lab")), None);
    }

    #[test]
    fn a_target_folder_that_cargo_did_not_create_is_found() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        fs::write(folder.join(".rustc_info.json"), "{}").unwrap();
        assert_eq!(target_of(&folder.join("debug/build/raft/0a/out/lab")), Some(folder.to_owned()));
    }

    /// Cargo leaves this behind in a mounted volume if `build.build-dir` is elsewhere.
    #[test]
    fn a_target_folder_without_a_marker_is_found_by_its_layout() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        fs::create_dir_all(folder.join("debug/examples")).unwrap();
        assert_eq!(target_of(&folder.join("debug/lab")), Some(folder.to_owned()));
    }
}
