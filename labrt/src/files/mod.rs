//! A minimal file API for a write-ahead log, with a real and a simulated implementation.
//!
//! ```text
//!            Folder, File
//!           ┌─────┴──────────────┐
//!       StdFolder            SimFolder
//!   a directory of the    in memory; loses, tears and reorders
//!   operating system      what was not synced, and fails on demand
//! ```
//! Write your storage code against the two traits, so that it runs on a [`StdFolder`] in production
//! and on a [`SimFolder`] in tests. A program that is configured with paths calls [`open`] or
//! [`create`], and its tests [mount](SimFolder::mount) simulated directories at those paths.
//!
//! Changes are visible immediately, but survive a power cut only if they have been synced.
//! [`File::sync`] makes a file's content and length durable, and [`Folder::sync`] its name.
//!
//! A [`Folder`] is a handle, like an open file. If somebody mounts a volume over its path or
//! renames it, all operations still go to the directory that was opened, so a program never mixes
//! the files of two directories. [`Folder::check_path`] tells the program that this has happened.

mod paths;
mod real;
mod sectors;
mod simulated;

use std::io;

pub use paths::{create, mounted, open, read, unmount};
pub use real::StdFolder;
pub use sectors::SECTOR;
pub use simulated::{CallFault, SimFolder};

/// A directory without subdirectories. All names are plain file names.
///
/// # Errors
/// All functions return the errors of the device, and `NotFound` if there is no file of this name.
pub trait Folder: Send + Sync {
    /// Creates an empty file. Returns `AlreadyExists` if the name is taken.
    fn create(&self, name: &str) -> io::Result<Box<dyn File>>;

    /// Opens a file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Box<dyn File>>;

    /// Opens a file that you will not write to. Unlike [`open`](Folder::open), this does not look
    /// like a change to programs that watch the directory, such as backup tools.
    fn open_read_only(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.open(name)
    }

    /// Renames a file atomically, even across a power cut. Replaces any file with the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes the creation, renaming and removal of files durable. After an error, it is unknown
    /// which of these changes are durable.
    fn sync(&self) -> io::Result<()>;

    /// The names of all files, sorted.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Locks the directory against other processes, using a lock file of this name. The lock is
    /// released when the result is dropped or the process exits. Returns `WouldBlock` if the
    /// directory is already locked.
    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>>;

    /// Like [`lock`](Folder::lock), for a caller that only reads the directory. It needs no write
    /// access, and other readers may hold the lock too. Returns `NotFound` where `lock` would
    /// create the lock file.
    fn lock_to_read(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        self.lock(name)
    }

    /// The path of the directory, for messages.
    fn describe(&self) -> String;

    /// Checks that the path under which this directory was opened still leads to it. If it does
    /// not, the next process that opens the path will not find what is written here. The check
    /// syncs nothing, so it is cheap enough to follow each write.
    ///
    /// # Errors
    /// `NotFound` if the directory was deleted, renamed or unmounted, or if another one was mounted
    /// over it. A directory that has no path always passes.
    fn check_path(&self) -> io::Result<()> {
        Ok(())
    }

    /// The number of bytes by which the files can still grow, or `u64::MAX` if that is unknown.
    fn free_bytes(&self) -> u64 {
        u64::MAX
    }

    /// [`free_bytes`](Folder::free_bytes), and the number of files that can still be created (free
    /// inodes), or `u64::MAX` if that is unknown. One system call returns both. Some file systems
    /// without a limit on inodes always report that none are free.
    fn free_bytes_and_files(&self) -> (u64, u64) {
        (self.free_bytes(), u64::MAX)
    }
}

/// Where the path of an open directory leads now.
enum PathTarget {
    SameDirectory,
    OtherDirectory,
    Nothing,
}

impl PathTarget {
    /// The result of [`Folder::check_path`] for this target.
    fn into_result(self) -> io::Result<()> {
        let problem = match self {
            PathTarget::SameDirectory => return Ok(()),
            PathTarget::OtherDirectory => "the path now leads to another directory",
            PathTarget::Nothing => "the directory was deleted, moved or unmounted",
        };
        Err(io::Error::new(io::ErrorKind::NotFound, problem))
    }
}

/// A lock on a [`Folder`]. It is released when it is dropped.
pub trait Lock: Send + Sync {}

/// An open file, used by one task at a time.
///
/// # Errors
/// All functions return the errors of the device.
#[expect(clippy::len_without_is_empty, reason = "nobody asks a file whether it is empty")]
pub trait File: Send + Sync {
    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Fills `buffer` with the bytes from `offset` on. Returns `UnexpectedEof` if the file is too
    /// short.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`, which must not be beyond the end of the file.
    /// After an error, any part of `bytes` may have been written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Shortens the file to `length` bytes.
    fn truncate(&self, length: u64) -> io::Result<()>;

    /// Makes bytes and length durable (fdatasync).
    /// After an error, data that was not durable may be lost, even if a later call succeeds or the
    /// data can still be read.
    fn sync(&self) -> io::Result<()>;

    /// Starts to write changes to the device, so that a later [`sync`](File::sync) of this or
    /// another file takes less time. Makes nothing durable.
    fn write_out(&self) -> io::Result<()>;

    /// Whether the file has been unlinked since it was opened. Writes to such a file succeed, but
    /// they vanish when it is closed.
    fn is_deleted(&self) -> bool {
        false
    }

    /// Whether the name under which the file was opened no longer leads to it, because it was
    /// renamed, replaced or removed. A file that has moved, or has another hard link, is not
    /// [deleted](File::is_deleted), but the next process will not find it either.
    fn has_lost_name(&self) -> bool {
        self.is_deleted()
    }

    /// Drops the synced parts of the file from the page cache, so that the next reads show what the
    /// device holds. Does nothing on systems without `posix_fadvise`, such as macOS. ZFS keeps
    /// the data in a cache of its own.
    fn evict(&self) {}
}
