//! Source lines, for reports.
//!
//! labrt learns its caller's line from `#[track_caller]`. In `handles.map(JoinHandle::join)` or
//! `Arc::<Mutex<_>>::default()`, that caller is the standard library, whose line would only mislead
//! the reader. Recognising it takes a search of the path, so a run passes on plain [`Line`]s, and
//! only a report turns them into [`Place`]s.

use std::fmt;

/// A source line, such as the one that created a lock or the one at which a task waits.
pub(crate) type Line = &'static std::panic::Location<'static>;

/// A source line as a report shows it: `src/raft.rs:43:9`, or `an unknown line` if the call came
/// from the standard library.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Place(pub(crate) Line);

impl Place {
    /// The path of the source file, unless the line is unknown.
    pub fn file(self) -> Option<&'static str> {
        Some(self.0.file()).filter(|path| !is_in_std(path))
    }

    /// Names the lock that was created at this place.
    pub(crate) fn lock_name(self) -> String {
        match self.file() {
            Some(_) => format!("the lock of {self}"),
            None => "a lock".to_owned(),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.file() {
            Some(_) => self.0.fmt(f),
            None => f.write_str("an unknown line"),
        }
    }
}

/// Whether a source file belongs to the standard library. That has another path if its sources are
/// installed, or if the compiler comes from a distribution.
pub(crate) fn is_in_std(path: &str) -> bool {
    const STD_PATHS: [&str; 4] =
        ["/rustc/", "library/core/src/", "library/alloc/src/", "library/std/src/"];

    STD_PATHS.iter().any(|part| path.contains(part))
}
