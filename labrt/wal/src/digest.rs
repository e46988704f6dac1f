//! Summaries of what has been written to a file, with which its content is compared later.

use crc32fast::Hasher;

/// The length and the CRC-32 of a file's content. The default is that of an empty file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Digest {
    pub(crate) length: u64,
    pub(crate) checksum: u32,
}

impl Digest {
    /// The digest after `bytes` have been appended.
    pub(crate) fn with(self, bytes: &[u8]) -> Digest {
        let mut hasher = Hasher::new_with_initial(self.checksum);
        hasher.update(bytes);
        Digest { length: self.length + bytes.len() as u64, checksum: hasher.finalize() }
    }
}

/// The number of a log file, and what has been written to it.
#[derive(Clone, Copy, Default)]
pub(crate) struct LogDigest {
    pub(crate) number: u64,
    pub(crate) digest: Digest,
}
