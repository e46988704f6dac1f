//! A handout, the learners' copy of the labs, must not depend on the machine that generates it. The
//! sources may come from an archive or have Windows line endings, and git may have any settings.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use handout::{Asked, Plan, Track};

use crate::git;
use crate::project::{Project, handout_in};

fn empty_folder(name: &str) -> PathBuf {
    let folder = rig::temporary_folder().join(name);
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).unwrap();
    folder
}

/// Runs a command that must succeed, and returns its stdout.
fn succeed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The content of a source file with Windows line endings. A binary file stays as it is.
fn read_with_crlf(root: &Path, name: &str) -> Vec<u8> {
    match String::from_utf8(handout::read_source(root, name).unwrap()) {
        Ok(text) => text.replace('\n', "\r\n").into_bytes(),
        Err(binary) => binary.into_bytes(),
    }
}

/// The handout with labs 1 to 5 that the sources in `root` give.
fn default_handout(root: &Path, track: Track) -> Plan {
    let labs = handout::names(root, "1-5c").unwrap();
    Plan::new(root, Asked { track, labs, solved: Vec::new() }).unwrap()
}

/// An unpacked archive has no `.git`. To make matters worse, this one lies in another repository
/// that ignores it, and all its lines end in CRLF.
#[test]
fn an_archive_gives_the_same_handout_as_a_clone() {
    if git::is_missing() {
        return;
    }
    let root = handout::root().unwrap();
    let outer = empty_folder("outer");
    succeed(git::isolated("git").args(["init", "--quiet"]).current_dir(&outer));
    fs::write(outer.join(".gitignore"), "*\n").unwrap();

    let copy = outer.join("an archive");
    let names = handout::tracked(&root).unwrap();
    handout::write(names.iter().map(|name| (name, read_with_crlf(&root, name))), &copy).unwrap();

    // Without git, the archive's own `.gitignore` and cargo's cache tag must still hide these
    // files.
    let ignored =
        ["target/a", "lab/target/a", "lab/a.swp", "key", "build/CACHEDIR.TAG", "vendor/a"];
    handout::write(ignored.map(|name| (name, "")), &copy).unwrap();
    assert_eq!(handout::tracked(&copy).unwrap(), names);

    for track in Track::ALL {
        let from_clone = default_handout(&root, track).files;
        let from_archive = default_handout(&copy, track).files;
        assert!(from_clone.keys().eq(from_archive.keys()));
        for (path, file) in from_clone {
            assert_eq!(from_archive[&path].text(), file.text(), "{}", path.display());
        }
    }
    fs::remove_dir_all(outer).unwrap();
}

/// The vendored crates are not copied, so their relative path must become an absolute one.
#[test]
fn a_copy_of_the_source_archive_finds_the_vendored_crates() {
    let root = empty_folder("vendored");
    handout::write([(".cargo/config.toml", "directory = \"vendor\"\n")], &root).unwrap();

    let copied = handout::read_source(&root, ".cargo/config.toml").unwrap();
    let expected = format!("directory = \"{}\"\n", root.join("vendor").display());
    assert_eq!(String::from_utf8(copied).unwrap(), expected);
}

#[test]
fn the_commit_of_a_handout_ignores_personal_settings() {
    if git::is_missing() {
        return;
    }
    let home = empty_folder("personal");
    let ignore_file = home.join("ignore");
    let settings =
        format!("{}[core]\nexcludesFile = \"{}\"\n", git::AWKWARD_SETTINGS, ignore_file.display());
    handout::write([("config", &*settings), ("ignore", "Cargo.lock\n.cargo/\n")], &home).unwrap();

    let out = home.join("labs");
    let project = Project::small();
    succeed(git::isolated("git").args(["init", "--quiet"]).current_dir(project.root()));
    let mut command = handout_in(&project.root());
    command.args(["--labs", "2", "--out"]).arg(&out).env("GIT_CONFIG_GLOBAL", home.join("config"));
    // With this, git calls the ownership of every folder dubious: our sources, and the handout.
    succeed(command.env("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1"));

    let list = ["ls-tree", "--name-only", "HEAD", "Cargo.lock", ".cargo/config.toml"];
    let committed = succeed(git::isolated("git").args(list).current_dir(&out));
    assert_eq!(committed, ".cargo/config.toml\nCargo.lock\n");

    let log = ["log", "--format=%ae", "main"];
    assert_eq!(succeed(git::isolated("git").args(log).current_dir(&out)), "labs@localhost\n");
    fs::remove_dir_all(home).unwrap();
}

/// The user has run `git init` in an unpacked archive, and never commits a lock file.
#[test]
fn a_personal_ignore_file_hides_no_file_that_a_handout_needs() {
    if git::is_missing() {
        return;
    }
    let root = empty_folder("ignoring");
    succeed(git::isolated("git").args(["init", "--quiet"]).current_dir(&root));
    handout::write([("Cargo.lock", ""), (".git/info/exclude", "*.lock\n")], &root).unwrap();
    assert_eq!(handout::tracked(&root).unwrap(), ["Cargo.lock"]);
}

/// No `.gitignore` knows the folder that the user has chosen with `CARGO_TARGET_DIR`.
#[test]
fn a_build_folder_in_a_clone_is_no_source() {
    if git::is_missing() {
        return;
    }
    let root = empty_folder("building");
    succeed(git::isolated("git").args(["init", "--quiet"]).current_dir(&root));
    let files = ["build/CACHEDIR.TAG", "build/debug/lab", "build.rs", "lab/build/a.rs"];
    handout::write(files.map(|name| (name, "")), &root).unwrap();
    assert_eq!(handout::tracked(&root).unwrap(), ["build.rs", "lab/build/a.rs"]);
}
