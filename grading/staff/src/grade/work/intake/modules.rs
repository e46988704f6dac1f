//! Finds the copies of sources that are taken along with their folder, but never compiled.
//!
//! All of `kvsrv/src` goes into the build, but the compiler reads `lock_v2.rs` or `old/lock.rs`
//! only if a `mod` line leads there. An undeclared file with a name of its own is no copy, but
//! unfinished work.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use handout::Plan;

/// `raft.rs` for `raft/mod.rs`, and the reverse. The compiler rejects a module that has both.
pub fn other_module_file(path: &Path) -> PathBuf {
    if path.ends_with("mod.rs") {
        path.parent().unwrap_or(path).with_extension("rs")
    } else {
        path.with_extension("").join("mod.rs")
    }
}

/// The paths of those `files` that are not compiled, and are named after one that is.
pub(super) fn spare_copies(files: &BTreeMap<String, String>, handout: &Plan) -> BTreeSet<String> {
    // A module sorts before its submodules.
    let mut paths: Vec<&String> = files.keys().collect();
    paths.sort_by_key(|path| module_of(path));

    let mut compiled: BTreeMap<&str, &str> = BTreeMap::new();
    let mut spare = BTreeSet::new();
    for path in paths {
        let module = module_of(path);
        let (parent, name) = module.rsplit_once('/').unwrap_or_default();
        let is_declared = compiled.get(parent).is_some_and(|source| declares(source, name));
        if is_declared || is_in_handout(Path::new(path), handout) {
            compiled.insert(module, &files[path]);
        } else {
            spare.insert(path.clone());
        }
    }
    if spare.is_empty() {
        return spare;
    }

    let handed_out = handout.files.keys().filter(|path| handout.is_editable(path));
    let own = files.keys().filter(|path| !spare.contains(*path)).map(Path::new);
    let known: BTreeSet<String> =
        handed_out.map(PathBuf::as_path).chain(own).flat_map(words).collect();
    spare.retain(|path| !words(Path::new(path)).is_disjoint(&known));
    spare
}

/// The folder of a file's submodules, which is `a` for `a/lib.rs`, `a/mod.rs` and `a.rs`.
pub fn module_of(path: &str) -> &str {
    ["/lib.rs", "/mod.rs", ".rs"].iter().find_map(|end| path.strip_suffix(end)).unwrap_or(path)
}

fn declares(source: &str, module: &str) -> bool {
    source.contains(&format!("mod {module};"))
}

fn is_in_handout(path: &Path, handout: &Plan) -> bool {
    handout.files.contains_key(path) || handout.files.contains_key(&other_module_file(path))
}

/// The words of a file's name: `lock` and `fixed` for `Lock_fixed (2).rs`.
fn words(path: &Path) -> BTreeSet<String> {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let words = stem.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
    words.map(str::to_lowercase).collect()
}
