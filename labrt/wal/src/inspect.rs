//! Shows the content of a stopped server's data directory, for `kvd check` and `kvd dump`.
//!
//! Both read the directory with the same code as a starting server, and so find the same damage,
//! but they repair nothing. [`check`] returns a [`Summary`], and [`dump`] also lists each record.

use std::fmt;
use std::path::Path;

use labrt::files::Folder;

use crate::directory::{Listing, lock_to_read, log_name, open_existing};
use crate::error::path_of;
use crate::records::{NO_SNAPSHOT, Record};
use crate::recovery::{Loaded, load};
use crate::replay::{Visit, ignore_record};
use crate::{OpenError, snapshots};

/// A dump shows this many bytes of each header and entry.
const SHOWN_BYTES: usize = 32;

/// The content of an undamaged directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Summary {
    pub log_files: usize,
    pub log_bytes: u64,
    /// Writes in the log files.
    pub writes: u64,
    /// Entries in the log, without those that were truncated or compacted.
    pub entries: usize,
    pub entry_bytes: u64,
    /// The size of the current snapshot.
    pub snapshot_bytes: Option<u64>,
    /// The log ends with an unfinished write. The next start removes it.
    pub unfinished: bool,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { log_files, log_bytes, writes, entries, entry_bytes, .. } = self;
        write!(f, "{entries} entries ({entry_bytes} bytes) in {log_files} log files ")?;
        write!(f, "({log_bytes} bytes, {writes} writes)")?;
        match self.snapshot_bytes {
            None => write!(f, ", no snapshot")?,
            Some(bytes) => write!(f, ", a snapshot of {bytes} bytes")?,
        }
        if self.unfinished {
            write!(f, "; the last write was not finished, and the next start removes it")?;
        }
        Ok(())
    }
}

/// Reads the whole directory at `dir`, including the snapshots. Checks the same as
/// [`open`](crate::open), and also the previous snapshot, which older builds keep.
///
/// # Errors
/// As [`open`](crate::open).
pub fn check(dir: impl AsRef<Path>) -> Result<Summary, OpenError> {
    check_on(&*open_existing(dir.as_ref())?)
}

/// [`check`] for any directory.
///
/// # Errors
/// As [`open`](crate::open).
pub fn check_on(folder: &dyn Folder) -> Result<Summary, OpenError> {
    inspect(folder, &mut ignore_record)
}

/// Checks the directory at `dir` and calls `line` with a line of text for each record and file.
/// Stops at damage, after the last valid record.
///
/// # Errors
/// As [`open`](crate::open).
pub fn dump(dir: impl AsRef<Path>, line: impl FnMut(&str)) -> Result<Summary, OpenError> {
    dump_on(&*open_existing(dir.as_ref())?, line)
}

/// [`dump`] for any directory.
///
/// # Errors
/// As [`open`](crate::open).
pub fn dump_on(folder: &dyn Folder, mut line: impl FnMut(&str)) -> Result<Summary, OpenError> {
    let summary = inspect(folder, &mut |file, offset, record| {
        line(&format!("{file} {offset:>10}  {}", describe(record)));
    })?;
    line(&summary.to_string());
    Ok(summary)
}

/// Reads and checks the whole directory, and calls `visit` for each record.
fn inspect(folder: &dyn Folder, visit: &mut Visit<'_>) -> Result<Summary, OpenError> {
    let _lock = lock_to_read(folder)?;
    let listing = Listing::list(folder)?;
    let log_bytes = total_log_bytes(folder, &listing)?;

    let mut writes = WriteCounter::default();
    let Loaded { state, end, snapshot } = load(folder, &listing, &mut |file, offset, record| {
        writes.on_record(file, offset);
        visit(file, offset, record);
    })?;
    let snapshot_bytes = snapshot.map(|snapshot| snapshot.data.len() as u64);

    // Older builds keep the previous snapshot. Loading it verifies its checksum.
    for &older in listing.snapshots.iter().filter(|number| **number < state.snapshot) {
        snapshots::load(folder, older)?;
    }

    // An unfinished write either follows the last complete one in its file, or began a new file.
    let unfinished =
        end.is_some_and(|end| end.unfinished || listing.logs.last() != Some(&end.file));
    Ok(Summary {
        log_files: listing.logs.len(),
        log_bytes,
        writes: writes.count,
        entries: state.entries.len(),
        entry_bytes: state.entries.iter().map(|entry| entry.len() as u64).sum(),
        snapshot_bytes,
        unfinished,
    })
}

fn total_log_bytes(folder: &dyn Folder, listing: &Listing) -> Result<u64, OpenError> {
    let mut total = 0;
    for &number in &listing.logs {
        let name = log_name(number);
        let length = folder.open_read_only(&name).and_then(|file| file.len());
        total += length.map_err(OpenError::io("read", path_of(folder, &name)))?;
    }
    Ok(total)
}

/// Counts the writes in a log. All records of one write are visited with the same file and offset.
#[derive(Default)]
struct WriteCounter {
    count: u64,
    last_file: String,
    last_offset: u64,
}

impl WriteCounter {
    fn on_record(&mut self, file: &str, offset: u64) {
        if file != self.last_file || offset != self.last_offset {
            self.count += 1;
            self.last_file = file.to_owned();
            self.last_offset = offset;
        }
    }
}

fn describe(record: Record<'_>) -> String {
    match record {
        Record::State { first, next, snapshot, header } => format!(
            "begins with entries {first}..{next}, snapshot {snapshot}, header {}",
            hex_prefix(header)
        ),
        Record::Header(header) => format!("header {}", hex_prefix(header)),
        Record::Cut(next) => format!("cut from entry {next} on"),
        Record::Trim(first) => format!("trim before entry {first}"),
        Record::Append(number, [body, _]) => {
            format!("entry {number}, {} bytes: {}", body.len(), hex_prefix(body))
        }
        Record::Snapshot(NO_SNAPSHOT) => "no snapshot any more".to_owned(),
        Record::Snapshot(number) => format!("snapshot {number}"),
    }
}

fn hex_prefix(bytes: &[u8]) -> String {
    let mut text: String =
        bytes.iter().take(SHOWN_BYTES).map(|byte| format!("{byte:02x}")).collect();
    if bytes.len() > SHOWN_BYTES {
        text.push('…');
    }
    text
}
