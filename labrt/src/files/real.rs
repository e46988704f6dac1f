//! [`Folder`] and [`File`] for a directory of the operating system.
//!
//! The directory is opened once, and all files are reached through that handle. To notice that a
//! path or a name has since come to mean something else, we compare device and inode numbers.

use std::fs::{self, Metadata};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::dir::{Dir, Type};
use nix::fcntl::{self, AtFlags, OFlag};
use nix::sys::stat::{FileStat, Mode, SFlag, fstatat};
use nix::sys::statvfs::fstatvfs;
use nix::unistd::{UnlinkatFlags, unlinkat};

use super::{File, Folder, Lock, PathTarget};

/// An open directory of the operating system. All names are resolved relative to its handle
/// (`openat`), never through its path. Its operations block the calling thread, so simulated tasks
/// must not use it.
#[derive(Clone, Debug)]
pub struct StdFolder {
    handle: Arc<fs::File>,
    /// The path as the caller gave it, for messages.
    path: PathBuf,
    /// The path that [`Folder::check_path`] follows. It is absolute if possible, because a relative
    /// path would miss a volume that is mounted over the working directory.
    checked_path: PathBuf,
}

/// The flags with which a directory is opened.
const DIRECTORY_FLAGS: OFlag = OFlag::O_RDONLY.union(OFlag::O_DIRECTORY).union(OFlag::O_CLOEXEC);

impl StdFolder {
    /// The directory at `path`. Missing directories are created and made durable.
    ///
    /// # Errors
    /// Any error of the operating system.
    pub fn create(path: impl Into<PathBuf>) -> io::Result<StdFolder> {
        let path = path.into();
        let is_missing = |ancestor: &&Path| !ancestor.as_os_str().is_empty() && !ancestor.exists();
        let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();

        // Begin with the outermost. A new directory is durable once its parent has been synced.
        for directory in missing.into_iter().rev() {
            match fs::create_dir(directory) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
            let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty());
            fs::File::open(parent.unwrap_or(Path::new(".")))?.sync_all()?;
        }
        StdFolder::open(path)
    }

    /// The directory at `path`, which must exist.
    ///
    /// # Errors
    /// `NotFound`, `NotADirectory`, or any other error of the operating system.
    pub fn open(path: impl Into<PathBuf>) -> io::Result<StdFolder> {
        let path = path.into();
        let handle = fs::File::from(fcntl::open(&path, DIRECTORY_FLAGS, Mode::empty())?);
        let checked_path =
            absolute_path(&path, &handle.metadata()?).unwrap_or_else(|| path.clone());
        Ok(StdFolder { handle: Arc::new(handle), path, checked_path })
    }

    /// Opens a file in this directory. A new file gets the permissions that the umask leaves.
    fn open_file(&self, name: &str, flags: OFlag) -> io::Result<fs::File> {
        let mode = Mode::from_bits_truncate(0o666);
        Ok(fcntl::openat(&self.handle, name, flags | OFlag::O_CLOEXEC, mode)?.into())
    }

    /// Opens a file, and remembers what it needs in order to notice that it was moved or deleted.
    fn open_tracked(&self, name: &str, flags: OFlag) -> io::Result<Box<dyn File>> {
        let file = self.open_file(name, flags)?;
        let counts_links = file.metadata().is_ok_and(|metadata| metadata.nlink() > 0);
        Ok(Box::new(StdFile {
            file,
            counts_links,
            directory: Arc::clone(&self.handle),
            name: name.to_owned(),
            stat_at_open: stat_entry(&self.handle, name).ok(),
        }))
    }

    /// Whether `name` is a regular file, for file systems whose listings do not say so.
    fn is_file(&self, name: &str) -> io::Result<bool> {
        match stat_entry(&self.handle, name) {
            Ok(stat) => {
                Ok(SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT == SFlag::S_IFREG)
            }
            Err(nix::Error::ENOENT) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

/// The absolute form of `path`, provided that it leads to `directory`. It may not, for example if
/// this process has no access to a parent of its working directory.
fn absolute_path(path: &Path, directory: &Metadata) -> Option<PathBuf> {
    let absolute = std::path::absolute(path).ok()?;
    let found = fs::metadata(&absolute).ok()?;
    is_same_inode(&found, directory).then_some(absolute)
}

/// What `name` is in `directory`. Symbolic links are not followed, because a listing skips them.
fn stat_entry(directory: &fs::File, name: &str) -> nix::Result<FileStat> {
    fstatat(directory, name, AtFlags::AT_SYMLINK_NOFOLLOW)
}

fn is_same_inode(one: &Metadata, other: &Metadata) -> bool {
    (one.dev(), one.ino()) == (other.dev(), other.ino())
}

/// Whether an open failed because the file or its file system is read-only.
fn is_read_only(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied)
}

impl Folder for StdFolder {
    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.open_tracked(name, OFlag::O_RDWR | OFlag::O_CREAT | OFlag::O_EXCL)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        match self.open_tracked(name, OFlag::O_RDWR) {
            // A read-only file can still be read. Any write to it will fail later.
            Err(error) if is_read_only(&error) => self.open_read_only(name),
            opened => opened,
        }
    }

    fn open_read_only(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.open_tracked(name, OFlag::O_RDONLY)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(fcntl::renameat(&self.handle, from, &self.handle, to)?)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        Ok(unlinkat(&self.handle, name, UnlinkatFlags::NoRemoveDir)?)
    }

    fn sync(&self) -> io::Result<()> {
        self.handle.sync_all()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in Dir::openat(&self.handle, ".", DIRECTORY_FLAGS, Mode::empty())?.iter() {
            let entry = entry?;
            // This API creates only UTF-8 names, so other files are skipped.
            let Ok(name) = entry.file_name().to_str() else { continue };
            let is_file = match entry.file_type() {
                Some(file_type) => file_type == Type::File,
                None => self.is_file(name)?,
            };
            if is_file {
                names.push(name.to_owned());
            }
        }
        names.sort();
        Ok(names)
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        let file = self.open_file(name, OFlag::O_WRONLY | OFlag::O_CREAT)?;
        file.try_lock()?;
        Ok(Box::new(StdLock(file)))
    }

    fn lock_to_read(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        // NFS grants an exclusive lock only on a file that is open for writing.
        let file = self.open_file(name, OFlag::O_RDONLY)?;
        file.try_lock_shared()?;
        Ok(Box::new(StdLock(file)))
    }

    fn describe(&self) -> String {
        self.path.display().to_string()
    }

    fn check_path(&self) -> io::Result<()> {
        use io::ErrorKind::{NotADirectory, NotFound};
        // The open handle keeps the inode number from being reused, even after a deletion.
        let target = match (fs::metadata(&self.checked_path), self.handle.metadata()) {
            (Ok(found), Ok(own)) if is_same_inode(&found, &own) => PathTarget::SameDirectory,
            (Ok(_), Ok(_)) => PathTarget::OtherDirectory,
            (Err(error), _) if matches!(error.kind(), NotFound | NotADirectory) => {
                PathTarget::Nothing
            }
            // Other errors, such as a parent that is no longer readable, do not prove that the path
            // has changed.
            _ => return Ok(()),
        };
        target.into_result()
    }

    fn free_bytes(&self) -> u64 {
        let (bytes, _files) = self.free_bytes_and_files();
        bytes
    }

    fn free_bytes_and_files(&self) -> (u64, u64) {
        // The numbers have 32 or 64 bits, depending on the system.
        fn to_u64(number: impl Into<u64>) -> u64 {
            number.into()
        }

        let Ok(disk) = fstatvfs(&self.handle) else { return (u64::MAX, u64::MAX) };
        let bytes = to_u64(disk.blocks_available()).saturating_mul(to_u64(disk.fragment_size()));
        // A file system reports a total of 0 for what it does not limit: ramfs for its blocks, and
        // btrfs for its inodes.
        let bytes = if disk.blocks() == 0 { u64::MAX } else { bytes };
        let files = if disk.files() == 0 { u64::MAX } else { to_u64(disk.files_available()) };
        (bytes, files)
    }
}

/// Holds the operating system's lock on a file.
struct StdLock(fs::File);

impl Drop for StdLock {
    /// Closing the file would not be enough. A child process that another thread is starting shares
    /// the open file, and with it the lock, until it executes its program.
    fn drop(&mut self) {
        let _ = self.0.unlock(); // closing remains as a second attempt
    }
}

impl Lock for StdLock {}

/// An open file of a [`StdFolder`]. One task uses it at a time, so a seek cannot be disturbed.
struct StdFile {
    file: fs::File,
    /// Whether the file system counts links. Some network file systems report zero links for every
    /// file.
    counts_links: bool,
    directory: Arc<fs::File>,
    name: String,
    /// What `name` was when the file was opened, or `None` if the system did not say.
    stat_at_open: Option<FileStat>,
}

impl File for StdFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut file = &self.file;
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut file = &self.file;
        file.seek(SeekFrom::Start(offset))?;
        file.write_all(bytes)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn write_out(&self) -> io::Result<()> {
        // std cannot start a write-back without waiting for it, so this does more than it has to.
        self.file.sync_data()
    }

    fn is_deleted(&self) -> bool {
        self.counts_links && self.file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
    }

    fn has_lost_name(&self) -> bool {
        // The open handle keeps the inode number from being reused.
        match (stat_entry(&self.directory, &self.name), &self.stat_at_open) {
            (Ok(found), Some(own)) => (found.st_dev, found.st_ino) != (own.st_dev, own.st_ino),
            (Err(nix::Error::ENOENT), _) => true,
            _ => self.is_deleted(),
        }
    }

    #[cfg(any(target_os = "linux", target_os = "freebsd"))]
    fn evict(&self) {
        // A length of 0 means the whole file. A range would spare the pages that it covers only in
        // part, and those can be megabytes large.
        let advice = fcntl::PosixFadviseAdvice::POSIX_FADV_DONTNEED;
        let _ = fcntl::posix_fadvise(&self.file, 0, 0, advice); // reads then come from the cache
    }
}
