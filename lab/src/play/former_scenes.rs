//! Scenes that earlier releases had, and whose lessons the book now teaches. A command that names
//! the file of one still gets its schedule.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde_json::Value;

/// A prepared schedule of faults for `lab play`.
#[derive(Deserialize)]
struct Scene {
    /// The path that it had in the workspace.
    file: String,
    /// The chapter and the experiment with its lesson.
    chapter: u32,
    experiment: String,
    #[serde(flatten)]
    schedule: Value,
}

fn all() -> Vec<Scene> {
    serde_json::from_str(include_str!("former_scenes.json")).expect("a test reads this file")
}

/// The schedule file to read for `path`. That is `path` itself, unless it is missing and was the
/// file of a former scene.
pub(crate) fn schedule_file(path: &Path) -> Result<PathBuf> {
    if path.exists() {
        return Ok(path.to_path_buf());
    }
    let is_meant = |scene: &Scene| Path::new(&scene.file).file_name() == path.file_name();
    let Some(scene) = all().into_iter().find(is_meant) else {
        return Ok(path.to_path_buf());
    };

    let Scene { file, chapter, experiment, schedule } = scene;
    let folder = runner::runs_folder().join("scenes");
    let copy = folder.join(format!("{experiment}.json"));
    std::fs::create_dir_all(&folder)
        .and_then(|()| std::fs::write(&copy, format!("{schedule:#}\n")))
        .with_context(|| format!("cannot write {}", copy.display()))?;

    eprintln!(
        "note: the scene {file} was removed, so this runs a copy of its schedule. Its lesson is in \
         chapter {chapter} of the book, and in the experiment {experiment}."
    );
    Ok(copy)
}
