//! The format of the records in a log file.
//!
//! Each write to the log becomes one *group* of records, such as "truncate at entry 7" followed by
//! "append entry 7". This module encodes and decodes them; [`sectors`](crate::sectors) then splits
//! a group into sectors and adds the checksums.
//!
//! ```text
//!   group    [file header, in the first group of a file] │ length u32 │ records │ zeros
//!   header   "labs-log" │ version u32 │ file number u64 │ group u64 │ running checksum u32
//!   record   length u32 │ kind u8 │ number u64 │ body
//! ```
//! All numbers are little-endian, and a record's length is that of its body. The records of a group
//! take effect together, in order. The kinds 1 to 6 are the variants of [`Record`], in order. The
//! body of kind 1 has that variant's fields, in order. Raft's header, the body of kind 2, is opaque
//! to this crate (`raft/src/driver/persistence/header.rs`).

use std::ops::Range;

use crate::sectors::Position;

/// The format that this crate writes, and the newest that it reads.
pub(crate) const VERSION: u32 = 1;

const MAGIC: &[u8; 8] = b"labs-log";

/// Bytes before the records of a group.
const GROUP_LENGTH_BYTES: usize = 4;

/// The size of the three numbers with which the body of a [`Record::State`] begins.
const STATE_NUMBERS_BYTES: usize = 3 * size_of::<u64>();

/// The snapshot number of a log that has none. Snapshot files are numbered from 1.
pub(crate) const NO_SNAPSHOT: u64 = 0;

/// The byte that stands for each variant of [`Record`] in a file.
mod kind {
    pub(super) const STATE: u8 = 1;
    pub(super) const HEADER: u8 = 2;
    pub(super) const CUT: u8 = 3;
    pub(super) const TRIM: u8 = 4;
    pub(super) const APPEND: u8 = 5;
    pub(super) const SNAPSHOT: u8 = 6;
}

/// Why the beginning of a file is not a [`FileHeader`].
pub(crate) enum HeaderError {
    NotALog,
    UnknownVersion(u32),
}

/// The first bytes of a log file, which tie it to its name and to the previous file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FileHeader {
    pub(crate) number: u64,
    /// The position of the first group in the file.
    pub(crate) position: Position,
}

impl FileHeader {
    // Where each field is, and the size of all of them.
    const MAGIC_FIELD: Range<usize> = 0..8;
    const VERSION_FIELD: Range<usize> = 8..12;
    const NUMBER_FIELD: Range<usize> = 12..20;
    const GROUP_FIELD: Range<usize> = 20..28;
    const CHAIN_FIELD: Range<usize> = 28..32;
    const BYTES: usize = Self::CHAIN_FIELD.end;

    pub(crate) fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[Self::MAGIC_FIELD].copy_from_slice(MAGIC);
        bytes[Self::VERSION_FIELD].copy_from_slice(&VERSION.to_le_bytes());
        bytes[Self::NUMBER_FIELD].copy_from_slice(&self.number.to_le_bytes());
        bytes[Self::GROUP_FIELD].copy_from_slice(&self.position.group.to_le_bytes());
        bytes[Self::CHAIN_FIELD].copy_from_slice(&self.position.chain.to_le_bytes());
        bytes
    }

    /// Reads the header from the first bytes of a file.
    pub(crate) fn read(bytes: &[u8]) -> Result<FileHeader, HeaderError> {
        if bytes.len() < Self::BYTES || !bytes.starts_with(MAGIC) {
            return Err(HeaderError::NotALog);
        }
        let version = read_u32(&bytes[Self::VERSION_FIELD]);
        if version != VERSION {
            return Err(HeaderError::UnknownVersion(version));
        }

        let number = read_u64(&bytes[Self::NUMBER_FIELD]);
        let group = read_u64(&bytes[Self::GROUP_FIELD]);
        let chain = read_u32(&bytes[Self::CHAIN_FIELD]);
        Ok(FileHeader { number, position: Position { group, chain } })
    }
}

/// The fields that precede the body of every record.
struct RecordPrefix {
    body_length: u32,
    kind: u8,
    /// The number of an entry or of a snapshot. It is 0 in the kinds that have neither.
    number: u64,
}

impl RecordPrefix {
    const LENGTH_FIELD: Range<usize> = 0..4;
    const KIND_FIELD: usize = 4;
    const NUMBER_FIELD: Range<usize> = 5..13;
    const BYTES: usize = Self::NUMBER_FIELD.end;

    fn to_bytes(&self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[Self::LENGTH_FIELD].copy_from_slice(&self.body_length.to_le_bytes());
        bytes[Self::KIND_FIELD] = self.kind;
        bytes[Self::NUMBER_FIELD].copy_from_slice(&self.number.to_le_bytes());
        bytes
    }

    fn read(bytes: &[u8; Self::BYTES]) -> RecordPrefix {
        RecordPrefix {
            body_length: read_u32(&bytes[Self::LENGTH_FIELD]),
            kind: bytes[Self::KIND_FIELD],
            number: read_u64(&bytes[Self::NUMBER_FIELD]),
        }
    }
}

/// One change of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Record<'a> {
    /// The whole state without the entries, as it was before this group. It is the first record of
    /// each file, so that older files can be removed.
    State {
        /// Number of the first entry.
        first: u64,
        /// Number after the last entry.
        next: u64,
        /// Number of the snapshot, 0 without one.
        snapshot: u64,
        header: &'a [u8],
    },
    /// Replaces Raft's header, which holds its term and vote.
    Header(&'a [u8]),
    /// Removes the entries from this number on.
    Cut(u64),
    /// Removes the entries before this number.
    Trim(u64),
    /// Adds the entry with this number. A [`labrt::Record`] keeps its bytes in two parts, which are
    /// written without being joined first. In a record that was read, the second part is empty.
    Append(u64, [&'a [u8]; 2]),
    /// Makes the snapshot with this number the current one. [`NO_SNAPSHOT`] erases the snapshot.
    Snapshot(u64),
}

impl Record<'_> {
    /// Calls `push` with the bytes of the record, in order.
    pub(crate) fn write(self, mut push: impl FnMut(&[u8])) {
        push(&self.prefix().to_bytes());
        match self {
            Record::State { first, next, snapshot, header } => {
                for number in [first, next, snapshot] {
                    push(&number.to_le_bytes());
                }
                push(header);
            }
            Record::Header(header) => push(header),
            Record::Append(_, [head, tail]) => {
                push(head);
                push(tail);
            }
            Record::Cut(_) | Record::Trim(_) | Record::Snapshot(_) => {}
        }
    }

    /// The number of bytes that [`write`](Record::write) produces.
    pub(crate) fn len(self) -> usize {
        RecordPrefix::BYTES + self.body_length()
    }

    fn body_length(self) -> usize {
        match self {
            Record::State { header, .. } => STATE_NUMBERS_BYTES + header.len(),
            Record::Header(header) => header.len(),
            Record::Append(_, [head, tail]) => head.len() + tail.len(),
            Record::Cut(_) | Record::Trim(_) | Record::Snapshot(_) => 0,
        }
    }

    fn prefix(self) -> RecordPrefix {
        let (kind, number) = match self {
            Record::State { .. } => (kind::STATE, 0),
            Record::Header(_) => (kind::HEADER, 0),
            Record::Cut(next) => (kind::CUT, next),
            Record::Trim(first) => (kind::TRIM, first),
            Record::Append(number, _) => (kind::APPEND, number),
            Record::Snapshot(number) => (kind::SNAPSHOT, number),
        };
        RecordPrefix { body_length: self.body_length() as u32, kind, number }
    }

    /// Reads the first record in `bytes`. Returns it with the rest of the bytes.
    fn read(bytes: &[u8]) -> Result<(Record<'_>, &[u8]), String> {
        let (prefix, rest) =
            bytes.split_first_chunk().ok_or("a record has an incomplete header")?;
        let RecordPrefix { body_length, kind, number } = RecordPrefix::read(prefix);
        let (body, rest) = rest
            .split_at_checked(body_length as usize)
            .ok_or("a record is longer than its group")?;

        let record = match kind {
            kind::STATE if body.len() >= STATE_NUMBERS_BYTES => {
                let [first, next, snapshot] =
                    std::array::from_fn(|index| read_u64(&body[index * size_of::<u64>()..]));
                Record::State { first, next, snapshot, header: &body[STATE_NUMBERS_BYTES..] }
            }
            kind::HEADER => Record::Header(body),
            kind::CUT => Record::Cut(number),
            kind::TRIM => Record::Trim(number),
            kind::APPEND => Record::Append(number, [body, &[]]),
            kind::SNAPSHOT => Record::Snapshot(number),
            _ => return Err(format!("a record has the unknown kind {kind}")),
        };
        Ok((record, rest))
    }
}

/// Which bytes of a group are records, according to the length in its `first_sector`. The group at
/// the start of a file has the file's header before that length.
pub(crate) fn range_in_group(first_sector: &[u8], offset_in_file: usize) -> Range<usize> {
    let length_offset = if offset_in_file == 0 { FileHeader::BYTES } else { 0 };
    let length = read_u32(&first_sector[length_offset..]) as usize;
    let start = length_offset + GROUP_LENGTH_BYTES;
    start..start + length
}

/// Calls `visit` for every record in `bytes`.
///
/// # Errors
/// A description of invalid bytes, or the error of `visit`.
pub(crate) fn parse(
    mut bytes: &[u8],
    mut visit: impl FnMut(Record<'_>) -> Result<(), String>,
) -> Result<(), String> {
    while !bytes.is_empty() {
        let (record, rest) = Record::read(bytes)?;
        visit(record)?;
        bytes = rest;
    }
    Ok(())
}

/// The little-endian number with which `bytes` begin. The caller has checked their length.
pub(crate) fn read_u32(bytes: &[u8]) -> u32 {
    u32::from_le_bytes(*bytes.first_chunk().expect("four bytes"))
}

/// Like [`read_u32`], for eight bytes.
pub(crate) fn read_u64(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(*bytes.first_chunk().expect("eight bytes"))
}
