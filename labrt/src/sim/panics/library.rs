//! Finds the line that has called a library in which a panic occurred.
//!
//! `timeout - elapsed` panics at a line of the standard library, which tells the user nothing, so
//! the report takes the caller's line from a backtrace. Capturing one is cheap, but looking up its
//! lines can take a second. That is left until the run has ended, when no watchdog counts the time.

use std::backtrace::Backtrace;
use std::panic::PanicHookInfo;
use std::path::Path;

use super::wording::{is_in_library, user_frames};
use crate::sim::failure::Failure;

/// A panic at a line of the standard library, or of a crate from a registry.
pub(in crate::sim) struct LibraryPanic {
    place: String,
    backtrace: Backtrace,
}

impl LibraryPanic {
    /// Returns `None` for a panic in any other code.
    pub(super) fn capture(info: &PanicHookInfo<'_>) -> Option<LibraryPanic> {
        let place = info.location().filter(|place| is_in_library(place.file()))?;
        Some(LibraryPanic { place: place.to_string(), backtrace: Backtrace::force_capture() })
    }

    /// The innermost line of the code under test. A build without line tables has none.
    pub(super) fn caller(&self) -> Option<String> {
        let frames = user_frames(&self.backtrace.to_string());
        let (place, _function) = frames.first()?.strip_prefix("at ")?.rsplit_once(", in ")?;
        Some(relative_to_workspace(place).unwrap_or_else(|| place.to_owned()))
    }

    /// Puts the caller's line in place of the library's, if `failure` is this panic.
    pub(in crate::sim) fn blame_caller(&self, failure: &mut Failure) {
        if failure.observation.place.as_ref() == Some(&self.place)
            && let Some(caller) = self.caller()
        {
            failure.cause = Some(caller.clone());
            failure.observation.place = Some(caller);
            failure.message = failure.observation.to_string();
        }
    }
}

/// Writes a place as a panic does. A backtrace's form depends on the current directory, so one
/// line would look like two causes in the tests of two crates.
fn relative_to_workspace(place: &str) -> Option<String> {
    let path = std::path::absolute(Path::new(place)).ok()?;
    let relative = match workspace_of(&path) {
        Some(workspace) => path.strip_prefix(workspace).ok()?,
        None => within_moved_workspace(&path, workspace_of(&std::env::current_dir().ok()?)?)?,
    };
    Some(relative.display().to_string())
}

fn workspace_of(path: &Path) -> Option<&Path> {
    path.ancestors().find(|folder| folder.join("Cargo.lock").is_file())
}

/// The longest end of `place` that names a file of `workspace`. A backtrace has the paths at which
/// the program was built, and cargo does not rebuild a workspace that has been moved.
fn within_moved_workspace<'p>(place: &'p Path, workspace: &Path) -> Option<&'p Path> {
    let (file_name, _line) = place.file_name()?.to_str()?.split_once(':')?;
    let ends = place.ancestors().skip(1).filter_map(|folder| place.strip_prefix(folder).ok());
    ends.filter(|end| workspace.join(end).with_file_name(file_name).is_file()).last()
}

#[cfg(test)]
mod tests {
    use super::relative_to_workspace;

    #[test]
    fn a_place_in_a_workspace_that_has_moved_is_found_in_the_present_one() {
        let place = format!("{}:12:5", file!());
        assert_eq!(relative_to_workspace(&format!("/gone/labs/{place}")), Some(place));
        assert_eq!(relative_to_workspace("/gone/labs/src/no_such_file.rs:12:5"), None);
    }
}
