//! The crate's errors, each of which names the file that it concerns.
//!
//! Code that reads a directory returns an [`OpenError`], which an operator will see. Code that
//! writes keeps the `io::Error`, whose kind tells a full disk from a broken one, and adds the
//! file's name with [`cannot`].

use std::io;

use labrt::files::Folder;

use crate::records;

/// The reason why a directory was not opened. The directory is unchanged, unless the device has
/// failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    #[error("{folder} is in use by another process, or is still open in this one")]
    Locked { folder: String },
    #[error("cannot {action} {file}: {error}{}", remedy(error))]
    Io { action: &'static str, file: String, error: io::Error },
    /// A file is damaged or missing, or does not belong to the log.
    #[error(
        "{file} is damaged at byte {offset}: {problem}; move the data directory aside and start \
         the server with an empty one, so that it recovers from the leader. An older copy would \
         lose acknowledged writes"
    )]
    Damaged { file: String, offset: u64, problem: String },
    /// The directory was written by a newer build.
    #[error("{file} has format version {version}, this build knows version {VERSION}: use a newer \
         build", VERSION = records::VERSION)]
    UnknownVersion { file: String, version: u32 },
}

impl OpenError {
    /// For `map_err`: the system has refused this action.
    pub(crate) fn io(action: &'static str, file: String) -> impl FnOnce(io::Error) -> OpenError {
        move |error| OpenError::Io { action, file, error }
    }

    pub(crate) fn damaged(file: String, offset: u64, problem: impl Into<String>) -> OpenError {
        OpenError::Damaged { file, offset, problem: problem.into() }
    }
}

/// Advice to append to an error. Access is often denied because the server once ran as root.
fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            ". Give the directory and its files to the user of the server (chown -R)"
        }
        _ => "",
    }
}

/// The path of a file, for messages.
pub(crate) fn path_of(folder: &dyn Folder, name: &str) -> String {
    format!("{}/{name}", folder.describe().trim_end_matches('/'))
}

/// For `map_err`: adds the operation and the file to an error of the system, and keeps its kind.
pub(crate) fn cannot(action: &str, name: &str) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot {action} {name}: {error}"))
}
