//! A data directory that turns the death of its process into a power cut: after SIGKILL, only
//! synced data is left.
//!
//! The operating system keeps the writes of a killed process, synced or not. So this directory
//! writes to the real one only during a sync:
//!
//! ```text
//!   write, truncate ─▶ the file in memory ── File::sync ───▶ DIR/inode-7
//!   create, rename  ─▶ names in memory ───── Folder::sync ─▶ DIR/names    "log-1 7"
//! ```

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::OpenOptions;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrt::Mutex;
use labrt::files::{File, Folder, Lock, StdFolder};

/// A directory whose unsynced changes exist only in this process.
pub struct PowerFolder {
    /// The real directory, which provides the lock.
    real: StdFolder,
    path: PathBuf,
    names: Mutex<BTreeMap<String, Inode>>,
    /// The highest number that an inode has had.
    last_inode: AtomicU64,
    syncs: Syncs,
}

/// Which syncs are executed. By default, all of them are.
#[derive(Clone)]
pub struct Syncs {
    /// Whether a sync of the directory saves the names of its files.
    pub saves_names: bool,
    /// Whether a sync of a file returns only when the file is synced.
    pub is_awaited: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl Default for Syncs {
    fn default() -> Syncs {
        Syncs { saves_names: true, is_awaited: Arc::new(|| true) }
    }
}

/// A file, independent of its name. Clones share its content.
#[derive(Clone)]
struct Inode {
    path: PathBuf,
    number: u64,
    content: Arc<Mutex<Content>>,
    syncs: Syncs,
}

impl Inode {
    /// Reads what was synced of a file. It is empty if only its name was.
    fn load(folder: &Path, number: u64, syncs: Syncs) -> Inode {
        let path = inode_path(folder, number);
        let bytes = std::fs::read(&path).unwrap_or_default();
        let content = Arc::new(Mutex::new(Content { synced: bytes.len(), bytes }));
        Inode { path, number, content, syncs }
    }
}

/// A file's bytes as this process sees them.
#[derive(Default)]
struct Content {
    bytes: Vec<u8>,
    /// The number of bytes at the beginning that are in the real file.
    synced: usize,
}

impl PowerFolder {
    /// Loads what the previous process has synced, or creates an empty directory.
    pub fn open(path: &Path, syncs: Syncs) -> io::Result<PowerFolder> {
        let real = StdFolder::create(path)?;
        let mut names = BTreeMap::new();
        for line in std::fs::read_to_string(path.join("names")).unwrap_or_default().lines() {
            let (name, number) = line.split_once(' ').ok_or(ErrorKind::InvalidData)?;
            let number = number.parse().map_err(|_| ErrorKind::InvalidData)?;
            names.insert(name.to_owned(), Inode::load(path, number, syncs.clone()));
        }
        let last_inode = names.values().map(|inode| inode.number).max().unwrap_or(0);

        Ok(PowerFolder {
            real,
            path: path.to_owned(),
            names: Mutex::new(names),
            last_inode: AtomicU64::new(last_inode),
            syncs,
        })
    }

    fn find(&self, name: &str) -> io::Result<Inode> {
        self.names.lock().get(name).cloned().ok_or_else(|| ErrorKind::NotFound.into())
    }
}

fn inode_path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("inode-{number}"))
}

impl Folder for PowerFolder {
    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        let number = self.last_inode.fetch_add(1, Ordering::Relaxed) + 1;
        let path = inode_path(&self.path, number);
        // An earlier process may have left an inode with this number, whose name it never synced.
        let _ = std::fs::remove_file(&path);

        let inode = Inode { path, number, content: Arc::default(), syncs: self.syncs.clone() };
        match self.names.lock().entry(name.to_owned()) {
            Entry::Occupied(_) => Err(ErrorKind::AlreadyExists.into()),
            Entry::Vacant(place) => Ok(Box::new(place.insert(inode).clone())),
        }
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(self.find(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut names = self.names.lock();
        let inode = names.remove(from).ok_or(ErrorKind::NotFound)?;
        names.insert(to.to_owned(), inode);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.names.lock().remove(name).map(drop).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn sync(&self) -> io::Result<()> {
        if !self.syncs.saves_names {
            return Ok(());
        }

        let names = self.names.lock();
        let line = |(name, inode): (&String, &Inode)| format!("{name} {}\n", inode.number);
        let lines: String = names.iter().map(line).collect();
        // All names change atomically.
        let temporary = self.path.join("names.new");
        std::fs::write(&temporary, lines)?;
        std::fs::rename(temporary, self.path.join("names"))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.names.lock().keys().cloned().collect())
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        self.real.lock(name)
    }

    fn describe(&self) -> String {
        self.real.describe()
    }
}

impl File for Inode {
    fn len(&self) -> io::Result<u64> {
        Ok(self.content.lock().bytes.len() as u64)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let content = self.content.lock();
        let from = content.bytes.get(offset as usize..).unwrap_or_default();
        let from = from.get(..buffer.len()).ok_or(ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(from);
        Ok(())
    }

    fn write_at(&self, offset: u64, new: &[u8]) -> io::Result<()> {
        let Content { bytes, synced } = &mut *self.content.lock();
        let offset = offset as usize;
        *synced = offset.min(*synced);
        bytes.resize(bytes.len().max(offset + new.len()), 0);
        bytes[offset..offset + new.len()].copy_from_slice(new);
        Ok(())
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        let Content { bytes, synced } = &mut *self.content.lock();
        bytes.truncate(length as usize);
        *synced = bytes.len().min(*synced);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        if !(self.syncs.is_awaited)() {
            return Ok(());
        }

        let Content { bytes, synced } = &mut *self.content.lock();
        let file = OpenOptions::new().create(true).write(true).truncate(false).open(&self.path)?;
        file.write_all_at(&bytes[*synced..], *synced as u64)?;
        file.set_len(bytes.len() as u64)?;
        *synced = bytes.len();
        Ok(())
    }

    /// This call promises no durability, so nothing may reach the real file.
    fn write_out(&self) -> io::Result<()> {
        Ok(())
    }
}
