//! The file in which a handout records how it was made. With its options, `--update` makes the same
//! handout from a later release. By its release, the grader notices that a class had other tests.

use std::path::Path;

use anyhow::{Context as _, Result};
use serde::Deserialize;

use crate::chosen::chosen_files;
use crate::plan::{Asked, File, Track, lies_in};
use crate::settings::SETTINGS;
use crate::sources::{read_source, tracked};

/// The path of that file in a handout.
pub const ORIGIN: &str = ".cargo/handout.toml";

const HEADER: &str = "# How this handout was made, for `cargo handout --update` and the grader.\n";

/// The folder with the rules by which the sources become a handout.
const RULES: &str = "lab/handout/data";

/// The contents of [`ORIGIN`]. Later releases read it, so the fields keep their names.
#[derive(Deserialize)]
struct Origin {
    track: Track,
    labs: Vec<String>,
    solved: Vec<String>,
    release: String,
}

/// The release of the handouts that the checkout at `root` makes, such as `0.3.0-9c41d07e`.
///
/// The checksum covers the code that any handout can contain, so it does not depend on the options.
/// Pages, pictures, the grader and the real servers do not count.
pub fn release(root: &Path) -> Result<String> {
    let chosen = chosen_files(root)?;
    let mut checksum = crc32fast::Hasher::new();
    for name in tracked(root)? {
        let is_used = chosen.contains(Path::new(&name)) || lies_in(&name, RULES);
        let is_page = lies_in(&name, "docs") || name.ends_with(".md");
        // These also change with a source archive's vendored crates, or with a new service.
        let is_for_cargo = lies_in(&name, ".cargo") || name == "Cargo.lock";
        if is_used && !is_page && !is_for_cargo {
            let content = read_source(root, &name)?;
            checksum.update(format!("{name}\0{}\0", content.len()).as_bytes());
            checksum.update(&content);
        }
    }
    Ok(format!("{}-{:08x}", env!("CARGO_PKG_VERSION"), checksum.finalize()))
}

/// The [`release`] that the text of [`ORIGIN`] records. `None` if the text is malformed.
pub fn recorded_release(text: &str) -> Option<String> {
    toml::from_str::<Origin>(text).ok().map(|origin| origin.release)
}

pub(crate) fn to_file(root: &Path, asked: &Asked) -> Result<File> {
    let Asked { track, labs, solved } = asked;
    // The names are plain words, which Rust and TOML quote alike.
    let text = format!(
        "{HEADER}track = {:?}\nlabs = {labs:?}\nsolved = {solved:?}\nrelease = {:?}\n",
        track.name(),
        release(root)?
    );
    Ok(File { source: SETTINGS.into(), bytes: text.into_bytes() })
}

pub(crate) fn parse(text: &str) -> Result<Asked> {
    let Origin { track, labs, solved, .. } = toml::from_str(text).context(ORIGIN)?;
    Ok(Asked { track, labs, solved })
}
