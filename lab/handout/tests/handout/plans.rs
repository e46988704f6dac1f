//! Makes handouts in memory, and searches their files.

use std::path::Path;
use std::sync::LazyLock;

use handout::{Asked, Plan, Track, names, root};

/// The handout for the options `--track`, `--labs` and `--solved`.
pub fn plan(track: Track, labs: &str, solved: Option<&str>) -> Plan {
    let root = root().unwrap();
    let labs = names(&root, labs).unwrap();
    let solved = solved.map(|parts| names(&root, parts).unwrap()).unwrap_or_default();
    Plan::new(&root, Asked { track, labs, solved }).unwrap()
}

/// The largest and the smallest handout of each track. All tests share them.
pub fn plans() -> impl Iterator<Item = (Track, &'static Plan)> {
    static PLANS: LazyLock<Vec<(Track, Plan)>> = LazyLock::new(|| {
        let both = |track| ["1-5c,kv3", "4"].map(|labs| (track, plan(track, labs, None)));
        Track::ALL.into_iter().flat_map(both).collect()
    });
    PLANS.iter().map(|(track, plan)| (*track, plan))
}

/// Whether the handout has this file or folder.
pub fn has_path(plan: &Plan, path: &str) -> bool {
    plan.files.keys().any(|file| file.starts_with(path))
}

/// The paths and the texts of the files with this extension.
pub fn texts<'a>(plan: &'a Plan, extension: &str) -> impl Iterator<Item = (&'a Path, &'a str)> {
    plan.files
        .iter()
        .filter(move |(path, _)| path.extension() == Some(extension.as_ref()))
        .map(|(path, file)| (path.as_path(), file.text()))
}

/// The pieces of `text` that stand between `opening` and `closing`, which do not nest.
pub fn enclosed(text: &str, opening: char, closing: char) -> impl Iterator<Item = &str> {
    text.split([opening, closing]).skip(1).step_by(2)
}
