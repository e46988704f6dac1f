//! Finds out what a server has really saved, so that its messages can be compared with its disk.

use raft::Index;
use raft::offline::SavedHeader;

use super::SAVED_BEFORE_SHOWN;

/// Reads a server's disk, which holds a header (term, vote and end of the snapshot) and one record
/// for each log entry. The header rarely changes, so it is decoded only when it has.
#[derive(Default)]
pub(super) struct DiskReader {
    header_bytes: Vec<u8>,
    pub(super) header: SavedHeader,
}

impl DiskReader {
    /// Brings `header` up to date, and returns the last index of the saved log.
    pub(super) fn refresh(&mut self, disk: &labrt::Persister) -> Index {
        let (has_changed, records) = disk.with_header(|bytes, records| {
            let has_changed = bytes != self.header_bytes;
            if has_changed {
                bytes.clone_into(&mut self.header_bytes);
            }
            (has_changed, records)
        });

        if has_changed {
            match SavedHeader::read(&self.header_bytes) {
                Ok(header) => self.header = header,
                Err(error) => labrt::sim::broken(SAVED_BEFORE_SHOWN, &error.to_string()),
            }
        }
        self.header.base.index + records
    }
}
