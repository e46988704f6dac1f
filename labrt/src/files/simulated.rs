//! A directory in memory that can lose whatever has not been synced.
//!
//! Each file has its current content and, for every sector that has changed since the last sync,
//! the old bytes that the device still holds. Likewise, the directory has its current names and a
//! list of the changes since the last sync. A power cut keeps a subset of the changed sectors and
//! names, which the seed chooses.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::panic::Location;
use std::sync::Arc;

use libc::{EBADF, EIO, ENOSPC};
use parking_lot::Mutex;

use super::paths::OpenedPath;
use super::sectors::{FileContent, Survivors};
use super::{File, Folder, Lock};
use crate::node::Node;
use crate::sim::{self, Context};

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

/// The fault of a [planned](SimFolder::plan) call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallFault {
    /// The device reports an error (EIO), and nothing has changed. After a failed sync, the data
    /// can still be read, but later syncs do not write it either, as on Linux.
    Io,
    /// No space is left (ENOSPC). Nothing was done.
    NoSpace,
    /// Half of the bytes are written, then the device is full. For calls without bytes, the same as
    /// `NoSpace`.
    ShortWrite,
    /// The calling node crashes before the call takes effect. Nothing happens on threads.
    CrashBefore,
    /// The calling node crashes once the call has taken effect. Nothing happens on threads.
    CrashAfter,
}

/// The kinds of calls. All but reads are switch points.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CallKind {
    Read,
    Change,
    Sync,
}

/// The kinds of calls that count towards a planned fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CountedCalls {
    All,
    Syncs,
}

/// A fault that waits for its call.
#[derive(Clone, Copy)]
struct PlannedFault {
    counted: CountedCalls,
    /// Which of the counted calls suffers the fault, where 1 is the next one.
    calls_left: u64,
    fault: CallFault,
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

        let mut names = state.durable_names;
        let survivors = Survivors::draw();
        for change in state.unsynced_changes {
            if survivors.draw_survival() {
                change.apply(&mut names);
            }
        }

        // A file that is left without a name is gone.
        let mut files = state.files;
        for (number, file) in files.iter_mut().enumerate() {
            if names.values().any(|&named| named == number) {
                file.cut_power()
            } else {
                *file = FileContent::default()
            }
        }

        SimFolder::from_state(State {
            files,
            durable_names: names.clone(),
            names,
            capacity: state.capacity,
            ..State::default()
        })
    }

    /// Returns a copy of the directory as it would be if its process were killed and the machine
    /// kept running. Nothing is lost, but unsynced changes can still be lost in a later power cut.
    pub fn after_kill(&self) -> SimFolder {
        let state = self.state.lock().clone();
        SimFolder::from_state(State { locks: BTreeSet::new(), planned: None, calls: 0, ..state })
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

    /// The number of calls so far.
    pub fn calls(&self) -> u64 {
        self.state.lock().calls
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

    // ---- executing calls -----------------------------------------------------------------------

    fn file_handle(&self, name: &str, file: FileNumber, access: Access) -> Box<dyn File> {
        Box::new(SimFile { folder: self.clone(), name: name.to_owned(), file, access })
    }

    /// Executes one call, and injects the planned fault if it is due. `perform` performs the call,
    /// and is told of any I/O fault so that it can do part of its work, or none.
    #[track_caller]
    fn call<R>(
        &self,
        kind: CallKind,
        perform: impl FnOnce(&mut State, Option<CallFault>) -> io::Result<R>,
    ) -> io::Result<R> {
        if kind != CallKind::Read {
            sim::switch_point(Location::caller());
        }
        let mut state = self.state.lock();
        state.calls += 1;
        let fault = state.take_fault(kind);

        let crashes = matches!(fault, Some(CallFault::CrashBefore | CallFault::CrashAfter))
            && sim::context() != Context::Threads;
        if crashes && fault == Some(CallFault::CrashBefore) {
            drop(state);
            let _ = Node::current().crash(); // the caller ends here, if it belongs to a node
            return Err(os_error(EIO));
        }

        // The call's own error, such as `NotFound`, takes precedence over the injected one.
        let result = match fault {
            Some(CallFault::Io) => perform(&mut state, fault).and(Err(os_error(EIO))),
            Some(CallFault::NoSpace | CallFault::ShortWrite) => {
                perform(&mut state, fault).and(Err(os_error(ENOSPC)))
            }
            _ => perform(&mut state, None),
        };
        drop(state);

        if crashes {
            let _ = Node::current().crash();
        }
        result
    }
}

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
            Ok(self.file_handle(name, file, Access::ReadWrite))
        })
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.call(CallKind::Read, |state, _| {
            state.opens_for_writing += 1;
            Ok(self.file_handle(name, state.find(name)?, Access::ReadWrite))
        })
    }

    fn open_read_only(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.call(CallKind::Read, |state, _| {
            Ok(self.file_handle(name, state.find(name)?, Access::ReadOnly))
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

fn os_error(number: i32) -> io::Error {
    io::Error::from_raw_os_error(number)
}

// ---- the state of the directory ----------------------------------------------------------------

/// An index into [`State::files`].
type FileNumber = usize;

/// The entries of a directory.
type Names = BTreeMap<String, FileNumber>;

/// The directory behind all handles, including those of its files and locks.
#[derive(Clone, Default)]
struct State {
    /// Indexed by file number, which acts as an inode. Unlinked files keep their slots.
    files: Vec<FileContent>,
    names: Names,
    /// The names that are durable.
    durable_names: Names,
    /// The changes from `durable_names` to `names`.
    unsynced_changes: Vec<Change>,
    /// The names of the locks that are held.
    locks: BTreeSet<String>,
    /// The number of calls to the directory and its files so far.
    calls: u64,
    opens_for_writing: u64,
    planned: Option<PlannedFault>,
    /// The maximum total size of all linked files, in bytes. `None` means no limit.
    capacity: Option<u64>,
}

impl State {
    fn plan(&mut self, counted: CountedCalls, nth: u64, fault: CallFault) {
        self.planned = (nth > 0).then_some(PlannedFault { counted, calls_left: nth, fault });
    }

    /// Counts a call, and returns the planned fault if it is due at this call.
    fn take_fault(&mut self, kind: CallKind) -> Option<CallFault> {
        let planned = self.planned.as_mut()?;
        if planned.counted == CountedCalls::Syncs && kind != CallKind::Sync {
            return None;
        }

        planned.calls_left -= 1;
        if planned.calls_left > 0 {
            return None;
        }
        self.planned.take().map(|planned| planned.fault)
    }

    fn used_bytes(&self) -> u64 {
        self.names.values().map(|&file| self.files[file].bytes().len() as u64).sum()
    }

    fn free_bytes(&self) -> u64 {
        self.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(self.used_bytes()))
    }

    fn find(&self, name: &str) -> io::Result<FileNumber> {
        self.names.get(name).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Makes the names durable, and frees the files whose removal can no longer be undone.
    fn sync_names(&mut self) {
        self.durable_names.clone_from(&self.names);
        for change in self.unsynced_changes.drain(..) {
            if let Change::Remove { file, .. } = change {
                self.files[file] = FileContent::default();
            }
        }
    }

    /// Changes the names. The change is visible immediately, but not yet durable.
    fn change_names(&mut self, change: Change) {
        change.clone().apply(&mut self.names);
        self.unsynced_changes.push(change);
    }
}

/// A change to the directory's entries. There are no hard links, so a removed file has no other
/// name.
#[derive(Clone)]
enum Change {
    Create { name: String, file: FileNumber },
    Rename { from: String, to: String, file: FileNumber },
    Remove { name: String, file: FileNumber },
}

impl Change {
    fn apply(self, names: &mut Names) {
        // If a power cut has lost an earlier change, the name may belong to another file.
        let mut remove = |name: &str, file| {
            if names.get(name) == Some(&file) {
                names.remove(name);
            }
        };
        match self {
            Change::Remove { name, file } => remove(&name, file),
            Change::Create { name, file } => {
                names.insert(name, file);
            }
            Change::Rename { from, to, file } => {
                remove(&from, file);
                names.insert(to, file);
            }
        }
    }
}

// ---- locks and open files ----------------------------------------------------------------------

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

#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    ReadOnly,
    ReadWrite,
}

/// An open file. As on Unix, it follows the file through a rename.
struct SimFile {
    folder: SimFolder,
    /// The name under which the file was opened.
    name: String,
    file: FileNumber,
    access: Access,
}

impl SimFile {
    fn check_writable(&self) -> io::Result<()> {
        if self.access == Access::ReadWrite { Ok(()) } else { Err(os_error(EBADF)) }
    }

    /// [`SimFolder::call`] for a call that needs only the content of this file.
    fn call<R>(
        &self,
        kind: CallKind,
        perform: impl FnOnce(&mut FileContent, Option<CallFault>) -> io::Result<R>,
    ) -> io::Result<R> {
        self.folder.call(kind, |state, fault| perform(&mut state.files[self.file], fault))
    }
}

impl File for SimFile {
    fn len(&self) -> io::Result<u64> {
        self.call(CallKind::Read, |content, _| Ok(content.bytes().len() as u64))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.call(CallKind::Read, |content, _| {
            let offset = offset as usize;
            let bytes = content.bytes().get(offset..offset + buffer.len());
            buffer.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
            Ok(())
        })
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.check_writable()?;
        self.folder.call(CallKind::Change, |state, fault| {
            let offset = offset as usize;
            let free_bytes = state.free_bytes();
            let content = &mut state.files[self.file];
            let Some(bytes_after_offset) = content.bytes().len().checked_sub(offset) else {
                return Err(io::Error::other("a write beyond the end of the file"));
            };

            // Overwriting existing bytes needs no free space.
            let space = usize::try_from(free_bytes)
                .unwrap_or(usize::MAX)
                .saturating_add(bytes_after_offset);
            let fitting = &bytes[..bytes.len().min(space)];
            match fault {
                None => content.write(offset, fitting),
                Some(CallFault::ShortWrite) => content.write(offset, &fitting[..fitting.len() / 2]),
                Some(_) => return Ok(()), // `call` turns this into the injected error
            }
            if fitting.len() < bytes.len() { Err(os_error(ENOSPC)) } else { Ok(()) }
        })
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.check_writable()?;
        self.call(CallKind::Change, |content, fault| {
            if fault.is_none() {
                content.truncate(length as usize);
            }
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.call(CallKind::Sync, |content, fault| {
            match fault {
                None => content.sync(),
                Some(_) => content.fail_sync(),
            }
            Ok(())
        })
    }

    fn write_out(&self) -> io::Result<()> {
        self.call(CallKind::Change, |_, _| Ok(()))
    }

    fn is_deleted(&self) -> bool {
        !self.folder.state.lock().names.values().any(|file| *file == self.file)
    }

    fn has_lost_name(&self) -> bool {
        self.folder.state.lock().names.get(&self.name) != Some(&self.file)
    }

    fn evict(&self) {
        self.folder.state.lock().files[self.file].evict();
    }
}
