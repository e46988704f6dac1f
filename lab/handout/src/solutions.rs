//! Assembles a workspace in which the model solutions of labs 3 to 5 can be built.
//!
//! `solutions/` holds only the files that a learner would change in a *handout*, the copy of the
//! labs with stubs. So this module generates a handout, and lays those files over it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use walkdir::WalkDir;

use crate::cuts::Cuts;
use crate::isolation;
use crate::parts::{names, read_labs};
use crate::plan::{Asked, File, Plan, Track, lies_in};
use crate::sources::tracked;
use crate::tree::{Files, write_tree};

/// The folder of the model solutions, relative to the repository.
pub const FOLDER: &str = "solutions";

/// The workspace that readers open, relative to the repository.
const WORKSPACE: &str = "target/solutions";

/// A second copy of the workspace's files, as they were last generated. Whatever differs from it is
/// the reader's work, which neither [`write()`] nor `scripts/clean` may destroy.
const AS_GENERATED: &str = "target/solutions-as-generated";

/// How many edited files an error names. Without [`AS_GENERATED`], there can be hundreds.
const MAX_NAMED_FILES: usize = 10;

/// The Makefile of `target/solutions`.
const MAKEFILE: &str = "\
include lab/commands.mk

# Reports name this directory, because in the project their commands would test the libraries.
LAB_MAKE = make -s -C $(call quote,$(CURDIR))
cargo-lab := . .cargo/environment && $(cargo-lab)
";

/// The script that both Makefiles run before cargo. The project's crates have the same names as
/// those in `target/solutions`, and must not share a build with them.
const ENVIRONMENT: &str = ".cargo/environment";

/// The source files of the model solutions, by their paths in a handout.
pub fn files(root: &Path) -> Result<BTreeMap<PathBuf, File>> {
    let mut files = BTreeMap::new();
    for name in tracked(root)?.iter().filter(|name| name.ends_with(".rs")) {
        if let Ok(path) = Path::new(name).strip_prefix(FOLDER) {
            let bytes = crate::read_source(root, name)?;
            files.insert(path.to_path_buf(), File { source: name.into(), bytes });
        }
    }
    Ok(files)
}

/// A handout of the course track with lab 2 solved, and the model solutions in place of the stubs
/// of labs 3 to 5.
pub fn in_handout(root: &Path) -> Result<BTreeMap<PathBuf, File>> {
    let labs = names(root, "3-5,kv3")?;
    let solved = names(root, "2")?;
    // Cuts find their place by quoting code, so they may fail once a reader has edited a model
    // solution. Those files are taken whole here, so their cuts are skipped.
    let cuts = Cuts::read_for(root, |file| !lies_in(file, FOLDER))?;
    let asked = Asked { track: Track::Course, labs, solved };
    let list = read_labs(root)?;
    let omitted = asked.unwanted_labs(&list);
    let mut plan = Plan::omitting_labs(root, asked, &omitted, &cuts)?;

    for (path, file) in files(root)? {
        ensure!(
            plan.is_editable(&path),
            "{}: students may not edit {}, so a model solution may not either",
            file.source.display(),
            path.display()
        );
        plan.files.insert(path, file);
    }
    crate::make_tests_strict(&mut plan.files);
    Ok(plan.files)
}

/// Writes that handout to `target/solutions`, where an editor can open it as a workspace. The model
/// solutions in it are symbolic links, so an edit there changes the file in `solutions/`. The
/// reader's new files are left alone. So are unchanged files, so that cargo does not rebuild them.
///
/// # Errors
/// If the reader has edited a file that is no link. Nothing is written then.
pub fn write() -> Result<()> {
    let root = crate::root()?;
    let mut files = in_handout(&root)?;
    let makefile = files.get_mut(Path::new("Makefile")).context("the handout has no Makefile")?;
    makefile.bytes = MAKEFILE.into();
    let script = isolation::shell_commands(&isolation::environment());
    files.insert(ENVIRONMENT.into(), File { source: file!().into(), bytes: script.into() });
    write_linked(&root, &files)
}

/// Writes `files` to the [`WORKSPACE`]. On Unix, those from [`FOLDER`] become links.
fn write_linked(root: &Path, files: &Files) -> Result<()> {
    let workspace = root.join(WORKSPACE);
    let mut paths = files_below(&root.join(AS_GENERATED))?;
    paths.extend(files.keys().cloned());
    check_for_edits(root, &paths, files)?;

    for path in &paths {
        let place = workspace.join(path);
        let file = files.get(path);
        let original = Path::new(FOLDER).join(path);
        let becomes_link = cfg!(unix) && file.is_some_and(|file| file.source == original);

        // A link goes first, so that nothing is ever written through it.
        let is_replaced = place.is_file() && (file.is_none() || becomes_link);
        if is_replaced || place.is_symlink() {
            fs::remove_file(&place).with_context(|| place.display().to_string())?;
        }

        if becomes_link {
            #[cfg(unix)]
            create_link(&root.join(original), &place)?;
        } else if let Some(file) = file {
            crate::write([(path, file)], &workspace)?;
        }
    }
    write_tree(files, &root.join(AS_GENERATED))
}

#[cfg(unix)]
fn create_link(original: &Path, link: &Path) -> Result<()> {
    fs::create_dir_all(link.with_file_name(""))?;
    std::os::unix::fs::symlink(original, link)
        .with_context(|| format!("cannot create the link {}", link.display()))
}

/// The relative paths of all files in a folder, which need not exist.
fn files_below(folder: &Path) -> Result<BTreeSet<PathBuf>> {
    let mut paths = BTreeSet::new();
    if folder.exists() {
        for entry in WalkDir::new(folder) {
            let path = entry?.into_path();
            if path.is_file() {
                paths.insert(path.strip_prefix(folder)?.to_path_buf());
            }
        }
    }
    Ok(paths)
}

/// Fails if replacing these `paths` of the workspace with `files` would lose the reader's work.
fn check_for_edits(root: &Path, paths: &BTreeSet<PathBuf>, files: &Files) -> Result<()> {
    let mut edited = Vec::new();
    for path in paths {
        if is_edited(root, path, files.get(path))? {
            edited.push(format!("  {WORKSPACE}/{}", path.display()));
        }
    }
    if edited.is_empty() {
        return Ok(());
    }

    bail!(
        "these files are not as they were generated, and would be overwritten ({} in all):\n{}\n\
         Move your changes to {FOLDER}/ or another folder, and delete these files. If you have \
         changed none, delete {WORKSPACE}",
        edited.len(),
        edited[..edited.len().min(MAX_NAMED_FILES)].join("\n")
    )
}

/// Whether the workspace's file at `path` is neither as it was generated, nor like its `successor`.
/// A link has no content of its own, but a program such as `sed -i` replaces it with a file.
fn is_edited(root: &Path, path: &Path, successor: Option<&File>) -> Result<bool> {
    let place = root.join(WORKSPACE).join(path);
    // Cargo rewrites its lock file in the first build.
    if place.is_symlink() || path == Path::new("Cargo.lock") {
        return Ok(false);
    }

    let content = match fs::read(&place) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        read => read.with_context(|| place.display().to_string())?,
    };
    let generated = fs::read(root.join(AS_GENERATED).join(path));
    let is_as_generated = generated.is_ok_and(|generated| generated == content);
    Ok(!is_as_generated && successor.is_none_or(|file| file.bytes != content))
}

#[cfg(all(test, unix))]
mod tests {
    use tempfile::TempDir;

    use super::*;

    /// A repository whose workspace has the model solution `a.rs`, and a copy of `test.rs`.
    struct Repository(TempDir);

    impl Repository {
        fn new() -> Repository {
            let repository = Repository(TempDir::new().unwrap());
            repository.write("solutions/a.rs", "first");
            repository.write("test.rs", "first");
            repository.generate().unwrap();
            repository
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        fn read(&self, name: &str) -> String {
            fs::read_to_string(self.path(name)).unwrap()
        }

        fn write(&self, name: &str, text: &str) {
            crate::write([(name, text)], self.0.path()).unwrap();
        }

        fn generate(&self) -> Result<()> {
            let mut files = Files::new();
            for source in ["solutions/a.rs", "solutions/b.rs", "test.rs", "Cargo.lock"] {
                if let Ok(bytes) = fs::read(self.path(source)) {
                    let path = source.trim_start_matches("solutions/");
                    files.insert(path.into(), File { source: source.into(), bytes });
                }
            }
            write_linked(self.0.path(), &files)
        }

        #[track_caller]
        fn assert_refused_for(&self, name: &str) {
            let before = self.read(name);
            let error = self.generate().unwrap_err().to_string();
            assert!(error.contains(&format!("(1 in all):\n  {name}\n")), "{error}");
            assert_eq!(self.read(name), before);
        }
    }

    #[test]
    fn an_edit_in_the_generated_copy_is_never_lost() {
        let repository = Repository::new();

        // An edit through the link reaches the original.
        repository.write("target/solutions/a.rs", "second");
        repository.generate().unwrap();
        assert_eq!(repository.read("solutions/a.rs"), "second");

        // An edit that replaces the link is not overwritten, even if the original is newer.
        fs::remove_file(repository.path("target/solutions/a.rs")).unwrap();
        repository.write("target/solutions/a.rs", "third");
        repository.write("solutions/a.rs", "fourth");
        repository.assert_refused_for("target/solutions/a.rs");

        // Once the original has the edit, the link returns.
        repository.write("solutions/a.rs", "third");
        repository.generate().unwrap();
        assert!(repository.path("target/solutions/a.rs").is_symlink());
    }

    #[test]
    fn an_edited_copy_is_neither_overwritten_nor_removed() {
        let repository = Repository::new();
        repository.write("target/solutions/test.rs", "mine");
        repository.assert_refused_for("target/solutions/test.rs");

        fs::remove_file(repository.path("test.rs")).unwrap();
        repository.assert_refused_for("target/solutions/test.rs");
    }

    #[test]
    fn the_readers_new_files_stay() {
        let new_files =
            ["b.rs", "raft/timer.rs", "notes/.plan"].map(|name| format!("{WORKSPACE}/{name}"));
        let repository = Repository::new();
        for name in &new_files {
            repository.write(name, "mine");
        }

        repository.generate().unwrap();
        for name in &new_files {
            assert_eq!(repository.read(name), "mine");
        }

        // A generated file does not take the place of one either.
        repository.write("solutions/b.rs", "ours");
        repository.assert_refused_for("target/solutions/b.rs");
    }

    #[test]
    fn untouched_files_follow_the_repository() {
        let repository = Repository::new();
        repository.write("test.rs", "second");
        repository.write("Cargo.lock", "ours");
        repository.write("target/solutions/Cargo.lock", "cargo's");
        repository.generate().unwrap();
        assert_eq!(repository.read("target/solutions/test.rs"), "second");
        assert_eq!(repository.read("target/solutions/Cargo.lock"), "ours");

        for source in ["solutions/a.rs", "test.rs", "Cargo.lock"] {
            fs::remove_file(repository.path(source)).unwrap();
        }
        repository.generate().unwrap();
        assert_eq!(fs::read_dir(repository.path(WORKSPACE)).unwrap().count(), 0);
    }
}
