//! A directory in memory that can lose whatever has not been synced.
//!
//! Each file has its current content and, for every sector that has changed since the last sync,
//! the old bytes that the device still holds. Likewise, the directory has its current names and a
//! list of the changes since the last sync. A power cut keeps a subset of the changed sectors and
//! names, which the seed chooses.
//!
//! This file has the directory's API, and [`state`] its data. Every operation that can fail goes
//! through [`SimFolder::call`], which counts it and injects the fault that a test has planned.

mod calls;
mod file;
mod state;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use super::paths::OpenedPath;
use super::sectors::FileContent;
use super::{File, Folder, Lock};
pub use calls::CallFault;
use calls::{CallKind, CountedCalls};
use file::{Access, SimFile};
use state::{Change, State};

/// A simulated directory. Clones are handles to the same one. Do not remove a file that is in use.
///
/// Calls take no time. Every call that changes something is a switch point, at which a node can
/// crash.
#[derive(Clone, Default)]
pub struct SimFolder {
    state: Arc<Mutex<State>>,
    /// `None` unless this handle was opened by a path.
    opened: Option<Arc<OpenedPath>>,
}

impl SimFolder {
    /// An empty directory.
    pub fn new() -> SimFolder {
        SimFolder::default()
    }

    fn from_state(state: State) -> SimFolder {
        SimFolder { state: Arc::new(Mutex::new(state)), opened: None }
    }

    /// This handle, as one that was opened by a path.
    pub(super) fn with_path(self, opened: OpenedPath) -> SimFolder {
        SimFolder { opened: Some(Arc::new(opened)), ..self }
    }

    pub(super) fn is_same(&self, other: &SimFolder) -> bool {
        Arc::ptr_eq(&self.state, &other.state)
    }

    // ---- injecting faults ----------------------------------------------------------------------

    /// Returns a copy of the directory as a power cut would leave it now: everything that was
    /// synced, and as much of the rest as the seed chooses.
    pub fn after_power_cut(&self) -> SimFolder {
        let state = self.state.lock().clone();
        SimFolder::from_state(state.after_power_cut())
    }

    /// Returns a copy of the directory as it would be if its process were killed and the machine
    /// kept running. Nothing is lost, but unsynced changes can still be lost in a later power cut.
    pub fn after_kill(&self) -> SimFolder {
        let state = self.state.lock().clone();
        SimFolder::from_state(State { locks: BTreeSet::new(), planned: None, ..state })
    }

    /// Deletes all files behind the back of the program, like `rm DIR/*` followed by `sync`. Open
    /// files can still be read and written. To delete the directory itself, also
    /// [unmount](super::unmount) it.
    pub fn delete_files(&self) {
        let State { names, durable_names, unsynced_changes, .. } = &mut *self.state.lock();
        names.clear();
        durable_names.clear();
        unsynced_changes.clear();
    }

    /// Plans a fault for the `nth` call from now on, counted from 1. Reads count, too. Replaces an
    /// earlier plan; 0 cancels it.
    pub fn plan(&self, nth: u64, fault: CallFault) {
        self.state.lock().plan(CountedCalls::All, nth, fault);
    }

    /// Plans a fault for the `nth` sync of a file or of the directory.
    pub fn plan_in_sync(&self, nth: u64, fault: CallFault) {
        self.state.lock().plan(CountedCalls::Syncs, nth, fault);
    }

    /// Limits the free space to `bytes`. A write that needs more writes what fits, and then fails
    /// with ENOSPC. `u64::MAX` removes the limit.
    pub fn set_free_bytes(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.capacity = (bytes < u64::MAX).then(|| state.used_bytes().saturating_add(bytes));
    }

    /// Inverts a byte of a file on the device, as a failing disk does. The page cache hides that
    /// until a power cut or [`File::evict`]. Returns `false`, and changes nothing, if the file has
    /// no such byte or if its sector has unsynced changes.
    pub fn damage_device(&self, name: &str, offset: usize) -> bool {
        let mut state = self.state.lock();
        let Ok(file) = state.find(name) else { return false };
        state.files[file].damage(offset)
    }

    // ---- direct access for tests, which does not count as a call -------------------------------

    /// The bytes by which the files can still grow. `u64::MAX` without a capacity.
    pub fn free_bytes(&self) -> u64 {
        self.state.lock().free_bytes()
    }

    /// How often [`Folder::open`] has been called.
    #[doc(hidden)]
    pub fn opens_for_writing(&self) -> u64 {
        self.state.lock().opens_for_writing
    }

    /// The current bytes of a file.
    pub fn read(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.state.lock();
        state.names.get(name).map(|&file| state.files[file].bytes().to_vec())
    }

    /// Replaces a file and syncs it. Use it to damage a file or to prepare a directory.
    pub fn put(&self, name: &str, bytes: Vec<u8>) {
        let mut state = self.state.lock();
        state.files.push(FileContent::durable(bytes));
        let file = state.files.len() - 1;
        state.names.insert(name.to_owned(), file);
        state.durable_names.insert(name.to_owned(), file);
    }
}

// A closure that is given a `fault` leaves the directory as it is. It may still return `Ok`, which
// `call` replaces by the injected error.
impl Folder for SimFolder {
    #[track_caller]
    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.call(CallKind::Change, |state, fault| {
            if state.names.contains_key(name) {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            let file = state.files.len();
            if fault.is_none() {
                state.files.push(FileContent::default());
                state.change_names(Change::Create { name: name.to_owned(), file });
            }
            Ok(SimFile::open(self, name, file, Access::ReadWrite))
        })
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.call(CallKind::Read, |state, _| {
            state.opens_for_writing += 1;
            Ok(SimFile::open(self, name, state.find(name)?, Access::ReadWrite))
        })
    }

    fn open_read_only(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.call(CallKind::Read, |state, _| {
            Ok(SimFile::open(self, name, state.find(name)?, Access::ReadOnly))
        })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.call(CallKind::Change, |state, fault| {
            let file = state.find(from)?;
            if fault.is_none() {
                state.change_names(Change::Rename {
                    from: from.to_owned(),
                    to: to.to_owned(),
                    file,
                });
            }
            Ok(())
        })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.call(CallKind::Change, |state, fault| {
            let file = state.find(name)?;
            if fault.is_none() {
                state.change_names(Change::Remove { name: name.to_owned(), file });
            }
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.call(CallKind::Sync, |state, fault| {
            if fault.is_none() {
                state.sync_names();
            }
            Ok(())
        })
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.call(CallKind::Read, |state, _| Ok(state.names.keys().cloned().collect()))
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn Lock>> {
        self.call(CallKind::Read, |state, fault| {
            if fault.is_some() {
                return Err(io::ErrorKind::Other.into());
            }
            if state.locks.insert(name.to_owned()) {
                Ok(())
            } else {
                Err(io::ErrorKind::WouldBlock.into())
            }
        })?;
        Ok(Box::new(SimLock { folder: self.clone(), name: name.to_owned() }))
    }

    fn describe(&self) -> String {
        let path = self.opened.as_ref().map(|opened| opened.path.display().to_string());
        path.unwrap_or_else(|| "simulated folder".to_owned())
    }

    fn check_path(&self) -> io::Result<()> {
        self.opened.as_ref().map_or(Ok(()), |opened| opened.check(self))
    }

    fn free_bytes(&self) -> u64 {
        SimFolder::free_bytes(self)
    }
}

/// Holds a named lock of the directory until it is dropped.
struct SimLock {
    folder: SimFolder,
    name: String,
}

impl Lock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.folder.state.lock().locks.remove(&self.name);
    }
}
