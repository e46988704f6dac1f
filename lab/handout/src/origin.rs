//! The file in which a handout records the options that it was made with, so that `--update` can
//! make the same handout from a later release.

use anyhow::{Context as _, Result};
use serde::Deserialize;

use crate::plan::{Asked, File, Track};
use crate::settings::SETTINGS;

/// The path of that file in a handout.
pub const ORIGIN: &str = ".cargo/handout.toml";

const HEADER: &str = "# How this handout was made, for `cargo handout --update`.\n";

/// The contents of [`ORIGIN`]. Later releases read it, so the fields keep their names.
#[derive(Deserialize)]
struct Origin {
    track: Track,
    labs: Vec<String>,
    solved: Vec<String>,
}

pub(crate) fn to_file(asked: &Asked) -> File {
    let Asked { track, labs, solved } = asked;
    // The names are plain words, which Rust and TOML quote alike.
    let text =
        format!("{HEADER}track = {:?}\nlabs = {labs:?}\nsolved = {solved:?}\n", track.name());
    File { source: SETTINGS.into(), bytes: text.into_bytes() }
}

pub(crate) fn parse(text: &str) -> Result<Asked> {
    let Origin { track, labs, solved } = toml::from_str(text).context(ORIGIN)?;
    Ok(Asked { track, labs, solved })
}
