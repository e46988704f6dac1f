//! Saves and loads snapshots, each of which is a file of its own:
//!
//! ```text
//!   "labssnap" │ version u32 │ meta length u32 │ data length u64 │ number u64
//!   │ meta │ data │ CRC-32 of everything before, u32
//! ```
//! Numbers are little-endian. `data` is the service's state, and `meta` is Raft's description of
//! it. Both are opaque to this crate.
//!
//! A snapshot is written under a temporary name, synced and renamed, and the directory is synced.
//! Then a record in the log makes it the current one. So the log never refers to an incomplete
//! snapshot, and the same write can change other state together with the snapshot. The previous one
//! is then removed.

use std::io;
use std::sync::Arc;

use crc32fast::Hasher;
use labrt::StoredSnapshot;
use labrt::files::{File, Folder};

use crate::OpenError;
use crate::digest::Digest;
use crate::directory::{TEMPORARY_SUFFIX, snapshot_name, sync_directory};
use crate::error::{cannot, path_of};
use crate::records::{VERSION, read_u32, read_u64};

const MAGIC: &[u8; 8] = b"labssnap";

// The offsets of the header's fields after the magic number, and its size.
const VERSION_OFFSET: usize = 8;
const META_LENGTH_OFFSET: usize = 12;
const DATA_LENGTH_OFFSET: usize = 16;
const NUMBER_OFFSET: usize = 24;
const HEADER_BYTES: usize = 32;

const CHECKSUM_BYTES: usize = size_of::<u32>();

/// The data is read and written in calls of at most this many bytes.
const CHUNK_BYTES: usize = 1 << 20;

/// After this many bytes, the data is pushed to the device. Otherwise a snapshot of 1 GB would stay
/// in memory until its sync, and every sync of the log would wait for it.
const WRITE_OUT_BYTES: usize = 8 << 20;

/// The length and the checksum of the file that holds `snapshot`. Nothing needs to be hashed,
/// because all intact snapshot files have the same checksum.
pub(crate) fn digest_of(snapshot: &StoredSnapshot) -> Digest {
    /// The CRC-32 of any bytes that end with their own CRC-32.
    const RESIDUE: u32 = 0x2144_df1c;
    let length = HEADER_BYTES + snapshot.meta.len() + snapshot.data.len() + CHECKSUM_BYTES;
    Digest { length: length as u64, checksum: RESIDUE }
}

/// Writes the file of snapshot `number`. It is durable afterwards, unless a test turns `sync` off.
pub(crate) fn save(
    folder: &dyn Folder,
    number: u64,
    snapshot: &StoredSnapshot,
    sync: bool,
) -> io::Result<()> {
    let name = snapshot_name(number);
    let temporary = format!("{name}{TEMPORARY_SUFFIX}");
    let file = folder.create(&temporary).map_err(cannot("create", &temporary))?;

    let mut writer = Writer { file: &*file, name: &temporary, offset: 0, hasher: Hasher::new() };
    writer.append(&encode_header_and_meta(number, snapshot)?)?;
    for part in snapshot.data.chunks(WRITE_OUT_BYTES) {
        writer.append_in_chunks(part)?;
        if sync && part.len() == WRITE_OUT_BYTES {
            file.write_out().map_err(cannot("flush", &temporary))?;
        }
    }
    writer.finish()?;

    if sync {
        file.sync().map_err(cannot("sync", &temporary))?;
    }
    folder.rename(&temporary, &name).map_err(cannot("rename", &temporary))?;
    if sync {
        sync_directory(folder)?;
    }
    Ok(())
}

/// Writes a file from start to end, and computes its checksum on the way.
struct Writer<'a> {
    file: &'a dyn File,
    name: &'a str,
    offset: u64,
    hasher: Hasher,
}

impl Writer<'_> {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hasher.update(bytes);
        self.file.write_at(self.offset, bytes).map_err(cannot("write", self.name))?;
        self.offset += bytes.len() as u64;
        Ok(())
    }

    fn append_in_chunks(&mut self, bytes: &[u8]) -> io::Result<()> {
        bytes.chunks(CHUNK_BYTES).try_for_each(|chunk| self.append(chunk))
    }

    /// Ends the file with the checksum of everything before it.
    fn finish(self) -> io::Result<()> {
        let checksum = self.hasher.finalize().to_le_bytes();
        self.file.write_at(self.offset, &checksum).map_err(cannot("write", self.name))
    }
}

fn encode_header_and_meta(number: u64, snapshot: &StoredSnapshot) -> io::Result<Vec<u8>> {
    let meta_length = u32::try_from(snapshot.meta.len()).map_err(io::Error::other)?;

    let mut front = Vec::with_capacity(HEADER_BYTES + snapshot.meta.len());
    front.extend_from_slice(MAGIC);
    front.extend_from_slice(&VERSION.to_le_bytes());
    front.extend_from_slice(&meta_length.to_le_bytes());
    front.extend_from_slice(&(snapshot.data.len() as u64).to_le_bytes());
    front.extend_from_slice(&number.to_le_bytes());
    front.extend_from_slice(&snapshot.meta);
    Ok(front)
}

/// Reads and verifies a snapshot. A missing file counts as damage, because the log refers to it.
pub(crate) fn load(folder: &dyn Folder, number: u64) -> Result<StoredSnapshot, OpenError> {
    let name = snapshot_name(number);
    let file = folder.open_read_only(&name).map_err(|error| read_error(folder, &name, error))?;
    let mut reader = Reader { folder, file, name, offset: 0, hasher: Hasher::new() };

    let Header { meta_length, data_length } = reader.read_header(number)?;
    let meta = reader.read(meta_length)?;
    let data = reader.read(data_length)?;
    reader.verify_checksum()?;
    Ok(StoredSnapshot { meta, data: Arc::new(data) })
}

/// What a valid header says about the rest of its file.
struct Header {
    meta_length: u64,
    data_length: u64,
}

/// Reads a file from start to end, and computes its checksum on the way.
struct Reader<'a> {
    folder: &'a dyn Folder,
    file: Box<dyn File>,
    name: String,
    offset: u64,
    hasher: Hasher,
}

impl Reader<'_> {
    /// Reads the header, and checks that it describes this file as snapshot `number`.
    fn read_header(&mut self, number: u64) -> Result<Header, OpenError> {
        let file_length = self.file.len().map_err(|error| self.failed(error))?;
        if file_length < HEADER_BYTES as u64 {
            return Err(self.damaged(file_length, "the file ends early"));
        }

        let header = self.read(HEADER_BYTES as u64)?;
        if !header.starts_with(MAGIC) {
            return Err(self.damaged(0, "this is not a snapshot, or its beginning is damaged"));
        }
        let version = read_u32(&header[VERSION_OFFSET..]);
        if version != VERSION {
            return Err(OpenError::UnknownVersion { file: self.name.clone(), version });
        }

        // The lengths may be damaged, so check them before allocating that much memory.
        let meta_length = u64::from(read_u32(&header[META_LENGTH_OFFSET..]));
        let data_length = read_u64(&header[DATA_LENGTH_OFFSET..]);
        let overhead = (HEADER_BYTES + CHECKSUM_BYTES) as u64 + meta_length;
        let matches_size = data_length.checked_add(overhead) == Some(file_length);
        let matches_name = read_u64(&header[NUMBER_OFFSET..]) == number;
        if !matches_size || !matches_name {
            let problem = "its header does not match the size or the name of the file";
            return Err(self.damaged(MAGIC.len() as u64, problem));
        }
        Ok(Header { meta_length, data_length })
    }

    /// Reads the next `length` bytes.
    fn read(&mut self, length: u64) -> Result<Vec<u8>, OpenError> {
        let length =
            usize::try_from(length).map_err(|error| self.failed(io::Error::other(error)))?;
        let mut bytes = vec![0; length];
        for chunk in bytes.chunks_mut(CHUNK_BYTES) {
            self.file.read_at(self.offset, chunk).map_err(|error| self.failed(error))?;
            self.hasher.update(chunk);
            self.offset += chunk.len() as u64;
        }
        Ok(bytes)
    }

    /// Compares the checksum at the end of the file with that of everything before it.
    fn verify_checksum(&self) -> Result<(), OpenError> {
        let mut stored = [0; CHECKSUM_BYTES];
        self.file.read_at(self.offset, &mut stored).map_err(|error| self.failed(error))?;
        if self.hasher.clone().finalize() != u32::from_le_bytes(stored) {
            return Err(self.damaged(self.offset, "checksum mismatch"));
        }
        Ok(())
    }

    fn damaged(&self, offset: u64, problem: &str) -> OpenError {
        OpenError::damaged(self.name.clone(), offset, problem)
    }

    fn failed(&self, error: io::Error) -> OpenError {
        read_error(self.folder, &self.name, error)
    }
}

fn read_error(folder: &dyn Folder, name: &str, error: io::Error) -> OpenError {
    match error.kind() {
        io::ErrorKind::NotFound => OpenError::damaged(name.to_owned(), 0, "the file is gone"),
        _ => OpenError::io("read", path_of(folder, name))(error),
    }
}
