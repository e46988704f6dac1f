//! Reads `handout.toml`, which describes all possible handouts, and evaluates the conditions that
//! tailor it to one of them.
//!
//! | condition | holds if |
//! |---|---|
//! | `all` | always |
//! | a part, such as `3B` | the handout does not come with the solution of that part |
//! | `course` or `rules` | the handout is for that [`Track`] |
//! | `without-5`, for example | the handout leaves out that one of the [`OPTIONAL_LABS`] |

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;

use crate::layers::Layer;
use crate::parts::{OPTIONAL_LABS, select};
use crate::plan::{Asked, Part, Track};

/// The description of all handouts, relative to the repository.
pub(crate) const SETTINGS: &str = "lab/handout/data/handout.toml";

/// `lab/handout/data/handout.toml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settings {
    /// Lines that occur both in solutions and in other files, and that reveal nothing.
    pub(crate) common: Vec<String>,
    /// The `[[part]]` tables, in the order of the course.
    pub(crate) part: Vec<Part>,
    /// The `[[layer]]` tables, which choose the files.
    pub(crate) layer: Vec<Layer>,
}

impl Settings {
    pub(crate) fn read(root: &Path) -> Result<Settings> {
        let path = root.join(SETTINGS);
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        toml::from_str(&text).context(SETTINGS)
    }

    pub(crate) fn part_names(&self) -> Vec<String> {
        self.part.iter().map(|part| part.name.clone()).collect()
    }

    /// Whether all `conditions` of a layer or a region hold for the handout that is `asked` for,
    /// which leaves out the labs in `omitted`.
    pub(crate) fn holds(&self, conditions: &str, asked: &Asked, omitted: &[&str]) -> Result<bool> {
        let mut all = true;
        for condition in conditions.split(' ').filter(|condition| *condition != "all") {
            // There is no early exit, so that a misspelt condition is always reported.
            all &= self.holds_one(condition, asked, omitted)?;
        }
        Ok(all)
    }

    fn holds_one(&self, condition: &str, asked: &Asked, omitted: &[&str]) -> Result<bool> {
        if let Some(lab) = condition.strip_prefix("without-")
            && OPTIONAL_LABS.iter().any(|(optional, _)| *optional == lab)
        {
            return Ok(omitted.contains(&lab));
        }
        if let Some(track) = Track::ALL.iter().find(|track| track.name() == condition) {
            return Ok(*track == asked.track);
        }
        match self.part.iter().find(|part| part.name == condition.to_lowercase()) {
            Some(part) => Ok(!asked.solved.contains(&part.name)),
            None => bail!("{condition} is neither a part nor a track"),
        }
    }
}

/// The parts that `text` names, in the order of the course: `3a`, `3a-3d`, `3` for the whole lab,
/// or a list of these.
pub fn names(root: &Path, text: &str) -> Result<Vec<String>> {
    select(&Settings::read(root)?.part_names(), text)
}
