//! Enforces `--timeout` and `--memory` for the whole command.
//!
//! A check stops by itself when its budget runs out, but reading a file and drawing a page do not,
//! and a check only estimates its memory use. A watchdog thread therefore polls the clock and the
//! size of the process. If a limit is exceeded, it prints the results so far and exits.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a command runs in real time, outside any simulation"
)]

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use porcupine::details::Limit;

use crate::arguments::CheckArgs;
use crate::exit::Exit;
use crate::output;

/// Set by the first interrupt: the check stops, and the results so far are printed. The second
/// interrupt ends the program.
pub(crate) static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// The time between two polls of the clock and the memory.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long a check may take beyond `--timeout` to stop, print its result and draw its page.
const TIME_TO_STOP: Duration = Duration::from_secs(1);

/// The limits of the command, and its results so far.
#[derive(Clone)]
pub(crate) struct Watchdog {
    deadline: Option<Instant>,
    state: Arc<Mutex<State>>,
}

/// What the watchdog needs in order to end the program. Results are printed under its lock, so the
/// program never exits in the middle of one.
struct State {
    /// The files without a final result, with the current one last.
    unfinished: Vec<PathBuf>,
    phase: Phase,
    /// The most severe exit status among the finished files.
    worst: Exit,
    /// Whether results are printed as JSON.
    json: bool,
    bar: Option<ProgressBar>,
}

/// How far the work on the current file has got.
enum Phase {
    Reading,
    Checking,
    /// The verdict is known. `unprinted` is printed if the program exits before the remaining
    /// details are ready.
    Known {
        exit: Exit,
        unprinted: String,
    },
}

impl Watchdog {
    /// Starts the clock, and also the watchdog thread if there is a limit.
    pub(crate) fn start(args: &CheckArgs) -> Watchdog {
        let deadline =
            args.settings.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let unfinished = args.files.iter().rev().cloned().collect();
        let state = State {
            unfinished,
            phase: Phase::Reading,
            worst: Exit::Passed,
            json: args.json,
            bar: None,
        };
        let watchdog = Watchdog { deadline, state: Arc::new(Mutex::new(state)) };

        // The memory that the program uses at startup does not count towards the limit.
        let max_memory = args.settings.memory.map(|memory| memory.saturating_add(memory_in_use()));
        if deadline.is_some() || max_memory.is_some() {
            let watchdog = watchdog.clone();
            std::thread::spawn(move || watchdog.enforce(max_memory));
        }
        watchdog
    }

    /// Whether a check must stop.
    pub(crate) fn should_stop(&self) -> bool {
        INTERRUPTED.load(Ordering::Relaxed) || self.is_late_by(Duration::ZERO)
    }

    fn is_late_by(&self, time: Duration) -> bool {
        self.deadline.is_some_and(|deadline| deadline.elapsed() > time)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Remembers the progress line, which must be cleared before the program exits.
    pub(crate) fn set_progress_bar(&self, bar: ProgressBar) {
        self.state().bar = Some(bar);
    }

    /// Records that the current file has been read and its check begins.
    pub(crate) fn begin_check(&self) {
        self.state().phase = Phase::Checking;
    }

    /// Prints `text` about the current file, whose verdict is known, and discards any deferred
    /// text. If a limit ends the program from now on, `exit` is the file's status.
    pub(crate) fn print(&self, text: &str, exit: Exit) -> std::io::Result<()> {
        let mut state = self.state();
        state.phase = Phase::Known { exit, unprinted: String::new() };
        output::print(text)
    }

    /// Like [`Self::print`], but `text` is printed only if a limit ends the program before the
    /// next result.
    pub(crate) fn defer(&self, text: String, exit: Exit) {
        self.state().phase = Phase::Known { exit, unprinted: text };
    }

    /// Prints the final text about the current file, and moves on to the next one.
    pub(crate) fn end_file(&self, exit: Exit, text: &str) {
        let mut state = self.state();
        // A failure to print can be ignored: the text only repeats an error that already sets the
        // exit status.
        let _ = output::print(text);
        state.unfinished.pop();
        state.phase = Phase::Reading;
        state.worst = state.worst.max(exit);
    }

    /// The exit status for the files that are finished.
    pub(crate) fn worst(&self) -> Exit {
        self.state().worst
    }

    /// The body of the watchdog thread, which polls until all files are finished.
    fn enforce(&self, max_memory: Option<usize>) {
        loop {
            std::thread::sleep(POLL_INTERVAL);
            let is_too_large = max_memory.is_some_and(|max_memory| memory_in_use() > max_memory);
            let mut state = self.state();
            if state.unfinished.is_empty() {
                return;
            }

            let time_to_stop = match state.phase {
                Phase::Reading => Duration::ZERO,
                Phase::Checking | Phase::Known { .. } => TIME_TO_STOP,
            };
            if is_too_large {
                state.end_program(Limit::Memory);
            } else if self.is_late_by(time_to_stop) {
                state.end_program(Limit::Stopped);
            }
        }
    }
}

impl State {
    /// Exits the program, and reports every file without a verdict as unknown.
    fn end_program(&mut self, limit: Limit) -> ! {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }

        let mut text = String::new();
        if let Phase::Known { exit, unprinted } = &self.phase {
            let file = self.unfinished.pop().unwrap_or_default().display().to_string();
            eprintln!("{}: only the verdict is complete: {limit}", porcupine::one_line(&file));
            text += unprinted;
            self.worst = self.worst.max(*exit);
        }

        let format_unknown = if self.json { output::json::unknown } else { output::unknown_text };
        for file in self.unfinished.iter().rev() {
            text += &format_unknown(file, limit);
            self.worst = self.worst.max(Exit::Inconclusive);
        }

        // If printing fails, only the exit status is left to report the result.
        let _ = output::print(&text);
        std::process::exit(self.worst.code().into())
    }
}

/// The resident memory of the process in bytes; 0 on a system that does not report it.
fn memory_in_use() -> usize {
    memory_stats::memory_stats().map_or(0, |stats| stats.physical_mem)
}
