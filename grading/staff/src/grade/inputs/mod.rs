//! What the results in a folder were made from, so that the way to a grade cannot change it unseen.
//!
//! Penalties, adjustments and totals are derived anew whenever the tables are written. The rest of
//! a result is fixed when its tests run: the grade file, the key, the files with their time, and
//! their authors. So the folder remembers where those came from, and [`check`] compares each result
//! with what is there now. It changes no grade, but leads to a [`command`] for the staff.
//!
//! Folders of earlier releases remember nothing until something is graded into them. Only what
//! their reports record is compared.

pub mod check;
pub mod command;
mod stamp;
mod uploads;

use std::path::Path;

use anyhow::{Context as _, Result};
use lab::seeds::Key;
use serde::{Deserialize, Serialize};

use super::args::GradeArgs;
use super::output::io::write_atomically;
use super::output::report::fingerprint;
use super::output::results::Results;
use super::scoring::grade_file::{GradeFile, settings_in};
pub use uploads::State;
use uploads::Uploads;

const FILE: &str = ".inputs.json";

/// What the commands for a results folder were given last. Paths are absolute.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Inputs {
    grade_file: Option<GivenGradeFile>,
    key: Option<GivenKey>,
    pub uploads: Uploads,
}

#[derive(Serialize, Deserialize)]
struct GivenGradeFile {
    path: String,
    text: String,
    /// The value of `--track`.
    track: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct GivenKey {
    path: String,
    fingerprint: String,
}

/// The grade file by which an assignment would be graded now.
pub struct CurrentGradeFile {
    pub title: String,
    pub max_points: f64,
    /// `None` if the file is gone or serves another assignment. It then counts as it was given.
    path: Option<String>,
    /// Its contents, as [`settings_in`] gives them.
    settings: toml::Table,
    track: String,
    is_track_overridden: bool,
    needs_key: bool,
}

/// The key with which an assignment would be graded now.
struct CurrentKey {
    /// `None` if the file is gone or serves another assignment.
    path: Option<String>,
    fingerprint: String,
}

impl Inputs {
    pub fn exist_in(results: &Path) -> bool {
        results.join(FILE).exists()
    }

    pub fn read(results: &Path) -> Result<Inputs> {
        let path = results.join(FILE);
        let Ok(bytes) = std::fs::read(&path) else { return Ok(Inputs::default()) };
        serde_json::from_slice(&bytes).with_context(|| {
            format!("{} is damaged; remove it, which changes no grade", path.display())
        })
    }

    /// Changes the file under the lock of the folder, which several graders may share.
    pub fn update(results: &Results, change: impl FnOnce(&mut Inputs) -> Result<()>) -> Result<()> {
        let _lock = results.lock()?;
        let mut inputs = Inputs::read(&results.folder)?;
        change(&mut inputs)?;
        write_atomically(&results.folder.join(FILE), &serde_json::to_string(&inputs)?)
    }

    /// Remembers `--points`, which has `grade_file`, and `--track`.
    pub fn set_grade_file(&mut self, grade_file: &GradeFile, args: &GradeArgs) -> Result<()> {
        if let Some(path) = &args.points {
            self.grade_file = Some(GivenGradeFile {
                path: absolute_text(path)?,
                text: grade_file.text.clone(),
                track: args.track.map(|track| track.name().to_owned()),
            });
        }
        Ok(())
    }

    /// Remembers `--secret`, which has `key`. The key itself is not stored.
    pub fn set_key(&mut self, key: Option<&Key>, args: &GradeArgs) -> Result<()> {
        let path = args.secret.as_deref().and_then(|option| option.strip_prefix('@'));
        if let Some((key, path)) = key.zip(path) {
            self.key = Some(GivenKey {
                path: absolute_text(Path::new(path))?,
                fingerprint: fingerprint(key),
            });
        }
        Ok(())
    }

    pub fn grade_file(&self) -> Option<CurrentGradeFile> {
        let given = self.grade_file.as_ref()?;
        let as_given = given.parse(&given.text)?;
        if is_regular_file(&given.path)
            && let Ok(text) = std::fs::read_to_string(&given.path)
            && let Some(on_disk) = given.parse(&text)
            && on_disk.title == as_given.title
        {
            return Some(CurrentGradeFile { path: Some(given.path.clone()), ..on_disk });
        }
        Some(as_given)
    }

    /// A new key in a file that one of the `later` assignments uses is meant for that one.
    fn key(&self, later: &[&Inputs]) -> Option<CurrentKey> {
        let GivenKey { path, fingerprint: given } = self.key.as_ref()?;
        let is_reused =
            later.iter().filter_map(|inputs| inputs.key.as_ref()).any(|key| key.path == *path);
        if is_regular_file(path)
            && let Ok(key) = Key::read(&format!("@{path}"))
            && (!is_reused || fingerprint(&key) == *given)
        {
            return Some(CurrentKey { path: Some(path.clone()), fingerprint: fingerprint(&key) });
        }
        Some(CurrentKey { path: None, fingerprint: given.clone() })
    }
}

impl GivenGradeFile {
    fn parse(&self, text: &str) -> Option<CurrentGradeFile> {
        let file: GradeFile = toml::from_str(text).ok()?;
        Some(CurrentGradeFile {
            max_points: file.max_points(),
            path: None,
            settings: settings_in(text)?,
            track: self.track.as_deref().unwrap_or(file.track.name()).to_owned(),
            is_track_overridden: self.track.is_some(),
            needs_key: file.secret_runs > 0,
            title: file.title,
        })
    }
}

/// An input may have come from a pipe or a terminal, where a second read would wait for ever.
fn is_regular_file(path: &str) -> bool {
    Path::new(path).is_file()
}

/// A path as it is stored: absolute, and without a slash at its end.
fn absolute_text(path: &Path) -> Result<String> {
    Ok(std::path::absolute(path)?.components().as_path().to_string_lossy().into_owned())
}
