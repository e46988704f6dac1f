//! Reading the log: from the oldest file to the end of the newest.
//!
//! The log ends with the last file, or with a write that a crash has left unfinished. A write is
//! unfinished if some of its sectors are empty and everything from its first sector on belongs to
//! it. Such a write never returned, so the server has acknowledged nothing that depends on it.
//! Anything else that cannot be read is damage. It is reported, and the directory stays unchanged.
//!
//! This module chooses the files and checks that they hold all entries. [`LogFile`] parses each
//! into *groups*, the sectors of one write, and [`State`] applies the records in those.

use labrt::files::Folder;

use crate::OpenError;
use crate::directory::log_name;
use crate::error::path_of;
use crate::log_file::LogFile;
use crate::records::Record;
use crate::sectors::Position;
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

    // The log must not begin before the first entry that these files hold.
    if state.first < state.first_loaded {
        let first = state.first;
        let last = state.first_loaded - 1;
        let problem = format!("entries {first} to {last} are missing: an older log file is gone");
        return Err(OpenError::damaged(log_name(numbers[0]), 0, problem));
    }
    Ok(Some((state, end)))
}

/// The file numbers after the last gap, such as `[5, 6]` for `[2, 3, 5, 6]`. Files before a gap
/// were removed, and a power cut has brought them back.
pub(crate) fn after_last_gap(numbers: &[u64]) -> &[u64] {
    let gap = numbers.array_windows().rposition(|&[number, next]| number + 1 != next);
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
        match file.replay(&mut state, visit)? {
            Some(end_of_file) => end = Some(end_of_file),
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
