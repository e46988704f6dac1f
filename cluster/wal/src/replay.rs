//! Reading the log: from the oldest file to the end of the newest.
//!
//! The log ends with the last file, or with a write that a crash has left unfinished. A write is
//! unfinished if some of its sectors are empty and everything from its first sector on belongs to
//! it. Such a write never returned, so the server has acknowledged nothing that depends on it.
//! Anything else that cannot be read is damage. It is reported, and the directory stays unchanged.
//!
//! A *group* is the data of one write. It fills whole [sectors], whose checksums depend on the
//! group's [`Position`] in the log.

use std::ops::Range;

use labrt::files::{Folder, SECTOR};

use crate::OpenError;
use crate::directory::log_name;
use crate::error::path_of;
use crate::needed::{Digest, LogDigest};
use crate::records::{self, FileHeader, HeaderError, Record};
use crate::sectors::{self, Position, Sector};
use crate::state::State;

/// Where the log ends, and so where the next write goes.
pub(crate) struct LogEnd {
    /// The number of the last file with a complete write.
    pub(crate) file: u64,
    /// The length of the file without an unfinished write.
    pub(crate) length: u64,
    /// Whether an unfinished write follows in that file.
    pub(crate) unfinished: bool,
    /// The sectors of the last complete group. They were read, but may not be durable.
    pub(crate) last_group: Vec<u8>,
    pub(crate) last_group_offset: u64,
    /// The position of the next group.
    pub(crate) position: Position,
}

/// Called for each record, with the file's name, the byte offset of its group, and the record.
pub(crate) type Visit<'a> = dyn FnMut(&str, u64, Record<'_>) + 'a;

/// The [`Visit`] of a caller that wants only the resulting state.
pub(crate) fn ignore_record(_file: &str, _offset: u64, _record: Record<'_>) {}

/// Reads the log files with these numbers, in ascending order. Returns `None` if no write has ever
/// returned: there is no file, or only the beginning of the first one.
pub(crate) fn replay(
    folder: &dyn Folder,
    numbers: &[u64],
    visit: &mut Visit<'_>,
) -> Result<Option<(State, LogEnd)>, OpenError> {
    let numbers = after_last_gap(numbers);
    let Some((state, end)) = replay_part(folder, numbers, visit)? else { return Ok(None) };
    if state.first < state.first_loaded {
        let first = state.first;
        let last = state.first_loaded - 1;
        let problem = format!("entries {first} to {last} are missing: an older log file is gone");
        return Err(OpenError::damaged(log_name(numbers[0]), 0, problem));
    }
    Ok(Some((state, end)))
}

/// The file numbers after the last gap. Files before a gap were removed, and a power cut has
/// brought them back.
pub(crate) fn after_last_gap(numbers: &[u64]) -> &[u64] {
    let gap = numbers.windows(2).rposition(|pair| pair[0] + 1 != pair[1]);
    &numbers[gap.map_or(0, |gap| gap + 1)..]
}

/// [`replay`] of consecutive files that need not hold all entries of the log.
pub(crate) fn replay_part(
    folder: &dyn Folder,
    numbers: &[u64],
    visit: &mut Visit<'_>,
) -> Result<Option<(State, LogEnd)>, OpenError> {
    let mut state = State::default();
    let mut end: Option<LogEnd> = None;
    for &number in numbers {
        let name = log_name(number);
        let bytes = read_whole(folder, &name)?;
        let file = LogFile {
            name: &name,
            number,
            is_last: numbers.last() == Some(&number),
            previous_end: end.as_ref().map(|end| end.position),
            bytes: &bytes,
        };
        match file.read(&mut state, visit)? {
            Some(read) => end = Some(read),
            // The write that created this file is unfinished, so the log ends before it.
            None => break,
        }
    }
    Ok(end.map(|end| (state, end)))
}

fn read_whole(folder: &dyn Folder, name: &str) -> Result<Vec<u8>, OpenError> {
    let read = || {
        let file = folder.open_read_only(name)?;
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(std::io::Error::other)?];
        file.read_at(0, &mut bytes)?;
        Ok(bytes)
    };
    read().map_err(OpenError::io("read", path_of(folder, name)))
}

/// A group whose sectors are all valid.
struct Group<'a> {
    sectors: &'a [u8],
    /// Where the records are in the sectors' payload.
    records: Range<usize>,
}

/// One log file, read into memory.
struct LogFile<'a> {
    name: &'a str,
    number: u64,
    is_last: bool,
    /// The position at the end of the previous file.
    previous_end: Option<Position>,
    bytes: &'a [u8],
}

impl LogFile<'_> {
    /// Applies all groups. Returns `None` if the first one is unfinished.
    fn read(&self, state: &mut State, visit: &mut Visit<'_>) -> Result<Option<LogEnd>, OpenError> {
        let Some(mut position) = self.read_header()? else { return Ok(None) };

        let mut offset = 0;
        let mut last_group_offset = 0;
        let mut payload = Vec::new();
        while offset < self.bytes.len() {
            let Some(Group { sectors, records }) = self.group_at(position, offset)? else { break };
            payload.clear();
            sectors::extract_payload(sectors, &mut payload);
            let applied = records::parse(&payload[records], |record| {
                visit(self.name, offset as u64, record);
                state.apply(self.number, self.previous_end.is_none(), record)
            });
            applied.map_err(|problem| self.damaged(offset, &problem))?;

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

    /// Checks the header of the file and returns the position of its first group. Returns `None` if
    /// the write that created the file is unfinished.
    fn read_header(&self) -> Result<Option<Position>, OpenError> {
        let first = self.sector(0);
        if first.len() < SECTOR || first.iter().all(|&byte| byte == 0) {
            // If this can be an unfinished first write, no write to this file has ever returned.
            let position = match self.previous_end {
                Some(position) => position,
                None if self.number == 1 => Position::START,
                None => return Err(self.damaged(0, "the file header is missing")),
            };
            self.check_unfinished(position, 0)?;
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
        let records = records::extent(first, offset == 0);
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
        for (index, sector) in self.bytes[offset..].chunks_exact(SECTOR).enumerate() {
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
