//! Warnings that must reach a program even if it has installed no logger, because they explain why
//! it would otherwise wait forever in silence.

use std::io::Write as _;

/// Logs a warning under `target`, or prints it on stderr if the program has no logger.
pub fn log_or_print(target: &str, text: &str) {
    if log::max_level() == log::LevelFilter::Off {
        print(text);
    } else {
        log::warn!(target: target, "{text}");
    }
}

/// Prints a warning on stderr.
pub fn print(text: &str) {
    // A test captures only `eprintln!`, but that panics if a real program's stderr is closed.
    if crate::is_simulated() {
        eprintln!("warning: {text}");
    } else {
        let _ = writeln!(std::io::stderr(), "warning: {text}");
    }
}
