//! The log on disk: one record for each entry, linked by a chain of checksums.
//!
//! ```text
//!   byte 0        4              8          12      20     28
//!        │ length │ length check │ checksum │ index │ term │ command …
//!        └───────────────────── head ──────────────────────┘
//! ```
//! Numbers are little-endian, and the length is that of the whole record. The checksum covers
//! everything after it, and continues the checksum of the previous record. So a record is valid
//! only after exactly the records that preceded it when it was written.
//!
//! The chain cannot reveal that records are missing at its end. So the disk's *header*, which holds
//! term and vote, also *promises* an index that the log reaches. That is why this file builds the
//! header together with the records.
//!
//! Records in an *older format* can still be read. They have another length check, and their index
//! is followed by the whole entry, encoded with labgob.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use labgob::NO_LIMIT;
use labrt::{Record, Write};

use super::{DiskOwner, SavedHeader, snapshot_write};
use crate::consensus::{LogWrite, Node, Save};
use crate::types::{Entry, Index, Term};

// Where the fields are in the head of a record.
const LENGTH: Range<usize> = 0..4;
const LENGTH_CHECK: Range<usize> = 4..8;
const CHECKSUM: Range<usize> = 8..12;
const INDEX: Range<usize> = 12..20;
const TERM: Range<usize> = 20..Record::HEAD;

/// The layout of a record, which its length check reveals.
enum Format {
    Current,
    Older,
}

/// Why a record cannot be read.
pub(super) enum RecordError {
    /// The record is shorter than its length field says, because a power cut interrupted its write.
    Torn,
    /// The record is not what was written at this place, for the given reason.
    Damaged(String),
}

fn damaged(problem: impl ToString) -> RecordError {
    RecordError::Damaged(problem.to_string())
}

/// Turns the core's saves into disk writes, and records back into entries. It remembers the
/// checksum of every record (4 bytes per entry), so that the chain can continue after a truncation.
pub(in crate::driver) struct RecordChain {
    /// The checksum of the entries that a snapshot has replaced, which the first record continues.
    base_checksum: u32,
    /// The checksum of each record in the log.
    checksums: VecDeque<u32>,
    /// The index that the log must reach according to the last header. A shorter log is corrupt.
    promised: Index,
    /// The server to which the disk belongs, as every new header states.
    owner: Option<DiskOwner>,
    /// Whether the header on the disk does not name that owner yet. The next write then does.
    must_write_owner: bool,
}

impl RecordChain {
    /// A chain without records, ready to decode the log that belongs to `header`.
    pub(super) fn starting_at(header: &SavedHeader) -> RecordChain {
        RecordChain {
            base_checksum: header.checksum,
            checksums: VecDeque::new(),
            promised: header.promised,
            owner: header.owner,
            must_write_owner: false,
        }
    }

    /// Sets the server to which the disk belongs from the next write on.
    pub(in crate::driver) fn set_owner(&mut self, owner: Option<DiskOwner>) {
        if owner != self.owner {
            self.owner = owner;
            self.must_write_owner = true;
        }
    }

    // ---- writing ----

    /// Advances the chain past a save, and returns the writes that do the same to the disk, in
    /// order: first the snapshot, then header and log together.
    pub(in crate::driver) fn apply_save(
        &mut self,
        node: &Node,
        save: Save,
    ) -> impl Iterator<Item = Write> + use<> {
        let snapshot = if save.snapshot { node.snapshot().map(snapshot_write) } else { None };
        let header_and_log = self.apply_to_header_and_log(node, save);
        let writes = [snapshot, header_and_log];
        writes.into_iter().flatten()
    }

    /// Returns the write that updates header and log, or `None` if neither has changed.
    fn apply_to_header_and_log(&mut self, node: &Node, save: Save) -> Option<Write> {
        if !save.header && save.log.is_none() {
            return None;
        }

        let mut write = Write::default();
        if let Some(log) = save.log {
            write.keep_records = Some(log.keep);
            write.drop_front = log.drop_front;
            self.forget_removed_records(log);
        }

        // A log that is truncated below the old header's promise would look corrupt.
        let last_kept = node.base().index + self.checksums.len();
        if save.header || self.must_write_owner || last_kept < self.promised {
            // Promise only entries that are kept and already durable, because a power cut may lose
            // those that are written together with the header.
            self.promised = last_kept.min(node.durable_last()).max(node.base().index);
            self.must_write_owner = false;
            write.header = Some(self.header_for(node).to_bytes());
        }

        if let Some(log) = save.log {
            write.append.reserve(log.append.len());
            for index in log.append {
                let entry = node.entry(index).expect("an entry to be saved is not in the log");
                write.append.push(self.encode_next(index, entry));
            }
        }
        Some(write)
    }

    /// Forgets the checksums of the records that `log` removes from either end.
    fn forget_removed_records(&mut self, log: LogWrite) {
        self.checksums.truncate(log.keep);
        if let Some(last_dropped) = self.checksums.drain(..log.drop_front).next_back() {
            self.base_checksum = last_dropped;
        }
    }

    fn header_for(&self, node: &Node) -> SavedHeader {
        SavedHeader {
            term: node.term(),
            voted_for: node.voted_for(),
            past: node.past(),
            base: node.base(),
            checksum: self.base_checksum,
            promised: self.promised,
            owner: self.owner,
        }
    }

    /// Builds the record of the next entry, without copying its command.
    pub(in crate::driver) fn encode_next(&mut self, index: Index, entry: &Entry) -> Record {
        let command = entry.command.shared();
        // Only the low 32 bits of the length are stored and compared.
        let length = (Record::HEAD + command.len()) as u32;

        let mut head = [0; Record::HEAD];
        head[LENGTH].copy_from_slice(&length.to_le_bytes());
        head[LENGTH_CHECK].copy_from_slice(&length_check(length).to_le_bytes());
        head[INDEX].copy_from_slice(&index.get().to_le_bytes());
        head[TERM].copy_from_slice(&entry.term.get().to_le_bytes());

        let checksum = self.extend(&head, command);
        head[CHECKSUM].copy_from_slice(&checksum.to_le_bytes());
        Record::with_head(head, Arc::clone(command))
    }

    // ---- reading ----

    /// Decodes the record after those decoded so far, which must hold the entry at `index`.
    pub(super) fn decode_next(
        &mut self,
        index: Index,
        record: &Record,
    ) -> Result<Entry, RecordError> {
        match check_length(record)? {
            Format::Current => self.decode_current_format(index, record),
            Format::Older => self.decode_older_format(index, &record.joined()),
        }
    }

    fn decode_current_format(
        &mut self,
        index: Index,
        record: &Record,
    ) -> Result<Entry, RecordError> {
        let (head, command) = record.split().ok_or_else(|| damaged("it is too short"))?;
        self.verify_and_extend(index, &head, &command)?;
        let term = Term::new(u64::from_le_bytes(field(&head, TERM)));
        Ok(Entry { term, command: command.into() })
    }

    fn decode_older_format(&mut self, index: Index, bytes: &[u8]) -> Result<Entry, RecordError> {
        let (head, entry) =
            bytes.split_at_checked(INDEX.end).ok_or_else(|| damaged("it is too short"))?;
        self.verify_and_extend(index, head, entry)?;
        labgob::decode_with_limit(entry, NO_LIMIT).map_err(damaged)
    }

    /// Checks the checksum and the index in a record's head, and adds the record to the chain.
    fn verify_and_extend(
        &mut self,
        index: Index,
        head: &[u8],
        body: &[u8],
    ) -> Result<(), RecordError> {
        let checksum = self.extend(head, body);
        let stored_index = Index::new(u64::from_le_bytes(field(head, INDEX)));

        if head[CHECKSUM] != checksum.to_le_bytes() {
            let mut problem =
                "its checksum does not match its content and the records before it".to_owned();
            if stored_index != index {
                problem += &format!(", and it is entry {stored_index}");
            }
            return Err(damaged(problem));
        }
        if stored_index != index {
            return Err(damaged(format!("it is entry {stored_index}, not {index}")));
        }
        Ok(())
    }

    /// Extends the chain by one record, and returns its checksum.
    fn extend(&mut self, head: &[u8], body: &[u8]) -> u32 {
        let previous = self.checksums.back().copied().unwrap_or(self.base_checksum);
        let checksum = continue_checksum(previous, &head[CHECKSUM.end..], body);
        self.checksums.push_back(checksum);
        checksum
    }
}

/// Checks that a record is as long as its length field says, and returns its format. The field has
/// a check of its own, because only an intact length can tell a torn record from a damaged one.
fn check_length(record: &Record) -> Result<Format, RecordError> {
    let prefix: [u8; LENGTH_CHECK.end] = record.first().ok_or(RecordError::Torn)?;
    let length = u32::from_le_bytes(field(&prefix, LENGTH));
    let format = match u32::from_le_bytes(field(&prefix, LENGTH_CHECK)) {
        check if check == length_check(length) => Format::Current,
        check if check == !length => Format::Older,
        _ => return Err(damaged("its length field is damaged")),
    };

    if record.len() as u32 == length {
        Ok(format)
    } else if record.len() < length as usize {
        Err(RecordError::Torn)
    } else {
        Err(damaged("it is too long"))
    }
}

/// The bytes of one field of a record's head.
fn field<const SIZE: usize>(head: &[u8], range: Range<usize>) -> [u8; SIZE] {
    head[range].try_into().expect("a field has the size of its number")
}

/// The value that shows whether a length field is intact. In the older format it is `!length`. The
/// two differ in many bits, so corruption does not turn one format into the other.
fn length_check(length: u32) -> u32 {
    !length ^ 0x5a5a_5a5a
}

/// Continues the checksum `previous` over `first` and then `second`.
fn continue_checksum(previous: u32, first: &[u8], second: &[u8]) -> u32 {
    /// Up to this length, copying the bytes for a single update is faster than two updates.
    const MAX_JOINED_BYTES: usize = 128;

    let mut hasher = crc32fast::Hasher::new_with_initial(previous);
    let length = first.len() + second.len();
    if length <= MAX_JOINED_BYTES {
        let mut joined = [0; MAX_JOINED_BYTES];
        joined[..first.len()].copy_from_slice(first);
        joined[first.len()..length].copy_from_slice(second);
        hasher.update(&joined[..length]);
    } else {
        hasher.update(first);
        hasher.update(second);
    }
    hasher.finalize()
}
