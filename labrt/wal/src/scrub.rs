//! Scrubbing: reads the files of a running server, to find damage before the next start does.
//!
//! [`NeededFiles::verify`](crate::NeededFiles::verify) runs both checks several times a second.
//! Comparing lengths is cheap, so it covers all files each time. Comparing checksums means reading
//! everything, so one *pass* over the files is spread over many calls. The next pass waits for
//! a time in proportion to its size, so that the disk is idle most of the time.
//!
//! Both checks skip a file that cannot be opened, because that proves no damage: the process may be
//! out of file descriptors. If the file is gone, a listing of the directory reveals it.

use std::collections::VecDeque;
use std::time::Duration;

use labrt::Instant;
use labrt::files::{File, Folder};

use crate::digest::Digest;
use crate::needed::{FileId, NeededFile};

/// The most bytes that one step of a pass reads, so that it does not compete with the log for the
/// disk.
const BYTES_PER_STEP: u64 = 128 << 10;

/// The least time between the starts of two passes.
const MIN_PASS_INTERVAL: Duration = Duration::from_secs(5);

/// The most that passes read on average, whatever the size of the files: 3.5 GB a day.
const AVERAGE_BYTES_PER_SECOND: u64 = 40 << 10;

/// Calls `report` for each file with a wrong length. The last of `files` is still being written, so
/// it may have grown since it was listed.
pub(crate) fn check_lengths(
    folder: &dyn Folder,
    files: &[NeededFile],
    report: impl Fn(FileId, String),
) {
    for (index, &NeededFile { id, digest }) in files.iter().enumerate() {
        let Ok(length) = folder.open_read_only(&id.name()).and_then(|file| file.len()) else {
            continue;
        };
        let may_have_grown = index + 1 == files.len();
        let is_plausible =
            if may_have_grown { length >= digest.length } else { length == digest.length };
        if !is_plausible {
            report(id, wrong_length(length, digest.length));
        }
    }
}

/// Describes a file of `length` bytes, to which the log has `written` a different number.
pub(crate) fn wrong_length(length: u64, written: u64) -> String {
    format!("it has {length} bytes instead of {written}")
}

/// The progress of reading all needed files once.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    /// `None` before the first pass.
    began: Option<Instant>,
    /// The files that remain, as they were when the pass began. A file can only have grown since.
    remaining: VecDeque<NeededFile>,
    /// What has been read of the first of them.
    read: Digest,
}

/// What is known about a file after another part of it was read.
enum Finding {
    MoreToRead,
    Intact,
    Damaged(String),
}

impl Pass {
    /// Starts over with `files`, if this pass is complete and the next one is due.
    pub(crate) fn restart_if_due(&mut self, now: Instant, files: Vec<NeededFile>) {
        let bytes: u64 = files.iter().map(|file| file.digest.length).sum();
        let interval = Duration::from_secs(bytes.div_ceil(AVERAGE_BYTES_PER_SECOND));
        let is_due = self.began.is_none_or(|began| now - began >= interval.max(MIN_PASS_INTERVAL));
        if self.remaining.is_empty() && is_due {
            *self = Pass { began: Some(now), remaining: files.into(), read: Digest::default() };
        }
    }

    /// Reads up to [`BYTES_PER_STEP`] more, and calls `report` for each file that proves damaged.
    pub(crate) fn step(&mut self, folder: &dyn Folder, report: impl Fn(FileId, String)) {
        let mut budget = BYTES_PER_STEP;
        while let Some(&NeededFile { id, digest: written }) = self.remaining.front() {
            if let Ok(file) = folder.open_read_only(&id.name()) {
                let count = budget.min(written.length - self.read.length);
                budget -= count;
                match self.read_more(&*file, count, written) {
                    Finding::MoreToRead => return,
                    Finding::Intact => {}
                    Finding::Damaged(problem) => report(id, problem),
                }
            }

            self.remaining.pop_front();
            self.read = Digest::default();
        }
    }

    /// Reads the next `count` bytes of `file`. At its end, compares it with what was `written`.
    fn read_more(&mut self, file: &dyn File, count: u64, written: Digest) -> Finding {
        // The page cache could hide damage on the device, which a start after a reboot would meet.
        if self.read.length == 0 {
            file.evict();
        }

        let mut bytes = vec![0; count as usize];
        if let Err(error) = file.read_at(self.read.length, &mut bytes) {
            return Finding::Damaged(error.to_string());
        }
        self.read = self.read.with(&bytes);

        if self.read.length < written.length {
            Finding::MoreToRead
        } else if self.read == written {
            Finding::Intact
        } else {
            Finding::Damaged("checksum mismatch".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot_of(bytes: u64) -> Vec<NeededFile> {
        vec![NeededFile { id: FileId::Snapshot(1), digest: Digest { length: bytes, checksum: 0 } }]
    }

    fn at(second: u64) -> Instant {
        Instant::from_nanos(second * 1_000_000_000)
    }

    /// The passes that begin in one day over a snapshot of this size, if each takes no time.
    fn passes_in_a_day(bytes: u64) -> u64 {
        let mut pass = Pass::default();
        let mut count = 0;
        for second in 0..24 * 60 * 60 {
            pass.restart_if_due(at(second), snapshot_of(bytes));
            if pass.remaining.pop_front().is_some() {
                count += 1;
            }
        }
        count
    }

    /// The manual states the reads of a day, and how long damage can stay unnoticed.
    #[test]
    fn passes_rest_in_proportion_to_their_size() {
        assert_eq!(passes_in_a_day(100_000), 17_280, "one every 5 s");
        assert_eq!(passes_in_a_day(8_000_000), 441, "3.5 GB, and one every 196 s");
        assert_eq!(passes_in_a_day(100_000_000), 36, "3.6 GB, and one every 41 minutes");
    }

    #[test]
    fn files_that_have_shrunk_do_not_wait_for_their_former_size() {
        let mut pass = Pass::default();
        pass.restart_if_due(at(0), snapshot_of(2 << 30));
        pass.remaining.clear();

        pass.restart_if_due(at(27), snapshot_of(1 << 20));
        assert_eq!(pass.remaining.len(), 1);
    }
}
