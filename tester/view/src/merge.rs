//! Merges the recordings of several processes into one page.
//!
//! Each server of a real cluster records only its own events, with the time of the machine:
//!
//! ```text
//! 0.jsonl   500.2 s  S0 becomes a candidate         0.0 s  S0 becomes a candidate
//!           500.4 s  S0 becomes the leader    ──▶   0.1 s  S1 votes for S0
//! 1.jsonl   500.3 s  S1 votes for S0                0.2 s  S0 becomes the leader
//! ```

use std::io;
use std::path::{Path, PathBuf};

use events::Record;

use crate::logs::with_inferred_entries;
use crate::page::{LIMIT, page};
use crate::trace::Records;
use crate::{PAGE_FILE, Run};

/// Renders the page of a real cluster from its recordings, all `*.jsonl` files in `folder`, and
/// returns its path. Their times must be nanoseconds of one clock. The page begins with the first
/// event. It shows the terms of the log entries, but not their commands, which are not recorded.
///
/// # Errors
/// If there is no recording, or if a file cannot be read or written.
pub fn draw_recordings(folder: &Path) -> io::Result<PathBuf> {
    let mut records = read_recordings(folder)?;
    let Some(begin) = records.first().map(|record| record.t) else {
        let problem = format!("{} has no recording", folder.display());
        return Err(io::Error::new(io::ErrorKind::NotFound, problem));
    };
    for record in &mut records {
        record.t -= begin;
    }

    let run = Run { title: format!("recorded in {}", folder.display()), ..Run::default() };
    let missing_events = 0;
    let path = folder.join(PAGE_FILE);
    std::fs::write(&path, page(&run, with_inferred_entries(records), missing_events, LIMIT))?;
    Ok(path)
}

/// The events of all recordings in `folder`, in the order of time.
fn read_recordings(folder: &Path) -> io::Result<Vec<Record>> {
    let mut records = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "jsonl") {
            for record in Records::open(&path)? {
                records.push(record?);
            }
        }
    }
    records.sort_by_key(|record| record.t);
    Ok(records)
}
