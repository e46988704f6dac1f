//! Works out where source files belong if they were sent without their directories, such as a lone
//! `server.rs`.
//!
//! A file that is named like one of the handout's takes its place. Any other file must be a module
//! that the student has added, so it goes below the file that declares it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use handout::{File, Plan};

use super::intake::module_of;

/// The path in the handout for a file of a submission.
pub struct Place {
    pub from: String,
    pub to: String,
    /// Whether the handout has several files of this name.
    pub is_guess: bool,
}

/// Finds places for `sources`, which maps each submitted path to its text. Returns no places if the
/// files lie in several folders, because they have then not lost their directories.
pub fn places(sources: &BTreeMap<String, String>, handout: &Plan) -> Vec<Place> {
    let folders: BTreeSet<_> = sources.keys().map(|path| Path::new(path).parent()).collect();
    // A file that has its proper path in another lab is left where it is.
    let has_place =
        |path: &String| handout.files.keys().any(|file| Path::new(path).ends_with(file));
    if folders.len() > 1 || sources.keys().any(has_place) {
        return Vec::new();
    }

    let mut places: Vec<Place> =
        sources.iter().filter_map(|(path, text)| place_by_name(path, text, handout)).collect();
    let modules: Vec<Place> = sources
        .keys()
        .filter(|path| places.iter().all(|place| place.from != **path))
        .filter_map(|path| place_as_module(path, &places, sources))
        .collect();
    places.extend(modules);
    places
}

/// The editable files that have the same name as `sent`, apart from an added `.txt`.
pub fn namesakes<'a>(sent: &str, handout: &'a Plan) -> Vec<(&'a PathBuf, &'a File)> {
    let name = Path::new(sent.trim_end_matches(".txt")).file_name();
    let files = handout.files.iter();
    files.filter(|(path, _)| path.file_name() == name && handout.is_editable(path)).collect()
}

/// Finds the editable file with the same name. Of `kvapi/src/clerk.rs` and `kvsrv/src/clerk.rs`,
/// the one whose text is more similar is chosen.
fn place_by_name(from: &str, text: &str, handout: &Plan) -> Option<Place> {
    let candidates = namesakes(from, handout);
    let (to, _) =
        candidates.iter().max_by_key(|(_, file)| kept_lines_permille(file.text(), text))?;
    Some(Place {
        from: from.to_owned(),
        to: to.display().to_string(),
        is_guess: candidates.len() > 1,
    })
}

/// The share of the lines of `original` that `edited` still has, from 0 to 1000.
fn kept_lines_permille(original: &str, edited: &str) -> usize {
    let original: BTreeSet<&str> = original.lines().map(str::trim).collect();
    let edited: BTreeSet<&str> = edited.lines().map(str::trim).collect();
    1000 * original.intersection(&edited).count() / original.len().max(1)
}

/// Puts a file of the student's own below the file that declares it. If `raft/src/raft.rs` has the
/// line `mod log;`, then `log.rs` becomes `raft/src/raft/log.rs`.
fn place_as_module(
    from: &str,
    placed: &[Place],
    sources: &BTreeMap<String, String>,
) -> Option<Place> {
    let file = Path::new(from).file_name().unwrap_or_default().to_string_lossy();
    let declaration = format!("mod {};", file.trim_end_matches(".rs"));
    let parent = placed.iter().find(|place| sources[&place.from].contains(&declaration))?;

    let to = format!("{}/{file}", module_of(&parent.to));
    Some(Place { from: from.to_owned(), to, is_guess: false })
}
