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
use porcupine::Limit;

use crate::arguments::Wanted;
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
pub(crate) struct Watch {
    deadline: Option<Instant>,
    state: Arc<Mutex<State>>,
}

struct State {
    /// The files without a final result, with the current one last.
    left: Vec<PathBuf>,
    phase: Phase,
    worst: Exit,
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

impl Watch {
    /// Starts the clock, and also the watchdog thread if there is a limit.
    pub(crate) fn start(wanted: &Wanted) -> Watch {
        let deadline = wanted.how.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let left = wanted.files.iter().rev().cloned().collect();
        let state = State {
            left,
            phase: Phase::Reading,
            worst: Exit::Passed,
            json: wanted.json,
            bar: None,
        };
        let watch = Watch { deadline, state: Arc::new(Mutex::new(state)) };
        // The memory that the program uses at startup does not count towards the limit.
        let most = wanted.how.memory.map(|memory| memory.saturating_add(memory_in_use()));
        if deadline.is_some() || most.is_some() {
            let watch = watch.clone();
            std::thread::spawn(move || watch.enforce(most));
        }
        watch
    }

    /// Whether a check must stop.
    pub(crate) fn is_over(&self) -> bool {
        INTERRUPTED.load(Ordering::Relaxed) || self.is_late_by(Duration::ZERO)
    }

    fn is_late_by(&self, time: Duration) -> bool {
        self.deadline.is_some_and(|deadline| deadline.elapsed() > time)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Remembers the progress line, which must be cleared before the program exits.
    pub(crate) fn show(&self, bar: ProgressBar) {
        self.state().bar = Some(bar);
    }

    /// Records that the current file has been read and its check begins.
    pub(crate) fn begin_check(&self) {
        self.state().phase = Phase::Checking;
    }

    /// Prints `text` about the current file, whose verdict is known. If the program exits before
    /// the next call, it also prints `unprinted` and uses `exit` as the file's status.
    pub(crate) fn print(&self, text: &str, exit: Exit, unprinted: String) -> std::io::Result<()> {
        let mut state = self.state();
        state.phase = Phase::Known { exit, unprinted };
        output::print(text)
    }

    /// Prints the final text about the current file, and moves on to the next one.
    pub(crate) fn end_file(&self, exit: Exit, text: &str) {
        let mut state = self.state();
        // A failure to print can be ignored: the text only repeats an error that already sets the
        // exit status.
        let _ = output::print(text);
        state.left.pop();
        (state.phase, state.worst) = (Phase::Reading, state.worst.max(exit));
    }

    /// The exit status for the files that are finished.
    pub(crate) fn worst(&self) -> Exit {
        self.state().worst
    }

    fn enforce(&self, most_memory: Option<usize>) {
        loop {
            std::thread::sleep(POLL_INTERVAL);
            let is_too_large = most_memory.is_some_and(|most| memory_in_use() > most);
            let mut state = self.state();
            let time_to_stop =
                if let Phase::Reading = state.phase { Duration::ZERO } else { TIME_TO_STOP };
            if state.left.is_empty() {
                return;
            } else if is_too_large {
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
        self.bar.iter().for_each(ProgressBar::finish_and_clear);
        let mut text = String::new();
        if let Phase::Known { exit, unprinted } = &self.phase {
            let file = self.left.pop().unwrap_or_default().display().to_string();
            eprintln!("{}: only the verdict is complete: {limit}", porcupine::one_line(&file));
            (text, self.worst) = (unprinted.clone(), self.worst.max(*exit));
        }
        for file in self.left.iter().rev() {
            text += &output::unknown(file, limit, self.json);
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
