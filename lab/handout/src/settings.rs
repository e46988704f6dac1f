//! Reads `handout.toml`, which describes all possible handouts, and evaluates the conditions that
//! tailor it to one of them.
//!
//! | condition | holds if |
//! |---|---|
//! | `all` | always |
//! | a part, such as `3B` | the handout does not come with the solution of that part |
//! | `course` or `rules` | the handout is for that [`Track`] |
//! | `without-5`, for example | the handout leaves out that lab |

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use lab_arguments::labs::Labs;
use serde::Deserialize;

use crate::layers::Layer;
use crate::plan::{Asked, Track};

/// The description of all handouts, relative to the repository.
pub(crate) const SETTINGS: &str = "lab/handout/data/handout.toml";

/// `lab/handout/data/handout.toml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settings {
    /// Lines that occur both in solutions and in other files, and that reveal nothing.
    pub(crate) common: Vec<String>,
    /// The `[[layer]]` tables, which choose the files.
    pub(crate) layer: Vec<Layer>,
}

impl Settings {
    pub(crate) fn read(root: &Path) -> Result<Settings> {
        let path = root.join(SETTINGS);
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        toml::from_str(&text).context(SETTINGS)
    }
}

/// One handout, for which conditions hold or do not.
pub(crate) struct Conditions<'a> {
    pub(crate) list: &'a Labs,
    pub(crate) asked: &'a Asked,
    /// The labs that it leaves out.
    pub(crate) omitted: &'a [&'a str],
}

impl Conditions<'_> {
    /// Whether all `conditions` of a layer or a region hold.
    pub(crate) fn hold(&self, conditions: &str) -> Result<bool> {
        let mut all = true;
        for condition in conditions.split(' ').filter(|condition| *condition != "all") {
            // There is no early exit, so that a misspelt condition is always reported.
            all &= self.holds(condition)?;
        }
        Ok(all)
    }

    fn holds(&self, condition: &str) -> Result<bool> {
        if let Some(name) = condition.strip_prefix("without-")
            && self.list.labs.iter().any(|lab| lab.name == name && !lab.in_every_handout)
        {
            return Ok(self.omitted.contains(&name));
        }
        if let Some(track) = Track::ALL.iter().find(|track| track.name() == condition) {
            return Ok(*track == self.asked.track);
        }
        match self.list.parts().iter().find(|part| part.name.eq_ignore_ascii_case(condition)) {
            Some(part) => Ok(!self.asked.solved.contains(&part.name)),
            None => bail!("{condition} is neither a part nor a track"),
        }
    }
}
