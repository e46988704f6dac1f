//! An open file of a simulated directory.
//!
//! The handle only knows the file's number, because the directory owns the content. Operations go
//! through [`SimFolder::call`], which tells them of an injected `fault`. They then do what a device
//! with that fault would do and return `Ok`, which `call` replaces by the injected error.

use std::io;

use libc::{EBADF, ENOSPC};

use super::SimFolder;
use super::calls::{CallFault, CallKind, os_error};
use super::state::{FileNumber, State};
use crate::files::File;
use crate::files::sectors::FileContent;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    ReadOnly,
    ReadWrite,
}

/// An open file. As on Unix, it follows the file through a rename.
pub(super) struct SimFile {
    folder: SimFolder,
    /// The name under which the file was opened.
    name: String,
    file: FileNumber,
    access: Access,
}

impl SimFile {
    pub(super) fn open(
        folder: &SimFolder,
        name: &str,
        file: FileNumber,
        access: Access,
    ) -> Box<dyn File> {
        Box::new(SimFile { folder: folder.clone(), name: name.to_owned(), file, access })
    }

    /// How many bytes a write at `offset` can store. Overwriting bytes needs no free space.
    fn space_at(&self, state: &State, offset: usize) -> io::Result<usize> {
        let length = state.files[self.file].bytes().len();
        let Some(overwritable) = length.checked_sub(offset) else {
            return Err(io::Error::other("a write beyond the end of the file"));
        };
        let free_bytes = usize::try_from(state.free_bytes()).unwrap_or(usize::MAX);
        Ok(free_bytes.saturating_add(overwritable))
    }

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
            let space = self.space_at(state, offset)?;
            let fitting = &bytes[..bytes.len().min(space)];

            let content = &mut state.files[self.file];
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::Folder;

    #[test]
    fn a_full_folder_takes_the_bytes_that_fit() {
        let folder = SimFolder::new();
        let file = folder.create("file").unwrap();
        file.write_at(0, &[1; 100]).unwrap();
        folder.set_free_bytes(10);

        // Overwriting needs no space, and only 10 of 30 appended bytes fit.
        file.write_at(0, &[2; 100]).unwrap();
        assert_eq!(file.write_at(100, &[3; 30]).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!((file.len().unwrap(), folder.free_bytes()), (110, 0));

        // The limit outlives the process, and removing the file frees its space.
        let after = folder.after_kill();
        after.remove("file").unwrap();
        assert_eq!(after.free_bytes(), 110);
    }
}
