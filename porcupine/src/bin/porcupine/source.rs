//! Opens files as streams, and shows the progress of reading them.

use std::fmt::Write;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, stdin};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use indicatif::{HumanDuration, ProgressBar, ProgressState, ProgressStyle};
use porcupine::formats::unpack;

/// How often the progress of a check is redrawn.
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
const READ_BUFFER_BYTES: usize = 1 << 16;

/// A progress line on the terminal, if there is one. It appears only if the work takes long enough.
pub(crate) struct Progress {
    bar: ProgressBar,
}

impl Progress {
    /// Starts a line that shows how much of `file` has been read.
    pub(crate) fn new(file: &Path) -> Progress {
        let size = std::fs::metadata(file).map_or(0, |data| data.len());
        let bar = ProgressBar::new(size).with_message(format!("reading {}", file.display()));
        if let Ok(style) = ProgressStyle::with_template("{msg} {bytes}/{total_bytes} {wide_bar}") {
            bar.set_style(style);
        }
        Progress { bar }
    }

    /// Shows the progress of a check of `operations` operations.
    pub(crate) fn begin_check(&self, operations: usize, check: &Arc<porcupine::Progress>) {
        let check = check.clone();
        let show = move |state: &ProgressState, out: &mut dyn Write| {
            // If the terminal is gone, there is no way to report it.
            let _ = out.write_str(&describe_progress(&check, state.elapsed()));
        };
        if let Ok(style) = ProgressStyle::with_template("{spinner} {msg}, {estimate}") {
            self.bar.set_style(style.with_key("estimate", show));
        }

        self.bar.reset_elapsed();
        self.bar.set_message(format!("checking {operations} operations"));
        self.bar.enable_steady_tick(REDRAW_INTERVAL);
    }

    /// Returns another handle to the progress line, with which it can be cleared.
    pub(crate) fn bar(&self) -> ProgressBar {
        self.bar.clone()
    }

    pub(crate) fn clear(&self) {
        self.bar.finish_and_clear();
    }
}

/// Formats the completed share of the work, and an estimate of the remaining time.
fn describe_progress(check: &porcupine::Progress, elapsed: Duration) -> String {
    let percent = 100.0 * check.fraction();
    match check.remaining(elapsed) {
        Some(left) => format!("{percent:.0} %, about {} left", HumanDuration(left)),
        None => format!("{percent:.0} %, {} so far", HumanDuration(elapsed)),
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Opens a file, or standard input for `-`, and decompresses it.
pub(crate) fn open(file: &Path, progress: &Progress) -> Result<Box<dyn BufRead>> {
    let bytes: Box<dyn Read> = if file == Path::new("-") {
        Box::new(stdin())
    } else {
        Box::new(File::open(file).context("cannot open it")?)
    };
    let bytes = BufReader::with_capacity(READ_BUFFER_BYTES, progress.bar.wrap_read(bytes));
    unpack(bytes).context("cannot read it")
}

/// The files that may contain the history in a test's directory. The first one that exists is read.
const HISTORY_FILE_NAMES: [&str; 5] =
    ["history.edn", "history.edn.gz", "history.txt", "history.txt.gz", "jepsen.log"];

/// The file to read. For a run directory of Jepsen or Maelstrom, this is the history file inside
/// it.
pub(crate) fn history_file(file: &Path) -> Result<PathBuf> {
    if !file.is_dir() {
        return Ok(file.to_owned());
    }
    match HISTORY_FILE_NAMES.iter().map(|name| file.join(name)).find(|path| path.is_file()) {
        Some(path) => Ok(path),
        None => bail!("the folder has none of {}", HISTORY_FILE_NAMES.join(", ")),
    }
}
