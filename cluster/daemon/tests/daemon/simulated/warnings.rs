//! Captures the warnings that simulated servers log about one subject.

use std::cell::{Cell, RefCell};

thread_local! {
    /// A simulation runs on one thread, so these are the warnings of one test.
    static WARNINGS: RefCell<String> = const { RefCell::new(String::new()) };
    static SUBJECT: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Collects the warnings that contain [`SUBJECT`] in [`WARNINGS`].
struct Logger;

impl log::Log for Logger {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let line = format!("{}\n", record.args());
        if SUBJECT.get().is_some_and(|subject| line.contains(subject)) {
            WARNINGS.with_borrow_mut(|warnings| warnings.push_str(&line));
        }
    }

    fn flush(&self) {}
}

/// Starts to capture the warnings that contain `subject`, and discards those of earlier runs.
pub fn capture_warnings(subject: &'static str) {
    SUBJECT.set(Some(subject));
    let _ = log::set_logger(&Logger); // only the first call succeeds
    log::set_max_level(log::LevelFilter::Warn);
    WARNINGS.take();
}

/// Checks that a warning since the last check contains `text`.
#[track_caller]
pub fn assert_warned(text: &str) {
    let warnings = WARNINGS.take();
    assert!(warnings.contains(text), "no warning says {text:?}: {warnings}");
}

/// Checks that there has been no warning since the last check.
#[track_caller]
pub fn assert_no_warning() {
    assert_eq!(WARNINGS.take(), "");
}
