//! Files behind a [`Persister`]: a write-ahead log in segments, and snapshots.
//!
//! ```text
//!   raft, rsm, kvraft ─▶ labrt::Persister ─▶ wal ─▶ labrt::files::Folder ─▶ a directory,
//!                                                                          or a simulated one
//!   DIR/log-0000000000000017        one group of records for each write, one fdatasync for each
//!   DIR/snapshot-0000000000000003   written under a temporary name, synced, renamed
//!   DIR/lock
//! ```
//! A write is durable when it returns, and writes that wait at the same time share one `fdatasync`
//! (group commit). After a crash, a write is there completely or not at all. The log keeps
//! accepting writes while a snapshot is being written. These guarantees assume that the disk keeps
//! whatever it has reported as synced, and that it writes each 512-byte sector completely or not at
//! all.
//!
//! [`open`] reads everything once. It removes an unfinished last write, and makes this durable
//! before anything is added. For any other damage it returns an error with file and byte, and
//! leaves the directory unchanged. After a failed call nothing more is written, and the server must
//! stop. Retrying would be unsafe: a failed sync can discard data, and a second sync would then
//! report success. With [`Options::waits_for_room`], a full disk pauses writes instead of failing
//! them.
//!
//! The directory is opened once, so a volume that is later mounted at its path is never touched. A
//! write also fails if the path no longer leads to the directory, or if the log file was moved or
//! deleted, because the next start would not find that write.
//!
//! **Never put an older copy of a directory in the place of a damaged one.** The server would have
//! forgotten votes and entries on which the others rely.
//!
//! # The format
//!
//! The format has version 1. A newer build reads the directories of older ones, while a build that
//! finds a newer version than its own refuses the directory, and reports that version. Each layout
//! is specified, with its reasons, at the top of the file that implements it:
//!
//! | part | file |
//! |---|---|
//! | a log file's header, and the kinds of record | `records.rs` |
//! | sectors, and their chained checksums | `sectors.rs` |
//! | how a torn write is told from corruption | `log_file.rs` |
//! | a snapshot file | `snapshots.rs` |
//! | Raft's term, vote and entries inside the records | `driver/persistence.rs` in the library `raft` |
//!
//! # Example
//! ```
//! # let dir = std::env::temp_dir().join(format!("wal-example-{}", std::process::id()));
//! let disk = wal::open(&dir, wal::Options::default())?;
//! disk.write(labrt::Write { append: vec![b"entry"[..].into()], ..Default::default() })?;
//! drop(disk);
//! let disk = wal::open(&dir, wal::Options::default())?;
//! assert_eq!(disk.records(), [b"entry"[..].into()]);
//! # drop(disk);
//! # std::fs::remove_dir_all(dir)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod copies;
mod digest;
mod directory;
mod error;
mod inspect;
mod locations;
mod log;
mod log_file;
mod medium;
mod metadata;
mod needed;
mod options;
mod records;
mod recovery;
mod replay;
mod scrub;
mod sectors;
mod snapshots;
mod space;
mod state;

use std::io;
use std::path::Path;
use std::sync::Arc;

use labrt::files::{self, Folder};
use labrt::{Persister, Write};

pub use copies::read;
#[doc(hidden)]
pub use copies::{Leftover, leftovers};
pub use error::OpenError;
pub use inspect::{Summary, check, check_on, dump, dump_on};
#[doc(hidden)]
pub use needed::NeededFiles;
pub use options::{AfterSync, Options};
pub use space::free_bytes;

use self::log::Log;
use directory::{Listing, log_name};
use error::path_of;
use medium::Wal;
use replay::ignore_record;
use space::{Inodes, Space};

/// Opens the directory at `dir` as a disk. Creates the directory if it does not exist. The
/// directory is locked until the last handle of the disk is dropped. In a simulation, `dir` may be
/// a [mounted](files::SimFolder::mount) directory, as for all functions of this crate.
///
/// Even a killed server holds a handle. `Raft::kill` says how to restart it within one process.
///
/// # Errors
/// [`OpenError`]. A program must then not continue, and must not replace the directory by itself:
/// after a short fault of the device, the same directory may be whole again. An operator can give a
/// damaged server an empty directory while the others run: it then recovers from the leader before
/// it votes.
pub fn open(dir: impl AsRef<Path>, options: Options) -> Result<Persister, OpenError> {
    let dir = dir.as_ref();
    let folder = files::create(dir).map_err(OpenError::io("create", dir.display().to_string()))?;
    open_on(folder, options)
}

/// [`open`] for a directory that is already open: a [simulated](labrt::files::SimFolder) one, or
/// one in which the caller keeps files of its own next to the log.
///
/// # Errors
/// As [`open`].
pub fn open_on(folder: Arc<dyn Folder>, options: Options) -> Result<Persister, OpenError> {
    // Read and check everything before changing anything, so that damage is left as it was found.
    let lock = directory::lock(&*folder)?;
    let listing = Listing::list(&*folder)?;
    let loaded = recovery::load(&*folder, &listing, &mut ignore_record)?;
    let repaired = recovery::repair(&*folder, &options, &listing, &loaded)
        .map_err(OpenError::io("repair", folder.describe()))?;

    let inodes = Inodes::probe(&*folder);
    let space = Space::new(options.waits_for_room.then(|| Arc::clone(&folder)), inodes);

    let is_new_directory = repaired.last_file.is_none();
    let (metadata, content) = loaded.into_parts();
    let mut log = Log::resume(Arc::clone(&folder), options, metadata, repaired, inodes);
    if is_new_directory {
        // An empty write creates the first log file before any snapshot can be saved. A later start
        // can therefore treat a snapshot without a log as damage.
        let written = log.write(&Write::default(), None).map_err(io::Error::other);
        written.map_err(OpenError::io("write", path_of(&*folder, &log_name(1))))?;
    }
    log.publish_needed_files();

    let wal = Wal::new(log, space, lock);
    Ok(Persister::on(Box::new(wal), content))
}
