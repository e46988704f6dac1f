//! Assembles a workspace in which the model solutions of labs 3 to 5 can be built.
//!
//! `solutions/` holds only the files that a learner would change in a *handout*, the copy of the
//! labs with stubs. So this module generates a handout, and lays those files over it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::cuts::Cuts;
use crate::isolation;
use crate::parts::{names, read_labs};
use crate::plan::{Asked, File, Plan, Track, lies_in};
use crate::sources::tracked;
use crate::tree::write_tree_except;

/// The folder of the model solutions, relative to the repository.
pub const FOLDER: &str = "solutions";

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
/// solutions in it are symbolic links, so an edit there changes the file in `solutions/`. The build
/// folder and unchanged files are left alone, so that cargo recompiles only what has changed.
pub fn write() -> Result<()> {
    let root = crate::root()?;
    let mut files = in_handout(&root)?;
    let makefile = files.get_mut(Path::new("Makefile")).context("the handout has no Makefile")?;
    makefile.bytes = MAKEFILE.into();
    let script = isolation::shell_commands(&isolation::environment());
    files.insert(ENVIRONMENT.into(), File { source: file!().into(), bytes: script.into() });
    write_linked(&root, files)
}

/// Writes `files` to `target/solutions`. On Unix, those from [`FOLDER`] become links.
fn write_linked(root: &Path, files: BTreeMap<PathBuf, File>) -> Result<()> {
    let tree = root.join("target").join(FOLDER);
    let is_linked =
        |(path, file): &(PathBuf, File)| cfg!(unix) && file.source == Path::new(FOLDER).join(path);
    let (linked, copied): (BTreeMap<_, _>, _) = files.into_iter().partition(is_linked);

    for (path, file) in &linked {
        // Remove the link first, so that nothing is ever written through it.
        remove_link(&tree.join(path), &root.join(&file.source))?;
    }

    write_tree_except(&copied, &tree, Some(&tree.join("target")))?;
    #[cfg(unix)]
    for (path, file) in &linked {
        let link = tree.join(path);
        fs::create_dir_all(link.parent().unwrap_or(&tree))?;
        std::os::unix::fs::symlink(root.join(&file.source), &link)
            .with_context(|| format!("cannot create the link {}", link.display()))?;
    }
    Ok(())
}

/// Removes the link of an earlier run, if there is one. Fails if that would lose somebody's work.
fn remove_link(link: &Path, original: &Path) -> Result<()> {
    ensure!(
        !has_own_edits(link, original),
        "{} is no longer a link, and has changes that {} lacks. Move it there, or delete it",
        link.display(),
        original.display()
    );
    let _ = fs::remove_file(link);
    Ok(())
}

/// Whether a program has replaced the link by an edited file, as `sed -i` does.
fn has_own_edits(link: &Path, original: &Path) -> bool {
    let modified = |path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
    modified(link) > modified(original) && fs::read(link).ok() != fs::read(original).ok()
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn an_edit_in_the_generated_copy_is_never_lost() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path();
        let original = root.join("solutions/a.rs");
        let link = root.join("target/solutions/a.rs");
        crate::write([("solutions/a.rs", "first")], root).unwrap();
        let write = || {
            let file = File { source: "solutions/a.rs".into(), bytes: fs::read(&original)? };
            write_linked(root, [("a.rs".into(), file)].into())
        };

        // An edit through the link reaches the original.
        write().unwrap();
        fs::write(&link, "second").unwrap();
        write().unwrap();
        assert_eq!(fs::read_to_string(&original).unwrap(), "second");

        // An edit that replaces the link is not overwritten.
        fs::remove_file(&link).unwrap();
        fs::write(&link, "third").unwrap();
        fs::File::open(&original).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert!(write().unwrap_err().to_string().contains("is no longer a link"));
        assert_eq!(fs::read_to_string(&link).unwrap(), "third");
    }
}
