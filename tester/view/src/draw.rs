//! Renders the page of a run from the files in its directory.
//!
//! ```text
//! run.json, trace.jsonl, and the histories and annotations that run.json names  ──▶  run.html
//! ```

use std::io;
use std::path::{Path, PathBuf};

use crate::run::Run;
use crate::timeline::Timeline;
use crate::trace::TRACE_FILE;

/// The page of the run.
pub const PAGE_FILE: &str = "run.html";

/// Renders the page of the run in `folder` and returns its path.
///
/// # Errors
/// If a file cannot be read or written.
pub fn draw(folder: &Path) -> io::Result<PathBuf> {
    let run = Run::read(folder)?;
    let mut timeline = Timeline::open(&folder.join(TRACE_FILE))?;
    timeline.add_histories(&run);

    let path = folder.join(PAGE_FILE);
    std::fs::write(&path, timeline.into_page(&run))?;
    Ok(path)
}
