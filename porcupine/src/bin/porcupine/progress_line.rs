//! Shows on the terminal how far the command has got: first in reading a file, and then in checking
//! it.

use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use indicatif::{HumanDuration, ProgressBar, ProgressState, ProgressStyle};
use porcupine::details::Progress;

/// How often the progress of a check is redrawn.
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// A progress line on the terminal, if there is one. It appears only if the work takes long enough.
pub(crate) struct ProgressLine {
    bar: ProgressBar,
}

impl ProgressLine {
    /// Starts a line that shows how much of `file` has been read.
    pub(crate) fn new(file: &Path) -> ProgressLine {
        let size = std::fs::metadata(file).map_or(0, |data| data.len());
        let bar = ProgressBar::new(size).with_message(format!("reading {}", file.display()));
        if let Ok(style) = ProgressStyle::with_template("{msg} {bytes}/{total_bytes} {wide_bar}") {
            bar.set_style(style);
        }
        ProgressLine { bar }
    }

    /// Shows the progress of a check of `operations` operations.
    pub(crate) fn begin_check(&self, operations: usize, check: &Arc<Progress>) {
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

    /// Returns another handle to the progress line, which can advance or clear it.
    pub(crate) fn bar(&self) -> ProgressBar {
        self.bar.clone()
    }

    pub(crate) fn clear(&self) {
        self.bar.finish_and_clear();
    }
}

/// Formats the completed share of the work, and an estimate of the remaining time.
fn describe_progress(check: &Progress, elapsed: Duration) -> String {
    let percent = 100.0 * check.fraction();
    match check.remaining(elapsed) {
        Some(left) => format!("{percent:.0} %, about {} left", HumanDuration(left)),
        None => format!("{percent:.0} %, {} so far", HumanDuration(elapsed)),
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.clear();
    }
}
