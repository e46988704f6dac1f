//! Shows progress on stderr. Results go to stdout.

use std::io::IsTerminal as _;
use std::time::Duration;

use indicatif::{HumanDuration, ProgressBar, ProgressFinish, ProgressStyle};
use labrt::Instant;

/// How often the status line is redrawn on a terminal.
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// How often a sweep prints its progress to a log, where every line stays.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A status line that shows what a command is doing and for how long it has run. It disappears when
/// this value is dropped, and is shown only on a terminal.
pub struct StatusLine(ProgressBar);

impl StatusLine {
    /// Starts the timer.
    #[must_use]
    pub fn start() -> StatusLine {
        let style = ProgressStyle::with_template("{elapsed:>4} {wide_msg}").expect("it is valid");
        let line = ProgressBar::no_length().with_style(style).with_finish(ProgressFinish::AndClear);
        if !line.is_hidden() {
            line.enable_steady_tick(REDRAW_INTERVAL);
        }
        StatusLine(line)
    }

    pub(crate) fn hidden() -> StatusLine {
        StatusLine(ProgressBar::hidden())
    }

    /// Replaces the text of the line.
    pub fn show(&self, text: &str) {
        self.0.set_message(text.to_owned());
    }

    /// Hides the line while `print` writes to the terminal.
    pub(crate) fn above<T>(&self, print: impl FnOnce() -> T) -> T {
        self.0.suspend(print)
    }
}

/// The progress of a sweep: on a terminal a [`StatusLine`], otherwise a new line from time to time.
pub(crate) struct Progress {
    line: StatusLine,
    is_terminal: bool,
    total_runs: u64,
    started: Instant,
    last_shown: Instant,
}

impl Progress {
    pub fn new(total_runs: u64) -> Progress {
        let is_terminal = std::io::stderr().is_terminal();
        let now = labrt::now();
        Progress {
            line: StatusLine::start(),
            is_terminal,
            total_runs,
            started: now,
            last_shown: now,
        }
    }

    /// Reports the numbers of runs and the estimated time left, unless that was done a moment ago.
    pub fn show(&mut self, done: u64, failed: u64, seconds_left: f64) {
        let interval = if self.is_terminal { REDRAW_INTERVAL } else { LOG_INTERVAL };
        if self.last_shown.elapsed() < interval {
            return;
        }
        self.last_shown = labrt::now();

        let rate = done as f64 / self.started.elapsed().as_secs_f64().max(1e-3);
        let left = HumanDuration(Duration::from_secs(seconds_left.round() as u64));
        let failures = if failed > 0 { format!(", {failed} FAILED") } else { String::new() };
        let line =
            format!("{done} of {} runs, {rate:.0}/s, {left} left{failures}", self.total_runs);
        if self.is_terminal {
            self.line.show(&line);
        } else {
            eprintln!("{line}");
        }
    }

    /// Prints a result to stdout, without garbling the status line.
    pub fn print(&self, line: &str) {
        self.line.above(|| println!("{line}"));
    }

    /// Removes the line from the terminal.
    pub fn finish(&self) {
        self.line.0.finish_and_clear();
    }
}
