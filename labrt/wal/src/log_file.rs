//! Parses one log file for [`replay`](crate::replay), and tells an unfinished write from damage.
//!
//! A file is a sequence of *groups*, one for each write. A group fills whole [sectors], whose
//! checksums depend on the group's [`Position`] in the log. A power cut can lose any sectors of the
//! last write, which then read as empty:
//!
//! ```text
//!   │ A0 A1 │ B0 B1 B2 │        both writes are complete
//!   │ A0 A1 │ B0 -- B2 │        B is unfinished, so the log ends after A
//!   │ A0 -- │ B0 B1 B2 │        damage, because B began only after A was durable
//! ```
//! The last case is noticed because the sectors of B have the wrong checksums for a part of A.

use std::ops::Range;

use labrt::files::SECTOR;

use crate::OpenError;
use crate::digest::{Digest, LogDigest};
use crate::records::{self, FileHeader, HeaderError};
use crate::replay::{LogEnd, Visit};
use crate::sectors::{self, Position, Sector};
use crate::state::State;

/// A group whose sectors are all valid.
struct Group<'a> {
    sectors: &'a [u8],
    /// Where the records are in the sectors' payload.
    records: Range<usize>,
}

/// One log file, read into memory.
pub(crate) struct LogFile<'a> {
    pub(crate) name: &'a str,
    pub(crate) number: u64,
    /// Only the last file of a log may end with an unfinished write.
    pub(crate) is_last: bool,
    /// The position at the end of the previous file, or `None` if this is the oldest.
    pub(crate) previous_end: Option<Position>,
    pub(crate) bytes: &'a [u8],
}

impl LogFile<'_> {
    /// Shows the records of all complete groups to `visit`, and applies them to `state`. Returns
    /// where they end, or `None` if even the first group is unfinished.
    pub(crate) fn replay(
        &self,
        state: &mut State,
        visit: &mut Visit<'_>,
    ) -> Result<Option<LogEnd>, OpenError> {
        let Some(mut position) = self.read_header()? else { return Ok(None) };

        let mut offset = 0;
        let mut last_group_offset = 0;
        let mut payload = Vec::new();
        while offset < self.bytes.len() {
            let Some(Group { sectors, records }) = self.group_at(position, offset)? else { break };
            payload.clear();
            sectors::extract_payload(sectors, &mut payload);
            self.apply_records(&payload[records], offset, state, visit)?;

            position = position.after(sectors);
            last_group_offset = offset;
            offset += sectors.len();
        }
        if offset == 0 {
            return Ok(None);
        }

        let digest = Digest::default().with(&self.bytes[..offset]);
        state.files.push(LogDigest { number: self.number, digest });
        Ok(Some(LogEnd {
            file: self.number,
            length: offset as u64,
            unfinished: offset < self.bytes.len(),
            last_group: self.bytes[last_group_offset..offset].to_vec(),
            last_group_offset: last_group_offset as u64,
            position,
        }))
    }

    /// Applies the `encoded` records of the group at `offset`.
    fn apply_records(
        &self,
        encoded: &[u8],
        offset: usize,
        state: &mut State,
        visit: &mut Visit<'_>,
    ) -> Result<(), OpenError> {
        let is_oldest_file = self.previous_end.is_none();
        let applied = records::parse(encoded, |record| {
            visit(self.name, offset as u64, record);
            state.apply(self.number, is_oldest_file, record)
        });
        applied.map_err(|problem| self.damaged(offset, &problem))
    }

    /// Checks the header of the file and returns the position of its first group. Returns `None` if
    /// the write that created the file is unfinished.
    fn read_header(&self) -> Result<Option<Position>, OpenError> {
        let first = self.sector(0);
        if first.len() < SECTOR || first.iter().all(|&byte| byte == 0) {
            self.check_unfinished_creation()?;
            return Ok(None);
        }

        let header = FileHeader::read(first).map_err(|error| match error {
            HeaderError::NotALog => {
                self.damaged(0, "this is not a log file, or its beginning is damaged")
            }
            HeaderError::UnknownVersion(version) => {
                OpenError::UnknownVersion { file: self.name.to_owned(), version }
            }
        })?;
        if header.number != self.number {
            let problem =
                format!("the file was renamed: its header has the number {}", header.number);
            return Err(self.damaged(0, &problem));
        }
        match self.previous_end {
            Some(previous_end) if previous_end != header.position => {
                Err(self.damaged(0, "the file is not the continuation of the previous log file"))
            }
            _ => Ok(Some(header.position)),
        }
    }

    /// Checks that a file without a header can be the remains of the write that created it. For
    /// that, it must follow another file, or be the very first one.
    fn check_unfinished_creation(&self) -> Result<(), OpenError> {
        let position = match self.previous_end {
            Some(position) => position,
            None if self.number == 1 => Position::START,
            None => return Err(self.damaged(0, "the file header is missing")),
        };
        self.check_unfinished(position, 0)
    }

    /// The group at `offset`. `None` if it is unfinished.
    fn group_at(&self, position: Position, offset: usize) -> Result<Option<Group<'_>>, OpenError> {
        let unfinished = || self.check_unfinished(position, offset).map(|()| None);

        let first = self.sector(offset);
        if first.len() < SECTOR {
            return unfinished();
        }
        match position.classify(0, first) {
            Sector::Empty => return unfinished(),
            Sector::Wrong => return Err(self.damaged(offset, "checksum mismatch")),
            Sector::Valid => {}
        }

        // The first sector tells how many more belong to the group.
        let records = records::range_in_group(first, offset);
        let count = records.end.div_ceil(sectors::PAYLOAD);
        for index in 1..count {
            let sector = self.sector(offset + index * SECTOR);
            if sector.len() < SECTOR || position.classify(index, sector) != Sector::Valid {
                return unfinished();
            }
        }
        Ok(Some(Group { sectors: &self.bytes[offset..offset + count * SECTOR], records }))
    }

    /// Checks that everything from `offset` on can be an unfinished write: each sector belongs to
    /// it or was never written.
    fn check_unfinished(&self, position: Position, offset: usize) -> Result<(), OpenError> {
        let (sectors, _) = self.bytes[offset..].as_chunks::<SECTOR>();
        for (index, sector) in sectors.iter().enumerate() {
            if position.classify(index, sector) == Sector::Wrong {
                let problem = "checksum mismatch";
                return Err(self.damaged(offset + index * SECTOR, problem));
            }
        }
        if !self.is_last {
            return Err(
                self.damaged(offset, "the file is truncated, although it is not the last one")
            );
        }
        Ok(())
    }

    /// The sector at `offset`. It is shorter if the file ends within it.
    fn sector(&self, offset: usize) -> &[u8] {
        let end = self.bytes.len().min(offset + SECTOR);
        self.bytes.get(offset..end).unwrap_or_default()
    }

    fn damaged(&self, offset: usize, problem: &str) -> OpenError {
        OpenError::damaged(self.name.to_owned(), offset as u64, problem)
    }
}
