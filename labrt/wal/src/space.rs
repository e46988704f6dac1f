//! Free disk space, and which writes fit into it.
//!
//! A disk runs out of bytes or of inodes, and counts as full either way. Without inodes no snapshot
//! can be written, but the last log file can still grow. It may do so by a limited amount, because
//! the cluster can serve reads only while it can commit the writes that it has already accepted,
//! and the empty entry of each new leader.
//!
//! | a write with | needs these free bytes | once the inodes have run out, it |
//! |---|---|---|
//! | a snapshot | its size and [`RESERVED_BYTES`] | does not fit |
//! | entries | their size and [`RESERVED_BYTES`] | fits up to [`MAX_LOGGED_WITHOUT_INODES`] |
//! | neither, such as a vote | [`MIN_FREE_BYTES`] | still fits |

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrt::Write;
use labrt::files::{self, Folder};

/// Bytes of the disk that entries and snapshots leave free, for votes and other small files.
const RESERVED_BYTES: u64 = 64 << 10;

/// The free bytes that a write without entries or a snapshot needs.
const MIN_FREE_BYTES: u64 = 8 << 10;

/// With fewer free inodes than this, a disk counts as full. The last ones are left for a snapshot
/// that is being written, and for the next log files.
const MIN_FREE_INODES: u64 = 8;

/// The bytes of entries that the log takes once the inodes have run out. This must exceed the
/// largest entry. It needs a limit because no snapshot compacts the log, which is also in memory.
const MAX_LOGGED_WITHOUT_INODES: u64 = 64 << 20;

/// The file that [`Inodes::probe`] creates. It is named like an unfinished snapshot, so that every
/// version of this crate removes it if a crash leaves it behind.
const PROBE_FILE: &str = "snapshot-probe.tmp";

/// Free bytes on the disk with this directory. `u64::MAX` if the system does not know. A disk
/// that reports no free inodes counts as full, with at most 8 KiB free.
pub fn free_bytes(dir: &Path) -> u64 {
    // A file lies on the same disk as its directory.
    let dir = dir.parent().filter(|_| dir.is_file()).unwrap_or(dir);
    files::open(dir)
        .map_or(u64::MAX, |folder| FreeSpace::of(&*folder, Inodes::Counted).for_snapshots())
}

/// The space that is left for one log.
pub(crate) struct Space {
    /// `None` if writes do not wait for space. Everything then seems to fit.
    folder: Option<Arc<dyn Folder>>,
    inodes: Inodes,
    /// The bytes of entries that were written since the inodes ran out.
    logged_without_inodes: AtomicU64,
}

impl Space {
    pub(crate) fn new(folder: Option<Arc<dyn Folder>>, inodes: Inodes) -> Space {
        Space { folder, inodes, logged_without_inodes: AtomicU64::new(0) }
    }

    /// Whether a snapshot of this size fits.
    pub(crate) fn fits_snapshot(&self, bytes: usize) -> bool {
        self.measure().for_snapshots() >= RESERVED_BYTES + bytes as u64
    }

    /// Whether entries of this size fit.
    pub(crate) fn fits_entries(&self, bytes: usize) -> bool {
        self.for_entries(self.measure()) >= RESERVED_BYTES + bytes as u64
    }

    /// Whether `write` fits. If so, the caller must carry it out, because during a shortage of
    /// inodes this charges its entries to the allowance of [`MAX_LOGGED_WITHOUT_INODES`].
    pub(crate) fn try_reserve(&self, write: &Write) -> bool {
        let entry_bytes: u64 = write.append.iter().map(|entry| entry.len() as u64).sum();
        let free = self.measure();
        let fits = match &write.snapshot {
            Some(stored) => {
                free.for_snapshots() >= RESERVED_BYTES + entry_bytes + stored.data.len() as u64
            }
            None if entry_bytes > 0 => self.for_entries(free) >= RESERVED_BYTES + entry_bytes,
            None => free.bytes >= MIN_FREE_BYTES,
        };

        if fits && !free.has_enough_inodes() {
            self.logged_without_inodes.fetch_add(entry_bytes, Ordering::Relaxed);
        }
        fits
    }

    /// Measures the disk. If it has inodes again, the next shortage gets a new allowance.
    fn measure(&self) -> FreeSpace {
        let free = match &self.folder {
            Some(folder) => FreeSpace::of(&**folder, self.inodes),
            None => FreeSpace::UNLIMITED,
        };
        if free.has_enough_inodes() {
            self.logged_without_inodes.store(0, Ordering::Relaxed);
        }
        free
    }

    /// The bytes by which the log can grow, including the [`RESERVED_BYTES`].
    fn for_entries(&self, free: FreeSpace) -> u64 {
        if free.has_enough_inodes() {
            return free.bytes;
        }
        let logged = self.logged_without_inodes.load(Ordering::Relaxed);
        free.bytes.min(RESERVED_BYTES + MAX_LOGGED_WITHOUT_INODES.saturating_sub(logged))
    }
}

/// One measurement of a disk.
#[derive(Clone, Copy)]
struct FreeSpace {
    bytes: u64,
    inodes: u64,
}

impl FreeSpace {
    const UNLIMITED: FreeSpace = FreeSpace { bytes: u64::MAX, inodes: u64::MAX };

    fn of(folder: &dyn Folder, inodes: Inodes) -> FreeSpace {
        let (bytes, reported_inodes) = folder.free_bytes_and_files();
        match inodes {
            Inodes::Counted => FreeSpace { bytes, inodes: reported_inodes },
            Inodes::Unlimited => FreeSpace { bytes, inodes: u64::MAX },
        }
    }

    fn has_enough_inodes(self) -> bool {
        self.inodes >= MIN_FREE_INODES
    }

    /// The bytes that a new file can use, which is next to nothing without inodes.
    fn for_snapshots(self) -> u64 {
        if self.has_enough_inodes() { self.bytes } else { self.bytes.min(MIN_FREE_BYTES) }
    }
}

/// Whether a disk's count of free inodes means anything.
#[derive(Clone, Copy)]
pub(crate) enum Inodes {
    Counted,
    /// The file system has no limit and always reports 0, as older clients of CephFS do.
    Unlimited,
}

impl Inodes {
    /// Finds out which kind of disk this is: if it reports no free inodes but can create a file, it
    /// does not count them. The caller must have locked `folder`.
    pub(crate) fn probe(folder: &dyn Folder) -> Inodes {
        let reports_none = || !Inodes::Counted.has_free(folder);
        let can_create =
            || folder.create(PROBE_FILE).map(drop).and_then(|()| folder.remove(PROBE_FILE));
        // Measure again afterwards, because somebody may have freed an inode just now.
        if reports_none() && can_create().is_ok() && reports_none() {
            Inodes::Unlimited
        } else {
            Inodes::Counted
        }
    }

    /// Whether `folder` has an inode for one more file.
    pub(crate) fn has_free(self, folder: &dyn Folder) -> bool {
        FreeSpace::of(folder, self).inodes > 0
    }
}
