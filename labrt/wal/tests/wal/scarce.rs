//! A simulated directory on a system that runs out of inodes or file descriptors.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use labrt::files::{File, Folder, Lock, SimFolder};

/// The system's error code for "too many open files".
const EMFILE: i32 = 24;

// What the directory reports while nothing is scarce, which is more than any test needs.
const FREE_BYTES: u64 = 1 << 30;
const FREE_INODES: u64 = 1000;

/// A directory that has plenty of free bytes, but may be unable to create or to open a file. A test
/// can begin and end these shortages while a log is using it.
#[derive(Default)]
pub struct ScarceFolder {
    folder: SimFolder,
    lacks_inodes: AtomicBool,
    lacks_descriptors: AtomicBool,
    always_reports_no_inodes: bool,
}

impl ScarceFolder {
    /// Imitates a file system that reports no free inodes even though it can create files.
    pub fn always_reporting_no_inodes() -> ScarceFolder {
        ScarceFolder { always_reports_no_inodes: true, ..ScarceFolder::default() }
    }

    /// While this is set, no file can be created.
    pub fn set_lacks_inodes(&self, lacks: bool) {
        self.lacks_inodes.store(lacks, Ordering::SeqCst);
    }

    /// While this is set, no existing file can be opened.
    pub fn set_lacks_descriptors(&self, lacks: bool) {
        self.lacks_descriptors.store(lacks, Ordering::SeqCst);
    }
}

impl Folder for ScarceFolder {
    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        if self.lacks_inodes.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.folder.create(name)
    }

    fn free_bytes_and_files(&self) -> (u64, u64) {
        let has_none = self.always_reports_no_inodes || self.lacks_inodes.load(Ordering::SeqCst);
        (FREE_BYTES, if has_none { 0 } else { FREE_INODES })
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        if self.lacks_descriptors.load(Ordering::SeqCst) {
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        self.folder.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.folder.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.folder.remove(name)
    }

    fn sync(&self) -> io::Result<()> {
        self.folder.sync()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.folder.list()
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        self.folder.lock(name)
    }

    fn describe(&self) -> String {
        self.folder.describe()
    }
}
